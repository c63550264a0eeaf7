/**
 * Assigns each statement a connection and a timeout. No statement queues in the user's pool, because any of them may be a
 * heartbeat. A heartbeat that waits behind the user's queries lets work run twice, just when the load is highest.
 *
 * A statement that times out is cancelled, and keeps its connection until the server has stopped working on it. A locked table
 * therefore cannot make the driver open more connections.
 */

import { describeError } from '../../../core/errors/describe-error.ts'
import { type HoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import type { StatementsInFlight } from '../../shared/connection/cancellation.ts'
import { trackStatements } from '../../shared/connection/cancellation.ts'
import {
  overflowAfterMs,
  overflowSlots,
  overflowSlotsMax,
} from '../../shared/connection/overflow.ts'
import type { PgPool, PostgresClient } from '../server/client-types.ts'
import { toConnectError, toPostgresError } from '../server/errors.ts'
import type { StatementCanceller } from './canceller.ts'
import { createStatementCanceller } from './canceller.ts'
import { isCopyable, pgSession, type Session, type SessionSource } from './sessions.ts'
import type { SessionTraits } from './statements.ts'

export interface DispatcherOptions {
  readonly client: PostgresClient
  readonly sessions: SessionSource
  /** The sessions of the option `direct`, if it is set. */
  readonly directSessions: SessionSource | undefined
  readonly traits: SessionTraits
  readonly timers: Timers
  readonly responseTimeoutMs: number
  /** Receives reports of connections that were dropped because they were unresponsive or read-only. */
  readonly outage: Outage
}

export interface StatementKind {
  /** The SQL text, without its values. */
  readonly text: string
  readonly isUrgent: boolean
}

/** The extra connections that are used while a pg pool has none free. */
const spareConnections = 2
/** postgres.js cannot tell whether it has a free connection, nor replace a bad one, so its pool is not used. */
const postgresJsConnections = 4
const idleMs = 10_000
/** Twice this is still less than the four minutes after which some NATs forget a connection. */
const reservedIdleMs = 60_000

const tooManyConnections = '53300'
const readOnly = '25006'
/** A rejected value, a deadlock or a lock timeout does not mean that the connection is unhealthy. */
const harmlessCodes = /^(2[23]...|40P01|55P03|P0001)$/

interface Waiter {
  lanes: readonly Lane[]
  start(lane: Lane): void
}

export interface BorrowedConnection extends Omit<Session, 'close'> {
  /** The same object whenever this connection is borrowed. */
  readonly identity: object
  /** Call it once. @param isHealthy `false` closes the connection. */
  release(isHealthy: boolean): void
}

/** A source of connections for statements: either the user's pool, or a small pool that the driver owns. */
interface Lane {
  /** Whether `borrow` would get a connection without waiting for another statement. */
  hasCapacity(): boolean
  borrow(): Promise<BorrowedConnection>
}

interface DedicatedLane extends Lane {
  /** Closes the connections that are not in use. */
  closeIdle(): void
  /** Closes the idle connections now, and the others when they are released. */
  close(): void
}

interface PoolCounts {
  readonly totalCount?: number
  readonly idleCount?: number
  readonly waitingCount?: number
  readonly options?: { readonly max?: number }
}

/** Without a listener, a connection that is lost during a statement ends the process. The statement reports it. */
const ignore = (): void => {}

function createPoolLane(pool: PgPool & PoolCounts): Lane {
  const wrappers = new WeakMap<object, BorrowedConnection>()
  return {
    hasCapacity() {
      const { totalCount = 0, idleCount = 0, waitingCount = 0, options } = pool
      return idleCount + (options?.max ?? Number.POSITIVE_INFINITY) - totalCount > waitingCount
    },
    async borrow() {
      const client = await pool.connect()
      client.on('error', ignore)
      const borrowed: BorrowedConnection = wrappers.get(client) ?? {
        ...pgSession(pool, client),
        identity: client,
        release(isHealthy) {
          if (isHealthy) client.off?.('error', ignore)
          client.release(!isHealthy)
        },
      }
      wrappers.set(client, borrowed)
      return borrowed
    },
  }
}

interface DedicatedLaneOptions {
  readonly timers: Timers
  readonly size: number
  /** A connection is closed after one to two times this long without a statement. Default: never. */
  readonly idleMs?: number
}

interface Slot {
  session?: Session
  isLost: boolean
  wasUsed: boolean
}

/** Opens its connections when they are first needed. */
function createDedicatedLane(
  source: SessionSource,
  { timers, size, idleMs }: DedicatedLaneOptions,
): DedicatedLane {
  let idle: Slot[] = []
  let borrowedCount = 0
  let isClosed = false
  let trimTimer: Timer | undefined

  function closeIdle(isKept: (slot: Slot) => boolean = () => false): void {
    for (const slot of idle) if (!isKept(slot)) slot.session?.close()
    idle = idle.filter(isKept)
  }
  function scheduleTrim(): void {
    if (idleMs === undefined || trimTimer !== undefined || idle.length === 0) return
    const trim = (): void => {
      trimTimer = undefined
      closeIdle(({ wasUsed }) => wasUsed)
      for (const slot of idle) slot.wasUsed = false
      scheduleTrim()
    }
    trimTimer = timers.schedule(idleMs, trim, { background: true })
  }

  return {
    hasCapacity: () => borrowedCount < size,
    async borrow() {
      borrowedCount += 1
      const slot: Slot = idle.pop() ?? { isLost: false, wasUsed: true }
      const onLost = (): void => {
        slot.isLost = true
        idle = idle.filter((other) => other !== slot)
      }
      try {
        slot.session ??= await source.connect({ onLost })
      } catch (error) {
        borrowedCount -= 1
        throw error
      }
      const { send, cancel, announcedPid, close } = slot.session
      const release = (isHealthy: boolean): void => {
        borrowedCount -= 1
        slot.wasUsed = true
        if (isHealthy && !isClosed && !slot.isLost) idle.push(slot)
        else close()
        scheduleTrim()
      }
      return { send, cancel, announcedPid, identity: slot, release }
    },
    closeIdle: () => closeIdle(),
    close() {
      isClosed = true
      trimTimer?.cancel()
      closeIdle()
    },
  }
}

function createOverflowLanes(lane: Lane): (text: string) => Lane {
  const slots = overflowSlots()
  return (text) => ({
    hasCapacity: () => slots.isFree(text),
    async borrow() {
      const freeSlot = slots.take(text)
      try {
        const connection = await lane.borrow()
        const release = (isHealthy: boolean): void => {
          freeSlot()
          connection.release(isHealthy)
        }
        return { ...connection, release }
      } catch (error) {
        freeSlot()
        throw error
      }
    },
  })
}

function createLanes({ client, sessions, directSessions, timers }: DispatcherOptions) {
  const pool = 'unsafe' in client ? undefined : createPoolLane(client)
  const size = pool ? spareConnections : postgresJsConnections
  const spare = createDedicatedLane(sessions, { timers, size, idleMs })
  const reserved = createDedicatedLane(directSessions ?? sessions, {
    timers,
    size: directSessions ? 2 : 1,
    idleMs: reservedIdleMs,
  })
  const overflow = createDedicatedLane(directSessions ?? sessions, {
    timers,
    size: overflowSlotsMax,
    idleMs,
  })
  const dedicated = [spare, reserved, overflow]
  const overflowFor = createOverflowLanes(overflow)
  if (pool && !('unsafe' in client) && !isCopyable(client)) {
    const always: Lane = { ...pool, hasCapacity: () => true }
    return {
      pool,
      dedicated,
      overflowFor,
      normal: [always],
      urgent: [directSessions ? reserved : always],
    }
  }
  const normal = pool ? [pool, spare] : [spare]
  // Urgent statements use only the direct connection if there is one, because the driver cannot see whether a pooler has a
  // free server connection.
  return {
    pool,
    dedicated,
    overflowFor,
    normal,
    urgent: directSessions ? [reserved] : [reserved, ...normal],
  }
}

export class Dispatcher {
  readonly #options: DispatcherOptions
  readonly #outage: Outage
  readonly #pool: Lane | undefined
  readonly #dedicated: DedicatedLane[]
  readonly #normalLanes: Lane[]
  readonly #urgentLanes: Lane[]
  readonly #overflowFor: (text: string) => Lane
  readonly #canceller: StatementCanceller
  readonly #inFlight: StatementsInFlight
  /** Urgent statements that have waited too long. They start first, and each has its own list of lanes. */
  readonly #overdue = new Set<Waiter>()
  readonly #urgentQueue = new Set<Waiter>()
  readonly #normalQueue = new Set<Waiter>()
  #progress = 0

  constructor(options: DispatcherOptions) {
    this.#options = options
    this.#outage = options.outage
    const { pool, dedicated, normal, urgent, overflowFor } = createLanes(options)
    this.#pool = pool
    this.#dedicated = dedicated
    this.#normalLanes = normal
    this.#urgentLanes = urgent
    this.#overflowFor = overflowFor
    this.#canceller = createStatementCanceller(options)
    this.#inFlight = trackStatements(options.timers)
  }

  /** @throws {HoldfastError} */
  run<Result>(
    work: (connection: BorrowedConnection) => Promise<Result>,
    kind: StatementKind,
  ): Promise<Result> {
    const { timers, responseTimeoutMs } = this.#options
    return new Promise<Result>((resolve, reject) => {
      let running:
        | { readonly connection: BorrowedConnection; readonly response: Promise<Result> }
        | undefined
      let isExpired = false
      const end = (connection: BorrowedConnection | undefined, isHealthy: boolean): void => {
        timer.cancel()
        dequeue()
        untrack()
        connection?.release(isHealthy)
        this.#startWaiters()
      }
      const start = async (lane: Lane): Promise<void> => {
        let connection: BorrowedConnection | undefined
        try {
          connection = await this.#borrow(lane)
          if (isExpired) return end(connection, true)
          running = { connection, response: work(connection) }
          const result = await running.response
          if (isExpired) return
          resolve(result)
          if (this.#normalQueue.size > 0) this.#progress += 1
          this.#outage.recovered()
          end(connection, true)
        } catch (cause) {
          if (isExpired && running) return
          const error = toPostgresError(cause)
          const { code = '' } = describeError(cause)
          if (code === readOnly) this.#discardIdle(error)
          reject(error)
          end(connection, harmlessCodes.test(code))
        }
      }
      const expire = (): void => {
        if (isExpired) return
        isExpired = true
        if (running === undefined) {
          reject(new UnavailableError(`no connection to Postgres within ${responseTimeoutMs} ms`))
          end(undefined, false)
          return
        }
        const { connection, response } = running
        const { outcome, ended } = this.#canceller.cancel(connection, response, kind.text)
        outcome.then(resolve, (error: HoldfastError) => {
          if (error.outcome === 'unknown') this.#discardIdle(error)
          else this.#outage.failed(error)
          reject(error)
        })
        void ended.then(() => end(connection, false))
      }
      // The timer also keeps the process alive, which the driver's own sockets do not.
      const timer = scheduleTimeout(timers, responseTimeoutMs, expire)
      const untrack = this.#inFlight.add(expire)
      const dequeue = this.#enqueue(kind, start)
    })
  }

  /** How many statements have succeeded while others waited for a connection. */
  queueProgress(): number {
    return this.#progress
  }

  /** Closes the driver's own idle connections. */
  closeIdle(): void {
    for (const lane of this.#dedicated) lane.closeIdle()
  }

  /** Cancels the statements in flight. */
  async close(): Promise<void> {
    for (const lane of this.#dedicated) lane.close()
    await this.#inFlight.drain()
    this.#canceller.close()
  }

  /** Statements wait only while the driver's own connections are busy, so a release always calls this again. */
  #startWaiters(): void {
    for (const waiter of this.#overdue) this.#tryStart(waiter, this.#overdue)
    this.#startInOrder(this.#urgentQueue)
    this.#startInOrder(this.#normalQueue)
  }

  #startInOrder(queue: Set<Waiter>): void {
    for (const waiter of queue) {
      const hasStarted = this.#tryStart(waiter, queue)
      if (!hasStarted) return
    }
  }

  #tryStart(waiter: Waiter, queue: Set<Waiter>): boolean {
    const lane = waiter.lanes.find((candidate) => candidate.hasCapacity())
    if (lane === undefined) return false
    queue.delete(waiter)
    waiter.start(lane)
    return true
  }

  /** @returns a function that takes the statement out of its queue. */
  #enqueue({ text, isUrgent }: StatementKind, start: Waiter['start']): () => void {
    let queue = isUrgent ? this.#urgentQueue : this.#normalQueue
    const waiter: Waiter = { lanes: isUrgent ? this.#urgentLanes : this.#normalLanes, start }
    queue.add(waiter)
    this.#startWaiters()
    const promote = (): void => {
      if (!queue.delete(waiter)) return
      waiter.lanes = [...this.#urgentLanes, this.#overflowFor(text)]
      queue = this.#overdue.add(waiter)
      this.#startWaiters()
    }
    const timer =
      isUrgent && queue.has(waiter)
        ? this.#options.timers.schedule(overflowAfterMs, promote)
        : undefined
    return () => {
      timer?.cancel()
      queue.delete(waiter)
    }
  }

  async #borrow(lane: Lane): Promise<BorrowedConnection> {
    try {
      return await lane.borrow()
    } catch (cause) {
      if (this.#pool && lane !== this.#pool && describeError(cause).code === tooManyConnections) {
        return this.#borrow(this.#pool)
      }
      throw toConnectError(cause)
    }
  }

  /** The idle connections lead to the same server, while new ones follow the address to the new primary. */
  #discardIdle(error: unknown): void {
    this.closeIdle()
    this.#outage.failed(error)
  }
}
