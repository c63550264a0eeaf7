/**
 * Sharding spreads the rows of some tables over several databases by a key, and reads them as one database.
 *
 * Snapshots, transactions and unique indexes do not span shards. The SQL inside `shard(key).transaction()` must touch only
 * rows of that key. The guard refuses other writes.
 */

import { CapabilityMissingError, InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOneOf,
  requireOptions,
  shownValue,
} from '../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { checkSignalOption } from '../../core/options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../../core/ports/node.ts'
import type { Database, DatabaseTransactionOptions } from '../../core/ports/transaction.ts'
import { type RunningCalls, trackCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import { anySignal } from '../../core/runtime/lifecycle/shared-signal.ts'
import { shardAccess, shardViews } from '../../core/sql/join/shard-access.ts'
import { addShardedTables } from '../../core/sql/sharded-tables.ts'
import { createBroadcastPart } from './broadcast/broadcast.ts'
import { checkSchema } from './check/check.ts'
import type { SchemaFinding } from './check/finding.ts'
import { fencedTransaction } from './database/fenced-transaction.ts'
import { createShard, type Shard } from './database/shard.ts'
import { parseDefinition, requireName, type TablesOption } from './definition.ts'
import { openShards } from './guard/start.ts'
import { requirePlacement, type ShardPlacement } from './map/placement.ts'
import { createRouter, type Router } from './map/router.ts'
import { canonicalKey, type ShardKey } from './map/shard-key.ts'
import type { ShardSet } from './map/shard-map.ts'
import { tableName } from './map/table-shards.ts'
import { endCompleteHistory } from './migrate/history/end.ts'
import { migrationMethods } from './migrate/methods.ts'
import type { ShardMigrations } from './migrate/types.ts'
import { createShardPool, explainMethod, type ShardPoolOptions } from './pool/pool.ts'
import { loadBuilder } from './query/builder.ts'
import { createScatterGather, type Query } from './query/scatter-gather.ts'
import type { ReadWriteSplit } from './read-write-split/read-write-split.ts'
import { abortable } from './reads/abortable.ts'
import { requireDatabases, requireMoverDatabases, serversOf } from './reads/databases.ts'
import { createReshardingPart, type Resharding } from './resharding/resharding.ts'
import type { ExplainOptions, StatementPlan } from './routing/explain/types.ts'
import type { SqlPool } from './sql/pool/pool.ts'
import { publishShards } from './status/publish.ts'
import type { DataFinding } from './verify/finding.ts'
import { publishFindings } from './verify/publish.ts'
import { verifyMethod } from './verify/verify.ts'

export interface ShardsOptions<Tx> {
  /**
   * 1 to 64 databases of one engine. The first start spreads the buckets over all. One that is added later stays empty
   * until a resharding. The replicas of a `readWriteSplit` answer the reads outside transactions.
   */
  readonly databases: Readonly<Record<string, Database<Tx> | ReadWriteSplit<Tx>>>
  /**
   * The same databases under the same names, through a role that sees all rows and may skip triggers. Only resharding,
   * `check` and `verify` use them, and only processes that have them continue a resharding that began with them.
   * @defaultValue `databases`
   */
  readonly moverDatabases?: Readonly<Record<string, Database<unknown>>>
  /** Maps keys to buckets, and buckets to databases. The buckets cannot be changed later, but a range can be split. */
  readonly placement: ShardPlacement
  /** For each table, the columns of its shard key, or an object with these and its table shards. */
  readonly tables: TablesOption
  /**
   * Up to 100 small tables that every database holds in full. Each needs a primary key, and has at most `rowsMax` rows.
   * Write to them only through `pool()` or `broadcast()`.
   */
  readonly broadcast?: readonly string[]
  /**
   * Columns whose values never repeat, such as UUIDs and snowflake ids, as in `['visits.id']`. An insert or upsert then needs
   * only its own shard.
   */
  readonly generatedIds?: readonly string[]
  /** The ids of findings of `check()` that you have reviewed. They are left out, and refuse neither a start nor a resharding. */
  readonly accept?: readonly string[]
  /** The database in which `pool()` and `migrate()` keep all other tables. It must be the same in all processes. */
  readonly defaultDatabase?: string
  /**
   * Whether the start installs row triggers that refuse a misplaced write in `shard(key).transaction()`. With `false` this
   * process does not use them either, and the first start only warns of generated ids that repeat. On MySQL and MariaDB,
   * shards that were created before release 0.5 check inserts and updates only after an explicit `true`.
   * @defaultValue true
   */
  readonly guard?: boolean
  /**
   * The maximum number of rows or groups that one shard contributes to a merge. 1 to 100_000.
   * @defaultValue 10_000
   */
  readonly rowsMax?: number
  /**
   * The time limit for one answer of a shard, and for locating a moving bucket. It does not limit your transaction. 100
   * to 3_600_000.
   * @defaultValue 30_000
   */
  readonly timeoutMs?: number
}

/** Stands for Kysely, which is yours to install. For all its types, write `(tables: Kysely<YourTables>) => …`. */
export interface ShardedTables {
  /** Starts a query of one table. */
  selectFrom(table: string): ShardedSelect
}

export interface ShardedSelect {
  /** Chooses the columns. */
  select(columns: string | readonly string[]): ShardedSelect
  /** Adds a condition. */
  where(column: string, operator: string, value: unknown): ShardedSelect
  /** Sorts by a column. */
  orderBy(column: string, direction?: 'asc' | 'desc'): ShardedSelect
  /** Returns at most this many rows. */
  limit(count: number): ShardedSelect
  /** Runs the query and returns its rows. */
  execute(): Promise<Record<string, unknown>[]>
}

/** The database of one shard key, and its tables. */
export interface ShardDatabase<Tx> extends Database<Tx> {
  /**
   * The name of the physical table for a row of this shard key.
   * @param tableKey the row's table key. Needed unless it is part of the shard key.
   */
  table(name: string, tableKey?: ShardKey): string
  /** The names of all physical tables that may have rows of this shard key. */
  tables(name: string): readonly string[]
}

export interface Shards<Tx> extends ShardMigrations<Tx> {
  /**
   * A pool of pg or mysql2 for your ORM or SQL. Each statement gives what one database would give, or is refused with the reason
   * and the remedy.
   * @throws {CapabilityMissingError} on SQLite and postgres.js.
   */
  pool(options?: ShardPoolOptions): SqlPool<Tx>
  /**
   * Returns how `pool()` would run a query or write: its shard keys, its databases, the SQL for each, and the reason. It runs no
   * part of the statement, so it cannot foresee a failure that depends on stored rows.
   * @throws {InvalidArgumentError} the refusal that the statement would get. @throws {CapabilityMissingError} as `pool()`.
   */
  explain(
    sql: string,
    values?: readonly unknown[],
    options?: ExplainOptions,
  ): Promise<StatementPlan>
  /** The database of this shard key, wherever the key is when a transaction begins. */
  shard(key: ShardKey): ShardDatabase<Tx>
  /**
   * Changes broadcast tables. Runs `work` at most once, in a transaction of one database, and resolves when all
   * databases have its changes. The work must touch only broadcast tables.
   * @throws {OutcomeUnknownError} the work may have committed. If so, a started process completes the copies.
   */
  broadcast<Result>(work: (tx: Tx) => Result | Promise<Result>, options?: Waiting): Promise<Result>
  /**
   * Reads from the shards whose keys the query names, else from all, and answers as one database would.
   * @throws {InvalidArgumentError} it cannot be routed or merged. @throws {UnavailableError} one of its shards failed.
   */
  query<Row, Builder = ShardedTables>(
    build: (tables: Builder) => { execute(): Promise<Row[]> },
    options?: Waiting,
  ): Promise<readonly Row[]>
  /**
   * Lists what in the schema behaves differently once the rows are in several databases, such as a trigger that writes a table that is
   * not sharded. Errors come first, and any error refuses a resharding. It changes nothing, and also works before `node.start()`.
   * @throws {UnavailableError} a database failed.
   */
  check(options?: Waiting): Promise<readonly SchemaFinding[]>
  /**
   * Reads all rows, a page at a time, and reports unequal copies of broadcast tables, rows in the wrong database or table shard,
   * and values that repeat across shards in primary keys and unique indexes. It changes nothing, and can run beside writes.
   * @throws {StoreBusyError} during a resharding. @throws {UnavailableError} a database cannot be read.
   * @throws {ConfigurationError} row security hides rows from the role of `moverDatabases`, or else of `databases`.
   */
  verify(options?: Waiting): Promise<readonly DataFinding[]>
  /**
   * Moves buckets between databases online, and splits ranges. It compares counts and checksums before it deletes a row,
   * and refuses a schema that it cannot move safely.
   */
  readonly resharding: Resharding
}

const shardsNames = optionNames<ShardsOptions<unknown>>({
  databases: true,
  moverDatabases: true,
  placement: true,
  tables: true,
  broadcast: true,
  generatedIds: true,
  accept: true,
  guard: true,
  defaultDatabase: true,
  rowsMax: true,
  timeoutMs: true,
})

const transactionNames = optionNames<DatabaseTransactionOptions>(
  { isolation: true, readOnly: true, signal: true },
  { isolationLevel: 'isolation' },
)

/**
 * Shards SQL tables over several databases by a key.
 *
 * `shard(key)` runs transactions in the database of that key, and `query` reads across shards. The SQL inside a
 * transaction must touch only rows of its key: other writes are refused, but reads are not checked.
 *
 * @example
 * const orders = shards(node, 'orders', {
 *   databases: { a: postgres('postgres://db-a/shop'), b: postgres('postgres://db-b/shop') },
 *   placement: byHash({ buckets: 1_024 }),
 *   tables: { orders: 'customer_id' },
 * })
 * await orders.shard(order.customerId).transaction((tx) => tx.query('INSERT INTO orders VALUES ($1, $2)', [order.customerId, order.cents]))
 */
export function shards<Tx>(
  node: HoldfastNode,
  name: string,
  options: ShardsOptions<Tx>,
): Shards<Tx> {
  requireNode(node)
  requireName('name of the shards', name, /^[\w.-]+$/, 100)
  const subject = `of the shards "${name}"`
  requireObject(`options ${subject}`, options, ['databases', 'placement', 'tables'])
  checkOptionNames(node, `the shards "${name}"`, options, shardsNames)
  const {
    databases,
    moverDatabases,
    defaultDatabase,
    rowsMax = 10_000,
    timeoutMs = 30_000,
  } = options
  requireDatabases(subject, databases)
  if (moverDatabases !== undefined) requireMoverDatabases(subject, databases, moverDatabases)
  const placement = requirePlacement(`placement ${subject}`, options.placement)
  const definition = parseDefinition(node, subject, options, placement.columns)
  const { guard } = options
  if (guard !== undefined) requireBoolean(`guard ${subject}`, guard)
  requireInteger(`rowsMax ${subject}`, rowsMax, 1, 100_000)
  requireInteger(`timeoutMs ${subject}`, timeoutMs, 100, 3_600_000)
  if (defaultDatabase !== undefined)
    requireOneOf(`defaultDatabase ${subject}`, defaultDatabase, Object.keys(databases))
  const owners = placement.assign(Object.keys(databases), [])

  return node.part('shards', name, { ...options, placement: [placement.placement, owners] }, () => {
    addShardedTables(node, definition.tables.keys())
    const scope = `${node.namespace}/${name}`
    const createShards = (byName: ShardsOptions<unknown>['databases']) =>
      new Map(
        Object.entries(byName).map(([name, database]) => [
          name,
          createShard({ scope, name, ...serversOf(database) }, node.runtime.timers, timeoutMs),
        ]),
      )
    const shards = createShards(databases)
    const mover = moverDatabases && { moverShards: createShards(moverDatabases) }
    return createShardsPart<Tx>({
      node,
      name,
      shards,
      ...mover,
      ...definition,
      defaultDatabase,
      placement,
      guard,
      rowsMax,
      timeoutMs,
      beforeFirstStart: endCompleteHistory,
    })
  }).methods
}

function createShardsPart<Tx>(set: ShardSet): Part & { readonly methods: Shards<Tx> } {
  const { node, name } = set
  const { dialect } = ([...set.shards.values()][0] as Shard).database
  // Before the start the kinds of the key are unknown, so `shard(key)` checks a key as text, which accepts every kind.
  const anyText = ([...set.tables.values()][0] ?? []).map(() => 'text' as const)
  const { verbs: resharding } = node.part('resharding', name, {}, () => createReshardingPart(set))
  const subject = `the shards "${name}"`
  const calls = trackCalls(node, subject)
  const { running, stopping, signal } = createLifecycle(subject, { drain: calls.drain })
  const call: RunningCalls['run'] = (work) =>
    stopping.aborted ? Promise.reject(stopping.reason) : calls.run(work)
  const open = openOnce<Router>(async () => createRouter(set, await openShards(set, signal)))
  const broadcaster =
    set.broadcast.length > 0
      ? node.part('broadcast tables', name, {}, () => createBroadcastPart(set, open))
      : undefined
  const callSubject = `a call of the shards "${name}"`
  let query: Query | undefined

  const methods: Shards<Tx> = {
    resharding,
    ...migrationMethods<Tx>(set, open, call),
    verify: verifyMethod(set, open, call, stopping),
    pool: (options) => asView(createShardPool<Tx>(set, open, options)),
    explain: explainMethod(set, open),
    shard(key) {
      canonicalKey(key, anyText)
      return asView<ShardDatabase<Tx>>({
        dialect,
        table(table, tableKey) {
          const [first = '', ...others] = physicalTables(set, open.current, table, key, tableKey)
          if (others.length === 0) return first
          throw new InvalidArgumentError(
            `table key of ${table} is missing; expected the row's ${set.tableShards.get(table)?.keys}`,
          )
        },
        tables: (table) => physicalTables(set, open.current, table, key),
        async transaction(work, options) {
          requireFunction('work', work)
          requireOptions('options', options)
          checkOptionNames(node, callSubject, options, transactionNames)
          return call(async () => {
            const opened = open.current ?? (await abortable(set, options?.signal, open))
            const canonical = canonicalKey(key, opened.kinds)
            return fencedTransaction(opened, canonical, (tx) => work(tx as Tx), options)
          })
        },
        async session() {
          throw new CapabilityMissingError(
            'a shard has no sessions, since its key can move; use transaction(), or for flow.transaction an ormDatabase() on an atomic pool',
          )
        },
      })
    },
    async broadcast(work, options) {
      requireFunction('work', work)
      requireOptions('options', options)
      checkSignalOption(node, callSubject, options)
      // Work that outlasts a shutdown would block the broadcasts of all processes.
      const ended = options?.signal ? anySignal([signal, options.signal]) : signal
      if (broadcaster) return call(() => broadcaster.run((tx) => work(tx as Tx), ended))
      throw new InvalidArgumentError(
        `the shards "${name}" have no broadcast tables; name them in the option broadcast`,
      )
    },
    async check(options) {
      requireOptions('options', options)
      checkSignalOption(node, callSubject, options)
      return call(() => abortable(set, options?.signal, () => checkSchema(set, options?.signal)))
    },
    async query(build, options) {
      requireFunction('build', build)
      requireOptions('options', options)
      checkSignalOption(node, callSubject, options)
      return call(() =>
        abortable(set, options?.signal, async () => {
          query ??= createScatterGather(await open(), await loadBuilder(dialect))
          return (await query(build, options?.signal)) as never
        }),
      )
    },
  }

  publishShards(set, open, resharding, signal)
  publishFindings(set, methods, signal)
  // For features that keep their own tables in each shard, and so must know which database has the key.
  shardAccess.set(methods, {
    databases: [...set.shards.values()].map(({ database }) => database),
    async transaction(key, work, options) {
      const router = await abortable(set, options?.signal, open)
      const canonical = canonicalKey(key as ShardKey, router.kinds)
      let owner: Shard
      const run = (tx: unknown) => work(tx, owner.database)
      return fencedTransaction(router, canonical, run, options, (shard) => {
        owner = shard
      })
    },
  })
  return { ...running, methods, start: async () => void (await open()) }
}

/** Marks a database that is only a view of the shards, so that other features can tell it from a real one. */
function asView<View extends object>(view: View): View {
  shardViews.add(view)
  return view
}

/** The physical tables that may have rows of the shard key, and of the table key if there is one. */
function physicalTables(
  set: ShardSet,
  opened: Router | undefined,
  table: string,
  key: ShardKey,
  tableKey?: ShardKey,
): string[] {
  requireOneOf('table', table, [...set.logicalTables.keys(), ...set.broadcast])
  const shards = set.tableShards.get(table)
  if (shards === undefined) return [table]
  const parts = [key].flat()
  const implied = shards.inShardKey?.map((at) => parts[at])
  // The table key can come from the shard key, from the caller, or from both, which must then agree.
  const [name, other = name] = [implied, tableKey]
    .filter((candidate) => candidate !== undefined)
    .map((candidate) => tableName(shards, opened?.tableKinds.get(table), candidate))
  if (name === other) return name === undefined ? [...shards.names] : [name]
  throw new InvalidArgumentError(
    `table key of ${table} is ${shownValue(tableKey)}; expected none, because the shard key has ${shards.keys}`,
  )
}
