/**
 * A lane is a source of connections for statements: either the user's pool, or a small pool that the driver owns.
 */
import type { Timer, Timers } from '../../../runtime/clock.ts'
import type { PgPool } from '../server/client-types.ts'
import { pgSession, type Session, type SessionSource } from './sessions.ts'

export interface BorrowedConnection extends Omit<Session, 'close'> {
  /** The same object whenever this connection is borrowed. */
  readonly identity: object
  /** Call it once. @param isHealthy `false` closes the connection. */
  release(isHealthy: boolean): void
}

export interface Lane {
  /** Whether `borrow` would get a connection without waiting for another statement. */
  hasRoom(): boolean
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

export function createPoolLane(pool: PgPool & PoolCounts): Lane {
  const wrappers = new WeakMap<object, BorrowedConnection>()
  return {
    hasRoom() {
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

export interface DedicatedLaneOptions {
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
export function createDedicatedLane(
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
    hasRoom: () => borrowedCount < size,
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
