/**
 * Checks which projection owns a table. A second checkpoint over the same tables would apply events twice, and a rebuild drops
 * whole tables, so both are checked against the stored checkpoints.
 */
import { ConfigurationError } from '../../../../errors.ts'
import type { PartAnswer, TransactionPart } from '../../../../ports/transaction.ts'
import type { Cursor } from '../../event-store.ts'
import {
  findCheckpoint,
  type ModelDefinition,
  selectCheckpoints,
  sql,
} from '../checkpoint-table.ts'

export interface TableOwner extends Cursor {
  readonly path: string
  /** The tables that it shares with this projection. */
  readonly shared: readonly string[]
}

/** A row under a name of its own, so that no statement about the copies touches it. */
const aliasOf = (path: string): string => `former name of ${path}`

export function* findOtherOwners(model: ModelDefinition): TransactionPart<readonly TableOwner[]> {
  const { rows } = yield sql(
    `SELECT * FROM holdfast_projection WHERE role = 'live' AND projection <> ? ORDER BY projection`,
    model.path,
  )
  const owners = rows.map((row) => ({
    path: String(row.projection),
    position: Number(row.position),
    id: String(row.id),
    shared: tablesOf(row).filter((name) => Object.hasOwn(model.tables, name)),
  }))
  return owners.filter(({ shared }) => shared.length > 0)
}

/**
 * A renamed projection goes on with the checkpoint of its former name, so processes with either name can run together.
 * @returns the name of its checkpoint, or `undefined` if it has none yet.
 */
export function* resolveCheckpointPath(
  path: string,
  formerPath: string | undefined,
): TransactionPart<string | undefined> {
  const current = yield* findStoredPath(path)
  if (current !== undefined || formerPath === undefined) return current
  const former = yield* findStoredPath(formerPath)
  if (former === undefined) return undefined
  yield sql(
    `INSERT INTO holdfast_projection (projection, role, generation, version, tables, id)
      VALUES (?, 'alias', 0, 0, '', ?) ON CONFLICT DO NOTHING`,
    aliasOf(path),
    former,
  )
  return former
}

function* findStoredPath(path: string): TransactionPart<string | undefined> {
  if (findCheckpoint((yield sql(selectCheckpoints, path)).rows, 'live') !== undefined) return path
  const [alias] = (yield sql(selectCheckpoints, aliasOf(path))).rows
  return alias && String(alias.id)
}

/** @throws {ConfigurationError} a rebuild would drop rows that it does not write again. */
export function* requireOwnTables(model: ModelDefinition): TransactionPart<void> {
  const refuse = (reason: string) =>
    new ConfigurationError(`the projection "${model.path}" cannot be rebuilt: ${reason}`)
  const [other] = yield* findOtherOwners(model)
  if (other !== undefined) {
    throw refuse(
      `"${other.path}" also writes ${other.shared.join(', ')}, and its rows would be lost. Give each projection its own tables. ` +
        `If "${other.path}" no longer exists, delete its rows from holdfast_projection`,
    )
  }
  const live = (yield sql(selectCheckpoints, model.path)).rows.find(({ role }) => role === 'live')
  const owned = tablesOf(live)
  // A projection that began without `tables` writes tables that the user created.
  const added = Object.keys(model.tables).filter((name) => owned[0] && !owned.includes(name))
  for (const name of added) {
    const exists =
      model.dialect === 'postgres'
        ? 'SELECT 1 WHERE to_regclass(?) IS NOT NULL'
        : 'SELECT 1 FROM sqlite_master WHERE name = ? COLLATE NOCASE'
    if ((yield sql(exists, name)).rows.length === 0) continue
    if ((yield sql(`SELECT 1 FROM "${name}" LIMIT 1`)).rows.length === 0) continue
    throw refuse(
      `the table ${name} has rows, and the projection did not create it. Choose another name, or drop that table first`,
    )
  }
  // Postgres refuses to drop a table that another refers to. SQLite deletes its rows first, with their cascades.
  if (model.dialect === 'postgres') return
  const ownTables = [...owned, ...Object.keys(model.tables)]
  const { rows } = yield sql(`SELECT lower(t.name) AS child, lower(k."table") AS parent
    FROM sqlite_master t, pragma_foreign_key_list(t.name) k
    WHERE t.type = 'table' AND k.on_delete IN ('CASCADE', 'SET NULL', 'SET DEFAULT')`)
  for (const { child, parent } of rows) {
    const isOutside = !ownTables.includes(String(child).replace(/_rebuild\d+$/, ''))
    if (!isOutside || !Object.hasOwn(model.tables, String(parent))) continue
    throw refuse(`dropping ${parent} would change rows of ${child} through its foreign key`)
  }
}

function tablesOf(row: PartAnswer['rows'][number] | undefined): readonly string[] {
  return String(row?.tables ?? '')
    .split(',')
    .filter((name) => name !== '')
}
