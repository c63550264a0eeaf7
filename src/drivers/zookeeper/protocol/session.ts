/**
 * A ZooKeeper session. It reconnects to another server when one fails or stops responding, and expires by the local clock
 * before the servers can expire it.
 *
 * The local deadline is three quarters of the timeout. A follower forwards heartbeats to the leader every half tick, and may
 * crash first. A session lasts at least two ticks, so the leader's view lags by at most a quarter of it.
 *
 * A session is in one of four states:
 * - Disconnected: there is no `connection`. `run` tries the servers in turn, and requests wait in `unsent`.
 * - Handshaking: a `connection` is open, but the server has not yet accepted the session. Requests still wait.
 * - Established: `isEstablished` is set, and requests are sent at once. The loss of the connection leads back to the
 *   first state, with the same session id.
 * - Over: `over` is aborted, and every request is rejected. This is final; the caller needs a new session.
 *
 * Until it settles, a request is in exactly one of `unsent` and `inFlight`. A server responds in the order of the
 * requests, so each response belongs to the first of `inFlight`. When a connection is lost, the requests that are safe
 * to retry return to the front of `unsent`, and the others fail with an unknown outcome.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import {
  ClosedError,
  ConfigurationError,
  InvalidArgumentError,
  isHoldfastError,
  LimitExceededError,
  outcomeOf,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { leaseDriftMargin } from '../../../core/ports/lease-store.ts'
import { backoffMs } from '../../../core/runtime/backoff.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { type ProcessHold, processHold } from '../../../core/runtime/lifecycle/process-hold.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { scheduleTimeout, sleep } from '../../../core/runtime/sleep.ts'
import { loadTls } from '../../../core/runtime/tls/credentials.ts'
import type { Credentials } from '../../shared/credentials.ts'
import type { Ensemble } from './addresses.ts'
import { type Connection, openConnection, type Server } from './connection.ts'
import {
  errorForCode,
  noResponseError,
  refusesSession,
  SessionOverError,
  sessionExpired,
  sessionMoved,
} from './errors.ts'
import { JuteReader, JuteWriter } from './jute.ts'
import { requestTypes } from './requests.ts'
import { type Watches, watchTable } from './watches.ts'

/** The fraction of the session timeout during which no server can expire the session. */
export const safeSessionFraction = 0.75

export interface ZookeeperRequest<Reply> {
  readonly type: number
  /** For errors. */
  readonly path?: string | undefined
  /** Whether the request is safe to retry. */
  readonly repeatable?: boolean
  write(to: JuteWriter): void
  read(from: JuteReader, zxid: bigint): Reply
  /** Called with the response's error code, or 0, so that a read can register its watch. */
  onReply?(error: number): void
}

interface PendingRequest extends ZookeeperRequest<unknown> {
  /** The encoded request. Each send writes a new `xid` into it. */
  readonly frame: Buffer
  /** The request fails if there is no connection by this time. */
  readonly untilMs: number
  /** The number by which a response names its request. */
  xid: number
  sentMs: number
  sends: number
  resolve(response: never): void
  reject(error: Error): void
}

export interface SessionSettings extends Ensemble {
  readonly sessionMs: number
  readonly orLess: boolean
  readonly credentials: Credentials
  /** Every watch and heartbeat needs the connection, so its one outage stands for all of them. */
  readonly outage: Outage
  /** Only pending calls keep the process alive. */
  readonly isBackground: boolean
}

/** How long a call, or the opening of a session, waits for a server. */
const connectWithinMs = 4_000
/** A read that ends every connection must not be repeated for ever. */
const sendsMax = 5
const retry = { baseMs: 50, capMs: 500, jitter: 'equal' } as const
/** A frame begins with its length, and the `xid` follows. */
const lengthBytes = 4
// The protocol reserves these xids for messages that are not part of the ordered requests.
const pingXid = -2
const loginXid = -4
const watchesXid = -8
const eventXid = -1

