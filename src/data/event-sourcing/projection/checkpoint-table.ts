/**
 * The checkpoints of projections, which are stored in the database of the read model, and the statements that create and swap
 * its tables.
 *
 * A projection has a `live` copy of its tables, and a `next` copy during a rebuild. Each copy has its own checkpoint and
 * generation. A checkpoint advances by compare-and-set on generation and position, which fences stale processes. Transactions
 * that need both rows lock `live` first.
 */

import { errorText } from '../../../errors/describe-error.ts'
import { InvalidArgumentError } from '../../../errors.ts'
import type {
  PartAnswer,
  PartStatement,
  PartTables,
  PartValue,
  SqlDialect,
  TransactionPart,
} from '../../../ports/transaction.ts'
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import type { Cursor } from '../event-store.ts'
import type { CrashMark } from './crash-guard.ts'
import { statements as postgresBaseline } from './migrations/001-baseline-projection.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline-projection.sqlite.sql'

/** For each table, the statements that create it under the name given. */
export type ReadModelTables<Name extends string = string> = Readonly<
  Record<Name, (name: string, all: Readonly<Record<string, string>>) => string | readonly string[]>
>

export interface ModelDefinition {
  /** The name of the projection in its stored rows. */
  readonly path: string
  readonly version: number
  readonly dialect: SqlDialect
  readonly tables: ReadModelTables
}

export interface Checkpoint extends Cursor {
  readonly role: 'live' | 'next'
  readonly generation: number
  /** Set on the live copy when a rebuild has nearly caught up and needs it to pause. */
  readonly isPaused: boolean
  readonly version: number
}
export const projectionTables: PartTables = {
  postgres: postgresBaseline,
  sqlite: sqliteBaseline,
  mysql: [],
}

export const projectionSchema: SqlSchema = {
  name: 'projection',
  baseline: projectionTables,
  migrations: [],
}
export const selectCheckpoints = 'SELECT * FROM holdfast_projection WHERE projection = ?'

export const sql = (text: string, ...values: PartValue[]): PartStatement => ({ text, values })

export function findCheckpoint(
  rows: PartAnswer['rows'],
  role: Checkpoint['role'],
): Checkpoint | undefined {
  const row = rows.find((candidate) => candidate.role === role)
  if (row === undefined) return undefined
  const [generation, version] = [Number(row.generation), Number(row.version)]
  const isPaused = Number(row.paused) === 1
  return { role, generation, version, isPaused, position: Number(row.position), id: String(row.id) }
}

export function tableNames(
  { tables }: ModelDefinition,
  { role, generation }: Pick<Checkpoint, 'role' | 'generation'>,
): Readonly<Record<string, string>> {
  const suffix = role === 'live' ? '' : `_rebuild${generation}`
  return Object.fromEntries(Object.keys(tables).map((name) => [name, name + suffix]))
}

/** Truncates the name to fit the 63 characters that Postgres allows. */
export function withRebuildSuffix(name: string, generation: number): string {
  const suffix = `_rebuild${generation}`
  return name.slice(0, 63 - suffix.length) + suffix
}

