/**
 * Runs statements on connections that are known to be alive and to lead to the primary.
 *
 * A pool keeps its connections when the address moves to another server, and when the network drops them silently. So a
 * connection is probed before use if its last probe is five seconds old, or if another connection has failed since. One
 * that is silent, or whose server has become read-only, is replaced before a statement is sent on it.
 *
 * A statement that times out is killed, and keeps its connection until the server has stopped working on it. So a locked
 * table cannot make the driver open more connections.
 */

import {
  ClosedError,
  type HoldfastError,
  OutcomeUnknownError,
  UnavailableError,
} from '../../../core/errors/errors.ts'
import { isMysqlReadOnly } from '../../../core/errors/mysql-outcome.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import {
  cancelUntilEnded,
  confirmTimeoutMs,
  trackStatements,
} from '../../shared/connection/cancellation.ts'
import type { Outages } from '../../shared/connection/outages.ts'
import { awaitResponse } from '../../shared/response-timeout.ts'
import { errnoOf, type Product, toMysqlError } from './errors.ts'
import {
  createQueryKiller,
  isInTransaction,
  type ServerThread,
  serverIdentity,
} from './kill-query.ts'
import { coreConnection, type Mysql2Pool, type Mysql2PoolConnection, queryRows } from './mysql2.ts'
import {
  findSessionChanges,
  type SessionChanges,
  settingColumns,
  withSessionSettings,
} from './session-settings.ts'
import { type Checkout, withSpareConnections } from './spare-connections.ts'

export interface CheckedConnectionsOptions {
  readonly runtime: Pick<Runtime, 'clock' | 'timers'>
  readonly product: Product
  readonly outages: Outages
  /** Precedes each statement of `use`, and returns a promise if that must wait. `isDirect` is `false` behind a proxy. */
  readonly beforeStatement?:
    | ((connection: Mysql2PoolConnection, isDirect: boolean) => Promise<void> | undefined)
    | undefined
}

export interface StatementOptions {
  /** The timeout for getting a connection, and again for the response. */
  readonly withinMs: number
  /** A heartbeat or an acknowledgement. */
  readonly isUrgent?: boolean
  /** The statement without its values. Urgent statements of one kind share an overflow connection. */
  readonly kind?: string
  /** Set for a single statement other than a procedure call, which has no effect if it is interrupted. Default: `false`. */
  readonly isAtomic?: boolean
  /** Refuses a read-only server even for a read, which could be stale. Default `false`. */
  readonly needsPrimary?: boolean
}

export interface CheckedConnections {
  /** Runs `work` with autocommit on. @throws {HoldfastError} */
  use<Value>(
    options: StatementOptions,
    work: (connection: Mysql2PoolConnection) => Promise<Value>,
  ): Promise<Value>
  /** A connection for a series of statements, without a probe or a timeout. It is a spare one if the pool is busy. */
  take(): Promise<Checkout>
  /** How many statements have succeeded while others waited for a connection. */
  queueProgress(): number
  /** Cancels the statements in flight. The user's pool stays open. Never rejects. */
  close(): Promise<void>
}

interface Probe {
  readonly atMs: number
  /** The value of `failures` when the probe began. */
  readonly failures: number
  readonly isReadOnly: boolean
  /** Absent behind a proxy that shares its server connections, where a kill could hit another client. */
  readonly thread: ServerThread | undefined
  readonly session: SessionChanges | undefined
}

const interrupted = 1317
/** A changed snapshot, a lock timeout and a deadlock. They are routine, and the procedures' handlers always see them. */
const lockConflicts: readonly unknown[] = [1020, 1205, 1213]
const probeEveryMs = 5_000
/** The probe timeout for a connection that has responded before. */
const probeWithinMs = 1_000

const probeStatement = `select concat(@@read_only) as read_only, concat(@@innodb_read_only) as innodb_read_only,
  ${settingColumns}, concat(connection_id()) as thread, ${serverIdentity} as server`

