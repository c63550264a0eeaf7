/**
 * The deduplication markers of participants, inboxes and idempotency keys move with the buckets. They have no shard key, so
 * the target gets all of the source's markers; those of other keys are never looked up. After one full copy, each later copy
 * takes only the markers that are newer than the oldest transaction logged since (see `logWrite`).
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import { type Field, tupleSql } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { Walk } from '../rows/chunks.ts'
import { insertTuples, readTuples } from '../rows/row-steps.ts'
import { bytes, type FeatureTable, integer, qualifyTable, text } from './feature-tables.ts'

interface MarkerTable {
  readonly name: FeatureTable
  /** Comes before `age` in the index, if there is one. */
  readonly group?: Field
  readonly age: Field
  readonly id: readonly Field[]
  readonly rest: readonly Field[]
}

const markerTables: readonly MarkerTable[] = [
  {
    name: 'holdfast_effects',
    group: bytes('scope'),
    age: integer('at_ms'),
    id: [bytes('id')],
    rest: [text('state'), text('result')],
  },
  {
    name: 'holdfast_inbox',
    group: bytes('inbox'),
    age: integer('at'),
    id: [bytes('id')],
    rest: [],
  },
  {
    name: 'holdfast_answer',
    age: integer('forget_at'),
    id: [bytes('id'), bytes('request')],
    rest: [text('answer')],
  },
]

/** A participant adds this to the time of an applied marker: `heldMs` in `features/transactions/participant/marker-table.ts`. */
const heldMs = 4_000_000_000_000_000
/** A stored response gets its expiry when the request starts, which is before its transaction. */
const requestMs = 60_000

export interface MarkerCopy {
  readonly source: Shard
  readonly target: Shard
  readonly tables: readonly FeatureTable[]
  /** A wall-clock time, or `undefined` to copy all markers. */
  readonly sinceMs: number | undefined
  /** How far the latest expiry of a stored response was ahead of the clock. */
  readonly responseLeadMs: number
  throttle(): Promise<void>
}

/**
 * A marker only moves forward, from new through applied to a final state. The target may have an older one from an earlier
 * move. A rollback without a shard key leaves a refusal in every shard, which must not replace the marker that applied.
 */
function onConflict({ dialect }: Shard, { name, age }: MarkerTable): string {
  const isMysql = dialect.name === 'mysql'
  // Only the markers of participants have a state.
  if (name !== 'holdfast_effects')
    return isMysql
      ? ` ON DUPLICATE KEY UPDATE ${age.name} = ${age.name}`
      : ' ON CONFLICT DO NOTHING'
  const rank = (state: string): string =>
    `CASE ${state} WHEN 'new' THEN 0 WHEN 'refused' THEN 1 WHEN 'applied' THEN 2 ELSE 3 END`
  // MySQL assigns from left to right, so `state` is last.
  const columns = ['result', 'at_ms', 'state']
  if (isMysql) {
    const isLater = `${rank('state')} < ${rank('VALUES(state)')}`
    return ` ON DUPLICATE KEY UPDATE ${columns.map((column) => `${column} = IF(${isLater}, VALUES(${column}), ${column})`)}`
  }
  return ` ON CONFLICT (scope, id) DO UPDATE SET ${columns.map((column) => `${column} = excluded.${column}`)}
    WHERE ${rank(`${name}.state`)} < ${rank('excluded.state')}`
}

function ageConditions(
  { sinceMs, responseLeadMs }: MarkerCopy,
  { name, age }: MarkerTable,
): string[] {
  if (sinceMs === undefined) return ['1 = 1']
  if (name === 'holdfast_answer')
    return [`${age.name} >= ${sinceMs + Math.max(0, responseLeadMs - requestMs)}`]
  const plain = `${age.name} >= ${sinceMs} AND ${age.name} < ${heldMs}`
  return name === 'holdfast_effects' ? [plain, `${age.name} >= ${heldMs + sinceMs}`] : [plain]
}

/** One condition for each participant or inbox. It skips through the index. */
function* groupConditions(source: Shard, { name, group }: MarkerTable): Steps<string[]> {
  if (group === undefined) return ['1 = 1']
  const literals: string[] = []
  for (;;) {
    const later = literals.length > 0 ? `WHERE ${group.name} > ${literals.at(-1)}` : ''
    const [row] = yield* query(`SELECT ${tupleSql(source.dialect, [group])} AS next
      FROM (SELECT ${group.name} FROM ${qualifyTable(source, name)} ${later} ORDER BY ${group.name} LIMIT 1) AS found`)
    if (row === undefined) return literals.map((literal) => `${group.name} = ${literal}`)
    literals.push(textOf(row.next))
  }
}

export async function copyMarkers(copy: MarkerCopy): Promise<void> {
  for (const marker of markerTables.filter(({ name }) => copy.tables.includes(name))) {
    for (const group of await copy.source.read(groupConditions(copy.source, marker))) {
      for (const age of ageConditions(copy, marker))
        await copyRange(copy, marker, `${group} AND ${age}`)
    }
  }
}

async function copyRange(copy: MarkerCopy, marker: MarkerTable, where: string): Promise<void> {
  const { source, target } = copy
  const { dialect } = source
  const cursor = [marker.age, ...marker.id]
  const fields = [...(marker.group ? [marker.group] : []), ...cursor, ...marker.rest]
  const from = { table: qualifyTable(source, marker.name), fields, where }
  const into = { ...from, table: qualifyTable(target, marker.name) }
  const walk = new Walk(dialect, from, cursor)
  function* readChunk(): Steps<string[]> {
    const chunk = yield* walk.next()
    return yield* readTuples(dialect, chunk)
  }
  while (!walk.isDone) {
    const tuples = await source.read(readChunk())
    if (tuples.length > 0)
      await target.write(insertTuples(dialect, into, tuples, onConflict(target, marker)))
    if (!walk.isDone) await copy.throttle()
  }
}

export async function responseLeadMs(source: Shard, nowMs: number): Promise<number> {
  const [row] = (
    await source.run(source.sql('SELECT max(forget_at) AS latest FROM holdfast_answer'))
  ).rows
  return Math.max(0, Number(row?.latest ?? 0) - nowMs)
}
