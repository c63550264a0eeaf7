/**
 * Finds unique values that a resharding would bring together in one table, and counters that would generate such values.
 */

import { ConfigurationError } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { tupleSql } from '../database/literals.ts'
import type { Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import {
  type CounterPair,
  describeRivals,
  rangeMin,
  rivalCounters,
  type UniqueIndex,
  type Uniqueness,
} from '../guard/uniqueness.ts'
import { type CanonicalKey, canonicalKey, type KeyKind, keySeparator } from '../map/shard-key.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { Walk } from './rows/chunks.ts'
import { read } from './rows/copy.ts'
import { keyTextSql, type Selection } from './rows/row-sql.ts'
import type { Side } from './schema/schema.ts'

export interface Route {
  readonly from: string
  readonly to: string
}

export interface MovePlan extends ShardSet {
  readonly kinds: readonly KeyKind[]
  readonly sides: readonly Side[]
  /** For each bucket, also one that stays. */
  readonly routes: readonly Route[]
  routeOf(key: CanonicalKey): Route | undefined
  /** Called between pages. */
  pause(): Promise<void>
}

const lookupsMax = 1_000

const hasRoute = ({ routes }: MovePlan, from: string, to: string): boolean =>
  routes.some((route) => route.from === from && route.to === to)

/** @param all in the order of `sides`. @throws {ConfigurationError} */
export async function requireNoCollisions(
  plan: MovePlan,
  all: readonly Uniqueness[],
): Promise<void> {
  const { sides, routes, tables } = plan
  const staying = all.filter((_, at) => routes.some(({ to }) => to === sides[at]?.shard.name))
  for (const pair of rivalCounters(plan, staying))
    if (await willCollide(plan, pair)) throw new ConfigurationError(describeRivals(pair))
  for (const index of all[0]?.indexes ?? []) {
    const hasKey = tables.get(index.table)?.every((key) => index.columns.includes(key))
    if (hasKey || !index.isPlain) continue
    for (const source of sides) await requireDistinctValues(plan, source, index)
  }
}

/** A target's counter is advanced past the ids that arrive: on Postgres up to a large gap, and otherwise past all. */
async function willCollide(plan: MovePlan, [lower, higher]: CounterPair): Promise<boolean> {
  const { database, table, column } = higher
  if (lower.database === database || lower.table !== table) return false
  if (higher.next - lower.next < rangeMin) return true
  if (higher.dialect !== 'postgres') return hasRoute(plan, database, lower.database)
  const { shard } = plan.sides.find((side) => side.shard.name === database) as Side
  const { quote } = shard.dialect
  const ahead = `SELECT 1 FROM ${quote(table)} WHERE ${quote(column)} >= ${lower.next} AND ${quote(column)} < ${lower.next + rangeMin} LIMIT 1`
  return (await shard.read(query(ahead))).length > 0
}

/** Leaves out the copies that an earlier mover could not delete. */
function* readValues(
  plan: MovePlan,
  { shard }: Side,
  table: string,
  selection: Selection,
): Steps<{ key: string; tuple: string; to: string }[]> {
  const { dialect } = shard
  const rows =
    yield* query(`SELECT ${keyTextSql(dialect, plan, table)} AS label, ${tupleSql(dialect, selection.fields)} AS tuple
    FROM ${selection.table} WHERE ${selection.where}`)
  return rows.flatMap(({ label, tuple }) => {
    const key = textOf(label)
    const route = plan.routeOf(canonicalKey(key.split(keySeparator), plan.kinds))
    return route?.from === shard.name ? [{ key, tuple: textOf(tuple), to: route.to }] : []
  })
}

/** The other databases look the values up, so that their own collations decide what is equal. */
async function requireDistinctValues(
  plan: MovePlan,
  source: Side,
  { table, columns }: UniqueIndex,
): Promise<void> {
  const { dialect, name } = source.shard
  /** The other databases that send rows to this target, or keep rows as that target. */
  function rivalsAt(to: string): Side[] {
    if (to === name) return []
    return plan.sides.filter(({ shard }) => {
      if (shard.name === name) return false
      if (shard.name === to) return plan.routes.some(({ from }) => from === to)
      return hasRoute(plan, shard.name, to)
    })
  }
  const targets = plan.sides.map(({ shard }) => shard.name).filter((to) => hasRoute(plan, name, to))
  const fields = columns.flatMap(
    (column) => source.schema.catalog.get(table)?.find((field) => field.name === column) ?? [],
  )
  // MySQL compares an ENUM in another order than it sorts it.
  const hasEnum = fields.some(({ type }) => /^(enum|set)\(/.test(type))
  if (hasEnum || targets.flatMap(rivalsAt).length === 0) return
  const quoted = columns.map(dialect.quote)
  const isSet = quoted.map((column) => `${column} IS NOT NULL`).join(' AND ')
  const walk = new Walk(dialect, { table: dialect.quote(table), fields, where: isSet }, fields)
  while (!walk.isDone) {
    walk.rows = Math.min(walk.rows, lookupsMax)
    const chunk = await read(source, walk.next())
    const values = await read(source, readValues(plan, source, table, chunk))
    for (const to of targets) {
      const tuples = values.filter((value) => value.to === to).map(({ tuple }) => `(${tuple})`)
      if (tuples.length === 0) continue
      const where = `(${quoted}) IN (${dialect.name === 'sqlite' ? 'VALUES ' : ''}${tuples})`
      for (const other of rivalsAt(to)) {
        const equal = await read(other, readValues(plan, other, table, { ...chunk, where }))
        const rival = equal.find((value) => other.shard.name === to || value.to === to)
        if (rival === undefined) continue
        throw new ConfigurationError(
          `the unique ${table} (${columns}) of the key "${rival.key}" in "${other.shard.name}" has a duplicate in "${name}", and both rows would be in "${to}"; change or delete one of them`,
        )
      }
    }
    await plan.pause()
  }
}
