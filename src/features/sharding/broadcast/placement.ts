/** A broadcast's triggers and cascades write sharded rows in each database. These checks keep every such row in its shard. */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import { violationError } from '../guard/errors.ts'
import { listSeparator, readVariable } from '../guard/settings.ts'
import type { Router } from '../map/router.ts'
import { canonicalKey, keySeparator } from '../map/shard-key.ts'
import type { ShardSet } from '../map/shard-map.ts'
import type { Change } from './recording/events.ts'
import { everyRow, hasMatch, isSameName, type Reference } from './references.ts'
import { literalOf } from './replay/statements.ts'

/**
 * Checks the keys of the rows that triggers have inserted, which the guard has listed.
 * @param prelude statements for the same round trip, on Postgres.
 * @throws {InvalidArgumentError}
 */
export function* requireOwnKeys(router: Router, shard: Shard, prelude = ''): Steps<void> {
  const { dialect, sql, scope, name } = shard
  if (router.set.guard === false) return
  const [row] = yield* query(
    `${prelude}SELECT ${readVariable(dialect, 'earlier')} AS earlier, ${readVariable(dialect, 'recent')} AS recent`,
  )
  const keys = (textOf(row?.earlier ?? '') + textOf(row?.recent ?? '')).split(listSeparator)
  const buckets = new Map(
    keys
      .filter((key) => key !== '')
      .map((key) => [router.bucketOf(canonicalKey(key.split(keySeparator), router.kinds)), key]),
  )
  if (buckets.size === 0) return
  // During a resharding, both databases have the rows of a bucket.
  const { rows } = yield sql(
    `SELECT bucket FROM holdfast_shard_bucket JOIN holdfast_shard USING (scope)
      WHERE scope = ? AND bucket IN (${[...buckets.keys()]}) AND (state <> 'left' OR moving = 1)`,
    scope,
  )
  for (const { bucket } of rows) buckets.delete(Number(bucket))
  const [misplaced] = buckets.values()
  if (misplaced === undefined) return
  throw new InvalidArgumentError(
    `a trigger of a broadcast table inserts a row of the shard key ${misplaced.split(keySeparator)} in "${name}", which does not hold that key; each database runs the trigger, so let it select the keys from a sharded table`,
  )
}

function keyColumnsOf({ tables, tableShards }: ShardSet, table: string): string[] {
  const name = [...tables.keys()].find((sharded) => isSameName(sharded, table)) ?? ''
  const { keys = [] } = [...tableShards.values()].find(({ names }) => names.includes(name)) ?? {}
  return [...(tables.get(name) ?? []), ...keys]
}

/**
 * Call it after the changes, where the guard does not see cascades: on MySQL, and where it is missing.
 * @throws {InvalidArgumentError} a cascade has changed a shard key or a table key.
 */
export function* requireKeptKeys(
  set: ShardSet,
  shard: Shard,
  references: readonly Reference[],
  changes: readonly Change[],
): Steps<void> {
  const { dialect } = shard
  for (const { child, parent, columns, parentColumns, onDelete, onUpdate } of references) {
    const keys = keyColumnsOf(set, child)
    const keyParts = [...columns.keys()].filter((at) =>
      keys.some((key) => isSameName(key, columns[at])),
    )
    const own = columns.map(dialect.quote)
    const conditions = new Set<string>()
    for (const { table, verb, before, after } of keyParts.length > 0 ? changes : []) {
      if (verb === 'INSERT' || !isSameName(parent, table)) continue
      const names = [...((after ?? before)?.values.keys() ?? [])]
      const referred = parentColumns.map((one) => names.find((name) => isSameName(name, one)) ?? '')
      const values = referred.map((name) => literalOf(after, name))
      const isChanged = (at: number): boolean =>
        values[at] !== literalOf(before, referred[at] ?? '')
      if (!keyParts.some(isChanged)) continue
      const action = verb === 'UPDATE' ? onUpdate : onDelete
      if (action === 'SET DEFAULT') conditions.add(everyRow)
      if (action === 'SET NULL') for (const at of keyParts) conditions.add(`${own[at]} IS NULL`)
      if (action === 'CASCADE' && verb === 'UPDATE')
        conditions.add(own.map((column, at) => `${column} = ${values[at]}`).join(' AND '))
    }
    if (yield* hasMatch(shard, child, [...conditions]))
      throw violationError('a changed shard key', child)
  }
}