export class ZookeeperSession {
  readonly watches: Watches = watchTable()
  /** Called when a connection is lost, after which watch events may be late. */
  readonly interrupted: Set<() => void> = new Set()
  private readonly runtime: Runtime
  private readonly settings: SessionSettings
  private readonly over = new AbortController()
  private readonly startedMs: number
  private readonly hold: ProcessHold
  private connection: Connection | undefined
  /** Why the last connection failed, as the end of a message. */
  private lastFailure = ''
  private isEstablished = false
  private id = 0n
  private password: Uint8Array = Buffer.alloc(16)
  private timeoutMs: number
  /** The newest transaction seen. A server that is behind it refuses the handshake, so reads never go back in time. */
  private lastZxid = 0n
  private lastXid = 0
  private unsent: PendingRequest[] = []
  private inFlight: PendingRequest[] = []
  /** The send time of the last message that got a response. */
  private lastContactMs = 0
  /** The send time of the last handshake or request. */
  private lastSentMs = 0
  /** The send time of the outstanding ping. */
  private pingMs: number | undefined
  private timer: Timer | undefined

  constructor(runtime: Runtime, settings: SessionSettings) {
    this.runtime = runtime
    this.settings = settings
    this.hold = processHold(runtime.timers)
    this.timeoutMs = settings.sessionMs
    this.startedMs = runtime.clock.monotonicMs()
    runtime.tasks.spawn('zookeeper-session', () => this.run())
    this.tick()
  }

  /** Aborts when the session is over. The reason is a `SessionOverError` or why it could not begin. */
  get lost(): AbortSignal {
    if (this.id !== 0n && this.validUntilMs() <= this.nowMs()) this.expire()
    return this.over.signal
  }

  /** 0 until it has begun. */
  get sessionId(): bigint {
    return this.id
  }

  /** A local monotonic time, counted from before the last confirmed message was sent. */
  validUntilMs(): number {
    return this.lastContactMs + this.timeoutMs * safeSessionFraction * (1 - leaseDriftMargin)
  }

  /** @throws {InvalidArgumentError} The request cannot be encoded. Nothing was sent. */
  request<Reply>(request: ZookeeperRequest<Reply>): Promise<Reply> {
    const response = new Promise<Reply>((resolve, reject) => {
      const { signal } = this.over
      if (signal.aborted) return reject(sessionEndedError(signal.reason))
      // Encoding comes before queueing, so that its failure cannot interrupt the sending of other requests.
      const frame = encodeRequest(request)
      const untilMs = this.nowMs() + connectWithinMs
      const pending = { ...request, frame, untilMs, xid: 0, sentMs: 0, sends: 0, resolve, reject }
      if (this.isEstablished) this.send(pending)
      else this.unsent.push(pending)
    })
    return this.hold.during(response)
  }

  /** Ends the session at the server, and with it its ephemeral nodes. Safe to repeat. */
  async close(): Promise<void> {
    if (this.over.signal.aborted) return
    const { close: type } = requestTypes
    const closeRequest = { type, write() {}, read() {} }
    if (this.isEstablished) await this.request(closeRequest).catch(() => {}) // it expires by itself
    this.end(new ClosedError('the session of ZooKeeper was closed'))
  }

  private nowMs(): number {
    return this.runtime.clock.monotonicMs()
  }

  private expire(): void {
    this.end(
      new SessionOverError('no ZooKeeper server answered in time, so the session has expired'),
    )
  }

  /** Enters the final state. Safe to repeat. */
  private end(reason: Error): void {
    if (this.over.signal.aborted) return
    this.timer?.cancel()
    if (reason instanceof UnavailableError) this.settings.outage.failed(reason)
    this.over.abort(reason)
    this.connection?.end()
    this.onDisconnect()
    for (const pending of this.unsent.splice(0)) pending.reject(sessionEndedError(reason))
    this.watches.end()
  }

  /** Keeps a connection until the session is over. It pauses only once every server has failed in a row. */
  private async run(): Promise<void> {
    const { servers, outage, isBackground: background } = this.settings
    const { random, timers } = this.runtime
    const first = Math.floor(random.fraction('zookeeper-server') * servers.length)
    for (let at = first, failures = 0; !this.over.signal.aborted; at += 1) {
      try {
        await this.serve(servers[at % servers.length] as Server)
        failures = 0
        this.lastFailure = ''
        if (!this.over.signal.aborted)
          outage.failed(new UnavailableError('the connection was lost'))
      } catch (error) {
        if (outcomeOf(error) === 'invalid') this.end(error as Error)
        else if (!this.over.signal.aborted) outage.failed(error)
        failures += 1
        this.lastFailure = `: ${errorMessage(error)}`
      }
      if (failures < servers.length) continue
      const pauseMs = backoffMs(retry, random, 'zookeeper-retry', failures)
      await sleep(timers, pauseMs, { signal: this.over.signal, background }).catch(() => {}) // the session is over
    }
  }

