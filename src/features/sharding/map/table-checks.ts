/**
 * The checks of table shards before the shard map records them: the tables exist, are alike, and hold the right rows.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { ConfigurationError } from '../../../core/errors/errors.ts'
import {
  findColumns,
  keyPages,
  readCatalog,
  readKeyKinds,
  type Tables,
} from '../database/catalog.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { type CanonicalKey, type KeyKind, keyText } from './shard-key.ts'
import {
  describeRule,
  type StoredTableShards,
  type TableShards,
  tableIndex,
} from './table-shards.ts'

/**
 * @param allTables all physical tables of the shards.
 * @throws {ConfigurationError}
 */
export async function checkTableShards(
  shards: readonly Shard[],
  allTables: Tables,
  definition: TableShards,
): Promise<StoredTableShards> {
  const { table, names, nextName, keys } = definition
  const tables = new Map(names.map((name) => [name, keys]))
  let kinds: readonly KeyKind[] = []
  for (const shard of shards) {
    kinds = await shard.read(readKeyKinds(shard, tables, kinds, 'table key'))
    await shard.read(requireSameColumns(shard, names))
    for (const index of names.keys()) await requirePlaced(shard, definition, kinds, index)
    if (nextName !== undefined && !allTables.has(nextName))
      await shard.read(requireUnused(shard, nextName, definition))
  }
  return { table, names, kinds, rule: describeRule(definition, kinds) }
}

/** The first half of the tables by `% 16` also obeys `% 8`, so only the next table shows a count that is too low. */
function* requireUnused(shard: Shard, next: string, { table, names }: TableShards): Steps<void> {
  if ((yield* findColumns(shard, next)).length === 0) return
  const { rows } = yield shard.sql(`SELECT 1 FROM ${shard.dialect.quote(next)} LIMIT 1`)
  if (rows.length === 0) return
  throw new ConfigurationError(
    `${next} in "${shard.name}" has rows, which the ${names.length} table shards of ${table} would leave out; raise "count", or rename that table`,
  )
}

function* describeColumns(shard: Shard, table: string): Steps<string[]> {
  const { quote, name: dialect } = shard.dialect
  const columns = (yield* readCatalog(shard, new Map([[table, []]]))).get(table) ?? []
  const descriptions: string[] = []
  for (const { name, type, collation } of columns) {
    let effective = collation
    if (dialect === 'sqlite') {
      // No pragma shows the collation of a column.
      const { rows } = yield shard.sql(`SELECT ${quote(name)} FROM ${quote(table)} WHERE 0
        UNION VALUES ('a'), ('A'), ('b'), ('b '), ('b  ')`)
      effective = { 3: 'RTRIM', 4: 'NOCASE' }[rows.length] ?? ''
    }
    descriptions.push(`${name} ${type}${effective && ` COLLATE ${effective}`}`)
  }
  return descriptions
}

function* requireSameColumns(
  shard: Shard,
  [first = '', ...others]: readonly string[],
): Steps<void> {
  const expected = yield* describeColumns(shard, first)
  for (const table of others) {
    const actual = yield* describeColumns(shard, table)
    const at = [...expected, undefined].findIndex((column, index) => column !== actual[index])
    if (at < 0) continue
    throw new ConfigurationError(
      `in "${shard.name}", column ${at + 1} of ${table} is ${actual[at] ?? 'missing'}, and that of ${first} is ${expected[at] ?? 'missing'}; expected the same columns in the same order`,
    )
  }
}

/** Rows that were not placed by our hash show in the first page. Under another rule they can be anywhere, as can invalid keys. */
async function requirePlaced(
  shard: Shard,
  definition: TableShards,
  kinds: readonly KeyKind[],
  index: number,
): Promise<void> {
  const { names, keys: columns, by } = definition
  const table = names[index] ?? ''
  function indexOf(key: CanonicalKey): number {
    try {
      return tableIndex(definition, key)
    } catch (cause) {
      throw new ConfigurationError(`in ${table} of "${shard.name}", ${errorMessage(cause)}`, {
        cause,
      })
    }
  }
  const isPageEnough = by === 'hash' && !kinds.includes('lowercase')
  for await (const keys of keyPages(shard, [table, columns], kinds)) {
    const stray = keys.find((key) => indexOf(key) !== index)
    if (stray !== undefined) {
      throw new ConfigurationError(
        `${table} in "${shard.name}" has rows with ${columns} "${keyText(stray)}", which the rule puts into ${names[indexOf(stray)]}; set "key" and "by" of tableShards to the rule that placed the rows, or move them`,
      )
    }
    if (isPageEnough) break
  }
}

export async function anyExists(
  shards: readonly Shard[],
  tables: readonly string[],
): Promise<boolean> {
  for (const shard of shards)
    for (const table of tables)
      if ((await shard.read(findColumns(shard, table))).length > 0) return true
  return false
}
