/**
 * Read-write splitting sends writes to the primary, and reads to replicas that are not too far behind.
 *
 * A read includes the earlier writes of its process, and with `atLeast` the write that returned that position in any process.
 * The function of a read can run more than once, and reads are not monotonic.
 */

import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireList,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { checkSignalOption } from '../../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Running, Waiting } from '../../../core/ports/node.ts'
import type { Database } from '../../../core/ports/transaction.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { createDrainingCalls, trackInFlight } from '../../../core/sql/sql-server/in-flight.ts'
import {
  requireServer,
  reserveConnection,
} from '../../../core/sql/sql-server/reserved-connection.ts'
import { createPool, type SqlPool } from '../sql/pool/pool.ts'
import {
  formatPosition,
  mariadbPositions,
  type Position,
  parsePosition,
  parsePositionRow,
  postgresPositions,
  primaryOnly,
} from './position.ts'
import { createReadRouter } from './reads.ts'
import { type PoolSettings, probeTimeoutMs, ReplicaPool } from './replica-pool.ts'
import { createReplicaReads, type ReplicaReads, replicaReadsOf } from './replica-reads.ts'
import { SplitSession } from './split-session.ts'
import { createViews } from './views.ts'

export interface ReadWriteSplitOptions<Tx> {
  /** `postgres(pool)` of pg, `mysql(pool)`, `mariadb(pool)`, or what `replication()` returns. One connection of each pool is reserved. */
  readonly primary: Database<Tx>
  /** The 1 to 32 read replicas, each a pool that leads to one server. */
  readonly replicas: readonly Database<Tx>[]
  /**
   * The replication lag above which a replica gets no reads. 50 to 3_600_000.
   * @defaultValue 1_000
   */
  readonly lagMaxMs?: number
  /**
   * The relative share of reads for each replica, 1 to 1_000.
   * @defaultValue equal shares
   */
  readonly weights?: readonly number[]
  /**
   * The maximum number of concurrent reads of this process that fall back to the primary. 0 to 100_000.
   * @defaultValue 1_000
   */
  readonly primaryReadsMax?: number
}

export interface ReadWriteSplit<Tx> extends Running {
  /** One transaction on the primary, with all its reads. */
  write<Result>(
    work: (tx: Tx) => Result | Promise<Result>,
    options?: Waiting,
  ): Promise<{ readonly result: Result; readonly position: string }>
  /**
   * Sees the earlier writes of this process, unless `readYourWrites` is `false`, and the write whose position is `atLeast`.
   * Runs again elsewhere if its replica fails, and on the primary if it writes or locks.
   * @throws {LimitExceededError} no replica can answer, and `primaryReadsMax` is reached.
   */
  read<Result>(
    work: (tx: Tx) => Result | Promise<Result>,
    options?: {
      readonly atLeast?: string | undefined
      readonly readYourWrites?: boolean
    } & Waiting,
  ): Promise<Result>
  /** Includes all that was written or read so far. As `atLeast` of the next read, it makes reads monotonic. */
  position(): Promise<string>
  /**
   * A pool of pg or mysql2 for any ORM. Reads outside a transaction go to a replica, and all else to the primary.
   * It needs the package `libpg-query` on Postgres.
   */
  pool(options?: SplitPoolOptions): SqlPool<Tx>
  /** Makes later reads of pools and shards include a position from another process. */
  advanceTo(position: string): void
}

export interface SplitPoolOptions {
  /**
   * Whether a read sees every earlier write that this process made through the split.
   * @defaultValue true
   */
  readonly readYourWrites?: boolean
  /**
   * The maximum number of connections that the pool lends. 1 to 10_000.
   * @defaultValue 10 for each server
   */
  readonly max?: number
}

const poolNames = optionNames<SplitPoolOptions>({ readYourWrites: true, max: true })

const splitNames = optionNames<ReadWriteSplitOptions<unknown>>(
  { primary: true, replicas: true, lagMaxMs: true, weights: true, primaryReadsMax: true },
  { write: 'primary', read: 'replicas', master: 'primary' },
)

const readNames = optionNames<NonNullable<Parameters<ReadWriteSplit<unknown>['read']>[1]>>(
  { atLeast: true, readYourWrites: true, signal: true },
  { position: 'atLeast' },
)

/**
 * Routes writes to the primary and reads to replicas, with read-your-writes consistency.
 *
 * A read sees the earlier writes of its process. With `atLeast`, it also sees a write of another process.
 *
 * @example
 * const catalogue = readWriteSplit(node, 'catalogue', { primary: postgres(pool), replicas: [postgres('postgres://replica/shop')] })
 * await catalogue.write((tx) => tx.query("INSERT INTO products VALUES ('Kelp soap')"))
 * await catalogue.read((tx) => tx.query('SELECT name FROM products'))
 */
