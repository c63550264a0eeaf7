/**
 * The guard's triggers on each engine. They run after the row is written, so they see generated values and what other triggers
 * have changed. They must survive the user's later `ALTER TABLE`, and never stand in its way.
 */

import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { textLiteral } from '../database/literals.ts'
import type { Shard, Steps } from '../database/shard.ts'
import { query } from '../database/shard.ts'
import { planRowLoggingOnPostgres, readRowLogging } from '../row-log/moving-rows.ts'
import { reportOf, type Violation } from './errors.ts'
import { events, hasKeysSql, type RuleContext, rulesOf, type TriggerEvent } from './rules.ts'
import {
  createSqliteVariables,
  digestOf,
  guardTag,
  postgresTriggerName,
  readOnlyCopies,
  readVariable,
} from './settings.ts'
import {
  lockInstallationSql,
  mysqlErrors,
  readPostgresTargets,
  runIgnoring,
  withShortLockWait,
} from './trigger-ddl.ts'

/** For each table whose triggers are missing or outdated, the steps that install them. Several processes may run them at once. */
type Plan = Map<string, Steps<unknown>>

const recentBytesMax = 16_000

const guardedTables = ({ set }: RuleContext): string[] => [...set.tables.keys(), ...set.broadcast]

const prefixOf = ({ set }: RuleContext, table: string): string =>
  `holdfast_guard_${guardTag(set)}_${digestOf(table)}`

function isActive({ set, dialect }: RuleContext, table: string): string {
  const prefixes = [guardTag(set), ...(set.tables.has(table) ? [] : [readOnlyCopies(set)])]
  const tests = prefixes.map(
    (prefix) => `substr(${readVariable(dialect, 'keys')}, 1, ${prefix.length}) = '${prefix}'`,
  )
  return `(${tests.join(' OR ')})`
}

/** @param relation the table's name with its schema. */
function postgresBody(context: RuleContext, table: string, relation: string): string {
  const { set, dialect } = context
  const name = textLiteral(dialect, relation)
  const raise = (violation: Violation): string =>
    `RAISE check_violation USING MESSAGE = '${reportOf(violation, table)}';`
  // A cached plan that names the table is made again when a column changes its type. Any other would fail.
  const replanned = `${name}::regclass IS NOT NULL`
  const recent = readVariable(dialect, 'recent')
  const earlier = readVariable(dialect, 'earlier')
  const branches = events.map((event) => {
    const { refusals, records = [] } = rulesOf(context, table, event)
    const steps = refusals.map(({ when, violation, foreignKey }) => {
      const check = `IF ${replanned} AND ${when} THEN ${raise(violation)} END IF;`
      if (foreignKey === undefined) return check
      return `IF EXISTS (SELECT FROM pg_constraint WHERE conrelid = ${name}::regclass AND contype = 'f'
        AND confrelid = to_regclass('${foreignKey.parent}') AND has_table_privilege(confrelid, 'SELECT')
        AND pg_get_constraintdef(oid) = ${textLiteral(dialect, foreignKey.definition ?? '')}) THEN ${check} END IF;`
    })
    for (const record of records) {
      steps.push(`IF ${record.when} THEN
        IF ${replanned} AND octet_length(set_config('holdfast.guard_recent', ${recent} || ${record.entry}, true)) > ${recentBytesMax} THEN
          PERFORM set_config('holdfast.guard_earlier', ${earlier} || ${recent}, true);
          PERFORM set_config('holdfast.guard_recent', '', true);
        END IF; END IF;`)
    }
    return `ELSIF TG_OP = '${event}' THEN ${steps.join('\n')}`
  })
  const truncate = set.tables.has(table)
    ? raise('a row of another shard key')
    : `IF ${hasKeysSql(context)} THEN ${raise('a write outside broadcast()')} END IF;`
  return `BEGIN IF to_regclass(${name}) IS NULL THEN RETURN NULL;
    ${branches.join('\n')} ELSE ${truncate} END IF; RETURN NULL; END`
}

