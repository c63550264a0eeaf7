/**
 * Search in one SQLite file: each shard is an FTS5 table with its documents beside it.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import type {
  IndexedDocument,
  SearchShard,
  SearchStore,
  ShardDefinition,
  StoredDocument,
} from '../../../core/ports/search/search-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile, SqlStatement, SqlValue } from '../../../core/runtime/sql.ts'
import { scopeOf } from '../../shared/names.ts'
import {
  batchedApply,
  droppedError,
  hasNumberIndex,
  requireLayout,
  toShardChange,
} from '../../shared/search/inverted-index.ts'
import { indexedCondition, wordRange } from '../../shared/search/sql-conditions.ts'
import { statements as catalogTables } from './migrations/001-baseline.sql'
import { queryShard, toMatchQuery } from './query.ts'
import {
  dropTables,
  numberTables,
  outdatedTrigger,
  shardTable,
  shardTables,
  triggerReplacement,
} from './tables.ts'
import { createShardWriter } from './write.ts'

export interface SqliteSearchOptions {
  readonly runtime: Runtime
  readonly namespace: string
  readonly durability: 'full' | 'relaxed'
}

const statement = (sql: string, ...parameters: SqlValue[]): SqlStatement => ({ sql, parameters })

/** The next batch is composed while the thread of SQLite writes one. */
const batchLimits = { sizeMax: 500, inFlightMax: 2 }

/** The file stays open. */
export function sqliteSearch(file: SqlFile, options: SqliteSearchOptions): SearchStore {
  const nameOf = (index: string): string => scopeOf(options.namespace, index)
  return {
    capabilities: { distributes: false, copiesMax: 1 },
    open: async (definition) =>
      sqliteShard(
        reportingDrop(file, definition.index),
        await createShard(file, definition, options),
        definition,
        options,
      ),
    layoutOf: async (index) =>
      (
        await readCatalog(file, 'SELECT layout AS value FROM holdfast_search_index', nameOf(index))
      )[0],
    drop: (index) => dropIndex(file, nameOf(index)),
  }
}

const isMissingTable = (error: unknown): boolean =>
  /no such table: (main\.)?holdfast_search_/.test(errorMessage(error))

function reportingDrop(file: SqlFile, index: string): Pick<SqlFile, 'run'> {
  return {
    run: (batch) =>
      file.run(batch).catch((cause: unknown) => {
        throw isMissingTable(cause) ? droppedError(index, cause) : cause
      }),
  }
}

/** The catalog exists only once an index has been opened. */
async function readCatalog(file: SqlFile, select: string, name: string): Promise<string[]> {
  try {
    const statements = [statement(`${select} WHERE name = ?1`, name)]
    const { results } = await file.run({ mode: 'read', statements })
    return results[0]?.rows.map(({ value }) => String(value)) ?? []
  } catch (error) {
    if (isMissingTable(error)) return []
    throw error
  }
}

async function dropIndex(file: SqlFile, name: string): Promise<void> {
  for (;;) {
    const ids = await readCatalog(file, 'SELECT id AS value FROM holdfast_search_shard', name)
    if (ids.length === 0) return
    const statements = [
      // Another process may have added a shard meanwhile.
      {
        ...statement('DELETE FROM holdfast_search_shard WHERE name = ?1', name),
        expect: ids.length,
      },
      statement('DELETE FROM holdfast_search_index WHERE name = ?1', name),
      ...ids.flatMap(dropTables).map((sql) => ({ sql })),
    ]
    if ((await file.run({ statements })).refusedAt === undefined) return
  }
}

