/**
 * What `check()` reports, and the names by which a finding is the same in every database and table shard.
 */
import type { Definition } from '../definition.ts'

/** Something in the schema that behaves differently once the rows are in several databases. */
export interface SchemaFinding {
  /** The same in all databases and table shards, such as `unsharded-table:orders.on_orders:audit`. List it in `accept` to silence it. */
  readonly id: string
  /** The rule that found it. Later releases can add kinds. */
  readonly kind:
    | 'unsharded-table'
    | 'unsharded-code'
    | 'cross-key'
    | 'broadcast-write'
    | 'dynamic-sql'
    | 'unreadable-code'
    | 'notification'
    | 'trigger-on-move'
    | 'foreign-key'
    | 'unique-index'
    | 'primary-key'
    | 'generated-id'
    | 'sequence'
    | 'sequence-privilege'
    | 'missing-guard'
  /** An error refuses a resharding. A warning is right only if your application keeps a rule that the schema does not state. */
  readonly severity: 'error' | 'warning'
  /** The table that has the object, as your queries name it. */
  readonly table: string
  /** What would go wrong. */
  readonly problem: string
  /** What to change. */
  readonly remedy: string
}

export const findingId = (kind: SchemaFinding['kind'], ...parts: readonly string[]): string =>
  [kind, ...parts].join(':')

/** A sharded or broadcast table. */
export interface PlacedTable {
  /** As queries name it. */
  readonly logical: string
  /** As the database names it. */
  readonly physical: string
  /** The shard key in lower case. Empty for a broadcast table. */
  readonly key: readonly string[]
}

export const fold = (name: string): string => name.toLowerCase()

/** By the physical name in lower case. */
export function placedTables(definition: Definition): Map<string, PlacedTable> {
  const sharded = [...definition.logicalTables].flatMap(([logical, key]) =>
    (definition.tableShards.get(logical)?.names ?? [logical]).map((physical) => ({
      logical,
      physical,
      key: key.map(fold),
    })),
  )
  const broadcast = definition.broadcast.map((name) => ({ logical: name, physical: name, key: [] }))
  return new Map([...sharded, ...broadcast].map((table) => [fold(table.physical), table]))
}

/** Each table shard has its own copy of a trigger, whose name contains the table's name or ends in its number. */
export function logicalObjectName({ logical, physical }: PlacedTable, name: string): string {
  if (logical === physical) return name
  return name.includes(physical) ? name.replace(physical, logical) : name.replace(/_?\d+$/, '')
}
