/**
 * Each database has its own copy of a sequence, so a statement on sharded tables would draw numbers that other databases draw too.
 */
import { unsupportedSql } from '../sql/refusal.ts'
import { descendants, type SyntaxNode } from '../sql/syntax/walk.ts'
import { insertedColumns } from './analysis/conditions.ts'
import type { Plan } from './plan.ts'

/** A key is evaluated beforehand, and the counter of a unique column is checked for offsets. See `new-rows.ts`. */
function checkedCalls({ schema, targets }: Plan): SyntaxNode[] {
  return [...targets].flatMap(([write, { table }]) => {
    if (write.kind !== 'insert' || write.source?.kind !== 'values') return []
    const keys = [...schema.shardKey(table), ...schema.tableKey(table)]
    const columns = insertedColumns(schema, write)
    return write.source.samples.flatMap(({ cells }) =>
      cells.flatMap(({ expression }, at) => {
        if (keys.includes(columns[at] ?? '')) return descendants(expression)
        return schema.catalog.counters.has(`${table}.${columns[at]}`) ? [expression] : []
      }),
    )
  })
}

export function requireNoSequence(plan: Plan): void {
  if (plan.schema.router.set.guard === false) return
  const checked = new Set(checkedCalls(plan))
  if (plan.sequenceCalls.some((call) => !checked.has(call)))
    throw unsupportedSql(
      `nextval() would count separately in each database of ${plan.sharded[0]?.table}, so its numbers would repeat`,
      'Call it in a SELECT without tables, and pass the number as a value',
    )
}
