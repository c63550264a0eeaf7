/**
 * An upsert of a user by email proposes a new id, but must update the row that has the email. On Postgres, an upsert of one row
 * therefore runs under the shard key of the row that it conflicts with.
 */
import { UnavailableError } from '../../../errors.ts'
import { canonicalKey } from '../../map/shard-key.ts'
import type { WriteTarget } from '../../pool/types.ts'
import type { SqlResult } from '../../sql/pool/types.ts'
import { render } from '../../sql/syntax/render.ts'
import type { Insert, Item } from '../../sql/syntax/tree.ts'
import { descendants } from '../../sql/syntax/walk.ts'
import { insertedColumns } from '../analysis/conditions.ts'
import { compose, type RoutedCall, separated, textRows } from '../call.ts'
import { insertAt, replace } from '../physical.ts'
import { amongSql, literalSql } from '../schema.ts'
import { globalUniques } from './conflicts.ts'
import { targetOf } from './find-keys.ts'
import { isDefault } from './new-rows.ts'

/** Whether the statement does the same to a conflicting row whatever key it proposes. */
function ignoresProposedKey(insert: Insert, key: readonly string[]): boolean {
  const { assignments = [], conditions = [] } = insert.conflict ?? {}
  // A condition before the assignments belongs to a partial index, which the proposed row may not be in.
  if (conditions.some(({ start }) => start < (assignments[0]?.value.start ?? insert.end)))
    return false
  if (
    assignments.some(({ columns }) => columns.some(({ path }) => key.includes(path[0]?.name ?? '')))
  )
    return false
  return descendants(insert).every((node) => {
    const [table, column] = 'path' in node ? node.path : []
    return table?.name !== 'excluded' || (column !== undefined && !key.includes(column.name))
  })
}

const isConstant = (cell: Item | undefined): boolean =>
  !!cell &&
  !isDefault(cell) &&
  descendants(cell.expression).every(({ kind }) => /^(parameter|literal|cast)$/.test(kind))

/** For an upsert that was refused. `undefined` if it cannot be redirected. */
export async function redirectUpsert(
  call: RoutedCall,
  insert: Insert,
): Promise<SqlResult | undefined> {
  const { conflict } = insert
  if (!call.plan.schema.isPostgres || conflict?.constraint) return undefined
  const uniques = conflict?.target[0]
    ? globalUniques(call.plan, insert)
    : call.plan.schema.catalog.uniqueKeys.get(insert.table.name.name)
  const key = call.plan.schema.shardKey(insert.table.name.name)
  for (const unique of uniques ?? []) {
    if (key.every((name) => unique.includes(name))) continue
    const result = await redirectBy(call, insert, unique)
    if (result) return result
  }
  return undefined
}

async function redirectBy(
  call: RoutedCall,
  insert: Insert,
  unique: readonly string[],
): Promise<SqlResult | undefined> {
  const { access, plan, request } = call
  const { schema } = plan
  const { table, shards } = targetOf(plan, insert)
  const [row, second] = insert.source?.kind === 'values' ? insert.source.rows : []
  if (!row || second || shards || plan.sharded[1]) return undefined
  const cellOf = (name: string) => row.cells[insertedColumns(schema, insert).indexOf(name)] as Item
  const columns = schema.shardKey(table)
  if (
    (!insert.columns[0] && !columns.every(cellOf)) ||
    !unique.map(cellOf).every(isConstant) ||
    !ignoresProposedKey(insert, columns)
  )
    return undefined

  const quoted = columns.map(schema.quote)
  const select = [
    `SELECT ${quoted.map((name) => `to_jsonb(${name}) #>> '{}' AS ${name}`)} FROM ${schema.quote(table)} WHERE `,
    ...separated(
      unique.map((name) => [`${schema.quote(name)} = `, cellOf(name)]),
      ' AND ',
    ),
  ]
  const [found, another] = textRows(access, await call.run(compose(call, select)))
  if (!found || another) return undefined
  const key = canonicalKey(found as string[], access.router.kinds)
  return access.write([key], async (targets) => {
    const { send } = targets[0] as WriteTarget
    const lock = compose(call, [...select, ` AND ${amongSql(schema, quoted, [key])} FOR KEY SHARE`])
    if (access.client.rowsOf(await send(lock)).length === 0)
      throw new UnavailableError(
        `the row of ${table} that the upsert conflicts with has just changed; try again`,
      )
    const edits = columns.flatMap((name, at) => {
      const literal = literalSql(schema, key[at] ?? '')
      if (cellOf(name)) return replace(cellOf(name), literal)
      return [
        insertAt(insert.columns.at(-1)?.end ?? 0, `, ${schema.quote(name)}`),
        insertAt(row.end - 1, `, ${literal}`),
      ]
    })
    return send({ ...request, ...render(plan.statement, request.values, edits) })
  })
}
