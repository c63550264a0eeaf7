/**
 * The tables for search in SQLite. They are created on first use rather than by a migration.
 *
 * FTS5 finds the matches. Its `bm25()` knows only the statistics of one table, so the score is computed from a narrow row for
 * each document, and triggers maintain the counts that are summed across shards. A bulk write bypasses the insert trigger and
 * does its work itself.
 */

/**
 * Has a row only inside the transaction of a bulk write: the position after which that write indexes the rows itself. The
 * trigger indexes all other writes.
 */
export const bulkTable = 'holdfast_search_bulk'

export const shardTable = (id: string): string => `holdfast_search_${id}`

const wordsOf = (row: string) => `json_each(${row}.terms) WHERE instr(value, '_') = 0`

function addedTrigger(id: string): string {
  const table = shardTable(id)
  return `CREATE TRIGGER IF NOT EXISTS ${table}_added AFTER INSERT ON ${table}
    WHEN new.body <> '' AND NOT EXISTS (SELECT 1 FROM ${bulkTable}) BEGIN
      INSERT INTO ${table}_fts (rowid, terms) VALUES (new.position, new.terms);
      INSERT INTO ${table}_rank VALUES (new.position, new.length, new.repeats, new.id, new.version);
      INSERT INTO ${table}_word SELECT value, 1 FROM ${wordsOf('new')}
        ON CONFLICT DO UPDATE SET documents = documents + 1;
      UPDATE holdfast_search_shard SET documents = documents + 1, length = length + new.length WHERE id = '${id}';
    END`
}

/** Finds the trigger as 0.2 created it, which does not know bulk writes. */
export const outdatedTrigger = (id: string): string =>
  `SELECT name FROM sqlite_schema WHERE name = '${shardTable(id)}_added' AND instr(sql, '${bulkTable}') = 0`

export const triggerReplacement = (id: string): readonly string[] => [
  `DROP TRIGGER ${shardTable(id)}_added`,
  addedTrigger(id),
]

export function shardTables(id: string): readonly string[] {
  const table = shardTable(id)
  return [
    `CREATE TABLE IF NOT EXISTS ${table} (
      position INTEGER PRIMARY KEY AUTOINCREMENT, id TEXT NOT NULL UNIQUE, version INTEGER NOT NULL,
      fields TEXT NOT NULL, body TEXT NOT NULL, length INTEGER NOT NULL, repeats TEXT NOT NULL,
      words TEXT NOT NULL, terms TEXT NOT NULL) STRICT`,
    `CREATE INDEX IF NOT EXISTS ${table}_tombstones ON ${table} (version) WHERE body = ''`,
    `CREATE TABLE IF NOT EXISTS ${table}_rank (
      position INTEGER PRIMARY KEY, length INTEGER, repeats TEXT, id TEXT, version INTEGER) STRICT`,
    `CREATE TABLE IF NOT EXISTS ${table}_word (
      word TEXT PRIMARY KEY, documents INTEGER NOT NULL) STRICT, WITHOUT ROWID`,
    `CREATE VIRTUAL TABLE IF NOT EXISTS ${table}_fts USING fts5 (
      terms, content = '', detail = none, columnsize = 0, tokenize = "ascii tokenchars '_'")`,
    addedTrigger(id),
    `CREATE TRIGGER IF NOT EXISTS ${table}_removed AFTER DELETE ON ${table} WHEN old.body <> '' BEGIN
      INSERT INTO ${table}_fts (${table}_fts, rowid, terms) VALUES ('delete', old.position, old.terms);
      DELETE FROM ${table}_rank WHERE position = old.position;
      DELETE FROM ${table}_word WHERE documents = 1 AND word IN (SELECT value FROM ${wordsOf('old')});
      UPDATE ${table}_word SET documents = documents - 1 WHERE word IN (SELECT value FROM ${wordsOf('old')});
      UPDATE holdfast_search_shard SET documents = documents - 1, length = length - old.length WHERE id = '${id}';
    END`,
  ]
}

const numbersOf = (row: string, from = ''): string =>
  `SELECT f.key, v.value * 1.0, ${row}.position FROM ${from} json_each(${row}.fields) f CROSS JOIN json_each(f.value) v
  WHERE typeof(f.value ->> 0) <> 'text'`

export const insertNumbers = (id: string, row: string, from = '', condition = 'true'): string =>
  `INSERT OR IGNORE INTO ${shardTable(id)}_number ${numbersOf(row, from)} AND ${condition} ORDER BY 1, 2`

/** The B-tree of numbers and dates. */
export function numberTables(id: string): readonly string[] {
  const table = shardTable(id)
  return [
    `CREATE TABLE IF NOT EXISTS ${table}_number (
      field TEXT, value REAL, position INTEGER, PRIMARY KEY (field, value, position)) STRICT, WITHOUT ROWID`,
    `CREATE TRIGGER IF NOT EXISTS ${table}_numbers_added AFTER INSERT ON ${table}
    WHEN NOT EXISTS (SELECT 1 FROM ${bulkTable}) BEGIN ${insertNumbers(id, 'new')}; END`,
    `CREATE TRIGGER IF NOT EXISTS ${table}_numbers_removed AFTER DELETE ON ${table} BEGIN
      DELETE FROM ${table}_number WHERE (field, value, position) IN (${numbersOf('old')});
    END`,
  ]
}

export const dropTables = (id: string): readonly string[] =>
  ['', '_rank', '_word', '_fts', '_number'].map(
    (suffix) => `DROP TABLE IF EXISTS ${shardTable(id)}${suffix}`,
  )
