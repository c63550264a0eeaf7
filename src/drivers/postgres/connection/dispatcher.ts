/**
 * Assigns each statement a connection and a timeout. No statement queues in the user's pool, because any of them may be a
 * heartbeat. A heartbeat that waits behind the user's queries lets work run twice, just when the load is highest.
 *
 * A statement that times out is cancelled, and keeps its connection until the server has stopped working on it. A locked table
 * therefore cannot make the driver open more connections.
 */
import { describeError } from '../../../errors/describe-error.ts'
import { type HoldfastError, UnavailableError } from '../../../errors.ts'
import type { Timers } from '../../../runtime/clock.ts'
import type { Outage } from '../../../runtime/lifecycle/outage.ts'
import { trackStatements } from '../../shared/connection/cancellation.ts'
import {
  overflowAfterMs,
  overflowSlots,
  overflowSlotsMax,
} from '../../shared/connection/overflow.ts'
import type { PostgresClient } from '../server/client-types.ts'
import { connectError, postgresError } from '../server/errors.ts'
import { statementCanceller } from './canceller.ts'
import { type Borrowed, type Lane, ownLane, poolLane } from './lanes.ts'
import { isCopyable, type SessionSource } from './sessions.ts'
import type { SessionTraits } from './statements.ts'

export interface DispatcherOptions {
  readonly client: PostgresClient
  readonly sessions: SessionSource
  /** The sessions of the option `direct`, if it is set. */
  readonly directSessions: SessionSource | undefined
  readonly traits: SessionTraits
  readonly timers: Timers
  readonly answerWithinMs: number
  /** Receives reports of connections that were dropped because they were unresponsive or read-only. */
  readonly outage: Outage
}

export interface StatementKind {
  /** The SQL text, without its values. */
  readonly text: string
  readonly isUrgent: boolean
}

