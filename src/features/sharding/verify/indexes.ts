/**
 * The primary keys and unique indexes of one database. The pool's catalog has them, except on SQLite.
 */

import { sqlCode } from '../../../core/runtime/text/sql-lexer.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import type { ShardSet } from '../map/shard-map.ts'
import { factsText, selectFacts } from '../query/catalog-facts.ts'
import { logicalCatalog } from '../query/logical-catalog.ts'
import type { IndexElement, UniqueIndex } from '../query/unique-indexes.ts'
import { groupBy } from '../sql/list.ts'

export type IndexShape = Pick<
  UniqueIndex,
  'isPrimary' | 'isExclusion' | 'areNullsEqual' | 'isComputable' | 'elements' | 'condition'
>

/** SQLite has the expressions and the condition of an index only in the text that created it. */
function splitDefinition(definition: string): {
  readonly parts: string[]
  readonly condition: string
} {
  const text = sqlCode(definition, 'sqlite', 'string', 'name')
  const parts: string[] = []
  let depth = 0
  let start = 0
  for (const { 0: sign, index } of sqlCode(definition, 'sqlite').matchAll(/[(),]/g)) {
    if (sign === '(') {
      if (depth === 0) start = index + 1
      depth += 1
      continue
    }
    if (depth === 1) {
      parts.push(text.slice(start, index))
      start = index + 1
    }
    if (sign === ',') continue
    depth -= 1
    if (depth === 0) break
  }
  return {
    parts: parts.map((part) => part.replace(/\b(asc|desc)\s*$/i, '').trim()),
    condition: text
      .slice(start)
      .replace(/^\s*where\b/i, '')
      .trim(),
  }
}

function* readSqliteIndexes({ dialect: { quote } }: Shard, table: string): Steps<IndexShape[]> {
  const rows =
    yield* query(`SELECT i.name AS id, origin = 'pk' AS main, c.name AS part, coll, seqno AS at, m.sql
    FROM pragma_index_list('${table}') i JOIN pragma_index_xinfo(i.name) c LEFT JOIN sqlite_master m ON m.type = 'index' AND m.name = i.name
    WHERE i."unique" AND c.key
    UNION ALL SELECT '', 1, name, 'BINARY', 0, NULL FROM pragma_table_info('${table}')
    WHERE pk > 0 AND NOT EXISTS (SELECT 1 FROM pragma_index_list('${table}') WHERE origin = 'pk') ORDER BY at`)
  return groupBy(rows, ({ id }) => String(id)).map((own) => {
    const { parts, condition } = splitDefinition(String(own[0]?.sql ?? ''))
    const elements = own.map(({ part, coll }, at): IndexElement => {
      const column = part === null ? undefined : String(part)
      const label = column ?? parts[at] ?? ''
      const sql = `${column ? quote(column) : `(${label})`} COLLATE ${quote(String(coll))}`
      return { sql, label, reads: [], operator: '=', column }
    })
    return {
      isPrimary: Number(own[0]?.main) === 1,
      isExclusion: false,
      areNullsEqual: false,
      isComputable: true,
      elements,
      condition: condition ? { sql: condition, reads: [] } : undefined,
    }
  })
}

/** @param tables physical ones. @returns the indexes by the logical table. */
export function* readIndexes(
  set: ShardSet,
  shard: Shard,
  tables: readonly string[],
): Steps<ReadonlyMap<string, readonly IndexShape[]>> {
  if (shard.dialect.name !== 'sqlite') {
    const { rows } = yield selectFacts(shard, tables)
    return logicalCatalog(set, shard.dialect.name, [JSON.parse(factsText(rows))]).uniqueIndexes
  }
  const indexes = new Map<string, IndexShape[]>()
  for (const table of [...set.logicalTables.keys(), ...set.broadcast])
    indexes.set(
      table,
      yield* readSqliteIndexes(shard, set.tableShards.get(table)?.names[0] ?? table),
    )
  return indexes
}