  /**
   * Runs one connection until it closes.
   * @throws If the handshake did not complete.
   */
  private async serve(server: Server): Promise<void> {
    const { timers } = this.runtime
    const { credentials, sessionMs, isBackground } = this.settings
    const timeoutMs = this.silentMsMax()
    const tls = credentials.tls && (await loadTls(credentials.tls, 'server'))
    const { promise: whenClosed, resolve: closed } = Promise.withResolvers<Error | undefined>()
    const message = (bytes: Buffer): void => this.receive(bytes)
    const connection = await openConnection(
      timers,
      server,
      { tls, timeoutMs, isBackground },
      { message, closed },
    )
    if (this.over.signal.aborted) return connection.end()
    this.connection = connection
    this.lastSentMs = this.nowMs()
    // The fields are the protocol version, the last zxid, the timeout, the session's id and password, and whether a
    // read-only server will do. The id 0 asks for a new session.
    const handshake = new JuteWriter().int(0).long(this.lastZxid).int(sessionMs).long(this.id)
    connection.send(handshake.bytes(this.password).bool(false).frame())
    const timer = scheduleTimeout(timers, timeoutMs, () => {
      if (!this.isEstablished) connection.end()
    })
    const cause = await whenClosed
    timer.cancel()
    const wasConnected = this.isEstablished
    // The response that was too long belongs to the oldest request.
    const isTooLong = cause instanceof LimitExceededError && this.inFlight[0]?.repeatable
    if (isTooLong) this.inFlight.shift()?.reject(cause)
    this.onDisconnect()
    if (wasConnected) return
    const hint = 'check its quorum, its maxClientCnxns, and whether this port needs tls'
    throw new UnavailableError(`ZooKeeper at ${server.host} did not answer; ${hint}`, { cause })
  }

  private onHandshake(from: JuteReader): void {
    from.int() // the protocol version
    const timeoutMs = from.int()
    const id = from.long()
    if (timeoutMs <= 0) {
      this.end(errorForCode(sessionExpired))
      return
    }
    const { sessionMs, orLess, credentials } = this.settings
    if (timeoutMs < sessionMs && !orLess) {
      const ttlMaxMs = Math.floor(timeoutMs * safeSessionFraction)
      const message = `this ZooKeeper does not allow such a long session; expected a TTL of at most ${ttlMaxMs} ms`
      this.end(new ConfigurationError(`${message} (its setting maxSessionTimeout)`))
      return
    }
    this.id = id
    this.timeoutMs = timeoutMs
    this.password = Buffer.from(from.bytes())
    this.lastContactMs = this.lastSentMs
    this.isEstablished = true
    this.settings.outage.recovered()
    // A login and watches belong to a connection, and must be in place before the requests that rely on them.
    const { user, password } = credentials
    if (user !== undefined) {
      const login = new JuteWriter().int(loginXid).int(requestTypes.login).int(0).text('digest')
      this.connection?.send(login.text(`${user}:${password}`).frame())
    }
    for (const item of this.watches.rearm(this.lastZxid)) this.connection?.send(item.frame())
    for (const pending of this.unsent.splice(0)) this.send(pending)
  }

  private send(pending: PendingRequest): void {
    this.lastXid = (this.lastXid % 0x7fff_ffff) + 1
    pending.xid = this.lastXid
    pending.sentMs = this.nowMs()
    this.lastSentMs = pending.sentMs
    pending.sends += 1
    pending.frame.writeInt32BE(pending.xid, lengthBytes)
    this.inFlight.push(pending)
    this.connection?.send(pending.frame)
  }

  private receive(bytes: Buffer): void {
    try {
      const from = new JuteReader(bytes)
      if (this.isEstablished) this.onMessage(from)
      else this.onHandshake(from)
    } catch {
      this.connection?.end() // the message is malformed
    }
  }

  private onMessage(from: JuteReader): void {
    const xid = from.int()
    const zxid = from.long()
    const error = from.int()
    if (zxid > 0n) this.lastZxid = zxid
    if (xid === eventXid) {
      this.watches.notify(from)
      return
    }
    const isLoginRefused = xid === loginXid && error !== 0
    if (isLoginRefused || refusesSession(error)) {
      // The server has applied none of these, so `end` must not give them an unknown outcome.
      for (const { reject } of this.inFlight.splice(0)) reject(errorForCode(error))
      this.end(errorForCode(error))
    } else if (xid === pingXid) {
      this.lastContactMs = Math.max(this.lastContactMs, this.pingMs ?? 0)
      this.pingMs = undefined
    } else if (xid !== watchesXid && xid !== loginXid) {
      this.onResponse(xid, error, from, zxid)
    }
  }

