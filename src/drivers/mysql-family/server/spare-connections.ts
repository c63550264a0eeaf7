/**
 * Spare connections beside the user's pool. A heartbeat that waits behind the user's queries comes too late: locks are
 * lost and messages are delivered twice, just when the service is busiest.
 *
 * A statement uses the pool if that has a connection for it right now. Otherwise it uses one of two spare connections,
 * and an urgent statement may use a third, or else an overflow connection. They are opened on demand with the pool's options, and do not keep the process
 * alive.
 *
 * A statement that finds no connection waits in `waiting`, and every release calls `serveWaiters`. An urgent one that
 * has waited too long is also put into `overdue`, until it is served by either route. All connections beside the user's
 * pool come from one pool of our own, so the limits are kept by `sparesInUse` and `overflow`.
 */
import type { Clock, Timers } from '../../../core/runtime/clock.ts'
import { unref } from '../../../core/runtime/lifecycle/process-hold.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import {
  overflowAfterMs,
  overflowSlots,
  overflowSlotsMax,
} from '../../shared/connection/overflow.ts'
import {
  type CorePool,
  corePool,
  type Mysql2Pool,
  type Mysql2PoolConnection,
  sendQuit,
} from './mysql2.ts'

export interface Checkout {
  readonly connection: Mysql2PoolConnection
  /** Call it once. `false` closes the connection. */
  release(isReusable: boolean): void
}

export interface ConnectionSource {
  /** @param kind the statement without its values. */
  take(isUrgent: boolean, kind?: string): Promise<Checkout>
  /** For cancelling statements, which may hold all other connections. */
  takeExtra(): Promise<Checkout>
  /** How many connections are open, as far as the pool tells. */
  openCount(): number
  /** How many statements have succeeded while others waited for a connection. */
  queueProgress(): number
  close(): void
}

const sparesMax = { ordinary: 2, urgent: 3 } as const
/** With the overflow connections, and the one that cancels statements. */
const sparePoolSize = sparesMax.urgent + overflowSlotsMax + 1
/** After the server has refused a spare connection, statements wait in the user's pool for this long. */
const suspendMs = 5_000

export interface SpareOptions {
  readonly clock: Clock
  readonly timers: Timers
  readonly outage: () => ReturnType<Outages>
}

