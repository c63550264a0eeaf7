/**
 * Copies indexes and grants from the live tables to the rebuilt ones, and reports what cannot be kept. For Postgres and SQLite.
 */
import { errorText } from '../../../../../core/errors/describe-error.ts'
import { ConfigurationError, outcomeOf } from '../../../../../core/errors/errors.ts'
import type { SqlDialect, TransactionPart } from '../../../../../core/ports/transaction.ts'
import {
  type Checkpoint,
  type ModelDefinition,
  sql,
  tableNames,
  withoutRebuildSuffix,
  withRebuildSuffix,
} from '../checkpoint-table.ts'
import { requireKept } from './copies.ts'
import { quoteName } from './unique-names.ts'

interface Index {
  readonly name: string
  readonly isUnique: boolean
  /** What follows the table's name in `CREATE INDEX`. */
  readonly definition: string
}

const afterTable = /^.*?\sON\s+(?:ONLY\s+)?(?:"(?:[^"]|"")*"|[^\s("])+\s*/is

function* listIndexes(dialect: SqlDialect, table: string): TransactionPart<readonly Index[]> {
  const { rows } = yield sql(
    dialect === 'postgres'
      ? `SELECT c.relname::text AS name, pg_get_indexdef(c.oid) AS sql FROM pg_index i
          JOIN pg_class c ON c.oid = i.indexrelid WHERE i.indrelid = to_regclass(?) AND i.indisvalid`
      : `SELECT name, sql FROM sqlite_master WHERE type = 'index' AND tbl_name = ? AND sql IS NOT NULL`,
    table,
  )
  return rows.map((row) => ({
    name: String(row.name),
    isUnique: /^CREATE\s+UNIQUE\b/i.test(String(row.sql)),
    definition: String(row.sql).replace(afterTable, ''),
  }))
}

function* queryNames(text: string, table: string): TransactionPart<readonly string[]> {
  return (yield sql(text, table)).rows.map(({ name }) => String(name))
}

const catalogue = {
  postgres: {
    columns:
      'SELECT attname::text AS name FROM pg_attribute WHERE attrelid = to_regclass(?) AND attnum > 0 AND NOT attisdropped',
    triggers:
      'SELECT tgname::text AS name FROM pg_trigger WHERE tgrelid = to_regclass(?) AND NOT tgisinternal',
  },
  sqlite: {
    columns: 'SELECT name FROM pragma_table_xinfo(?)',
    triggers: `SELECT name FROM sqlite_master WHERE type = 'trigger' AND tbl_name = ?`,
  },
}

/**
 * Names the index that is being inherited. A transaction part cannot catch the failure of its own statement, so
 * `namingIndex` reads this afterwards.
 */
export interface Inheriting {
  index?: string | undefined
}

/**
 * Adds the index's name to a failure of `work`. The server's error names only the column that does not fit, or its
 * type.
 */
export async function namingIndex<Result>(
  { path }: ModelDefinition,
  work: (inheriting: Inheriting) => Promise<Result>,
): Promise<Result> {
  const inheriting: Inheriting = {}
  try {
    return await work(inheriting)
  } catch (cause) {
    if (inheriting.index === undefined || outcomeOf(cause) !== 'invalid') throw cause
    throw new ConfigurationError(
      `the projection "${path}" cannot be rebuilt: the new table cannot inherit the index ${inheriting.index}. Drop it from the live table, or create one of that name in tables. The cause: ${errorText(cause)}`,
      { cause },
    )
  }
}

/**
 * Gives the next copy what the live one has beyond it. Safe to repeat. A new version does not inherit unique indexes,
 * because they decide what `apply` stores.
 * @returns what the swap will drop.
 */
export function* inheritObjects(
  model: ModelDefinition,
  live: Checkpoint,
  generation: number,
  inheriting: Inheriting,
): TransactionPart<readonly string[]> {
  const { columns, triggers } = catalogue[model.dialect === 'postgres' ? 'postgres' : 'sqlite']
  const dropped: string[] = []
  for (const [table, built] of Object.entries(tableNames(model, { role: 'next', generation }))) {
    const kept = yield* queryNames(columns, built)
    const removed = (yield* queryNames(columns, table)).filter((name) => !kept.includes(name))
    const present = yield* listIndexes(model.dialect, built)
    for (const index of yield* listIndexes(model.dialect, table)) {
      const name = withoutRebuildSuffix(index.name)
      const isPresent = (other: Index): boolean =>
        withoutRebuildSuffix(other.name) === name ||
        (other.definition === index.definition && (other.isUnique || !index.isUnique))
      if (present.some(isPresent)) continue
      const words: readonly string[] = index.definition.toLowerCase().match(/[\p{L}\d_]+/gu) ?? []
      const lacksColumn = removed.some((column) => words.includes(column.toLowerCase()))
      if (lacksColumn || (index.isUnique && live.version !== model.version)) {
        dropped.push(`index ${name}`)
        continue
      }
      const create = `CREATE ${index.isUnique ? 'UNIQUE ' : ''}INDEX ${quoteName(withRebuildSuffix(name, generation))}`
      inheriting.index = `${name} of ${table}`
      yield sql(`${create} ON "${built}" ${index.definition}`)
      inheriting.index = undefined
    }
    const keptTriggers = (yield* queryNames(triggers, built)).map(withoutRebuildSuffix)
    for (const name of (yield* queryNames(triggers, table)).map(withoutRebuildSuffix)) {
      if (!keptTriggers.includes(name)) dropped.push(`trigger ${name}`)
    }
    if (model.dialect !== 'postgres') continue
    yield* inheritGrants(model, table, built)
    yield* inheritFullIdentity(table, built)
    dropped.push(...(yield* findLostObjects(table, built)))
  }
  requireKept(model, live, dropped)
  return dropped
}

