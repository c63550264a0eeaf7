/**
 * NATS client: the part of the user's connection that the driver needs. Each request has a deadline, and fails at once
 * while the connection is down.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import { ConfigurationError, OutcomeUnknownError, UnavailableError } from '../../errors.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import { type Subscribers, subscribers } from '../../runtime/notifier.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import { permissionError, requestError } from './refusals.ts'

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
  readonly info?: { readonly cluster?: string | undefined } | undefined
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

export interface RequestOptions {
  readonly headers?: { encode(): Uint8Array } | undefined
  /** `false`: the request only reads or prepares, so the user's operation has not happened if it fails. Default `true`. */
  readonly isWrite?: boolean
}

export interface NatsClient {
  readonly connection: NatsConnection
  /** Sends within the call, so requests keep their order. */
  request(
    subject: string,
    data: string | Uint8Array,
    options?: RequestOptions,
  ): Promise<NatsMessage>
  /** A subject for answers. */
  inbox(): string
  /** Calls back when the connection breaks and when it is back. @returns unsubscribes. */
  onChange(callback: () => void): () => void
  /** Calls back when the server refuses a `publish` to the subject, which has no answer to fail. @returns unsubscribes. */
  onRefusal(subject: string, callback: (error: Error) => void): () => void
  readonly outages: Outages
}

export const answerWithinMs = 5_000

interface ConnectionState {
  isDown: boolean
  /** The server's last objection to the login, for messages. */
  why: string
  readonly changes: Subscribers
  readonly refusals: Set<{ readonly subject: string; callback(error: Error): void }>
}

interface Violation {
  readonly operation?: string
  readonly subject?: string
}

/** Version 3 of the client has `error`, and version 2 has the other two. */
interface Status {
  readonly type: string
  readonly error?: Violation
  readonly data?: unknown
  readonly permissionContext?: Violation
}

const loginRefused = /authorization|authentication/i

/** A status iterator ends only with its connection, so all nodes on one connection share it. */
const states = new WeakMap<NatsConnection, ConnectionState>()

function noteError(state: ConnectionState, { error, data, permissionContext }: Status): void {
  const { operation, subject } = permissionContext ?? error ?? {}
  const text = errorMessage(error ?? data)
  if (operation === undefined && loginRefused.test(text)) state.why = ` (${text})`
  if (operation !== 'publish') return
  for (const one of state.refusals) {
    if (one.subject !== subject) continue
    one.callback(permissionError(`Permissions Violation for Publish to "${subject}"`, error))
  }
}

function stateOf(connection: NatsConnection): ConnectionState {
  const known = states.get(connection)
  if (known !== undefined) return known
  const state: ConnectionState = {
    isDown: false,
    why: '',
    changes: subscribers(),
    refusals: new Set(),
  }
  states.set(connection, state)
  async function follow(): Promise<void> {
    for await (const status of connection.status()) {
      const { type } = status
      if (type === 'error') noteError(state, status)
      if (type !== 'disconnect' && type !== 'reconnect') continue
      state.isDown = type === 'disconnect'
      if (!state.isDown) state.why = ''
      state.changes.notify()
    }
  }
  follow().catch(() => {}) // the connection is closed, which each request finds out
  return state
}

async function closedError(connection: NatsConnection): Promise<Error> {
  const cause = await connection.closed()
  const why = cause ? ` (${errorMessage(cause)})` : ''
  const Failure = loginRefused.test(why) ? ConfigurationError : UnavailableError
  return new Failure(`the connection to NATS is permanently closed${why}`, { cause })
}

export function natsClient(
  connection: NatsConnection,
  { random }: Runtime,
  outages: Outages = unreported,
): NatsClient {
  const state = stateOf(connection)
  // Permissions often allow each user only the answers under a prefix of its own.
  const { options } = connection as { readonly options?: { readonly inboxPrefix?: string } }
  const inbox = `${options?.inboxPrefix || '_INBOX'}.${random.id('nats-inbox')}`
  let inboxes = 0
  return {
    connection,
    outages,
    async request(subject, data, { headers, isWrite = true } = {}) {
      if (connection.isClosed()) throw await closedError(connection)
      if (state.isDown) throw new UnavailableError(`the connection to NATS is down${state.why}`)
      return new Promise((resolve, reject) => {
        const Failure = isWrite ? OutcomeUnknownError : UnavailableError
        const unsubscribe = state.changes.add(() =>
          reject(new Failure('the connection to NATS broke before the answer')),
        )
        const options = { timeout: answerWithinMs, ...(headers && { headers }) }
        connection
          .request(subject, data, options)
          .then(resolve, (cause: unknown) => reject(requestError(subject, cause, isWrite)))
          .finally(unsubscribe)
      })
    },
    inbox: () => `${inbox}.${inboxes++}`,
    onChange: state.changes.add,
    onRefusal(subject, callback) {
      const one = { subject, callback }
      state.refusals.add(one)
      return () => void state.refusals.delete(one)
    },
  }
}

/** @returns ends the reports. */
export function reportConnection({ connection, onChange }: NatsClient, outage: Outage): () => void {
  const state = stateOf(connection)
  return onChange(() => {
    if (state.isDown) outage.failed(new UnavailableError(`the client is reconnecting${state.why}`))
    else outage.recovered()
  })
}