async function createShard(
  file: SqlFile,
  definition: ShardDefinition,
  { runtime, namespace }: SqliteSearchOptions,
): Promise<string> {
  const { index, layout, shard, copy } = definition
  const name = scopeOf(namespace, index)
  const { results } = await file.run({
    statements: [
      ...catalogTables.map((sql) => ({ sql })),
      statement(
        'INSERT OR IGNORE INTO holdfast_search_index SELECT ?1, ?2 WHERE ?3',
        name,
        layout,
        definition.mustExist ? 0 : 1,
      ),
      statement(
        `INSERT OR IGNORE INTO holdfast_search_shard (id, name, shard, copy)
        SELECT ?1, name, ?3, ?4 FROM holdfast_search_index WHERE name = ?2 AND layout = ?5`,
        runtime.random.id('search-shard').slice(0, 12),
        name,
        shard,
        copy,
        layout,
      ),
      statement(
        `SELECT layout, (SELECT id FROM holdfast_search_shard WHERE name = ?1 AND shard = ?2 AND copy = ?3) AS id
        FROM holdfast_search_index WHERE name = ?1`,
        name,
        shard,
        copy,
      ),
    ],
  })
  const row = results.at(-1)?.rows[0]
  requireLayout(definition, row?.layout)
  const id = String(row?.id)
  const isListed = {
    ...statement('SELECT 1 FROM holdfast_search_shard WHERE id = ?1', id),
    expect: 1,
  }
  const run = (scripts: readonly string[]) =>
    file.run({ statements: [isListed, ...scripts.map((sql) => ({ sql }))] })
  const numbers = hasNumberIndex(definition) ? numberTables(id) : []
  const created = await run([...shardTables(id), ...numbers, outdatedTrigger(id)])
  if (created.refusedAt !== undefined) throw droppedError(index)
  if (created.results.at(-1)?.rows.length) await run(triggerReplacement(id))
  return id
}

function sqliteShard(
  file: Pick<SqlFile, 'run'>,
  id: string,
  definition: ShardDefinition,
  options: SqliteSearchOptions,
): SearchShard {
  const { runtime, durability } = options
  const table = shardTable(id)
  async function read<Row>(sql: string, ...parameters: SqlValue[]): Promise<readonly Row[]> {
    const { results } = await file.run({ mode: 'read', statements: [{ sql, parameters }] })
    return results[0]?.rows as readonly Row[]
  }
  const shardRow = `holdfast_search_shard WHERE id = '${id}'`
  // The result of a subquery is plain text, so it needs `json()`.
  const statisticsSql = `
    SELECT json_array(documents, length, json((SELECT json_group_array(coalesce(
      (SELECT sum(documents) FROM ${table}_word WHERE word BETWEEN value ->> 0 AND value ->> 1), 0))
      FROM json_each(?1)))) AS json FROM ${shardRow}`
  const scanSql = `SELECT id, version, body FROM ${table} WHERE id > ?1 ORDER BY id LIMIT ?2 + 0`
  const fetchSql = `
    SELECT d.id, version, body FROM json_each(?1) CROSS JOIN ${table} d ON d.id = value WHERE body <> ''`
  const lookupSql = `
    SELECT id, version, body FROM ${table}_fts f CROSS JOIN ${table} ON position = f.rowid
    WHERE ${table}_fts MATCH ?1 LIMIT ?2 + 0`
  const writeStatements = createShardWriter(id, hasNumberIndex(definition))
  async function write(documents: readonly IndexedDocument[]): Promise<Map<string, number>> {
    const { results } = await file.run({ statements: writeStatements(documents), durability })
    return new Map(results[0]?.rows.map((row) => [String(row.id), Number(row.version)]))
  }
  return {
    queryVersion: 2,
    apply: batchedApply(runtime.timers, write, batchLimits),
    async statistics(words) {
      const [row] = await read<{ json: string }>(
        statisticsSql,
        JSON.stringify(words.map(wordRange)),
      )
      const [documents, length, frequencies] = JSON.parse(String(row?.json))
      return { documents, length, frequencies }
    },
    query: (query) => queryShard(file, id, hasNumberIndex(definition), query),
    fetch: (ids) => read<StoredDocument>(fetchSql, JSON.stringify(ids)),
    scan: (afterId, limit) => read<StoredDocument>(scanSql, afterId ?? '', limit),
    lookup: (equal, limit) =>
      read<StoredDocument>(
        lookupSql,
        toMatchQuery(indexedCondition({ words: [], equal, ranges: [] })),
        limit,
      ),
    replication: {
      id,
      async changes(after, limit) {
        const sql = `SELECT position, id, version, body, words, fields FROM ${table}
          WHERE position > ?1 ORDER BY position LIMIT ?2 + 0`
        return (await read<Record<string, SqlValue>>(sql, after, limit)).map(toShardChange)
      },
      async checkpoints() {
        const [row] = await read<{ checkpoints: string }>(`SELECT checkpoints FROM ${shardRow}`)
        if (row === undefined) throw droppedError(definition.index)
        return JSON.parse(row.checkpoints)
      },
      async setCheckpoint(name, position) {
        const sql = `UPDATE holdfast_search_shard
          SET checkpoints = json_patch(checkpoints, json_object(?2, ?3)) WHERE id = ?1`
        await file.run({ statements: [statement(sql, id, name, position)], durability })
      },
    },
  }
}