export interface Dispatcher {
  /** @throws {HoldfastError} */
  run<Result>(work: (on: Borrowed) => Promise<Result>, kind: StatementKind): Promise<Result>
  /** Closes the driver's own idle connections. */
  closeIdle(): void
  /** Cancels the statements in flight. */
  close(): Promise<void>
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
const harmless = /^(2[23]...|40P01|55P03|P0001)$/

interface Waiting {
  lanes: readonly Lane[]
  start(lane: Lane): void
}

function overflowLanes(lane: Lane): (text: string) => Lane {
  const slots = overflowSlots()
  return (text) => ({
    hasRoom: () => slots.isFree(text),
    async borrow() {
      const free = slots.take(text)
      try {
        const connection = await lane.borrow()
        const giveBack = (isHealthy: boolean): void => {
          free()
          connection.giveBack(isHealthy)
        }
        return { ...connection, giveBack }
      } catch (error) {
        free()
        throw error
      }
    },
  })
}

function lanesOf({ client, sessions, directSessions, timers }: DispatcherOptions) {
  const pool = 'unsafe' in client ? undefined : poolLane(client)
  const size = pool ? spareConnections : postgresJsConnections
  const spare = ownLane(sessions, { timers, size, idleMs })
  const reserved = ownLane(directSessions ?? sessions, {
    timers,
    size: directSessions ? 2 : 1,
    idleMs: reservedIdleMs,
  })
  const overflow = ownLane(directSessions ?? sessions, { timers, size: overflowSlotsMax, idleMs })
  const own = [spare, reserved, overflow]
  const overflowFor = overflowLanes(overflow)
  if (pool && !('unsafe' in client) && !isCopyable(client)) {
    const always: Lane = { ...pool, hasRoom: () => true }
    return { pool, own, overflowFor, usual: [always], urgent: [directSessions ? reserved : always] }
  }
  const usual = pool ? [pool, spare] : [spare]
  // Urgent statements use only the direct connection if there is one, because the driver cannot see whether a pooler has a
  // free server connection.
  return {
    pool,
    own,
    overflowFor,
    usual,
    urgent: directSessions ? [reserved] : [reserved, ...usual],
  }
}

export function dispatcher(options: DispatcherOptions): Dispatcher {
  const { timers, answerWithinMs, outage } = options
  const { pool, own, usual, urgent, overflowFor } = lanesOf(options)
  const canceller = statementCanceller(options)
  const inFlight = trackStatements(timers)
  /** The wait queues by priority: overdue, urgent, normal. Each overdue statement has its own list of lanes. */
  const [overdue, ...queues] = [new Set<Waiting>(), new Set<Waiting>(), new Set<Waiting>()] as const

  /** Statements wait only while the driver's own connections are busy, so a release always calls this again. */
  function startWaiting(): void {
    for (const waiting of overdue) tryStart(waiting, overdue)
    for (const queue of queues) {
      for (const waiting of queue) if (!tryStart(waiting, queue)) break
    }
  }

  function tryStart(waiting: Waiting, queue: Set<Waiting>): boolean {
    const lane = waiting.lanes.find((one) => one.hasRoom())
    if (lane === undefined) return false
    queue.delete(waiting)
    waiting.start(lane)
    return true
  }

  /** @returns a function that takes the statement out of its queue. */
  function enqueue({ text, isUrgent }: StatementKind, start: Waiting['start']): () => void {
    let queue = queues[isUrgent ? 0 : 1]
    const waiting: Waiting = { lanes: isUrgent ? urgent : usual, start }
    queue.add(waiting)
    startWaiting()
    function promote(): void {
      if (!queue.delete(waiting)) return
      waiting.lanes = [...urgent, overflowFor(text)]
      queue = overdue.add(waiting)
      startWaiting()
    }
    const timer =
      isUrgent && queue.has(waiting) ? timers.schedule(overflowAfterMs, promote) : undefined
    return () => {
      timer?.cancel()
      queue.delete(waiting)
    }
  }

  async function borrow(lane: Lane): Promise<Borrowed> {
    try {
      return await lane.borrow()
    } catch (cause) {
      if (pool && lane !== pool && describeError(cause).code === tooManyConnections) {
        return borrow(pool)
      }
      throw connectError(cause)
    }
  }

  function closeIdle(): void {
    for (const lane of own) lane.closeIdle()
  }
  /** The idle connections lead to the same server, while new ones follow the address to the new primary. */
  function distrust(error: unknown): void {
    closeIdle()
    outage.failed(error)
  }

  function run<Result>(work: (on: Borrowed) => Promise<Result>, kind: StatementKind) {
    return new Promise<Result>((resolve, reject) => {
      let running: { readonly connection: Borrowed; readonly answer: Promise<Result> } | undefined
      let isExpired = false
      function end(connection: Borrowed | undefined, isHealthy: boolean): void {
        timer.cancel()
        dequeue()
        forget()
        connection?.giveBack(isHealthy)
        startWaiting()
      }
      async function start(lane: Lane): Promise<void> {
        let connection: Borrowed | undefined
        try {
          connection = await borrow(lane)
          if (isExpired) return end(connection, true)
          running = { connection, answer: work(connection) }
          const result = await running.answer
          if (isExpired) return
          resolve(result)
          outage.recovered()
          end(connection, true)
        } catch (cause) {
          if (isExpired && running) return
          const error = postgresError(cause)
          const { code = '' } = describeError(cause)
          if (code === readOnly) distrust(error)
          reject(error)
          end(connection, harmless.test(code))
        }
      }
      function expire(): void {
        if (isExpired) return
        isExpired = true
        if (running === undefined) {
          reject(new UnavailableError(`no connection to Postgres within ${answerWithinMs} ms`))
          end(undefined, false)
          return
        }
        const { connection, answer } = running
        const { outcome, ended } = canceller.cancel(connection, answer, kind.text)
        outcome.then(resolve, (error: HoldfastError) => {
          if (error.outcome === 'unknown') distrust(error)
          else outage.failed(error)
          reject(error)
        })
        void ended.then(() => end(connection, false))
      }
      // The timer also keeps the process alive, which the driver's own sockets do not.
      const timer = timers.schedule(answerWithinMs, expire)
      const forget = inFlight.add(expire)
      const dequeue = enqueue(kind, start)
    })
  }

  return {
    run,
    closeIdle,
    async close() {
      for (const lane of own) lane.close()
      await inFlight.drain()
      canceller.close()
    },
  }
}