export function withSpareConnections(
  pool: Mysql2Pool,
  { clock, timers, outage }: SpareOptions,
): ConnectionSource {
  const core = corePool(pool)
  type Waiter = (checkout: Promise<Checkout>) => void
  const waiting = { urgent: [] as Waiter[], ordinary: [] as Waiter[] }
  /** Urgent statements that have waited long enough for an overflow connection, with their kinds. */
  const overdue = new Map<Waiter, string>()
  const overflow = overflowSlots()
  let spares: ReturnType<CorePool['promise']> | undefined
  let sparesInUse = 0
  let progress = 0
  let suspendedUntilMs = 0
  let isClosed = false

  async function checkOut(from: Mysql2Pool, onRelease?: () => void): Promise<Checkout> {
    const connection = await from.getConnection()
    return {
      connection,
      release(isReusable) {
        if (isReusable && waiting.ordinary.length > 0) progress += 1
        if (isReusable) connection.release()
        else connection.destroy()
        onRelease?.()
        serveWaiters()
      },
    }
  }

  async function checkOutSpare(template: CorePool): Promise<Checkout> {
    const onRelease = (): void => {
      sparesInUse -= 1
    }
    sparesInUse += 1
    try {
      spares ??= createSparePool(template)
      const checkout = await checkOut(spares, onRelease)
      outage().recovered()
      return checkout
    } catch (error) {
      outage().failed(error)
      suspendedUntilMs = clock.monotonicMs() + suspendMs
      onRelease()
      serveWaiters()
      return checkOut(pool)
    }
  }

  /** Opens a connection in addition to the spare ones, which is closed after use. */
  async function checkOutExtra(template: CorePool, onRelease?: () => void): Promise<Checkout> {
    spares ??= createSparePool(template)
    const { connection, release } = await checkOut(spares, onRelease)
    return {
      connection,
      release() {
        sendQuit(connection)
        release(false)
      },
    }
  }

  function serveOverdue(template: CorePool): void {
    for (const [waiter, kind] of overdue) {
      if (!overflow.isFree(kind)) continue
      const free = overflow.take(kind)
      overdue.delete(waiter)
      waiting.urgent.splice(waiting.urgent.indexOf(waiter), 1)
      const requeue = (error: unknown): Promise<Checkout> => {
        outage().failed(error)
        free()
        return new Promise((resolve) => {
          waiting.urgent.unshift(resolve)
          serveWaiters()
        })
      }
      waiter(checkOutExtra(template, free).catch(requeue))
    }
  }

  function tryTake(lane: keyof typeof sparesMax): Promise<Checkout> | undefined {
    if (core === undefined || hasCapacity(core)) return checkOut(pool)
    if (isClosed || clock.monotonicMs() < suspendedUntilMs) return checkOut(pool)
    return sparesInUse < sparesMax[lane] ? checkOutSpare(core) : undefined
  }

  /** A statement waits only while others of ours have the spare connections, so a release always follows. */
  function serveWaiters(): void {
    for (const lane of ['urgent', 'ordinary'] as const) {
      while (waiting[lane].length > 0) {
        const taken = tryTake(lane)
        if (taken === undefined) break
        waiting[lane].shift()?.(taken)
      }
    }
    if (core) serveOverdue(core)
  }

  return {
    take(isUrgent, kind = '') {
      const lane = isUrgent ? 'urgent' : 'ordinary'
      const taken = waiting[lane].length === 0 ? tryTake(lane) : undefined
      if (taken !== undefined) return taken
      return new Promise((resolve) => {
        const waiter: Waiter = (checkout) => {
          timer?.cancel()
          overdue.delete(waiter)
          resolve(checkout)
        }
        const promote = (): void => {
          overdue.set(waiter, kind)
          serveWaiters()
        }
        const timer = isUrgent ? timers.schedule(overflowAfterMs, promote) : undefined
        waiting[lane].push(waiter)
        serveWaiters()
      })
    },
    takeExtra() {
      if (core === undefined || isClosed) return checkOut(pool)
      return checkOutExtra(core).catch((error: unknown) => {
        if (core._freeConnections.length === 0) throw error
        return checkOut(pool)
      })
    },
    queueProgress: () => progress,
    openCount: () =>
      (core?._allConnections.length ?? 0) +
      ((spares && corePool(spares))?._allConnections.length ?? 0),
    close() {
      isClosed = true
      // Errors are ignored, because the server rolls back whatever a lost connection had begun.
      spares?.end().catch(() => {})
    },
  }
}

/** A pool that has ended also answers at once, with its error. */
function hasCapacity({ config, _allConnections, _freeConnections, _closed }: CorePool): boolean {
  const limit = config.connectionLimit || Number.POSITIVE_INFINITY
  return _freeConnections.length > 0 || _allConnections.length < limit || _closed === true
}

const clone = <Value extends object>(value: Value, changes: object = {}): Value =>
  Object.assign(
    Object.create(Object.getPrototypeOf(value), Object.getOwnPropertyDescriptors(value)),
    changes,
  )

export function createSparePool(template: CorePool): ReturnType<CorePool['promise']> {
  const config = clone(template.config, {
    connectionConfig: clone(template.config.connectionConfig),
    connectionLimit: sparePoolSize,
    maxIdle: sparePoolSize,
    waitForConnections: true,
    resetOnRelease: false,
  })
  const Pool = template.constructor as new (options: object) => CorePool
  const spares = new Pool({ config })
  // Such listeners often set session variables, or choose the database.
  for (const listener of template.listeners('connection')) spares.on('connection', listener)
  // The pool drops a broken connection, and the statement on it fails.
  spares.on('connection', (connection) => connection.on('error', () => {}))
  spares.on('acquire', ({ stream }) => stream?.ref?.())
  spares.on('release', ({ stream }) => unref(stream))
  return spares.promise()
}
