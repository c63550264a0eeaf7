/**
 * NATS client: requests over the user's connection. Each request has a deadline, and fails at once
 * while the connection is down.
 */

import { errorMessage } from '../../core/errors/describe-error.ts'
import { ClosedError, ConfigurationError, UnavailableError } from '../../core/errors/errors.ts'
import type { Outage } from '../../core/runtime/lifecycle/outage.ts'
import { type Subscribers, subscribers } from '../../core/runtime/notifier.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { type Outages, unreported } from '../shared/connection/outages.ts'
import {
  type NatsConnection,
  type NatsMessage,
  responseTimeoutMs,
  type WireHeaders,
} from './connection.ts'
import { permissionError, requestError } from './errors.ts'
import { natsReplies } from './replies.ts'

export interface RequestOptions {
  readonly headers?: WireHeaders | undefined
  /** `false`: the request only reads or prepares, so the user's operation has not happened if it fails. Default `true`. */
  readonly isWrite?: boolean
}

export interface NatsClient {
  readonly connection: NatsConnection
  /** Sends synchronously, so that requests keep their order. */
  request(
    subject: string,
    data: string | Uint8Array,
    options?: RequestOptions,
  ): Promise<NatsMessage>
  /**
   * Resolves for all callers of this event loop tick together, in order. Their messages then share one socket write instead of
   * a system call each.
   */
  nextTick(): Promise<void>
  /** Returns a new reply subject. */
  inbox(): string
  /**
   * Calls back on each disconnect and reconnect.
   * @returns A function that unsubscribes.
   */
  onChange(callback: () => void): () => void
  /**
   * Calls back when the server denies a `publish` to the subject, which has no reply that could fail.
   * @returns A function that unsubscribes.
   */
  onRefusal(subject: string, callback: (error: Error) => void): () => void
  readonly outages: Outages
  /** Waits briefly for the replies that are due, and leaves the connection open. */
  close(): Promise<void>
}

interface ConnectionState {
  isDown: boolean
  /** The last authentication error, for use in error messages. */
  why: string
  readonly changes: Subscribers
  readonly closed: Subscribers
  readonly refusals: Subscribers<{ readonly subject: string; readonly error: Error }>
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

function recordError(state: ConnectionState, { error, data, permissionContext }: Status): void {
  const { operation, subject } = permissionContext ?? error ?? {}
  const text = errorMessage(error ?? data)
  if (operation === undefined && loginRefused.test(text)) state.why = ` (${text})`
  if (operation !== 'publish' || subject === undefined) return
  const violation = `Permissions Violation for Publish to "${subject}"`
  state.refusals.notify({
    subject,
    error: permissionError(violation, error ?? new Error(violation)),
  })
}

function getConnectionState(connection: NatsConnection): ConnectionState {
  const cached = states.get(connection)
  if (cached !== undefined) return cached
  const state: ConnectionState = {
    isDown: false,
    why: '',
    changes: subscribers(),
    closed: subscribers(),
    refusals: subscribers(),
  }
  states.set(connection, state)
  async function watchStatus(): Promise<void> {
    for await (const status of connection.status()) {
      const { type } = status
      if (type === 'error') recordError(state, status)
      if (type !== 'disconnect' && type !== 'reconnect') continue
      state.isDown = type === 'disconnect'
      if (!state.isDown) state.why = ''
      state.changes.notify()
    }
  }
  watchStatus().catch(() => {}) // the connection is closed, which each request finds out
  void connection.closed().then(() => state.closed.notify())
  return state
}

async function closedError(connection: NatsConnection): Promise<Error> {
  const cause = await connection.closed()
  const reason = cause ? ` (${errorMessage(cause)})` : ''
  const Failure = loginRefused.test(reason) ? ConfigurationError : UnavailableError
  return new Failure(`the connection to NATS is permanently closed${reason}`, { cause })
}

export function natsClient(
  connection: NatsConnection,
  runtime: Runtime,
  outages: Outages = unreported,
): NatsClient {
  const state = getConnectionState(connection)
  // Permissions often restrict each user to its own inbox prefix.
  const { options } = connection as { readonly options?: { readonly inboxPrefix?: string } }
  const inbox = `${options?.inboxPrefix || '_INBOX'}.${runtime.random.id('nats-inbox')}`
  let inboxes = 0
  // It has as many tokens as the client's own inbox, for permissions with `*`.
  const replies = natsReplies(connection, runtime, `${inbox}r`)
  const lostMessage = 'the connection to NATS broke before the answer'
  const stops = [
    state.changes.add(() => replies.fail(new Error(lostMessage))),
    state.closed.add(() => replies.fail(new Error('the connection was closed'))),
    state.refusals.add(({ subject, error }) => replies.refused(subject, error)),
  ]
  let isClosed = false
  let tick: Promise<void> | undefined
  function nextTick(): Promise<void> {
    tick ??= new Promise((resolve) =>
      runtime.timers.defer(() => {
        tick = undefined
        resolve()
      }),
    )
    return tick
  }
  return {
    connection,
    outages,
    nextTick,
    request(subject, data, { headers, isWrite = true } = {}) {
      if (connection.isClosed())
        return closedError(connection).then((error) => Promise.reject(error))
      if (state.isDown)
        return Promise.reject(new UnavailableError(`the connection to NATS is down${state.why}`))
      if (isWrite && isClosed) return Promise.reject(new ClosedError('the NATS driver was closed'))
      if (isWrite) return replies.request(subject, data, headers)
      return new Promise((resolve, reject) => {
        const unsubscribe = state.changes.add(() => reject(new UnavailableError(lostMessage)))
        connection
          .request(subject, data, { timeout: responseTimeoutMs })
          .then(resolve, (cause: unknown) => reject(requestError(subject, cause, false)))
          .finally(unsubscribe)
      })
    },
    inbox: () => `${inbox}.${inboxes++}`,
    onChange: state.changes.add,
    onRefusal: (subject, callback) =>
      state.refusals.add((refusal) => refusal.subject === subject && callback(refusal.error)),
    async close() {
      await tick
      isClosed = true
      await replies.close()
      for (const stop of stops) stop()
    },
  }
}

/** @returns A function that stops the reports. */
export function reportConnection({ connection, onChange }: NatsClient, outage: Outage): () => void {
  const state = getConnectionState(connection)
  return onChange(() => {
    if (state.isDown) outage.failed(new UnavailableError(`the client is reconnecting${state.why}`))
    else outage.recovered()
  })
}
