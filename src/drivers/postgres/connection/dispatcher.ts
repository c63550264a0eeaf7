/**
 * Assigns each statement a connection and a timeout. No statement queues in the user's pool, because any of them may be a
 * heartbeat. A heartbeat that waits behind the user's queries lets work run twice, just when the load is highest.
 *
 * A statement that times out is cancelled, and keeps its connection until the server has stopped working on it. A locked table
 * therefore cannot make the driver open more connections.
 *
 * A statement passes through three stages: queued until a lane has capacity (`lanes.ts`), borrowing a connection, and
 * running. Its timeout covers all three. In the first two nothing was sent, so it fails as not applied, and a
 * connection that arrives late is returned unused. In the last, `canceller.ts` finds the outcome, and `expire` takes
 * over from `start` both the caller's promise and the release of the connection.
 */

import { describeError } from '../../../core/errors/describe-error.ts'
import { type HoldfastError, UnavailableError } from '../../../core/errors/errors.ts'
import type { Outage } from '../../../core/runtime/lifecycle/outage.ts'
import { scheduleTimeout } from '../../../core/runtime/sleep.ts'
import { type StatementsInFlight, trackStatements } from '../../shared/connection/cancellation.ts'
import { overflowAfterMs } from '../../shared/connection/overflow.ts'
import { toConnectError, toPostgresError } from '../server/errors.ts'
import { createStatementCanceller, type StatementCanceller } from './canceller.ts'
import {
  type BorrowedConnection,
  createLanes,
  type Lane,
  type LaneOptions,
  type Lanes,
} from './lanes.ts'
import type { SessionTraits } from './statements.ts'

export interface DispatcherOptions extends LaneOptions {
  readonly traits: SessionTraits
  readonly responseTimeoutMs: number
  /** Receives reports of connections that were dropped because they were unresponsive or read-only. */
  readonly outage: Outage
}

export interface StatementKind {
  /** The SQL text, without its values. */
  readonly text: string
  readonly isUrgent: boolean
}

const tooManyConnections = '53300'
const readOnly = '25006'
/** A rejected value, a deadlock or a lock timeout does not mean that the connection is unhealthy. */
const harmlessCodes = /^(2[23]...|40P01|55P03|P0001)$/

interface Waiter {
  lanes: readonly Lane[]
  start(lane: Lane): void
}

export class Dispatcher {
  readonly #options: DispatcherOptions
  readonly #outage: Outage
  readonly #lanes: Lanes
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
    this.#lanes = createLanes(options)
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
      // Frees all that the statement holds. It runs twice if a connection arrives after the timeout.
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
          // The server has become a standby.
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
    for (const lane of this.#lanes.dedicated) lane.closeIdle()
  }

  /** Cancels the statements in flight. */
  async close(): Promise<void> {
    for (const lane of this.#lanes.dedicated) lane.close()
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

  /**
   * Queues a statement, and starts it if a lane is free. An urgent one that stays queued becomes overdue, and may then
   * open an overflow connection.
   * @returns A function that takes the statement out of its queue.
   */
  #enqueue({ text, isUrgent }: StatementKind, start: Waiter['start']): () => void {
    let queue = isUrgent ? this.#urgentQueue : this.#normalQueue
    const waiter: Waiter = { lanes: isUrgent ? this.#lanes.urgent : this.#lanes.normal, start }
    queue.add(waiter)
    this.#startWaiters()
    const promote = (): void => {
      if (!queue.delete(waiter)) return
      waiter.lanes = [...this.#lanes.urgent, this.#lanes.overflowFor(text)]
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
      const { pool } = this.#lanes
      if (pool && lane !== pool && describeError(cause).code === tooManyConnections) {
        return this.#borrow(pool)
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
