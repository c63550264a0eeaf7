/**
 * The triggers on SQLite.
 *
 * `REPLACE` deletes conflicting rows without firing their triggers. If such a row can have another key than the new one, a
 * trigger notes it before the write, and a second one records it as deleted if the write took place.
 */
import type { Feed } from '../options.ts'
import type { Queries } from '../tables.ts'
import {
  findMissingColumns,
  prefixOf,
  quote,
  recordChange,
  rowEvents,
  type TriggerEngine,
} from './engine.ts'

/** What follows `CREATE TRIGGER name`, by name. */
type Triggers = readonly (readonly [name: string, definition: string])[]
type UniqueIndex = readonly { readonly name: string; readonly collation: string }[]

const quoted = (name: string): string => quote('sqlite', name)
const dropTrigger = ({ name }: Readonly<Record<string, unknown>>): string =>
  `DROP TRIGGER IF EXISTS ${name}`

export const sqliteKeyText = (value: string): string =>
  `CASE typeof(${value}) WHEN 'blob' THEN lower(hex(${value})) WHEN 'real' THEN quote(${value}) ELSE ${value} || '' END`

function keyOf({ columns }: Feed, row: string): string {
  const texts = columns.map((column) => sqliteKeyText(`${row}.${quoted(column)}`))
  return `json_array(${texts.join(', ')})`
}

const rowTriggers = (feed: Feed): Triggers =>
  rowEvents.map((event) => [
    `${prefixOf(feed)}_${event}`,
    `AFTER ${event.toUpperCase()} ON ${quoted(feed.table)} BEGIN
  ${recordChange(feed, event, (row) => keyOf(feed, row))};
END`,
  ])

function replaceTriggers(feed: Feed, indexes: readonly UniqueIndex[]): Triggers {
  if (indexes.length === 0) return []
  const table = quoted(feed.table)
  const noted = `'${feed.id}-replaced'`
  const conflicts = indexes.map((index) =>
    index
      .map(
        ({ name, collation }) =>
          `other.${quoted(name)} = NEW.${quoted(name)} COLLATE ${quoted(collation)}`,
      )
      .join(' AND '),
  )
  return Object.entries({ insert: ['NEW'], update: ['OLD', 'NEW'] }).flatMap(
    ([event, rows]): Triggers => [
      [
        `${prefixOf(feed)}_${event}_conflicts`,
        `BEFORE ${event.toUpperCase()} ON ${table} BEGIN
  DELETE FROM holdfast_change WHERE feed = ${noted};
  INSERT INTO holdfast_change (feed, old_key) SELECT ${noted}, ${keyOf(feed, 'other')} FROM ${table} AS other
    WHERE (${conflicts.join(' OR ')}) AND ${keyOf(feed, 'other')} NOT IN (${rows.map((row) => keyOf(feed, row)).join(', ')});
END`,
      ],
      [
        `${prefixOf(feed)}_${event}_replaced`,
        `AFTER ${event.toUpperCase()} ON ${table} BEGIN
  UPDATE holdfast_change SET feed = '${feed.id}' WHERE feed = ${noted};
END`,
      ],
    ],
  )
}

/** The unique indexes on plain columns in which rows with different keys can conflict. */
async function readOtherIndexes({ read }: Queries, feed: Feed): Promise<UniqueIndex[]> {
  // An INTEGER PRIMARY KEY has no index.
  const rows = await read(
    `SELECT list.name AS parent, part.name AS name, coll FROM pragma_index_list(?) AS list, pragma_index_xinfo(list.name) AS part
      WHERE list."unique" AND NOT list.partial AND part.key
    UNION ALL SELECT '', name, 'BINARY' FROM pragma_table_info(?)
      WHERE pk AND NOT EXISTS (SELECT 1 FROM pragma_index_list(?) WHERE origin = 'pk')
    ORDER BY 1, 2`,
    feed.table,
    feed.table,
    feed.table,
  )
  return [...new Set(rows.map(({ parent }) => parent))]
    .map((index) => rows.filter(({ parent }) => parent === index))
    .filter((parts) => parts.every(({ name }) => name !== null))
    .map((parts) =>
      parts.map(({ name, coll }) => ({ name: String(name), collation: String(coll) })),
    )
    .filter((index) => {
      const exact = index.filter(({ collation }) => collation === 'BINARY').map(({ name }) => name)
      return findMissingColumns(feed, exact).length > 0
    })
}

/** The catalog does not always show that a trigger was created again, so the last statement records a reset. */
const createAll = ({ id }: Feed, triggers: Triggers): string[] => [
  ...triggers.map(([name, definition]) => `CREATE TRIGGER IF NOT EXISTS ${name} ${definition}`),
  `INSERT INTO holdfast_change (feed) SELECT feed FROM holdfast_change_feed WHERE feed = '${id}'`,
]

const readOwnTriggers = ({ read }: Queries, feed: Feed) =>
  read(
    "SELECT rowid AS version, name, sql FROM sqlite_master WHERE type = 'trigger' AND name GLOB ? ORDER BY name",
    `${prefixOf(feed)}_*`,
  )

/** Migration tools may indent a statement. */
const compact = (sql: unknown): string => String(sql).replace(/\s+/g, ' ')

export const sqliteTriggers: TriggerEngine = {
  create: (feed) => createAll(feed, rowTriggers(feed)),
  drop: async (queries, feed) => (await readOwnTriggers(queries, feed)).map(dropTrigger),
  privileges: 'follow an ordinary table in a writable file',
  async inspect(queries, feed) {
    const readNames = async (text: string): Promise<string[]> =>
      (await queries.read(text, feed.table)).map(({ name }) => String(name))
    const columns = await readNames("SELECT name FROM pragma_table_xinfo(?, 'main')")
    if (columns.length === 0 || (feed.schema ?? 'main') !== 'main') return undefined
    const existing = await readOwnTriggers(queries, feed)
    const find = ([name, definition]: Triggers[number]) =>
      existing.find(({ sql }) => compact(sql).endsWith(compact(`${name} ${definition}`)))
    const required = rowTriggers(feed)
    const wanted = [...required, ...replaceTriggers(feed, await readOtherIndexes(queries, feed))]
    const current = wanted.map(find)
    const missing = wanted.filter((trigger) => !find(trigger))
    const [table = {}] = await queries.read(
      "SELECT rowid || ' ' || rootpage AS id, sql FROM sqlite_master WHERE name = ? COLLATE NOCASE",
      feed.table,
    )
    // A column without the affinity of text compares numbers.
    const textColumns = await readNames(
      "SELECT name FROM pragma_table_xinfo(?, 'main') WHERE type LIKE '%text%' OR type LIKE '%char%' OR type LIKE '%clob%'",
    )
    return {
      tableId: String(table.id),
      comparison: {
        foldsNumbers: findMissingColumns(feed, textColumns).length > 0,
        foldsText: /\bcollate\b/i.test(String(table.sql)),
      },
      missingColumns: findMissingColumns(feed, columns),
      triggerNames: await readNames(
        "SELECT name FROM sqlite_master WHERE type = 'trigger' AND tbl_name = ? COLLATE NOCASE",
      ),
      fingerprint: required.every(find)
        ? required.map((trigger) => find(trigger)?.version).join()
        : undefined,
      missedWrites:
        missing.length > 0 ? 'rows that REPLACE deletes through another unique index' : undefined,
      repairs: [
        ...existing.filter((row) => !current.includes(row)).map(dropTrigger),
        ...(missing.length > 0 ? createAll(feed, missing) : []),
      ],
    }
  },
}