export function readWriteSplit<Tx>(
  node: HoldfastNode,
  name: string,
  options: ReadWriteSplitOptions<Tx>,
): ReadWriteSplit<Tx> {
  requireNode(node)
  requireText('name of the read-write split', name, 100)
  const of = `of the read-write split "${name}"`
  requireObject(`options ${of}`, options, ['primary', 'replicas'])
  checkOptionNames(node, `the read-write split "${name}"`, options, splitNames)
  const { primary, replicas, lagMaxMs = 1_000, primaryReadsMax = 1_000 } = options
  requireServer(`primary ${of}`, primary, ['postgres', 'mysql'])
  requireList(`replicas ${of}`, replicas, 32)
  for (const replica of replicas) requireServer(`a replica ${of}`, replica, [primary.dialect])
  const { weights = replicas.map(() => 1) } = options
  requireList(`weights ${of}`, weights, 32)
  requireInteger(`number of weights ${of}`, weights.length, replicas.length, replicas.length)
  for (const weight of weights) requireInteger(`a weight ${of}`, weight, 1, 1_000)
  requireInteger(`lagMaxMs ${of}`, lagMaxMs, 50, 3_600_000)
  requireInteger(`primaryReadsMax ${of}`, primaryReadsMax, 0, 100_000)
  const queries = primary.dialect === 'postgres' ? postgresPositions : mariadbPositions
  const settings = { name, primary, replicas, weights, lagMaxMs, queries }
  return node.part('read-write split', name, options, () =>
    createSplitPart(node, settings, primaryReadsMax),
  )
}

function createSplitPool<Tx>(
  node: HoldfastNode,
  { primary, replicas }: PoolSettings<Tx>,
  reads: ReplicaReads,
  { readYourWrites = true, max }: SplitPoolOptions = {},
): SqlPool<Tx> {
  requireBoolean('readYourWrites', readYourWrites)
  const views = createViews(node.runtime.clock)
  const openSession = () => new SplitSession(reads, views, readYourWrites)
  return createPool({ node, databases: [primary, ...replicas], max, openSession })
}

function createSplitPart<Tx>(
  node: HoldfastNode,
  settings: PoolSettings<Tx>,
  primaryReadsMax: number,
): ReadWriteSplit<Tx> & Part {
  const { runtime, observer } = node
  const { name, primary, queries } = settings
  const pool = new ReplicaPool(node, settings)
  const fallbacks = trackInFlight(
    `no replica of "${name}" can answer, and primaryReadsMax`,
    primaryReadsMax,
  )
  const subject = `the read-write split "${name}"`
  const callSubject = `a call of ${subject}`
  const calls = createDrainingCalls(node, subject, () => {
    unpublish()
    pool.close()
  })
  const unpublish = observer.snapshot(`replicas/${name}`, () => pool.describe())

  /** Never fails: a write that has committed must not look as if it had not. */
  function readPosition(): Promise<Position> {
    // Use a new connection, because that of the health checks may still lead to the primary from before a failover.
    const connection = reserveConnection(runtime, primary)
    const pending = connection.use(probeTimeoutMs, (query) =>
      query(queries.written).then(parsePositionRow),
    )
    return pending.catch(() => primaryOnly).finally(connection.close)
  }
  const position = (): Promise<string> => readPosition().then(formatPosition)
  const reads = createReplicaReads(node, pool, settings, {
    fallbacks,
    readPosition: () => calls.run(undefined, readPosition).catch(() => primaryOnly),
  })
  const route = createReadRouter(node, pool, settings, fallbacks, reads)

  const split: ReadWriteSplit<Tx> & Part = {
    start: () => pool.open(),
    position: () => calls.run(undefined, position),
    pool(options) {
      requireOptions('options', options)
      checkOptionNames(node, callSubject, options, poolNames)
      return createSplitPool(node, settings, reads, options)
    },
    advanceTo: (text) => reads.advanceTo(parsePosition(text, 'position')),
    async write(work, options) {
      requireFunction('work', work)
      requireOptions('options', options)
      checkSignalOption(node, callSubject, options)
      return calls.run(options?.signal, async (signal) => {
        let hasBegun = false
        const begin: typeof work = (tx) => {
          hasBegun = true
          return work(tx)
        }
        // A write that could not reach the primary must not keep reads from the replicas.
        const result = await primary.transaction(begin, { signal }).finally(() => {
          if (hasBegun) reads.noteWrite()
        })
        const limit = {
          subject: callSubject,
          signal: options?.signal,
          outcome: 'not-applied',
        } as const
        const reached = await limitCall(runtime, limit, () => reads.refresh(readPosition)).catch(
          () => primaryOnly,
        )
        return { result, position: formatPosition(reached) }
      })
    },
    async read(work, options) {
      requireFunction('work', work)
      requireOptions('options', options)
      checkOptionNames(node, callSubject, options, readNames)
      const atLeast = options?.atLeast === undefined ? undefined : parsePosition(options.atLeast)
      const { readYourWrites = true } = options ?? {}
      requireBoolean('readYourWrites', readYourWrites)
      return calls.run(options?.signal, (signal) =>
        route({ work, atLeast, readYourWrites, signal }),
      )
    },
    ...calls.running,
  }
  replicaReadsOf.set(split, reads)
  return split
}
