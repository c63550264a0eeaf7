/**
 * The sources of connections among which the dispatcher chooses: the user's pool, and the small pools that the driver owns.
 *
 * The driver owns three lanes. `spare` serves while the user's pool is full. `reserved` is kept for urgent statements,
 * such as heartbeats. `overflow` serves urgent statements that have waited too long even so.
 */
import type { Timer, Timers } from '../../../core/runtime/clock.ts'
import { overflowSlots, overflowSlotsMax } from '../../shared/connection/overflow.ts'
import type { PgPool, PostgresClient } from '../server/client-types.ts'
import { isCopyable, pgSession, type Session, type SessionSource } from './sessions.ts'

export interface LaneOptions {
  readonly client: PostgresClient
  readonly sessions: SessionSource
  /** The sessions of the option `direct`, if it is set. */
  readonly directSessions: SessionSource | undefined
  readonly timers: Timers
}

export interface Lanes {
  /** The user's pool, unless the client is postgres.js. */
  readonly pool: Lane | undefined
  /** All that the driver owns, and must close. */
  readonly dedicated: readonly DedicatedLane[]
  /** For normal statements, in the order of preference. */
  readonly normal: readonly Lane[]
  /** For urgent statements, in the order of preference. */
  readonly urgent: readonly Lane[]
  /** For an urgent statement that has waited too long. */
  overflowFor(text: string): Lane
}

/** The extra connections that are used while a pg pool has none free. */
const spareConnections = 2
/** postgres.js cannot tell whether it has a free connection, nor replace a bad one, so its pool is not used. */
const postgresJsConnections = 4
const idleMs = 10_000
/** Twice this is still less than the four minutes after which some NATs forget a connection. */
const reservedIdleMs = 60_000

export interface BorrowedConnection extends Omit<Session, 'close'> {
  /** The same object whenever this connection is borrowed. */
  readonly identity: object
  /** Call it once. @param isHealthy `false` closes the connection. */
  release(isHealthy: boolean): void
}

/** A source of connections for statements: either the user's pool, or a small pool that the driver owns. */
export interface Lane {
  /** Whether `borrow` would get a connection without waiting for another statement. */
  hasCapacity(): boolean
  borrow(): Promise<BorrowedConnection>
}

export interface DedicatedLane extends Lane {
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
  /** Whether it was borrowed since the last trim, which closes the others. */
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

/** Shares the overflow lane among kinds of statement, so that one blocked kind cannot take all its connections. */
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

export function createLanes({ client, sessions, directSessions, timers }: LaneOptions): Lanes {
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
  // A wrapper around a pool cannot be copied, so its statements must queue in the pool after all.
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
