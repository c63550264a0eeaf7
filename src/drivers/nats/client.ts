/**
 * NATS client: the part of the user's connection that the driver needs, and its failures sorted by outcome. JetStream is
 * JSON over requests, so the driver needs no second package.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import {
  ConfigurationError,
  InvalidArgumentError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../errors.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import { type Subscribers, subscribers } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'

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

/** The part of a connection of `@nats-io/transport-node` that is used here. */
export interface NatsConnection {
  readonly info?: { readonly cluster?: string | undefined } | undefined
  publish(subject: string, data: string, options?: { reply: string }): void
  request(subject: string, data: string, options: { timeout: number }): Promise<NatsMessage>
  subscribe(
    subject: string,
    options: { callback(error: Error | null, message: NatsMessage): undefined },
  ): NatsSubscription
  status(): AsyncIterable<{ readonly type: string }>
  isClosed(): boolean
  closed(): Promise<unknown>
}

export interface NatsClient {
  readonly connection: NatsConnection
  /** Sends within the call, so requests keep their order. */
  request(subject: string, data: string): Promise<NatsMessage>
  /** A subject for answers. */
  inbox(): string
  /** Calls back when the connection breaks and when it is back. @returns unsubscribes. */
  onChange(callback: () => void): () => void
  readonly outages: Outages
}

export const answerWithinMs = 5_000

interface ConnectionState {
  isDown: boolean
  readonly changes: Subscribers
}

/** A status iterator ends only with its connection, so all nodes on one connection share it. */
const states = new WeakMap<NatsConnection, ConnectionState>()

function stateOf(connection: NatsConnection): ConnectionState {
  const known = states.get(connection)
  if (known !== undefined) return known
  const state = { isDown: false, changes: subscribers() }
  states.set(connection, state)
  async function follow(): Promise<void> {
    for await (const { type } of connection.status()) {
      if (type !== 'disconnect' && type !== 'reconnect') continue
      state.isDown = type === 'disconnect'
      state.changes.notify()
    }
  }
  follow().catch(() => {}) // the connection is closed, which each request finds out
  return state
}

export function natsClient(
  connection: NatsConnection,
  { random }: Runtime,
  outages: Outages = unreported,
): NatsClient {
  const state = stateOf(connection)
  const inbox = `_INBOX.${random.id('nats-inbox')}`
  let inboxes = 0
  return {
    connection,
    outages,
    async request(subject, data) {
      if (connection.isClosed()) {
        const cause = await connection.closed()
        const why = cause ? ` (${errorMessage(cause)})` : ''
        throw new UnavailableError(`the connection to NATS is permanently closed${why}`, { cause })
      }
      if (state.isDown) throw new UnavailableError('the connection to NATS is down')
      return new Promise((resolve, reject) => {
        const unsubscribe = state.changes.add(() =>
          reject(new OutcomeUnknownError('the connection to NATS broke before the answer')),
        )
        connection
          .request(subject, data, { timeout: answerWithinMs })
          .then(resolve, (cause: unknown) => reject(natsError(subject, cause)))
          .finally(unsubscribe)
      })
    },
    inbox: () => `${inbox}.${inboxes++}`,
    onChange: state.changes.add,
  }
}

/** @returns ends the reports. */
export function reportConnection({ connection, onChange }: NatsClient, outage: Outage): () => void {
  const state = stateOf(connection)
  return onChange(() => {
    if (state.isDown) outage.failed(new UnavailableError('the client is reconnecting'))
    else outage.recovered()
  })
}

function natsError(subject: string, cause: unknown): Error {
  const text = errorMessage(cause)
  // Not so for a refused subscription: there the request has arrived, and only its answer cannot.
  if (/permissions violation for publish/i.test(text)) {
    return new ConfigurationError(`NATS refuses this user: ${text}`, { cause })
  }
  if (/no responders/i.test(text)) {
    return new UnavailableError(`nothing in NATS answers on ${subject}; is JetStream on?`, {
      cause,
    })
  }
  if (/max_payload/i.test(text)) {
    return new InvalidArgumentError('the message is larger than max_payload of NATS', { cause })
  }
  return new OutcomeUnknownError(`NATS did not answer on ${subject}: ${text}`, { cause })
}