const indexCreation =
  /\b(CREATE\s+(?:UNIQUE\s+)?INDEX\s+(?:IF\s+NOT\s+EXISTS\s+)?["`]?)((?<=["`])[^"`]+|[\w$]+)(?=["`]?\s+ON\b)/gi

/** An index with a fixed name exists already, on the live table. */
function renameIndexes(text: string, generation: number): string {
  return text.replace(indexCreation, (whole, start: string, name: string) =>
    name.includes(`_rebuild${generation}`) ? whole : start + withRebuildSuffix(name, generation),
  )
}

/** Does nothing if the copy exists. */
function* create(
  model: ModelDefinition,
  role: Checkpoint['role'],
  generation: number,
): TransactionPart<void> {
  const names = tableNames(model, { role, generation })
  const { changed } = yield sql(
    `INSERT INTO holdfast_projection (projection, role, generation, version, tables)
      VALUES (?, ?, ?, ?, ?) ON CONFLICT DO NOTHING`,
    model.path,
    role,
    generation,
    model.version,
    Object.values(names).join(),
  )
  if (changed === 0) return
  for (const [name, statements] of Object.entries(model.tables)) {
    let texts: readonly string[]
    try {
      texts = [statements(names[name] ?? name, names)].flat()
    } catch (cause) {
      throw new InvalidArgumentError(
        `tables.${name} of the projection "${model.path}" threw: ${errorText(cause)}`,
        { cause },
      )
    }
    for (const text of texts) yield sql(role === 'live' ? text : renameIndexes(text, generation))
  }
}

/** Later tables may refer to earlier ones, so they go first. */
function* drop(
  model: ModelDefinition,
  role: Checkpoint['role'],
  names: string[],
): TransactionPart<void> {
  for (const name of names.toReversed()) yield sql(`DROP TABLE IF EXISTS "${name}"`)
  yield sql('DELETE FROM holdfast_projection WHERE projection = ? AND role = ?', model.path, role)
}

export function* createLive(model: ModelDefinition): TransactionPart<void> {
  const { rows } = yield sql(selectCheckpoints, model.path)
  if (findCheckpoint(rows, 'live') !== undefined) return
  // Of two concurrent CREATE TABLE IF NOT EXISTS for one table, Postgres fails the second.
  if (model.dialect === 'postgres')
    yield sql(`SELECT 1 FROM pg_advisory_xact_lock(hashtext('projections'))`)
  yield* create(model, 'live', 1)
}

/** A crash mark is a row under a name of its own, so that no statement about the copies touches it. */
export const crashMarkName = ({ path, version }: ModelDefinition): string =>
  `crashes of version ${version} of ${path}`

export function* writeCrashMark(
  model: ModelDefinition,
  mark: CrashMark | undefined,
): TransactionPart<void> {
  yield sql('DELETE FROM holdfast_projection WHERE projection = ?', crashMarkName(model))
  if (mark === undefined) return
  yield sql(
    `INSERT INTO holdfast_projection (projection, role, generation, version, tables, id)
      VALUES (?, 'crashes', ?, 0, '', ?) ON CONFLICT DO NOTHING`,
    crashMarkName(model),
    mark.crashes,
    mark.suspect,
  )
}

/** Stops the live copy until this transaction ends. @returns both rows. */
export function* lockLive({ path }: ModelDefinition): TransactionPart<PartAnswer['rows']> {
  yield sql(`UPDATE holdfast_projection SET id = id WHERE projection = ? AND role = 'live'`, path)
  return (yield sql(selectCheckpoints, path)).rows
}

/** Begins a rebuild, or joins one of the same version. @returns its generation. */
export function* createNext(model: ModelDefinition, discarded?: number): TransactionPart<number> {
  const rows = yield* lockLive(model)
  const next = findCheckpoint(rows, 'next')
  if (next?.version === model.version && next.generation !== discarded) return next.generation
  const leftover = rows.find(({ role }) => role === 'next')
  if (leftover !== undefined) yield* drop(model, 'next', String(leftover.tables).split(','))
  const generation = Math.max(...rows.map((row) => Number(row.generation))) + 1
  yield* create(model, 'next', generation)
  return generation
}

/** @returns `false` if the checkpoint has changed since the caller read it. */
export function* advance(
  { path }: ModelDefinition,
  checkpoint: Checkpoint,
  to: Cursor,
): TransactionPart<boolean> {
  const { changed } = yield sql(
    `UPDATE holdfast_projection SET position = ?, id = ?, paused = 0
      WHERE projection = ? AND role = ? AND generation = ? AND paused = ? AND position = ?`,
    to.position,
    to.id,
    path,
    checkpoint.role,
    checkpoint.generation,
    Number(checkpoint.isPaused),
    checkpoint.position,
  )
  return changed === 1
}

/** Under steady load the live copy would be one batch ahead at every attempt to swap. */
export function* pauseLive({ path }: ModelDefinition): TransactionPart<void> {
  yield sql(
    `UPDATE holdfast_projection SET paused = 1 WHERE projection = ? AND role = 'live'`,
    path,
  )
}

/** The live row is changed in place: others may be waiting for its lock. */
export function* swap(model: ModelDefinition, next: Checkpoint): TransactionPart<void> {
  // New readers queue behind a DROP that waits for an old one, so it must not wait long.
  if (model.dialect === 'postgres') yield sql(`SET LOCAL lock_timeout = '500ms'`)
  const names = Object.keys(model.tables)
  yield* drop(model, 'next', names)
  for (const [name, built] of Object.entries(tableNames(model, next))) {
    yield sql(`ALTER TABLE "${built}" RENAME TO "${name}"`)
  }
  yield sql(
    `UPDATE holdfast_projection SET generation = ?, version = ?, tables = ?, position = ?, id = ?,
      paused = 0 WHERE projection = ?`,
    next.generation,
    next.version,
    names.join(),
    next.position,
    next.id,
    model.path,
  )
}
