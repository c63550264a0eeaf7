/**
 * The names of the indexes, constraints and triggers of table shards, where a name must be unique in its schema.
 *
 *   orders_pkey   orders_3_pkey, which is also what the database generates
 *   by_date       orders_3__by_date
 */

import type { Definition } from '../definition.ts'
import { digestOf } from '../guard/settings.ts'
import { stringOffsets } from '../sql/syntax/postgres-tokens.ts'

const nameBytesMax = 63

export function physicalName(name: string, table: string, physicalTable: string): string {
  if (table === physicalTable) return name
  const full =
    physicalTable + (name.startsWith(`${table}_`) ? name.slice(table.length) : `__${name}`)
  if (stringOffsets(full)(nameBytesMax) === full.length) return full
  const suffix = `_${digestOf(full)}`
  return full.slice(0, stringOffsets(full)(nameBytesMax - suffix.length)) + suffix
}

/** Maps the name of a table, index or constraint back. A name that was shortened stays so. */
export function logicalName(
  { tableShards }: Pick<Definition, 'tableShards'>,
  name: string,
): string {
  for (const { table, names } of tableShards.values()) {
    const prefix = names.find((physical) => `${name}_`.startsWith(`${physical}_`))
    if (prefix === undefined) continue
    const rest = name.slice(prefix.length)
    return rest.startsWith('__') ? rest.slice(2) : table + rest
  }
  return name
}