function* inheritGrants(
  { path }: ModelDefinition,
  table: string,
  built: string,
): TransactionPart<void> {
  const secured =
    'SELECT relname::text AS name FROM pg_class WHERE oid = to_regclass(?) AND relrowsecurity'
  if ((yield* queryNames(secured, table)).length > (yield* queryNames(secured, built)).length) {
    throw new ConfigurationError(
      `the projection "${path}" cannot be rebuilt: ${table} has row-level security, and its statements in tables do not enable it. Add that statement and the policies, or disable it first`,
    )
  }
  const { rows } = yield sql(
    `SELECT a.privilege_type AS privilege, a.is_grantable::int AS passes,
        CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee, scope
      FROM pg_class c, LATERAL (SELECT c.relacl, '' UNION ALL
        SELECT attacl, ' (' || quote_ident(attname) || ')' FROM pg_attribute WHERE attrelid = c.oid
          AND attname IN (SELECT attname FROM pg_attribute WHERE attrelid = to_regclass(?) AND NOT attisdropped)
      ) granted (acl, scope), aclexplode(acl) a WHERE c.oid = to_regclass(?) AND a.grantee <> c.relowner`,
    built,
    table,
  )
  const preset = yield sql(
    `SELECT DISTINCT CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee
      FROM pg_class c, pg_default_acl d, aclexplode(defaclacl) a WHERE c.oid = to_regclass(?) AND a.grantee <> c.relowner
        AND defaclobjtype = 'r' AND defaclrole = c.relowner AND defaclnamespace IN (0, c.relnamespace)`,
    table,
  )
  // Default privileges would give the new table what was revoked from the live one.
  for (const { grantee } of preset.rows) {
    if (/^(PUBLIC|anon|authenticated)$/.test(String(grantee)))
      yield sql(`REVOKE ALL ON "${built}" FROM ${grantee}`)
  }
  for (const { privilege, scope, grantee, passes } of rows) {
    const option = Number(passes) === 1 ? ' WITH GRANT OPTION' : ''
    yield sql(`GRANT ${privilege}${scope} ON "${built}" TO ${grantee}${option}`)
  }
}

/** Without it, a publication of all tables rejects updates and deletes in a table that has no primary key. */
function* inheritFullIdentity(table: string, built: string): TransactionPart<void> {
  const full = `SELECT relname::text AS name FROM pg_class WHERE oid = to_regclass(?) AND relreplident = 'f'`
  if ((yield* queryNames(full, table)).length > (yield* queryNames(full, built)).length)
    yield sql(`ALTER TABLE "${built}" REPLICA IDENTITY FULL`)
}

const constraintsAndPublications = `SELECT 'constraint ' || conname::text AS name, pg_get_constraintdef(oid) AS definition
    FROM pg_constraint WHERE conrelid = to_regclass(?) AND contype IN ('c', 'f', 'x')
  UNION ALL SELECT 'membership of publication ' || pubname, pubname::text
    FROM pg_publication_rel JOIN pg_publication p ON p.oid = prpubid WHERE prrelid = to_regclass(?) ORDER BY 1`

/** These are not inherited: a constraint decides what `apply` can store, and a subscriber cannot follow the swap. */
function* findLostObjects(table: string, built: string): TransactionPart<readonly string[]> {
  const live = (yield sql(constraintsAndPublications, table, table)).rows
  const next = (yield sql(constraintsAndPublications, built, built)).rows
  const kept = new Set(
    next.flatMap(({ name, definition }) => [name, definition].map(withoutRebuildSuffix)),
  )
  return live
    .filter(
      ({ name, definition }) =>
        !kept.has(withoutRebuildSuffix(name)) && !kept.has(withoutRebuildSuffix(definition)),
    )
    .map(({ name }) => withoutRebuildSuffix(name))
}
