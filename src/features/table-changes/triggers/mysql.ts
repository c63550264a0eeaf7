/**
 * The triggers on MySQL and MariaDB.
 */
import { hasErrorCode } from '../../../core/errors/client-error.ts'
import type { Rows } from '../../../core/runtime/migrations/sql-schema.ts'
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

const dropTrigger = (name: string): string => `DROP TRIGGER IF EXISTS ${quote('mysql', name)}`
const numericTypes = /int$|^(?:decimal|float|double|year|date|datetime|time)$/

type RowEvent = (typeof rowEvents)[number]

const handler = 'DECLARE EXIT HANDLER FOR 1054'

/** A reset is all that can be said after a key column was renamed or dropped. */
const withHandler = ({ id }: Feed, body: string): string => `BEGIN
  ${handler} INSERT INTO holdfast_change (feed) VALUES ('${id}');
  ${body};
END`

const nameOf = (feed: Feed, event: RowEvent): string => `${prefixOf(feed)}_${event}`
const keyColumnsOf = ({ columns }: Feed): string[] => columns.map((name) => quote('mysql', name))

/** The creator also needs SELECT to read OLD and NEW. */
const checkPrivileges = (feed: Feed): string[] => [
  checkInsertPrivilege,
  `SELECT ${keyColumnsOf(feed).join(', ')} FROM ${tableOf('mysql', feed)} WHERE 1 = 0`,
]

/** Migration tools get no handler, because they would need a `DELIMITER` for a body with several statements. */
function createTrigger(
  feed: Feed,
  event: RowEvent,
  { name = nameOf(feed, event), hasHandler = true } = {},
): string {
  const keyOf = (row: string): string =>
    `JSON_ARRAY(${keyColumnsOf(feed)
      .map((column) => mysqlKeyText(`${row}.${column}`))
      .join(', ')})`
  const body = recordChange(feed, event, keyOf)
  return `CREATE TRIGGER IF NOT EXISTS ${name} AFTER ${event.toUpperCase()} ON ${tableOf('mysql', feed)} FOR EACH ROW
  ${hasHandler ? withHandler(feed, body) : body}`
}

