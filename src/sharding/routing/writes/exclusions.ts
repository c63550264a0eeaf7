/**
 * An exclusion constraint of Postgres holds in one physical table only, like a unique index. The shards evaluate its own expressions
 * and operators on the new rows.
 */

import type { ShardView } from '../../map/router.ts'
import { keyText } from '../../map/shard-key.ts'
import type { Exclusion, UniqueIndex } from '../../query/logical-catalog.ts'
import { render } from '../../sql/syntax/render.ts'
import { queryPrimaries, type RoutedCall, separated, textRows } from '../call.ts'
import { heldSql } from '../physical.ts'
import type { TableUse } from '../plan.ts'
import { literalSql } from '../schema.ts'
import { distinctKeys } from '../values.ts'
import { type Entry, keysOf } from './conflicts.ts'

/** Finds a conflict with a stored row or an entry of another place. @returns the new row's elements, and the other's. */
export async function findExcluded(
  { access, plan, request }: RoutedCall,
  { table, shards }: TableUse,
  columns: UniqueIndex['columns'],
  { elements, condition }: Exclusion,
  entries: readonly Entry[],
): Promise<Entry['texts']> {
  if (entries.length === 0) return undefined
  const { schema } = plan
  const qualified = (name: string) => `holdfast_row.${schema.quote(name)}`
  const shardKey = schema.shardKey(table)
  const outputs = elements.map(({ sql }, at) => `${sql} AS holdfast_${at}`)
  const tuples = entries.map(({ place, values }) => [
    `(${literalSql(schema, keyText(place))}`,
    ...columns.flatMap(({ declaredType }, at) => [
      ', (',
      ...(values[at] ?? []),
      `)::${declaredType}`,
    ]),
    ')',
  ])
  const shown = ['proposed', 'other'].map(
    (side) => `concat_ws(', ', ${elements.map((_, at) => `${side}.holdfast_${at}`)}) AS ${side}`,
  )
  const tests = elements.map(
    ({ operator }, at) => `other.holdfast_${at} ${operator} proposed.holdfast_${at}`,
  )
  function select(view: ShardView) {
    const place = view.shard.dialect.keyText(keysOf(plan, table).map(qualified))
    const held = view.isMoving ? ` AND ${heldSql(plan, view, shardKey.map(qualified))}` : ''
    const stored = (shards?.names ?? [table]).map(
      (name) =>
        `(SELECT ${place} AS holdfast_place, ${outputs} FROM ${schema.quote(name)} AS holdfast_row WHERE (${condition})${held})`,
    )
    const branches = [...stored, 'holdfast_new'].map(
      (source) => `SELECT ${shown} FROM holdfast_new AS proposed JOIN ${source} AS other
        ON ${tests.join(' AND ')} AND other.holdfast_place <> proposed.holdfast_place`,
    )
    return render(
      plan.statement,
      request.values,
      [],
      [
        `WITH holdfast_new AS (SELECT holdfast_place, ${outputs} FROM (VALUES `,
        ...separated(tuples, ', '),
        `) AS holdfast_row (${['holdfast_place', ...columns.map(({ name }) => schema.quote(name))]}) WHERE ${condition}) `,
        `${branches.join(' UNION ALL ')} LIMIT 1`,
      ],
    )
  }
  const scope = shardKey.every((key) => elements.some(({ equalColumn }) => equalColumn === key))
    ? distinctKeys(entries.map(({ place }) => place.slice(0, shardKey.length)))
    : 'all'
  const [row] = textRows(access, await queryPrimaries(access, scope, select, access.readUnique))
  return row?.map(String)
}

export function exclusionError(
  table: string,
  name: string,
  { elements }: Exclusion,
  [proposed, other]: readonly string[],
): Error {
  const key = `(${elements.map(({ sql }) => sql).join(', ')})`
  return Object.assign(new Error(`conflicting key value violates exclusion constraint "${name}"`), {
    severity: 'ERROR',
    code: '23P01',
    detail: `Key ${key}=(${proposed}) conflicts with existing key ${key}=(${other}).`,
    table,
    constraint: name,
  })
}