function* planOnPostgres(shard: Shard, context: RuleContext): Steps<Plan> {
  const { dialect } = shard
  const trigger = postgresTriggerName(context.set)
  const plan: Plan = new Map()
  for (const target of yield* readPostgresTargets(shard, guardedTables(context), trigger)) {
    const { table, relation } = target
    const body = postgresBody(context, table, relation)
    if (target.body === body) continue
    const name = prefixOf(context, relation)
    const routine = `${target.schema}.${name}()`
    const create = (suffix: string, time: string, each: string): string =>
      `DROP TRIGGER IF EXISTS "${trigger}${suffix}" ON ${relation};
      CREATE TRIGGER "${trigger}${suffix}" ${time} ON ${relation} FOR EACH ${each} WHEN (${isActive(context, table)}) EXECUTE FUNCTION ${routine};`
    function* install(): Steps<void> {
      yield* query(`${lockInstallationSql(name)};
        CREATE OR REPLACE FUNCTION ${routine} RETURNS trigger LANGUAGE plpgsql AS ${textLiteral(dialect, body)}`)
      const attached =
        yield* query(`SELECT 1 FROM pg_trigger WHERE tgrelid = ${textLiteral(dialect, relation)}::regclass
        AND tgname = '${trigger}' AND tgfoid = ${textLiteral(dialect, routine)}::regprocedure`)
      if (attached.length === 0) {
        yield* query(
          create('', `AFTER ${events.join(' OR ')}`, 'ROW') +
            create('_truncate', 'BEFORE TRUNCATE', 'STATEMENT'),
        )
      }
      // Part of the format: a trigger that is enabled in this way does not count rows.
      if (!context.set.tables.has(table))
        yield* query(`ALTER TABLE ${relation} ENABLE ALWAYS TRIGGER "${trigger}"`)
    }
    plan.set(table, install())
  }
  return new Map([...plan, ...(yield* planRowLoggingOnPostgres(shard, context))])
}

function mysqlBody(
  context: RuleContext,
  table: string,
  event: TriggerEvent,
  logMovingRow: string,
): string {
  const { dialect } = context
  const { refusals, records = [] } = rulesOf(context, table, event)
  const steps = refusals.map(({ when, violation, foreignKey }) => {
    const signal = `SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = '${reportOf(violation, table)}';`
    if (foreignKey === undefined) return `IF ${when} THEN ${signal} END IF;`
    // To notice a dropped foreign key it would have to name information_schema, which slows every write to the table.
    return `BEGIN DECLARE EXIT HANDLER FOR ${mysqlErrors.noColumn}, ${mysqlErrors.noTable} BEGIN END;
      IF ${when} THEN ${signal} END IF; END;`
  })
  for (const record of records) {
    steps.push(`IF ${record.when} THEN SET @holdfast_guard_recent = CONCAT(${readVariable(dialect, 'recent')}, ${record.entry});
      IF LENGTH(@holdfast_guard_recent) > ${recentBytesMax} THEN
        SET @holdfast_guard_earlier = CONCAT(${readVariable(dialect, 'earlier')}, @holdfast_guard_recent), @holdfast_guard_recent = '';
      END IF; END IF;`)
  }
  return `IF @holdfast_resharding IS NULL AND ${isActive(context, table)} THEN ${steps.join('\n')}${logMovingRow} END IF`
}

/**
 * A trigger's name has a digest of its text, so a new version can be created before the old one is dropped.
 * @param present the table of each trigger. A renamed table has taken its triggers along.
 */
