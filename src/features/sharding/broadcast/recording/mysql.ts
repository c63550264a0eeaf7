/**
 * The triggers that record broadcasts on MySQL and MariaDB. They append the old and new image of each row to the row log
 * (`events.ts`), while the session variables of `guard/settings.ts` say that a broadcast is running.
 *
 * The log must tell the user's rows from those that triggers write, and the server has no trigger depth. So for each timing at
 * which the user has triggers, such as BEFORE UPDATE, a pair of ours encloses them. The order of firing is:
 *
 *   1. our opening trigger: raises the depth
 *   2. the user's triggers: what they write is logged as NESTED
 *   3. our closing trigger: lowers the depth
 *   4. for AFTER, our logging trigger
 *
 * In a copy, a row already has the values that the source's BEFORE triggers gave it. So there the opening trigger saves NEW in
 * variables, and the closing one restores it, which undoes what the user's triggers have assigned.
 *
 * The triggers name columns, so `ALTER TABLE` makes them stale. They then skip the row and let the write pass, and the
 * broadcast notices by `mysqlFingerprint`.
 */

import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Column } from '../../database/catalog.ts'
import type { Dialect } from '../../database/dialects.ts'
import { quoteNames, textLiteral, tupleSql } from '../../database/literals.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { query } from '../../database/shard.ts'
import { digestOf, guardTag, isLogMode, mysqlDepth } from '../../guard/settings.ts'
import { mysqlErrors, runIgnoring, withShortLockWait } from '../../guard/trigger-ddl.ts'
import type { ShardSet } from '../../map/shard-map.ts'
import { appendEventSql, findRowLog } from '../../row-log/log.ts'
import { findShape, type Shape } from '../rows.ts'
import { markers } from './events.ts'

const verbs = ['INSERT', 'UPDATE', 'DELETE'] as const

const imageColumns = ({ fields, generatedKeys }: Shape): Column[] => [...fields, ...generatedKeys]
const isTimestamp = ({ type }: Column): boolean => type.startsWith('timestamp')

/** An expression for the literals of a row, whatever the session's time zone is. @param row such as `NEW`. */
export function mysqlValuesSql(dialect: Dialect, shape: Shape, row: string): string {
  const parts = imageColumns(shape).map((column) => {
    const value = `${row}.${dialect.quote(column.name)}`
    if (isTimestamp(column)) {
      return `CASE WHEN ${value} <=> NULL THEN 'NULL' WHEN IFNULL(UNIX_TIMESTAMP(${value}), 0) = 0 THEN '0'
        ELSE CONCAT('FROM_UNIXTIME(', UNIX_TIMESTAMP(${value}), ')') END`
    }
    // A copy gets JSON as text, in which a DECIMAL becomes a double.
    const isJson = column.type === 'json'
    const quote = (): string => (isJson ? `CAST(CONVERT(${value} USING utf8mb4) AS JSON)` : value)
    return tupleSql({ ...dialect, quote }, [isJson ? { ...column, type: 'text' } : column])
  })
  return `CONCAT(${parts.map((part) => `CAST(${part} AS BINARY)`).join(", ',', ")})`
}

function imageSql(dialect: Dialect, shape: Shape, row: string): string {
  const columns = imageColumns(shape)
  // When the clocks go back, a local time stands for two instants, so a copy must write it in UTC.
  const ambiguous = columns.filter(isTimestamp).map(({ name }) => {
    const seconds = `UNIX_TIMESTAMP(${row}.${dialect.quote(name)})`
    return `UNIX_TIMESTAMP(FROM_UNIXTIME(${seconds})) <> ${seconds}`
  })
  const names = textLiteral(dialect, JSON.stringify(columns.map(({ name }) => name)))
  const zone = `CAST(IF(${['FALSE', ...ambiguous].join(' OR ')}, '+00:00', @@time_zone) AS BINARY)`
  return `CONVERT(CONCAT('{"columns":', ${names}, ',"zone":"', ${zone}, '","isUnchecked":', IF(@@foreign_key_checks, 0, 1), '}', x'0a',
    ${mysqlValuesSql(dialect, shape, row)}) USING utf8mb4)`
}

/** Runs the body, but ignores the error of a column that no longer exists. */
const unlessStale = (body: string): string =>
  `BEGIN DECLARE EXIT HANDLER FOR ${mysqlErrors.noColumn} BEGIN END; ${body} END;`

