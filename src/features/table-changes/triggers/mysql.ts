/**
 * The triggers on MySQL and MariaDB. Each has one statement, so that migration tools need no `DELIMITER`.
 */
import { textOf } from '../../../core/sql/join/runner.ts'
import type { Feed } from '../options.ts'
import type { Queries } from '../tables.ts'
import {
  checkInsertPrivilege,
  findMissingColumns,
  prefixOf,
  quote,
  recordChange,
  rowEvents,
  type TriggerEngine,
  tableOf,
} from './engine.ts'

/** `CONCAT` gives numbers and dates a character set, so only bytes stay binary. */
export const mysqlKeyText = (value: string): string =>
  `CONVERT(IF(CHARSET(CONCAT(${value})) = 'binary', LOWER(HEX(${value})), CONCAT(${value})) USING utf8mb4)`

const namesOf = (feed: Feed): string[] => rowEvents.map((event) => `${prefixOf(feed)}_${event}`)
const dropTrigger = (name: string): string => `DROP TRIGGER IF EXISTS ${name}`

function create(feed: Feed): readonly string[] {
  const table = tableOf('mysql', feed)
  const columns = feed.columns.map((column) => quote('mysql', column))
  const keyOf = (row: string): string =>
    `JSON_ARRAY(${columns.map((column) => mysqlKeyText(`${row}.${column}`)).join(', ')})`
  return [
    checkInsertPrivilege,
    // The creator also needs SELECT to read OLD and NEW.
    `SELECT ${columns.join(', ')} FROM ${table} WHERE 1 = 0`,
    ...rowEvents.map(
      (
        event,
      ) => `CREATE TRIGGER IF NOT EXISTS ${prefixOf(feed)}_${event} AFTER ${event.toUpperCase()} ON ${table} FOR EACH ROW
  ${recordChange(feed, event, keyOf)}`,
    ),
  ]
}

/** The catalog of MariaDB hides foreign keys from a user who has privileges only on the table. */
async function findCascades({ read }: Queries, feed: Feed): Promise<string[]> {
  const [row = {}] = await read(`SHOW CREATE TABLE ${tableOf('mysql', feed)}`)
  const cascade =
    /^ {2}CONSTRAINT ([`"]?)(.+?)\1 FOREIGN KEY .* ON (?:DELETE|UPDATE) (?:CASCADE|SET NULL)/gm
  return [...textOf(row['Create Table']).matchAll(cascade)].map(([, mark = '', name = '']) =>
    name.replaceAll(mark + mark, mark),
  )
}

export const mysqlTriggers: TriggerEngine = {
  create,
  drop: async (_, feed) => namesOf(feed).map(dropTrigger),
  privileges: 'grant TRIGGER and SELECT on the table, and INSERT on holdfast_change',
  async inspect(queries, feed, acceptCascades) {
    const columns = await queries.read(
      `SELECT column_name AS name, data_type AS type, table_schema = DATABASE() AS own FROM information_schema.columns
      WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?`,
      feed.schema ?? null,
      feed.table,
    )
    if (columns.length === 0) return undefined
    const triggers = await queries.read(
      `SELECT trigger_name AS name, CONCAT(UNIX_TIMESTAMP(created)) AS version FROM information_schema.triggers
      WHERE event_object_schema = DATABASE() AND event_object_table = ? ORDER BY 1`,
      feed.table,
    )
    const triggerNames = triggers.map(({ name }) => textOf(name))
    const own = triggers.filter(({ name }) => textOf(name).startsWith(prefixOf(feed)))
    const missing = namesOf(feed).filter((name) => !triggerNames.includes(name))
    const missingAmong = (rows: typeof columns): string[] =>
      findMissingColumns(
        feed,
        rows.map(({ name }) => textOf(name)),
      )

    async function findRefusal(): Promise<string | undefined> {
      if (!Number(columns[0]?.own))
        return "it is in another database than the node's; follow it from a node whose URL names that database"
      if (missingAmong(columns.filter(({ type }) => textOf(type) !== 'timestamp')).length > 0)
        return "the text of a TIMESTAMP depends on each writer's time zone; leave that column out of key"
      const cascades = await findCascades(queries, feed)
      if (cascades.every((name) => acceptCascades.includes(name))) return undefined
      return `a foreign key can change its rows by a cascade, which fires no trigger; remove the cascade, or follow the parent table too and set acceptCascades: ${JSON.stringify(cascades)}`
    }
    return {
      missingColumns: missingAmong(columns),
      triggerNames,
      refusal: await findRefusal(),
      fingerprint:
        missing.length > 0 ? undefined : own.map(({ version }) => textOf(version)).join(),
      // A table that was renamed has taken the triggers, and their names, with it.
      repairs: missing.length > 0 ? [...missing.map(dropTrigger), ...create(feed)] : [],
    }
  },
}
