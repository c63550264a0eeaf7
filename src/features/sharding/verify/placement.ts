/**
 * Finds rows in the wrong database or table shard. No bucket moves meanwhile, so one look at such a row is proof.
 */

import { outcomeOf } from '../../../core/errors/errors.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { query } from '../database/shard.ts'
import type { Router } from '../map/router.ts'
import { canonicalKey, keySeparator } from '../map/shard-key.ts'
import { tableIndex } from '../map/table-shards.ts'
import { type DataFinding, Tally } from './finding.ts'
import {
  cursorOf,
  fieldsOf,
  pagesOf,
  physicalTables,
  read,
  type Scan,
  type Source,
} from './scan.ts'

export interface Layout extends Pick<Router, 'kinds' | 'tableKinds' | 'bucketOf'> {
  /** The name of the database that holds it. */
  holderOf(bucket: number): string | undefined
}

const partsOf = (text: unknown): string[] => (text === null ? [] : textOf(text).split(keySeparator))

/** `undefined` if the keys are invalid, or the placement does not cover them. */
function placeOf({ set }: Scan, layout: Layout, table: string, key: string[], tableKey: string[]) {
  const shards = set.tableShards.get(table)
  try {
    const database = layout.holderOf(layout.bucketOf(canonicalKey(key, layout.kinds)))
    if (shards === undefined) return { database, physical: table }
    const at = tableIndex(shards, canonicalKey(tableKey, layout.tableKinds.get(table) ?? []))
    return { database, physical: shards.names[at] }
  } catch (error) {
    if (outcomeOf(error) === 'invalid') return undefined
    throw error
  }
}

export async function findMisplaced(
  scan: Scan,
  layout: Layout,
  source: Source,
  table: string,
): Promise<DataFinding[]> {
  const { set } = scan
  const { shard } = source
  const { quote, keyText } = shard.dialect
  const keys = set.logicalTables.get(table) ?? []
  const tableKeys = set.tableShards.get(table)?.keys ?? keys
  const inOtherDatabase = new Tally()
  const inOtherTable = new Tally()
  const invalid = new Tally()
  for (const physical of physicalTables(set, table).filter((name) => source.catalog.has(name))) {
    const whole = {
      table: quote(physical),
      fields: fieldsOf(source, physical, keys),
      where: '1 = 1',
    }
    for await (const page of pagesOf(scan, shard, whole, cursorOf(scan, source, table, physical))) {
      const text = `SELECT ${keyText(keys.map(quote))} AS holdfast_key, ${keyText(tableKeys.map(quote))} AS holdfast_table_key,
        count(*) AS size FROM ${page.table} WHERE ${page.where} GROUP BY 1, 2`
      for (const row of await read(scan, shard, query(text))) {
        const key = partsOf(row.holdfast_key)
        const tableKey = partsOf(row.holdfast_table_key)
        const place = placeOf(scan, layout, table, key, tableKey)
        const count = Number(row.size)
        if (place === undefined) invalid.add(key.join(', ') || 'NULL', count)
        else if (place.database !== shard.name) inOtherDatabase.add(key.join(', '), count)
        else if (place.physical !== physical) inOtherTable.add(tableKey.join(', '), count)
      }
    }
  }
  const where = { table, databases: [shard.name] }
  return [
    ...inOtherDatabase.findings({
      kind: 'wrong-database',
      ...where,
      problem: `"${shard.name}" has rows of ${table} whose ${keys.join(', ')} belongs to another database, so queries by that key do not find them`,
      remedy: `Insert them through pool() or shard(key) unless they are there, and delete them in "${shard.name}" directly`,
    }),
    ...inOtherTable.findings({
      kind: 'wrong-table',
      ...where,
      problem: `"${shard.name}" has rows of ${table} in another physical table than their ${tableKeys.join(', ')} chooses, so queries by that key do not find them`,
      remedy: 'Move them to the table that shard(key).table() names',
    }),
    ...invalid.findings({
      kind: 'invalid-key',
      ...where,
      problem: `"${shard.name}" has rows of ${table} whose shard key or table key is null, malformed or outside the placement`,
      remedy: `Delete them in "${shard.name}" directly, and insert them with valid keys`,
    }),
  ]
}