interface Trigger {
  readonly name: string
  readonly time: string
}

/** Returns what follows the name of each trigger, in the order in which they must be created. */
function defineTriggers(
  set: ShardSet,
  { dialect }: Shard,
  shape: Shape,
  users: readonly Trigger[],
): string[] {
  const { table, fields } = shape
  const on = (time: string): string => `${time} ON ${dialect.quote(table)} FOR EACH ROW`
  const isLogged = isLogMode(set, dialect, ['source', 'alone', 'copy', 'repair'])
  const isSnapshot = '@holdfast_resharding IS NOT NULL'
  const isActive = `(${isLogged} OR ${isSnapshot})`
  const keepsImage = `(${isLogMode(set, dialect, ['copy', 'repair'])} OR ${isSnapshot})`
  const pairs = fields.map(({ name }, at) => [
    `@holdfast_image_${at}`,
    `NEW.${dialect.quote(name)}`,
  ])
  const copyImage = (time: string, assignments: readonly string[]): string =>
    /BEFORE (INSERT|UPDATE)/.test(time)
      ? `IF ${keepsImage} AND ${mysqlDepth.read} = 1 THEN ${unlessStale(`SET ${assignments};`)} END IF;`
      : ''
  const saves = pairs.map(([variable, column]) => `${variable} = ${column}`)
  const restores = pairs.map(([variable, column]) => `${column} = ${variable}`)
  const enclosing = [...new Set(users.map(({ time }) => time))].flatMap((time) => {
    const first = dialect.quote(users.find((one) => one.time === time)?.name ?? '')
    return [
      `${on(time)} PRECEDES ${first} IF ${isActive} THEN ${mysqlDepth.add(1)} ${copyImage(time, saves)} END IF`,
      `${on(time)} IF ${isActive} THEN ${copyImage(time, restores)} ${mysqlDepth.add(-1)} END IF`,
    ]
  })
  const logging = verbs.map((verb) => {
    const append = appendEventSql('holdfast_shard_row', {
      scope: '@holdfast_guard_scope',
      shardKey: "''",
      table: `'${table}'`,
      verb: `IF(${mysqlDepth.read} > 0, '${markers.nested}${verb}', '${verb}')`,
      oldRow: verb === 'INSERT' ? undefined : imageSql(dialect, shape, 'OLD'),
      newRow: verb === 'DELETE' ? undefined : imageSql(dialect, shape, 'NEW'),
      version: '@holdfast_guard_version',
    })
    return `${on(`AFTER ${verb}`)} IF ${isLogged} THEN ${unlessStale(`${append};`)} END IF`
  })
  return [...enclosing, ...logging]
}

const sumOf = (columns: string, from: string): string =>
  `(SELECT IFNULL(SUM(CRC32(CONCAT_WS(' ', ${columns}))), 0) FROM information_schema.${from})`

const tablesFingerprint = (names: string): string =>
  [
    sumOf(
      "table_name, column_name, column_type, column_key = 'PRI', generation_expression <> ''",
      `columns WHERE table_schema = DATABASE() AND table_name IN (${names})`,
    ),
    sumOf(
      'table_name, UNIX_TIMESTAMP(create_time)',
      `tables WHERE table_schema = DATABASE() AND table_name IN (${names})`,
    ),
  ].join()

/** Changes with the columns, keys and triggers of these tables, and with the foreign keys that refer to them. */
export function mysqlFingerprint(tables: readonly string[]): string {
  const names = quoteNames(tables)
  const triggers = sumOf(
    'trigger_name',
    `triggers WHERE event_object_schema = DATABASE() AND event_object_table IN (${names})`,
  )
  const references = sumOf(
    'table_name, constraint_name, update_rule, delete_rule',
    `referential_constraints WHERE constraint_schema = DATABASE() AND referenced_table_name IN (${names})`,
  )
  return `CAST(CONCAT_WS('-', ${tablesFingerprint(names)}, ${triggers}, ${references}) AS BINARY)`
}

/**
 * An account without the privilege TRIGGER sees no triggers. So the installer leaves a receipt in a row of `holdfast_shard`:
 * the fingerprint of the table for which it made them, and whether the user has triggers there.
 */
