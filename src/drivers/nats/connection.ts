/**
 * The part of the user's connection that the driver needs.
 */

export interface NatsMessage {
  readonly data: Uint8Array
  readonly reply?: string | undefined
  readonly headers?: { readonly code: number; get(name: string): string } | undefined
}

export interface NatsSubscription {
  unsubscribe(): void
  /** Unsubscribes, and resolves when all that was under way has arrived. */
  drain(): Promise<void>
}

/** The part of a connection of `@nats-io/transport-node` 3 or `nats` 2 that is used here. */
export interface NatsConnection {
  readonly info?:
    | {
        readonly cluster?: string | undefined
        readonly version?: string
        readonly max_payload?: number
      }
    | undefined
  publish(subject: string, data: string, options?: { reply: string }): void
  request(
    subject: string,
    data: string | Uint8Array,
    options: { timeout: number },
  ): Promise<NatsMessage>
  subscribe(
    subject: string,
    options: { callback(error: Error | null, message: NatsMessage): undefined },
  ): NatsSubscription
  status(): AsyncIterable<{ readonly type: string }>
  isClosed(): boolean
  closed(): Promise<unknown>
}

export interface WireHeaders {
  encode(): Uint8Array
}

export const responseTimeoutMs = 5_000
