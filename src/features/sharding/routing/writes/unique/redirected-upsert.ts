/**
 * An upsert of a user by email proposes a new id, but must update the row that has the email. On Postgres, an upsert of one row
 * therefore runs under the shard key of the row that it conflicts with.
 */
import { UnavailableError } from '../../../../../core/errors/errors.ts'
import { canonicalKey } from '../../../map/shard-key.ts'
import type { WriteTarget } from '../../../pool/types.ts'
import type { UniqueIndex } from '../../../query/unique-indexes.ts'
import type { List } from '../../../sql/list.ts'
import type { SqlResult } from '../../../sql/pool/types.ts'
import { render } from '../../../sql/syntax/render.ts'
import type { Insert } from '../../../sql/syntax/tree.ts'
import { descendants, type SyntaxNode } from '../../../sql/syntax/walk.ts'
import type { RoutedCall } from '../../call.ts'
import { insertAt, replace } from '../../physical.ts'
import { literalSql } from '../../schema.ts'
import { targetOf } from '../find-keys.ts'
import type { NewRow } from '../new-rows.ts'
import { matchSql, placeSql, visibleSql } from './clashes.ts'
import { arbitersOf } from './conflicts.ts'
import { entriesOf, queryNewest } from './entries.ts'
import { covers, isPlain } from './indexes.ts'
import { requireUniqueInsert } from './insert.ts'
import { cellOf, proposedValues } from './values.ts'

/** Whether the statement does the same to a conflicting row whatever key it proposes. */
function ignoresProposedKey(insert: Insert, key: readonly string[]): boolean {
  const { assignments = [] } = insert.conflict ?? {}
  if (
    assignments.some(({ columns }) => columns.some(({ path }) => key.includes(path[0]?.name ?? '')))
  )
    return false
  return descendants(insert).every((node) => {
    const [table, column] = 'path' in node ? node.path : []
    return table?.name !== 'excluded' || (column !== undefined && !key.includes(column.name))
  })
}

const isConstant = ({ kind }: SyntaxNode): boolean => /^(parameter|literal|cast)$/.test(kind)

/** For an upsert that was refused. `undefined` if it cannot be redirected. */
export async function redirectUpsert(
  call: RoutedCall,
  insert: Insert,
  rows: List<NewRow>,
): Promise<SqlResult | undefined> {
  const { plan } = call
  const { schema } = plan
  const { table, shards } = targetOf(plan, insert)
  const row = rows.at(0)
  if (!schema.isPostgres || !row?.row || rows.length > 1 || shards || plan.sharded.length > 1)
    return undefined
  const key = schema.shardKey(table)
  const canStateKey =
    insert.columns.length > 0 || key.every((name) => cellOf(schema, insert, row, name))
  if (!canStateKey || !ignoresProposedKey(insert, key)) return undefined
  for (const index of arbitersOf(plan, insert)) {
    // The row must still conflict under the other key, or it would be inserted there.
    const isStable =
      isPlain(index) ||
      index.inputs.every(({ name, isSetByTrigger }) => !key.includes(name) && !isSetByTrigger)
    if (covers(schema, index, key) || !isStable || !index.isComputable || index.isExclusion)
      continue
    const result = await redirectBy(call, insert, row, index)
    if (result) return result
  }
  return undefined
}

async function redirectBy(
  call: RoutedCall,
  insert: Insert,
  row: NewRow,
  index: UniqueIndex,
): Promise<SqlResult | undefined> {
  const { access, plan, request } = call
  const { schema, statement } = plan
  const { table } = row
  const values = proposedValues(call, insert, row, index.inputs, isConstant)
  const [entry] = await entriesOf(call, index, [{ place: row, values }])
  if (!entry) return undefined
  const columns = schema.shardKey(table)
  const outputs = columns.map(schema.quote).map((name) => `to_jsonb(${name}) #>> '{}' AS ${name}`)
  const select = [
    `SELECT ${outputs} FROM ${schema.quote(table)} AS holdfast_row WHERE `,
    ...matchSql(schema, index, entry),
  ]
  const [found, another] = await queryNewest(call, 'all', (view) => [
    ...select,
    ` AND ${visibleSql(plan, table, view)} LIMIT 2`,
  ])
  if (!found || another) return undefined
  const key = canonicalKey(found as string[], access.router.kinds)
  const moved = { ...row, key }
  await requireUniqueInsert(call, insert, [moved])
  return access.write([key], async (targets) => {
    const { send } = targets[0] as WriteTarget
    const lock = [...select, ` AND ${placeSql(schema, table, moved)} FOR KEY SHARE`]
    if (access.client.rowsOf(await send(render(statement, request.values, [], lock))).length === 0)
      throw new UnavailableError(
        `the row of ${table} that the upsert conflicts with has just changed; try again`,
      )
    const edits = columns.flatMap((name, at) => {
      const literal = literalSql(schema, key[at] ?? '')
      const cell = cellOf(schema, insert, row, name)
      if (cell) return replace(cell, literal)
      return [
        insertAt(insert.columns.at(-1)?.end ?? 0, `, ${schema.quote(name)}`),
        insertAt((row.row?.end ?? 0) - 1, `, ${literal}`),
      ]
    })
    return send({ ...request, ...render(statement, request.values, edits) })
  })
}
