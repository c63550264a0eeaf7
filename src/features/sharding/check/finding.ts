/**
 * The names by which a finding is the same in every database and table shard.
 */
import type { Definition } from '../definition.ts'
import type { SchemaFinding } from './types.ts'

export type { SchemaFinding }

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