/** A second trigger records the writes in between. The name stays, because release 0.6 looks for it. */
function replaceTrigger(feed: Feed, event: RowEvent, name: string): string[] {
  const interim = `${nameOf(feed, event)}_interim`
  return [
    createTrigger(feed, event, { name: interim }),
    dropTrigger(name),
    createTrigger(feed, event, { name: quote('mysql', name) }),
    dropTrigger(interim),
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

/**
 * InnoDB gives a table or partition a new id at each `TRUNCATE` or rebuild. It encodes unusual characters of names.
 * @returns `undefined` without the privilege `PROCESS`.
 */
async function readStorageId(
  { read }: Queries,
  path: string,
  isMariadb: boolean,
): Promise<string | undefined> {
  const pattern = path.toLowerCase().replace(/[^\w/]+/g, '%')
  try {
    const rows = await read(
      `SELECT table_id AS id FROM information_schema.innodb_${isMariadb ? 'sys_' : ''}tables
      WHERE LOWER(name) LIKE ? OR LOWER(name) LIKE ? ORDER BY 1`,
      pattern,
      `${pattern}#p#%`,
    )
    return rows.map(({ id }) => id).join()
  } catch (error) {
    if (hasErrorCode(error, /^1227$/)) return undefined
    throw error
  }
}

export const mysqlTriggers: TriggerEngine = {
  create: (feed) => [
    ...checkPrivileges(feed),
    ...rowEvents.map((event) => createTrigger(feed, event, { hasHandler: false })),
  ],
  async drop({ read }, feed) {
    const found = await read(
      'SELECT trigger_name AS name FROM information_schema.triggers WHERE trigger_schema = DATABASE() AND trigger_name LIKE ?',
      `${prefixOf(feed)}%`,
    )
    // The server hides triggers from a user without the privilege.
    const usual = rowEvents.map((event) => nameOf(feed, event))
    return [...new Set([...usual, ...found.map(({ name }) => textOf(name))])].map(dropTrigger)
  },
  privileges: 'grant TRIGGER and SELECT on the table, and INSERT on holdfast_change',
  async inspect(queries, feed, acceptCascades) {
    const columns = await queries.read(
      `SELECT column_name AS name, data_type AS type, table_schema = DATABASE() AS own FROM information_schema.columns
      WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?`,
      feed.schema ?? null,
      feed.table,
    )
    if (columns.length === 0) return undefined
    const [table = {}] = await queries.read(
      `SELECT engine AS storage, CONCAT(UNIX_TIMESTAMP(create_time)) AS id, CONCAT(table_schema, '/', table_name) AS path, VERSION() AS server
      FROM information_schema.tables WHERE table_schema = COALESCE(?, DATABASE()) AND table_name = ?`,
      feed.schema ?? null,
      feed.table,
    )
    const triggers = await queries.read(
      `SELECT trigger_name AS name, CONCAT(UNIX_TIMESTAMP(created)) AS version, definer = CURRENT_USER() AS mine,
        LOCATE('${handler}', action_statement) > 0 AS handles
      FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND event_object_table = ? ORDER BY 1`,
      feed.table,
    )
    const triggerNames = triggers.map(({ name }) => textOf(name))
    const own = triggers.filter(({ name }) => textOf(name).startsWith(prefixOf(feed)))
    // gh-ost adds a suffix to the names of the triggers that it copies.
    const triggersFor = (event: RowEvent): Rows =>
      own.filter(({ name }) => textOf(name).startsWith(nameOf(feed, event)))
    const isComplete = rowEvents.every((event) => triggersFor(event).length > 0)
    function repairsFor(event: RowEvent): string[] {
      const [first, ...others] = triggersFor(event)
      // A table that was renamed has taken the triggers, and their names, with it.
      if (first === undefined) return [dropTrigger(nameOf(feed, event)), createTrigger(feed, event)]
      // Another user's trigger stays: this one may not be allowed to drop it, and the new one would run as this user.
      const isOutdated = !Number(first.handles) && Number(first.mine)
      return [
        ...others.map(({ name }) => dropTrigger(textOf(name))),
        ...(isOutdated ? replaceTrigger(feed, event, textOf(first.name)) : []),
      ]
    }
    const repairs = rowEvents.flatMap(repairsFor)
    const keyTypes = columns
      .filter(({ name }) =>
        feed.columns.some((key) => key.toLowerCase() === textOf(name).toLowerCase()),
      )
      .map(({ type }) => textOf(type))

    async function findRefusal(): Promise<string | undefined> {
      if (!Number(columns[0]?.own))
        return "it is in another database than the node's; follow it from a node whose URL names that database"
      if (table.storage !== null && textOf(table.storage) !== 'InnoDB')
        return `its engine is ${textOf(table.storage)}, whose writes cannot share a transaction with holdfast_change; run ALTER TABLE … ENGINE=InnoDB`
      if (keyTypes.includes('timestamp'))
        return "the text of a TIMESTAMP depends on each writer's time zone; leave that column out of key"
      const cascades = await findCascades(queries, feed)
      if (cascades.every((name) => acceptCascades.includes(name))) return undefined
      return `a foreign key can change its rows by a cascade, which fires no trigger; remove the cascade, or follow the parent table too and set acceptCascades: ${JSON.stringify(cascades)}`
    }
    return {
      missingColumns: findMissingColumns(
        feed,
        columns.map(({ name }) => textOf(name)),
      ),
      triggerNames,
      refusal: await findRefusal(),
      fingerprint: isComplete ? own.map(({ version }) => textOf(version)).join() : undefined,
      tableId: textOf(table.id),
      storageId: await readStorageId(
        queries,
        textOf(table.path),
        /mariadb/i.test(textOf(table.server)),
      ),
      comparison: {
        foldsNumbers: keyTypes.some((type) => numericTypes.test(type)),
        foldsText: keyTypes.some((type) => !numericTypes.test(type)),
      },
      needsKeyColumns: own.some(({ handles }) => !Number(handles)),
      repairs: repairs.length > 0 ? [...checkPrivileges(feed), ...repairs] : [],
    }
  },
}
