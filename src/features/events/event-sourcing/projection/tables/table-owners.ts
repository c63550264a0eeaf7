/**
 * Checks which projection owns a table. A second checkpoint over the same tables would apply events twice, and a rebuild drops
 * whole tables, so both are checked against the stored checkpoints.
 */
import { ConfigurationError } from '../../../../../core/errors/errors.ts'
import type { SqlDialect, TransactionPart } from '../../../../../core/ports/transaction.ts'
import { textOf } from '../../../../../core/sql/join/runner.ts'
import type { Cursor } from '../../event-store.ts'
import {
  type Checkpoint,
  deleteRow,
  findCheckpoint,
  insertNote,
  type ModelDefinition,
  selectCheckpoints,
  sql,
  tablesOf,
} from '../checkpoint-table.ts'

export interface TableOwner {
  readonly path: string
  readonly cursors: readonly Cursor[]
  /** The tables that it shares with this projection. */
  readonly shared: readonly string[]
}

const aliasOf = (path: string): string => `former name of ${path}`
const formerTablesOf = (path: string): string => `former tables of ${path}`

/** @param mayBeUnlisted counts the projections without `tables`, if this one has none either. */
export function* findOtherOwners(
  model: ModelDefinition,
  mayBeUnlisted = false,
): TransactionPart<readonly TableOwner[]> {
  const { rows } = yield sql(
    `SELECT * FROM holdfast_projection WHERE role = 'live' AND projection <> ? ORDER BY projection`,
    model.path,
  )
  const owners: TableOwner[] = []
  for (const row of rows) {
    const path = textOf(row.projection)
    const shared = tablesOf(row).filter((name) => Object.hasOwn(model.tables, name))
    const areUnlisted = tablesOf(row).length + Object.keys(model.tables).length === 0
    if (shared.length === 0 && !(mayBeUnlisted && areUnlisted)) continue
    const live = findCheckpoint((yield sql(selectCheckpoints, path)).rows, 'live')
    const cursors = live ? [live, ...live.cursors.values()].filter(({ id }) => id !== '') : []
    owners.push({ path, shared, cursors })
  }
  return owners
}

/**
 * A renamed projection goes on with the checkpoint of its former name, so processes with either name can run together.
 * @returns the name of its checkpoint, or `undefined` if it has none yet.
 */
export function* resolveCheckpointPath(
  { path, dialect }: ModelDefinition,
  formerPath: string | undefined,
): TransactionPart<string | undefined> {
  const current = yield* findStoredPath(path)
  if (current !== undefined || formerPath === undefined) return current
  const former = yield* findStoredPath(formerPath)
  if (former === undefined) return undefined
  yield insertNote(dialect, { name: aliasOf(path), role: 'alias', id: former })
  return former
}

function* findStoredPath(path: string): TransactionPart<string | undefined> {
  if (findCheckpoint((yield sql(selectCheckpoints, path)).rows, 'live') !== undefined) return path
  const [alias] = (yield sql(selectCheckpoints, aliasOf(path))).rows
  return alias && textOf(alias.id)
}

function* readFormerTables({ path }: ModelDefinition): TransactionPart<readonly string[]> {
  return tablesOf((yield sql(selectCheckpoints, formerTablesOf(path))).rows[0])
}

/** A swap leaves the tables that the new version does not list. A rollback must be allowed to replace them. */
export function* recordFormerTables(
  model: ModelDefinition,
  names: readonly string[],
): TransactionPart<void> {
  if (names.length === 0) return
  const tables = [...new Set([...(yield* readFormerTables(model)), ...names])]
  const name = formerTablesOf(model.path)
  const role = 'tables'
  yield deleteRow(name, role)
  yield insertNote(model.dialect, { name, role, tables })
}

/**
 * The tables that have left `tables` and still exist, unless another projection has taken them.
 * @param leaving the tables of a live copy that is about to be replaced.
 */
export function* findRetiredTables(
  model: ModelDefinition,
  leaving: readonly string[] = [],
): TransactionPart<readonly string[]> {
  const former = new Set([...(yield* readFormerTables(model)), ...leaving])
  for (const name of Object.keys(model.tables)) former.delete(name)
  if (former.size === 0) return []
  const others = `SELECT * FROM holdfast_projection WHERE role = 'live' AND projection <> ?`
  const taken = (yield sql(others, model.path)).rows.flatMap(tablesOf)
  const retired: string[] = []
  for (const name of former)
    if (!taken.includes(name) && (yield* tableExists(model.dialect, name))) retired.push(name)
  return retired
}

const existenceQueries: Readonly<Record<SqlDialect, string>> = {
  postgres: 'SELECT 1 WHERE to_regclass(?) IS NOT NULL',
  sqlite: 'SELECT 1 FROM sqlite_master WHERE name = ? COLLATE NOCASE',
  mysql:
    'SELECT 1 AS yes FROM information_schema.tables WHERE table_schema = DATABASE() AND table_name = ?',
}

export function* tableExists(dialect: SqlDialect, name: string): TransactionPart<boolean> {
  return (yield sql(existenceQueries[dialect], name)).rows.length > 0
}

/**
 * Postgres refuses to drop a table that another refers to. SQLite deletes its rows first, with their cascades. On MySQL,
 * a foreign key follows the old table through the swap.
 */
const foreignKeyQueries = {
  sqlite: `SELECT lower(t.name) AS child, lower(k."table") AS parent
    FROM sqlite_master t, pragma_foreign_key_list(t.name) k
    WHERE t.type = 'table' AND k.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')`,
  mysql: `SELECT table_name AS child, referenced_table_name AS parent
    FROM information_schema.referential_constraints
    WHERE constraint_schema = DATABASE() AND unique_constraint_schema = DATABASE()`,
}

/** @throws {ConfigurationError} a rebuild would drop rows that it does not write again. */
export function* requireOwnTables(model: ModelDefinition, live: Checkpoint): TransactionPart<void> {
  const { dialect } = model
  const refuse = (reason: string) =>
    new ConfigurationError(`the projection "${model.path}" cannot be rebuilt: ${reason}`)
  const [other] = yield* findOtherOwners(model)
  if (other !== undefined) {
    throw refuse(
      `"${other.path}" also writes ${other.shared.join(', ')}, and its rows would be lost. Give each projection its own tables. ` +
        `If "${other.path}" no longer exists, delete its rows from holdfast_projection`,
    )
  }
  const owned = [...live.tables, ...(yield* readFormerTables(model))]
  // A projection that began without `tables` writes tables that the user created.
  const added =
    owned.length === 0 ? [] : Object.keys(model.tables).filter((name) => !owned.includes(name))
  for (const name of added) {
    if (!(yield* tableExists(dialect, name))) continue
    const quote = dialect === 'mysql' ? '`' : '"'
    if ((yield sql(`SELECT 1 FROM ${quote}${name}${quote} LIMIT 1`)).rows.length === 0) continue
    throw refuse(
      `the table ${name} has rows, and the projection did not create it. Choose another name, or drop that table first`,
    )
  }
  if (dialect === 'postgres') return
  const ownTables = [...(dialect === 'mysql' ? [] : owned), ...Object.keys(model.tables)]
  for (const row of (yield sql(foreignKeyQueries[dialect])).rows) {
    const child = textOf(row.child)
    const parent = textOf(row.parent)
    const isOutside = !ownTables.includes(child.replace(/_rebuild\d+(_old)?$/, ''))
    if (!isOutside || !Object.hasOwn(model.tables, parent)) continue
    throw refuse(`dropping ${parent} would change rows of ${child} through its foreign key`)
  }
}
