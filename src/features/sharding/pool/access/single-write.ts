/**
 * A fast path for one write of one shard key outside a transaction. The ordinary path begins a transaction, fences the key,
 * writes and commits. To *fence* is to take a shared lock on the row of the key's bucket and check its state, so that a
 * resharding cannot move the bucket before the commit.
 *
 * Here the fence travels with the write in one round trip, and raises an error unless the bucket is `owned`. Nothing is then
 * written, `trySingleWrite` returns `undefined`, and the caller takes the ordinary path. The same happens for a statement or
 * connection that the fast path does not support.
 *
 * The fence also sets the variables of the *guard*, the triggers that refuse rows of other keys (see `guard/settings.ts`).
 */

import { toHex } from '../../../../core/runtime/bytes.ts'
import { canPipeline, type Prelude, sendPipelined } from '../../../../core/sql/pg-pipeline.ts'
import { advisoryKey } from '../../database/fenced-transaction.ts'
import type { Shard } from '../../database/shard.ts'
import { clearGuardOnMysql, digestOf, guardValues, type Variable } from '../../guard/settings.ts'
import type { Router } from '../../map/router.ts'
import type { CanonicalKey } from '../../map/shard-key.ts'
import { getShard, type ShardSet } from '../../map/shard-map.ts'
import { logicalName } from '../../migrate/names.ts'
import type { QueryCatalog } from '../../query/logical-catalog.ts'
import { catalogOf } from '../../query/query-catalog.ts'
import { isInTransaction } from '../../sql/pool/clients.ts'
import { nameCustomTypes } from '../../sql/pool/custom-types.ts'
import {
  canPipelineSettings,
  type Settings,
  settingsSql,
  withSettings,
} from '../../sql/pool/settings.ts'
import type { SqlRequest, SqlResult } from '../../sql/pool/types.ts'
import { connect, type PoolContext } from '../context.ts'
import { isConnectionLost, unknownCommitError } from '../errors.ts'
import type { SessionState } from '../transaction.ts'

/** Resolves with `undefined` if the fence has refused. */
type FencedWrite = (connection: unknown) => Promise<SqlResult | undefined>

interface Target {
  readonly shard: Shard
  readonly bucket: number
  readonly key: CanonicalKey
  readonly settings: Settings
}

export async function trySingleWrite(
  session: SessionState,
  router: Router,
  key: CanonicalKey,
  request: SqlRequest,
): Promise<SqlResult | undefined> {
  const { context, settings } = session
  const bucket = router.bucketOf(key)
  if (context.movingBuckets.has(bucket)) return undefined
  const shard = getShard(context.set, router.owners[bucket])
  const target = { shard, bucket, key, settings }
  const write =
    context.engine === 'postgres'
      ? pipelined(context, target, request)
      : embedded(context, target, request, await catalogOf(router).get())
  if (write === undefined) return undefined
  const connection = await connect(context.set, shard, false).catch(async (error: unknown) => {
    if (!(await router.reload(error))) throw error
  })
  if (!connection) return undefined
  let isClean = true
  // The connection must be released exactly once. If the session closes during the write, `interrupt` does that. If it has closed
  // while this call waited for the connection, or stays open, the `finally` block does.
  const wasClosed = session.signal.aborted
  session.interrupt = () => connection.release(false)
  try {
    return wasClosed ? undefined : await write(connection.tx)
  } catch (error) {
    isClean = !isConnectionLost(error)
    throw isClean ? error : unknownCommitError(shard.name, error)
  } finally {
    session.interrupt = undefined
    shard.replicas?.noteWrite()
    if (wasClosed || !session.signal.aborted) connection.release(isClean)
  }
}

const postgresFences = new WeakMap<Shard, Prelude>()

/**
 * The statement that precedes the write in the pipeline. A plain SELECT cannot raise an error, so unless the bucket is owned it
 * casts a sentence to an integer, which fails. Its parameters are the scope, the bucket and the guard's values, so one plan
 * serves all keys.
 */
function postgresFence(shard: Shard, guard: readonly [Variable, string][]): Prelude {
  const known = postgresFences.get(shard)
  if (known) return known
  // The subquery runs when its column is computed, after the advisory lock. A join would take longer to plan.
  const columns = [
    `pg_backend_pid(), pg_advisory_xact_lock_shared(${advisoryKey}, $2::int)`,
    `coalesce((SELECT '1' FROM holdfast_shard_bucket WHERE scope = $1 AND bucket = $2 AND state = 'owned' FOR SHARE),
      'the bucket is moving, and Holdfast repeats the write')::int`,
    ...guard.map(([name], at) => `set_config('holdfast.guard_${name}', $${at + 3}, true)`),
  ]
  const { text } = shard.sql(`SELECT ${columns}`)
  const fence = { text, name: `holdfast_fence_${digestOf(text)}` }
  postgresFences.set(shard, fence)
  return fence
}

/** An error of the fence means that nothing was written, unless the connection was lost, which leaves the outcome unknown. */
async function toRefusal(error: unknown): Promise<undefined> {
  if (isConnectionLost(error)) throw error
}