export function createCheckedConnections(
  pool: Mysql2Pool,
  { runtime: { clock, timers }, product, outages, beforeStatement }: CheckedConnectionsOptions,
): CheckedConnections {
  const outage = () => outages(`opening a spare connection to ${product}`)
  const source = withSpareConnections(pool, { clock, timers, outage })
  const killQuery = createQueryKiller(timers, source.takeExtra)
  const inFlight = trackStatements(timers)
  const probes = new WeakMap<object, Probe>()
  /** Counts the failures of all connections. Each makes every earlier probe stale. */
  let failures = 0
  /** Whether a probe has ever succeeded, which shows that the login is right. */
  let hasConnected = false
  /** A pool for a replica never sees a writable server, and keeps its connections. */
  let hasSeenPrimary = false
  /** `close` was called, so no new statement starts. */
  let isClosed = false
  /** `close` has stopped waiting for statements, so no kill is sent any more. */
  let isDrained = false

  async function probe(connection: Mysql2PoolConnection, withinMs: number): Promise<Probe> {
    const key = coreConnection(connection)
    const start = { atMs: clock.monotonicMs(), failures }
    const limitMs = probes.has(key) ? Math.min(probeWithinMs, withinMs) : withinMs
    const request = queryRows(connection, probeStatement)
    const [row = {}] = await awaitResponse(timers, limitMs, request, () => {})
    const isReadOnly = [row.read_only, row.innodb_read_only].some(isOn)
    const id = Number(row.thread)
    // A proxy announces an id of its own.
    const isDirect = id === (key.threadId ?? id)
    const thread = isDirect ? { id, server: String(row.server) } : undefined
    const result = { ...start, isReadOnly, thread, session: findSessionChanges(row) }
    probes.set(key, result)
    hasConnected = true
    hasSeenPrimary ||= !isReadOnly
    return result
  }

  function freshProbe(connection: Mysql2PoolConnection): Probe | undefined {
    const last = probes.get(coreConnection(connection))
    if (last?.failures !== failures) return undefined
    return clock.monotonicMs() - last.atMs < probeEveryMs ? last : undefined
  }

  /**
   * Takes connections until one passes its probe. Each failed attempt closes a connection, so the last one is made on a new
   * connection.
   */
  async function checkOut(
    { withinMs, isUrgent = false, kind, needsPrimary = false }: StatementOptions,
    isAbandoned: () => boolean,
  ): Promise<readonly [Checkout, Probe]> {
    for (let attemptsLeft = source.openCount(); ; attemptsLeft -= 1) {
      const checkout = await source.take(isUrgent, kind)
      const isLast = attemptsLeft === 0 || isAbandoned()
      try {
        const lastProbe =
          freshProbe(checkout.connection) ?? (await probe(checkout.connection, withinMs))
        // Another connection may lead to the primary, if there has been one.
        const acceptsReplica = !needsPrimary && (isLast || !hasSeenPrimary)
        if (!lastProbe.isReadOnly || acceptsReplica) return [checkout, lastProbe]
        throw new UnavailableError(
          `${product} refused: the server is read-only; expected the primary`,
        )
      } catch (error) {
        checkout.release(false)
        failures += 1
        if (isLast) throw error
      }
    }
  }

  /** A login that has worked can work again, as after the rotation of a password. */
  function toConnectError(cause: unknown): HoldfastError {
    const error = toMysqlError(cause, 'not sent', product)
    if (!hasConnected || error.outcome !== 'invalid') return error
    return new UnavailableError(error.message, { cause })
  }

  /**
   * `checkOut` with a timeout. Nothing has been sent if it fails.
   * @param stopped rejects when the node stops.
   */
  async function connect(options: StatementOptions, stopped: Promise<never>) {
    let isAbandoned = false
    const connecting = checkOut(options, () => isAbandoned)
    try {
      return await awaitResponse(
        timers,
        options.withinMs,
        Promise.race([connecting, stopped]),
        () => {},
      )
    } catch (cause) {
      isAbandoned = true
      // A connection that arrives late goes back to the pool. A late failure is ignored, since the caller gets `cause`.
      connecting.then(([late]) => late.release(true)).catch(() => {})
      throw toConnectError(cause)
    }
  }

  /**
   * Waits for a statement that is being killed, which ends in one of four ways:
   * - It finishes first. The caller gets its own result or error.
   * - It is interrupted, and known to be rolled back: `not-applied`.
   * - It is interrupted, but may have committed: `unknown`.
   * - The server stays silent. This throws a plain error, which `use` reports as `unknown`.
   */
  async function resolveOutcome<Value>(
    working: Promise<Value>,
    isRolledBack: Promise<boolean>,
    { withinMs }: StatementOptions,
  ): Promise<Value> {
    const timeout = `no answer within ${withinMs} ms`
    const confirmed = await awaitResponse(timers, confirmTimeoutMs, isRolledBack, () => {}).catch(
      () => {
        throw new Error(timeout)
      },
    )
    return working.catch((cause: unknown) => {
      if (errnoOf(cause) !== interrupted) throw cause
      const message = `${product} gave ${timeout}, and the statement was cancelled; another transaction may hold a lock that it needs`
      throw confirmed
        ? new UnavailableError(message, { cause })
        : new OutcomeUnknownError(message, { cause })
    })
  }

  /**
   * Connects, runs `work`, and kills it if it is overdue: that is, if it times out or the node stops. Every path ends by releasing
   * the connection and calling `untrack`. After a kill that happens in the background, so `close` still waits for it.
   */
  async function use<Value>(
    options: StatementOptions,
    work: (connection: Mysql2PoolConnection) => Promise<Value>,
  ): Promise<Value> {
    if (isClosed) throw new ClosedError(`the connection to ${product} was closed`)
    let isOverdue = false
    let stop = (): void => {}
    const stopped = new Promise<never>((_, reject) => {
      stop = () => reject(new Error('the node has stopped'))
    })
    const markOverdue = (): void => {
      isOverdue = true
    }
    const untrack = inFlight.add(() => {
      markOverdue()
      stop()
    })

    const [{ connection, release }, { session, thread }] = await connect(options, stopped).catch(
      (error: unknown) => {
        untrack()
        throw error
      },
    )

    let isReusable = true
    let killing: Promise<unknown> | undefined
    const discard = (): void => {
      isReusable = false
    }
    const run = (): Promise<Value> =>
      beforeStatement?.(connection, thread !== undefined)?.then(() => work(connection)) ??
      work(connection)
    const working = session
      ? withSessionSettings(connection, session, run, discard)
      : callAsync(run, connection)
    try {
      return await awaitResponse(
        timers,
        options.withinMs,
        Promise.race([working, stopped]),
        markOverdue,
      ).catch((cause: unknown) => {
        if (!isOverdue) throw cause
        const isRolledBack = wasRolledBack(working, connection, options)
        killing = cancelUntilEnded(
          timers,
          isRolledBack,
          async () => thread !== undefined && !isDrained && killQuery(thread),
        )
        return resolveOutcome(working, isRolledBack, options)
      })
    } catch (cause) {
      const error = toMysqlError(cause, 'sent', product)
      // The server may be gone or demoted, so the other connections are probed before their next use.
      if (error.outcome === 'unknown' || isMysqlReadOnly(cause)) {
        discard()
        failures += 1
      }
      // The server skips a procedure's handler for some errors, which leaves its transaction open and its settings in place.
      // No manual lists them all, so the connection is kept only after errors that are known to be safe.
      if (!options.isAtomic && !lockConflicts.includes(errnoOf(cause))) discard()
      throw error
    } finally {
      // After a kill, the connection is never reused: a late one would hit the next statement.
      if (killing) void killing.then(() => release(false)).finally(untrack)
      else {
        release(isReusable)
        untrack()
      }
    }
  }

  return {
    use,
    queueProgress: source.queueProgress,
    async take() {
      if (isClosed) throw new ClosedError(`the connection to ${product} was closed`)
      return source.take(false)
    },
    async close() {
      isClosed = true
      await inFlight.drain()
      isDrained = true
      source.close()
    },
  }
}

/**
 * Whether a kill has certainly undone the statement. Resolves when the statement ends. A procedure can also be interrupted after
 * its commit, so it counts only if its transaction is still open.
 */
async function wasRolledBack(
  working: Promise<unknown>,
  connection: Mysql2PoolConnection,
  { isAtomic }: StatementOptions,
): Promise<boolean> {
  try {
    await working
    return false
  } catch (error) {
    if (errnoOf(error) !== interrupted) return false
    // Closing the connection rolls an open transaction back.
    return isAtomic === true || (await isInTransaction(connection).catch(() => false))
  }
}

/** Turns the synchronous exceptions that mysql2 throws for some arguments into rejections. */
const callAsync = async <Value>(
  work: (connection: Mysql2PoolConnection) => Promise<Value>,
  connection: Mysql2PoolConnection,
): Promise<Value> => work(connection)

const isOn = (value: unknown): boolean => !['0', 'OFF'].includes(String(value))
