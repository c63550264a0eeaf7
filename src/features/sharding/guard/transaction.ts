/**
 * The guard's part of `shard(key).transaction()`: before the commit it checks the table keys that the triggers have recorded.
 */

import { isRefusal, LimitExceededError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { textLiteral } from '../database/literals.ts'
import { andThen, query, runSteps, type Shard, type Steps, shardError } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { type CanonicalKey, type KeyKind, keySeparator } from '../map/shard-key.ts'
import { type TableShards, tableName } from '../map/table-shards.ts'
import { violationError } from './errors.ts'
import { createSqliteVariables, guardSettings, listSeparator, readVariable } from './settings.ts'

/** How a trigger learns whether a row is in the right table shard. */
export function tableCheckOf(
  { by, inShardKey }: TableShards,
  kinds: readonly KeyKind[] = [],
): 'computed' | 'implied' | 'recorded' {
  if (by === 'modulo' && kinds[0] === 'integer') return 'computed'
  return inShardKey ? 'implied' : 'recorded'
}

/** Stays synchronous if the work is. On Postgres and MySQL the fence has set the variables. */
export function runGuarded<Result>(
  router: Router,
  shard: Shard,
  key: CanonicalKey,
  tx: unknown,
  work: (tx: unknown) => Result | Promise<Result>,
): Result | Promise<Result> {
  const { set, tableKinds } = router
  const { dialect } = shard
  const isSqlite = dialect.name === 'sqlite'
  const recorded = [...set.tableShards.values()].filter(
    (shards) => tableCheckOf(shards, tableKinds.get(shards.table)) === 'recorded',
  )
  if (set.guard === false || (!isSqlite && recorded.length === 0)) return work(tx)

  function* after(result: Result): Steps<Result> {
    if (isRefusal(result)) return result
    try {
      if (recorded.length > 0) yield* requireRightTables(router, shard, recorded)
      if (isSqlite) yield* query('DELETE FROM holdfast_guard')
    } catch (error) {
      // The work has caught an error on Postgres. The driver reports that in place of the commit.
      if ((error as { code?: string }).code !== '25P02') throw shardError(shard.name, error)
    }
    return result
  }

  const before =
    isSqlite &&
    runSteps(dialect, tx, setVariables(shard, guardSettings(set, dialect, [key], false)))
  return andThen(before, () => andThen(work(tx), (result) => runSteps(dialect, tx, after(result))))
}

export function* setVariables({ dialect }: Shard, settings: readonly string[]): Steps<unknown> {
  if (dialect.name !== 'sqlite') return yield* query(`SELECT ${settings}`)
  yield* query(createSqliteVariables)
  yield* query('DELETE FROM holdfast_guard')
  return yield* query(`INSERT INTO holdfast_guard VALUES ${settings}`)
}

function* requireRightTables(
  { tableKinds }: Router,
  { dialect }: Shard,
  recorded: readonly TableShards[],
): Steps<void> {
  const [{ earlier, recent } = {}] = yield* query(
    `SELECT ${readVariable(dialect, 'earlier')} AS earlier, ${readVariable(dialect, 'recent')} AS recent`,
  )
  if (earlier === null && dialect.name === 'mysql') {
    throw new LimitExceededError(
      'the table keys of this transaction exceed max_allowed_packet; write fewer rows at a time',
    )
  }
  for (const entry of new Set(
    (textOf(earlier ?? '') + textOf(recent ?? '')).split(listSeparator),
  )) {
    const [table = '', ...parts] = entry.split(keySeparator)
    const shards = recorded.find(({ names }) => names.includes(table))
    if (!shards || tableName(shards, tableKinds.get(shards.table), parts) === table) continue
    // The row may have been deleted since, or rolled back to a savepoint.
    const equal = shards.keys.map(
      (column, at) => `${dialect.quote(column)} = ${textLiteral(dialect, parts[at] ?? '')}`,
    )
    const rows = yield* query(
      `SELECT 1 FROM ${dialect.quote(table)} WHERE ${equal.join(' AND ')} LIMIT 1`,
    )
    if (rows.length > 0) throw violationError('a row of another table shard', table)
  }
}