const receiptScope = ({ scope }: Shard, table: string): string => `${scope} log ${digestOf(table)}`

export interface MysqlTriggers {
  readonly isCurrent: boolean
  readonly hasUserTriggers: boolean
  /** Absent if there is nothing to do. */
  readonly install?: Steps<unknown> | undefined
}

/** Returns `undefined` if the table or its primary key does not exist yet. */
export function* inspectOnMysql(
  set: ShardSet,
  shard: Shard,
  table: string,
): Steps<MysqlTriggers | undefined> {
  const { dialect, sql } = shard
  const shape = yield* findShape(shard, table)
  if (shape === undefined) return undefined
  const rows =
    yield* query(`SELECT trigger_name AS name, CONCAT(action_timing, ' ', event_manipulation) AS time
    FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND event_object_table = '${table}' ORDER BY time, action_order`)
  const present = rows.map(({ name, time }) => ({ name: textOf(name), time: textOf(time) }))
  const users = present.filter(({ name }) => !name.startsWith('holdfast_guard_'))
  const definitions = defineTriggers(set, shard, shape, users)
  const prefix = `holdfast_guard_log_${guardTag(set)}_`
  // Our names contain this digest, so outdated triggers are known by name. It includes the user's triggers, because one that
  // was created later fires outside our pair.
  const digest = digestOf(String([definitions, users.map(({ name }) => name)]))
  const own = present.map(({ name }) => name).filter((name) => name.startsWith(prefix))
  // `present` is in the order of firing. Each trigger of the user must be followed by one of ours with the same timing.
  const isEnclosed = users.every(({ name, time }) =>
    present
      .slice(present.findIndex((one) => one.name === name))
      .some((one) => one.time === time && own.includes(one.name)),
  )
  const current = own.filter((name) => name.includes(digest))
  const isInstalled =
    isEnclosed && current.length === definitions.length && own.length === current.length
  const scope = receiptScope(shard, table)
  const [found = {}] = (yield sql(
    `SELECT CONCAT_WS('-', ${tablesFingerprint(`'${table}'`)}) AS actual,
      (SELECT scanned FROM holdfast_shard WHERE scope = ?) AS receipt`,
    scope,
  )).rows
  const actual = textOf(found.actual)
  const receipt = JSON.parse(textOf(found.receipt ?? '{}'))
  // No trigger is visible, but the receipt says that they were installed for the table as it is now.
  const areHidden = present.length === 0 && receipt.tables === actual
  const hasUserTriggers = areHidden ? receipt.hasUserTriggers === true : users.length > 0
  if (areHidden || (isInstalled && receipt.tables === actual))
    return { isCurrent: true, hasUserTriggers }

  function* install(): Steps<void> {
    if (!isInstalled) {
      // New ones come first: a broadcast in between then logs a row twice, which a copy notices, and does not lose it.
      const name = `${prefix}${digest}_${digestOf(String(own))}`
      const creates = definitions.map((text, at) => `CREATE TRIGGER ${name}_${at} ${text}`)
      yield* runIgnoring([mysqlErrors.triggerExists], creates)
      for (const old of own) yield* query(`DROP TRIGGER IF EXISTS ${dialect.quote(old)}`)
    }
    const text = JSON.stringify({ tables: actual, hasUserTriggers })
    yield sql(
      "INSERT INTO holdfast_shard (scope, name, placement, scanned) VALUES (?, '', '', ?) ON DUPLICATE KEY UPDATE scanned = ?",
      scope,
      text,
      text,
    )
  }
  return { isCurrent: isInstalled, hasUserTriggers, install: install() }
}

/** Returns the steps that install what is missing, by table, or `undefined` if the database cannot have a log. */
export function* planOnMysql(
  set: ShardSet,
  shard: Shard,
  tables: readonly string[],
): Steps<Map<string, Steps<unknown>> | undefined> {
  if ((yield* findRowLog(shard)) === undefined) return undefined
  const plan = new Map<string, Steps<unknown>>()
  for (const table of tables.filter((name) => !set.tables.has(name))) {
    const { install, isCurrent } = (yield* inspectOnMysql(set, shard, table)) ?? {}
    if (install && !(isCurrent && shard.database.migrate === false))
      plan.set(table, withShortLockWait(install))
  }
  return plan
}