  private onResponse(xid: number, error: number, from: JuteReader, zxid: bigint): void {
    const [pending] = this.inFlight
    if (pending?.xid !== xid) {
      // Responses can no longer be matched with their requests.
      this.connection?.end()
      return
    }
    this.inFlight.shift()
    this.lastContactMs = Math.max(this.lastContactMs, pending.sentMs)
    pending.onReply?.(error)
    if (error === sessionExpired) this.end(errorForCode(error))
    if (error === sessionMoved) this.connection?.end()
    if (error !== 0) {
      pending.reject(errorForCode(error, pending.path))
      return
    }
    try {
      pending.resolve(pending.read(from, zxid) as never)
    } catch (cause) {
      pending.reject(cause as Error)
      // A refused change of a multi is an ordinary result. Any other error makes `receive` end the connection.
      if (!isHoldfastError(cause)) throw cause
    }
  }

  private onDisconnect(): void {
    if (this.connection === undefined) return
    this.connection = undefined
    this.isEstablished = false
    this.pingMs = undefined
    const retried: PendingRequest[] = []
    for (const pending of this.inFlight.splice(0)) {
      const { repeatable = false, sends, frame } = pending
      if (repeatable && sends < sendsMax) retried.push(pending)
      else pending.reject(noResponseError(repeatable, frame.length - lengthBytes))
    }
    this.unsent = [...retried, ...this.unsent]
    for (const listener of [...this.interrupted]) listener()
  }

  /** A stopped server keeps its connections open, so silence is the only sign. */
  private silentMsMax(): number {
    return Math.min(5_000, Math.max(500, this.timeoutMs / 4))
  }

  /** One timer checks the deadlines of the session, of its requests and of its connection. */
  private tick(): void {
    if (this.over.signal.aborted) return
    const nowMs = this.nowMs()
    const everyMs = Math.min(1_000, Math.max(50, this.timeoutMs / 16))
    this.timer = this.runtime.timers.schedule(everyMs, () => this.tick(), { background: true })
    const hasBegun = this.id !== 0n
    if (hasBegun && nowMs >= this.validUntilMs()) {
      this.expire()
      return
    }
    if (!hasBegun && nowMs - this.startedMs > connectWithinMs) {
      this.end(new UnavailableError(`no server of ZooKeeper could be reached${this.lastFailure}`))
      return
    }
    this.rejectOverdue(nowMs)
    if (this.isEstablished) this.keepAlive(nowMs)
  }

  private rejectOverdue(nowMs: number): void {
    const overdue = this.unsent.filter(({ untilMs }) => untilMs < nowMs)
    this.unsent = this.unsent.filter(({ untilMs }) => untilMs >= nowMs)
    for (const { reject } of overdue)
      reject(new UnavailableError(`ZooKeeper is unavailable${this.lastFailure}`))
  }

  /** Leaves a server that has stopped responding, and pings one that has had nothing to respond to. */
  private keepAlive(nowMs: number): void {
    const oldestMs = Math.min(this.inFlight[0]?.sentMs ?? nowMs, this.pingMs ?? nowMs)
    if (nowMs - oldestMs > this.silentMsMax()) {
      this.connection?.end()
      return
    }
    const isIdle = nowMs - this.lastContactMs >= this.timeoutMs / 5
    if (!isIdle || this.pingMs !== undefined) return
    this.pingMs = nowMs
    this.connection?.send(new JuteWriter().int(pingXid).int(requestTypes.ping).frame())
  }
}

/** Encodes a request with the xid 0. */
function encodeRequest(request: ZookeeperRequest<unknown>): Buffer {
  try {
    const message = new JuteWriter().int(0).int(request.type)
    request.write(message)
    return message.frame()
  } catch (cause) {
    const message = `the request cannot be encoded for ZooKeeper: ${errorMessage(cause)}`
    throw new InvalidArgumentError(message, { cause })
  }
}

/** The error for a request that was never sent. */
function sessionEndedError(reason: unknown): Error {
  if (isHoldfastError(reason)) return reason
  return new ClosedError('the ZooKeeper session has ended', { cause: reason })
}