function pipelined(
  { set }: PoolContext,
  { shard, bucket, key, settings }: Target,
  { options, text, values }: SqlRequest,
): FencedWrite | undefined {
  if (!canPipelineSettings(settings)) return undefined
  const guard = guardValues(set, [key], true)
  const parameters = [shard.scope, String(bucket), ...guard.map(([, value]) => value)]
  const before: Prelude[] = [{ values: parameters, ...postgresFence(shard, guard) }]
  if (settings.size > 0) before.push({ text: settingsSql('postgres', settings, true) })
  return async (connection) => {
    if (!canPipeline(connection)) return undefined
    const result = await sendPipelined(connection, before, { text, values, ...options }, toRefusal)
    return result && options?.namesTypes ? nameCustomTypes(Object(connection), result) : result
  }
}

/**
 * Whether an INSERT into this table must set the guard's variables. Routing has already checked the keys of the new rows. The
 * guard is still needed if the user's triggers could write other rows, or if a foreign key could refer to a row of another key.
 */
function needsGuard(
  set: ShardSet,
  { triggered, foreignKeys }: QueryCatalog,
  physical: string,
): boolean {
  const key = set.tables.get(physical) ?? []
  const logical = logicalName(set, physical)
  const mayCrossKeys = ({ columns, parent, parentColumns }: (typeof foreignKeys)[number]) =>
    set.logicalTables
      .get(parent)
      ?.some((one, at) => columns[parentColumns.indexOf(one)] !== key[at])
  if (triggered.has(physical)) return true
  return foreignKeys.some((one) => one.table === logical && mayCrossKeys(one))
}

/** To parse and copy a longer text again would cost more than the round trips that it saves. */
const embeddedLengthMax = 65_536
const outOfRange = 1690

/**
 * mysql2 cannot pipeline, so the fence becomes part of the first shard key value of a plain INSERT:
 *
 *     INSERT INTO orders (user_id, cents) VALUES (7, 100)
 *       → … VALUES (IF(~0 + (NOT ((SELECT state … LOCK IN SHARE MODE) <=> 'owned')), 7, NULL), 100)
 *
 * `~0` is the largest unsigned integer. If the bucket is owned, the sum adds 0 and IF gives the original value. Otherwise it adds
 * 1, and the statement fails with the error `outOfRange`.
 *
 * Each variable of the guard is assigned in a term `- LENGTH(@variable := …)` after the sum, which leaves the condition true.
 * These variables outlast the statement, so a second round trip clears them.
 */
function embedded(
  { set, client, parser }: PoolContext,
  { shard, bucket, key, settings }: Target,
  request: SqlRequest,
  catalog: QueryCatalog,
): FencedWrite | undefined {
  const { text } = request
  if (text.length > embeddedLengthMax) return undefined
  if (!/^\s*insert\b/i.test(text)) return undefined
  const statement = parser.current?.(text)[0]
  if (statement?.tree.kind !== 'insert') return undefined
  const { conflict, source, columns, table } = statement.tree
  if (conflict || source?.kind !== 'values') return undefined
  const column = set.tables.get(table.name.name)?.[0]
  const cell = source.samples[0]?.cells[columns.findIndex(({ name }) => name === column)]
  if (cell === undefined) return undefined
  const state =
    'SELECT state FROM holdfast_shard_bucket WHERE scope = ? AND bucket = ? LOCK IN SHARE MODE'
  const part = (start: number, end?: number) => statement.text.slice(start, end)
  // MySQL's parameters are positional, so the values of the fence go after those of the parameters before the cell.
  const position = statement.parameters.filter(({ start }) => start < cell.start).length
  const guard = needsGuard(set, catalog, table.name.name) ? guardValues(set, [key], true) : []
  const assignments = guard
    .map(([name]) => ` - LENGTH(@holdfast_guard_${name} := CAST(UNHEX(?) AS BINARY))`)
    .join('')
  const fenced = {
    ...request,
    text: `${part(0, cell.start)} IF(~0 + (NOT ((${state}) <=> 'owned'))${assignments}, ${part(cell.start, cell.end)}, NULL)${part(cell.end)}`,
    values: request.values.toSpliced(
      position,
      0,
      shard.scope,
      String(bucket),
      ...guard.map(([, value]) => toHex(value)),
    ),
  }
  async function write(connection: unknown): Promise<SqlResult | undefined> {
    try {
      const result = await client.send(connection, fenced)
      // A transaction is open here only if the real pool has autocommit off.
      if (isInTransaction(result)) await client.send(connection, { text: 'COMMIT', values: [] })
      return result
    } catch (error) {
      if (!isConnectionLost(error)) await client.send(connection, { text: 'ROLLBACK', values: [] })
      // A message such as "Data too long … at row 2" also counts the row that the fence has read. The ordinary path repeats such
      // a write, and fails with the right row number.
      const { errno, sqlMessage } = Object(error)
      if (errno === outOfRange || / at row \d+$/.test(sqlMessage)) return undefined
      throw error
    } finally {
      if (guard.length > 0)
        await client.send(connection, { text: `SET ${clearGuardOnMysql}`, values: [] })
    }
  }
  return (connection) => withSettings('mysql', connection, settings, () => write(connection))
}
