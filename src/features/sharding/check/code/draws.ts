/**
 * The sequences that sharded and broadcast tables draw from, in defaults, triggers and whatever these call.
 */
import { dialects } from '../../database/dialects.ts'
import type { Code, Relation } from '../catalog/objects.ts'
import { fold, type PlacedTable } from '../finding.ts'
import { type Item, isGroup } from './tokens.ts'
import type { Reach, SchemaGraph } from './walk.ts'

export interface SequenceUse {
  readonly sequence: Relation
  readonly label: string
  /** Its name in SQL. */
  readonly quoted: string
  readonly owner: PlacedTable
  /** The columns of sharded tables that can get its numbers. */
  readonly fills: readonly { readonly table: string; readonly column: string }[]
  /** The code that draws. If it differs between databases, it can add the number of the shard. */
  readonly text: string
}

const hasDraw = (items: readonly Item[]): boolean =>
  items.some((item) => (isGroup(item) ? hasDraw(item) : ['nextval', 'next'].includes(item.word)))

/** Variables are not followed, so every column that a trigger sets counts. */
function filledColumns({ columnsOf }: SchemaGraph, code: Code, owner: PlacedTable, reach: Reach) {
  const bodies = [...reach.bodies.values()]
  const isSet = (name: string): boolean =>
    code.kind === 'default'
      ? name === fold(code.name)
      : bodies.some((one) => one.assigned.has(name))
  const own = columnsOf(owner.physical).filter(({ name }) => isSet(fold(name)))
  const inserted = reach.tables.flatMap(({ source, placed }) => {
    const all = columnsOf(placed?.physical ?? '')
    const names = source.columns ?? all.map(({ name }) => fold(name))
    const draws = (name: string): boolean =>
      source.rows.some((row) => hasDraw(row[names.indexOf(name)]?.items ?? []))
    return all.filter(({ name }) => draws(fold(name)))
  })
  return [...(owner.key.length > 0 ? own : []), ...inserted].map(({ table, name }) => ({
    table,
    column: name,
  }))
}

export function sequenceUses(graph: SchemaGraph): SequenceUse[] {
  return graph.attached.flatMap(([code, { placed: owner }]) => {
    if (owner === undefined) return []
    const reach = graph.reach(code)
    return reach.sequences.flatMap(({ relation: sequence, label }) => {
      if (sequence?.kind !== 'sequence') return []
      // MariaDB prints a sequence with its database.
      const text = [...reach.bodies.keys()]
        .map(({ body }) => body?.replaceAll(`\`${sequence.schema}\`.`, '').replace(/\s+/g, ' '))
        .join()
      const path = sequence.isVisible ? [sequence.name] : [sequence.schema, sequence.name]
      const quoted = path.map(dialects[graph.objects.dialect].quote).join('.')
      return {
        sequence,
        label,
        quoted,
        owner,
        fills: filledColumns(graph, code, owner, reach),
        text,
      }
    })
  })
}
