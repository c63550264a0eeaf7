/**
 * `shards().pool()` and `shards().explain()`.
 */

import { ClosedError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireOneOf,
  requireOptions,
  requireText,
  shownType,
} from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { type OpenOnce, openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { urgentSessions } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { getShard, migratingNodes, type ShardSet } from '../map/shard-map.ts'
import { abortable } from '../reads/abortable.ts'
import type { ExplainOptions, StatementPlan } from '../routing/explain/types.ts'
import { sqlClients } from '../sql/pool/clients.ts'
import { createPool, type SqlPool } from '../sql/pool/pool.ts'
import type { PoolSession, SqlResult } from '../sql/pool/types.ts'
import { loadParser } from '../sql/syntax/parser.ts'
import { createRecoveryPart } from './commit/branches.ts'
import { branchStoreOf, type PoolContext } from './context.ts'

export interface ShardPoolOptions {
  /**
   * What happens when one transaction or statement writes under several shard keys. `atomic` commits it in two phases if it wrote
   * to several databases. That needs `max_prepared_transactions` on Postgres, and `XA_RECOVER_ADMIN` on MySQL.
   * @defaultValue 'refuse'
   */
  readonly acrossShards?: 'refuse' | 'atomic'
  /**
   * The maximum number of connections that the pool hands out. Each borrows real ones only while it needs them. Calls that wait
   * for a silent database count too, so a `max` above your concurrent calls keeps the other databases available. 1 to 10_000.
   * @defaultValue 10 for each database
   */
  readonly max?: number
  /**
   * Treats every statement on sharded or broadcast tables as part of a migration, also without DDL before it: it may change any
   * number of keys, and waits for other migrations.
   * @defaultValue false
   */
  readonly forMigrations?: boolean
}

const poolNames = optionNames<ShardPoolOptions>({
  acrossShards: true,
  max: true,
  forMigrations: true,
})

/** Programs without a pool load neither routing nor the merger. */
const loadSession = lazyModule(() => import('./session.ts'))

function openSession(context: PoolContext): PoolSession {
  let session: PoolSession | undefined
  let isClosed = false
  const start: PoolSession['execute'] = async (request) => {
    const { createSession } = await loadSession()
    if (isClosed) throw new ClosedError('the connection is closed')
    session = createSession(context)
    return session.execute(request)
  }
  return {
    execute: (request) => (session?.execute ?? start)(request),
    get status() {
      return session?.status ?? 'idle'
    },
    async close() {
      isClosed = true
      await session?.close()
    },
  }
}

export function createShardPool<Tx>(
  set: ShardSet,
  open: OpenOnce<Router>,
  options: ShardPoolOptions = {},
  isExplaining = false,
): SqlPool<Tx> {
  const { node, name } = set
  requireOptions('options', options)
  checkOptionNames(node, `the pool of the shards "${name}"`, options, poolNames)
  const { acrossShards = 'refuse', max, forMigrations = false } = options
  requireBoolean('forMigrations', forMigrations)
  requireOneOf('acrossShards', acrossShards, ['refuse', 'atomic'])
  if (forMigrations) migratingNodes.add(node)
  const shards = [...set.shards.values()]
  const databases = shards.map(({ database }) => database)
  const pool = createPool<Tx>({ node, databases, max, openSession: () => openSession(context) })
  const home = getShard(set, set.defaultDatabase ?? shards[0]?.name)
  const engine = home.dialect.name as PoolContext['engine']
  const isAtomic = acrossShards === 'atomic'
  const recovery =
    isAtomic && !isExplaining
      ? node.part('shard commits', name, {}, () => createRecoveryPart(set))
      : undefined
  const parser = openOnce(async () => {
    await recovery?.start() // the node may never be started
    return loadParser(engine)
  })
  const client = sqlClients[engine]
  const context: PoolContext = {
    set,
    open,
    parser,
    engine,
    client,
    isAtomic,
    forMigrations,
    isExplaining,
    home,
    movingBuckets: new Set(),
  }
  for (const shard of shards) {
    const session = branchStoreOf(set, shard)?.session
    if (session) urgentSessions.set(shard.database, () => session('bounded'))
  }
  return pool
}

const explainNames = optionNames<ExplainOptions>({ acrossShards: true, signal: true })

export type ExplainMethod = (
  sql: string,
  values?: readonly unknown[],
  options?: ExplainOptions,
) => Promise<StatementPlan>

/** The statement passes through a pool, which reads its values as every other pool does, such as mysql2's lists. */
export function explainMethod(set: ShardSet, open: OpenOnce<Router>): ExplainMethod {
  const pools = new Map<string, { query(sql: string, values: unknown[]): Promise<SqlResult> }>()
  return async (sql, values = [], options = {}) => {
    requireText('sql', sql, Number.POSITIVE_INFINITY)
    if (!Array.isArray(values))
      throw new InvalidArgumentError(`values is ${shownType(values)}; expected an array`)
    requireOptions('options', options)
    checkOptionNames(set.node, `explain() of the shards "${set.name}"`, options, explainNames)
    const { acrossShards = 'refuse', signal } = options
    const pool = pools.get(acrossShards) ?? createShardPool(set, open, { acrossShards }, true)
    pools.set(acrossShards, pool)
    const result = await abortable(set, signal, () => pool.query(sql, [...values]))
    const engine = getShard(set, [...set.shards.keys()][0]).dialect.name as PoolContext['engine']
    return sqlClients[engine].rowsOf(result)[0] as StatementPlan
  }
}
