/**
 * The statements that write documents to a shard. A trigger indexes a few documents one by one. Many are indexed together,
 * with the trigger turned off, so that each word's count is written once.
 */
import type { IndexedDocument } from '../../../core/ports/search/search-store.ts'
import type { SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import {
  buildPostings,
  tombstoneHorizon,
  type WordTally,
  wordsColumn,
} from '../../shared/search/inverted-index.ts'
import { bulkTable, insertNumbers, shardTable } from './tables.ts'

/** Below this, the statements of a bulk write cost more than the trigger. */
const bulkLengthMin = 8
/** Rows in one INSERT. Few sizes keep the cache of prepared statements small. */
const chunkLengths = [16, 4, 1]

const statement = (sql: string, ...parameters: SqlValue[]): SqlStatement => ({ sql, parameters })

/**
 * @returns a function that builds the statements for documents with distinct ids. The first statement selects the stored
 * versions that are newer.
 */
export function createShardWriter(
  id: string,
  hasNumbers = false,
): (documents: readonly IndexedDocument[]) => SqlStatement[] {
  const table = shardTable(id)
  const stored = (comparison: '<' | '>') => `json_each(?1) CROSS JOIN ${table} d ON d.id = key
    WHERE (d.version, d.body) ${comparison} (value ->> 0, value ->> 1)`
  const newer = `SELECT d.id, d.version FROM ${stored('>')}`
  const deleteOlder = `DELETE FROM ${table} WHERE position IN (SELECT position FROM ${stored('<')})`
  const deleteTombstones = `DELETE FROM ${table} WHERE position IN (
    SELECT position FROM ${table} WHERE body = '' AND version < ?1 LIMIT 500)`
  const inserts = createInserter(table)
  const inBulk = createBulkWriter(id, hasNumbers)
  return (documents) => {
    const tally: WordTally = new Map()
    const incoming = documents.map(
      ({ id, version, body }) => `${JSON.stringify(id)}:[${version},${JSON.stringify(body)}]`,
    )
    const versions = `{${incoming.join()}}`
    const inserting = inserts(documents, tally)
    return [
      statement(newer, versions),
      statement(deleteOlder, versions),
      ...(documents.length < bulkLengthMin ? inserting : inBulk(inserting, documents, tally)),
      statement(deleteTombstones, tombstoneHorizon(documents)),
    ]
  }
}

const placeholders = (row: number): string =>
  `(${Array.from({ length: 8 }, (_, column) => `?${row * 8 + column + 1}`).join()})`

function createInserter(table: string) {
  const chunks = chunkLengths.map((length) => ({
    length,
    sql: `INSERT INTO ${table} (id, version, fields, body, length, repeats, words, terms)
      VALUES ${Array.from({ length }, (_, row) => placeholders(row)).join()} ON CONFLICT DO NOTHING`,
  }))
  return (documents: readonly IndexedDocument[], tally: WordTally): SqlStatement[] => {
    const statements: SqlStatement[] = []
    let start = 0
    for (const { length, sql } of chunks) {
      for (; start + length <= documents.length; start += length) {
        const parameters: SqlValue[] = []
        for (const document of documents.slice(start, start + length)) {
          const { id, version, values, body, words } = document
          const { repeats, terms } = buildPostings(document, tally)
          let repeated = ''
          for (const [word, count] of repeats) repeated += ` ${word}:${count}`
          parameters.push(id, version, JSON.stringify(values), body, words.length, repeated)
          parameters.push(wordsColumn(document), `["${terms.join('","')}"]`) // no term needs an escape
        }
        statements.push({ sql, parameters })
      }
    }
    return statements
  }
}

/** Does what the trigger `added` would have done for the rows of `inserts`. */
function createBulkWriter(id: string, hasNumbers: boolean) {
  const table = shardTable(id)
  const isNew = `position > (SELECT position FROM ${bulkTable})`
  const isAdded = `${isNew} AND body <> ''`
  const inserted = `(SELECT count(*) FROM ${table} WHERE ${isNew})`
  const addCounts = 'ON CONFLICT DO UPDATE SET documents = documents + excluded.documents'
  const begin = `INSERT INTO ${bulkTable} SELECT coalesce(max(position), 0) FROM ${table}`
  const countTallied = `INSERT INTO ${table}_word
    SELECT key, value FROM json_each(iif(${inserted} = ?1, ?2, '{}')) WHERE true ${addCounts}`
  // The tally includes documents that lost to a stored version. If there are any, the words are counted from the rows.
  const countStored = `INSERT INTO ${table}_word
    SELECT value, count(*) FROM ${table} CROSS JOIN json_each(terms)
    WHERE ${inserted} <> ?1 AND ${isAdded} AND instr(value, '_') = 0 GROUP BY value ${addCounts}`
  const rest = [
    `INSERT INTO ${table}_rank SELECT position, length, repeats, id, version FROM ${table} WHERE ${isAdded}`,
    `UPDATE holdfast_search_shard SET (documents, length) = (
      SELECT holdfast_search_shard.documents + count(*), holdfast_search_shard.length + coalesce(sum(length), 0)
      FROM ${table}_rank WHERE ${isNew}) WHERE id = '${id}'`,
    `INSERT INTO ${table}_fts (rowid, terms) SELECT position, terms FROM ${table} WHERE ${isAdded}`,
    ...(hasNumbers ? [insertNumbers(id, 'd', `${table} d,`, isNew)] : []),
    `DELETE FROM ${bulkTable}`,
  ].map((sql) => ({ sql }))
  return (
    inserts: readonly SqlStatement[],
    { length }: readonly IndexedDocument[],
    tally: WordTally,
  ): SqlStatement[] => {
    const counts = Array.from(tally.values(), ({ word, documents }) => `"${word}":${documents}`)
    return [
      { sql: begin },
      ...inserts,
      statement(countTallied, length, `{${counts.join()}}`),
      statement(countStored, length),
      ...rest,
    ]
  }
}