function listChanges(
  context: RuleContext,
  table: string,
  present: ReadonlyMap<string, string>,
  define: (event: TriggerEvent) => string,
): string[] {
  const verb = context.dialect.name === 'sqlite' ? 'CREATE TEMP' : 'CREATE'
  const wanted = new Map(
    events
      .filter((event) => context.isFull || event === 'DELETE')
      .map(define)
      .map((text) => [`${prefixOf(context, table)}_${digestOf(text)}`, text]),
  )
  const isHere = (name: string): boolean => present.get(name)?.toLowerCase() === table.toLowerCase()
  const drop = (name: string): string => `DROP TRIGGER IF EXISTS ${context.dialect.quote(name)}`
  const missing = [...wanted.keys()].filter((name) => !isHere(name))
  return [
    ...missing.filter((name) => present.has(name)).map(drop),
    ...missing.map((name) => `${verb} TRIGGER ${name} ${wanted.get(name)}`),
    ...[...present.keys()].filter((name) => isHere(name) && !wanted.has(name)).map(drop),
  ]
}

/** Returns the table of each of the guard's triggers. */
function* readTriggers({ set }: RuleContext, select: string): Steps<Map<string, string>> {
  const rows = yield* query(`${select} LIKE 'holdfast_guard_${guardTag(set)}%'`)
  return new Map(rows.map(({ name, target }) => [textOf(name), textOf(target)]))
}

function* planOnMysql(shard: Shard, context: RuleContext): Steps<Plan> {
  const { dialect } = shard
  const present = yield* readTriggers(
    context,
    'SELECT trigger_name AS name, event_object_table AS target FROM information_schema.triggers WHERE event_object_schema = DATABASE() AND trigger_name',
  )
  // A new database gets its tables with the resharding.
  const ignored = [mysqlErrors.triggerExists, mysqlErrors.noTable]
  const logging = yield* readRowLogging(shard, context)
  const plan: Plan = new Map()
  for (const table of guardedTables(context)) {
    const changes = listChanges(
      context,
      table,
      present,
      (event) =>
        `AFTER ${event} ON ${dialect.quote(table)} FOR EACH ROW ${mysqlBody(context, table, event, logging(table, event))}`,
    )
    if (changes.length > 0) plan.set(table, withShortLockWait(runIgnoring(ignored, changes)))
  }
  return plan
}

function sqliteBody(
  context: RuleContext,
  table: string,
  event: TriggerEvent,
  logMovingRow: string,
): string {
  const { refusals, records = [] } = rulesOf(context, table, event)
  const steps = refusals.map(
    ({ when, violation }) => `SELECT RAISE(ABORT, '${reportOf(violation, table)}') WHERE ${when};`,
  )
  // The conflict clause of the user's statement would override an OR IGNORE.
  for (const record of records) {
    steps.push(`INSERT INTO holdfast_guard SELECT 'recent', ${record.entry}
      WHERE ${record.when} AND NOT EXISTS (SELECT 1 FROM holdfast_guard WHERE name = 'recent' AND value = ${record.entry});`)
  }
  return `WHEN ${isActive(context, table)} BEGIN ${steps.join('\n')}${logMovingRow} END`
}

/** Temporary triggers belong to the connection and leave the file as it is, so they are created at once. */
function* planOnSqlite(shard: Shard, context: RuleContext): Steps<Plan> {
  const { dialect } = shard
  const logging = yield* readRowLogging(shard, context)
  yield* query(createSqliteVariables)
  const present = yield* readTriggers(
    context,
    "SELECT name, tbl_name AS target FROM sqlite_temp_master WHERE type = 'trigger' AND name",
  )
  for (const table of guardedTables(context)) {
    const define = (event: TriggerEvent): string =>
      `AFTER ${event} ON main.${dialect.quote(table)} ${sqliteBody(context, table, event, logging(table, event))}`
    for (const text of listChanges(context, table, present, define)) yield* query(text)
  }
  return new Map()
}

export const planTriggers: Readonly<
  Record<SqlDialect, (shard: Shard, context: RuleContext) => Steps<Plan>>
> = { postgres: planOnPostgres, mysql: planOnMysql, sqlite: planOnSqlite }
