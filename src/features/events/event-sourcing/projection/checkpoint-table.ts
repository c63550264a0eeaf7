/**
 * The checkpoints of projections, which are stored in the database of the read model.
 *
 * A projection has a `live` copy of its tables, and a `next` copy during a rebuild. Each copy has its own checkpoint and
 * generation. A checkpoint advances by compare-and-set on generation and position, which fences stale processes. Transactions
 * that need both rows lock `live` first.
 *
 * `holdfast_projection_source` names the aggregates of a copy. The cursor of a single aggregate is in the checkpoint's own
 * row. With several, that row has the sum of their positions.
 *
 * A *cursor* is the position and id of the last command that a copy has passed. A *generation* numbers the copies of a
 * projection. During a rebuild for version 2, `holdfast_projection` may have these rows:
 *
 * | projection | role | generation | version | tables | position |
 * | --- | --- | --- | --- | --- | --- |
 * | PATH | live | 1 | 1 | totals | 900 |
 * | PATH | next | 2 | 2 | totals_rebuild2 | 350 |
 * | rebuild of PATH | signature | 2 | 0 | | |
 *
 * The last row is a `Note`: other facts about a projection share the table, under names that are not its own.
 */

import type {
  PartAnswer,
  PartStatement,
  PartTables,
  PartValue,
  SqlDialect,
  TransactionPart,
} from '../../../../core/ports/transaction.ts'
import type { SqlSchema } from '../../../../core/runtime/migrations/sql-schema.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import type { Cursor } from '../event-store.ts'
import type { CrashMark } from './crash-guard.ts'
import { statements as mysqlBaseline } from './migrations/001-baseline-projection.mysql.sql'
import { statements as postgresBaseline } from './migrations/001-baseline-projection.postgres.sql'
import { statements as sqliteBaseline } from './migrations/001-baseline-projection.sqlite.sql'
import { statements as mysqlSources } from './migrations/002-sources-and-parking.mysql.sql'
import { statements as postgresSources } from './migrations/002-sources-and-parking.postgres.sql'
import { statements as sqliteSources } from './migrations/002-sources-and-parking.sqlite.sql'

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
  readonly aggregates: readonly string[]
}

/**
 * The values of the column `paused`. A rebuild that has nearly caught up pauses the live copy. The last two phases exist
 * only on MySQL, where DDL is not part of a transaction.
 */
const phases = ['active', 'paused', 'creating', 'swapping'] as const
export type Phase = (typeof phases)[number]

export type Cursors = ReadonlyMap<string, Cursor>
export type Rows = PartAnswer['rows']

export interface Checkpoint extends Cursor {
  readonly role: 'live' | 'next'
  readonly generation: number
  readonly version: number
  readonly phase: Phase
  /** It lacks commands of a parked key. The version is then stored as a negative number. */
  readonly hasGaps: boolean
  readonly tables: readonly string[]
  /** By aggregate. Empty as read from a copy that 0.5 has created. */
  readonly cursors: Cursors
}

export interface Checkpoints {
  readonly live: Checkpoint
  readonly next: Checkpoint | undefined
}

export const projectionTables: PartTables = {
  postgres: [...postgresBaseline, ...postgresSources],
  sqlite: [...sqliteBaseline, ...sqliteSources],
  mysql: [...mysqlBaseline, ...mysqlSources],
}

export const projectionSchema: SqlSchema = {
  name: 'projection',
  baseline: { postgres: postgresBaseline, sqlite: sqliteBaseline, mysql: mysqlBaseline },
  migrations: [
    {
      name: 'sources-and-parking',
      postgres: postgresSources,
      sqlite: sqliteSources,
      mysql: mysqlSources,
    },
  ],
}

export const selectCheckpoints = `SELECT p.*, s.aggregate, s.position AS reached, s.id AS command
  FROM holdfast_projection p LEFT JOIN holdfast_projection_source s
    ON s.projection = p.projection AND s.generation = p.generation WHERE p.projection = ?`

/** The version of a live copy whose checkpoint `holdfast move` has copied without its tables. Every version rebuilds it. */
export const unbuilt = 0

export const origin: Cursor = { position: 0, id: '' }

export const sql = (text: string, ...values: PartValue[]): PartStatement => ({ text, values })

/** @param rest what follows `INSERT INTO`. */
export const insertIfAbsent = (dialect: SqlDialect, rest: string): string =>
  dialect === 'mysql' ? `INSERT IGNORE INTO ${rest}` : `INSERT INTO ${rest} ON CONFLICT DO NOTHING`

export const tablesOf = (row: Rows[number] | undefined): readonly string[] =>
  textOf(row?.tables ?? '')
    .split(',')
    .filter((name) => name !== '')

const toCursor = (position: unknown, id: unknown): Cursor => ({
  position: Number(position),
  id: textOf(id),
})

export function findCheckpoint(rows: Rows, role: Checkpoint['role']): Checkpoint | undefined {
  const found = rows.filter((row) => row.role === role)
  const [row] = found
  if (row === undefined) return undefined
  const own = toCursor(row.position, row.id)
  const cursors = found
    .filter(({ aggregate }) => aggregate !== null)
    .map(({ aggregate, reached, command }): [string, Cursor] => [
      textOf(aggregate),
      found.length === 1 ? own : toCursor(reached, command),
    ])
  return {
    ...own,
    role,
    generation: Number(row.generation),
    version: Math.abs(Number(row.version)),
    phase: phases[Number(row.paused)] ?? 'active',
    hasGaps: Number(row.version) < 0,
    tables: tablesOf(row),
    cursors: new Map(cursors),
  }
}

/** Whether the copy has this version and reads these aggregates. A copy of 0.5 names none, and reads exactly one. */
export const isOwn = (model: ModelDefinition, { version, cursors }: Checkpoint): boolean =>
  version === model.version &&
  (cursors.size || 1) === model.aggregates.length &&
  [...cursors.keys()].every((name) => model.aggregates.includes(name))

/** Also derives the position of the checkpoint. Cursors only advance, so their sum changes whenever one of them does. */
export function withCursors(checkpoint: Checkpoint, cursors: Cursors): Checkpoint {
  const all = [...cursors.values()]
  const position = all.reduce((sum, cursor) => sum + cursor.position, 0)
  return { ...checkpoint, cursors, position, id: all.length === 1 ? (all[0]?.id ?? '') : '' }
}

export function tableNames(
  { tables }: ModelDefinition,
  { role, generation }: Pick<Checkpoint, 'role' | 'generation'>,
): Readonly<Record<string, string>> {
  const suffix = role === 'live' ? '' : `_rebuild${generation}`
  return Object.fromEntries(Object.keys(tables).map((name) => [name, name + suffix]))
}

/** Truncates the name to fit the 63 bytes that Postgres allows. */
export function withRebuildSuffix(name: string, generation: number): string {
  const suffix = `_rebuild${generation}`
  const letters = [...name]
  while (new TextEncoder().encode(letters.join('')).length > 63 - suffix.length) letters.pop()
  return letters.join('') + suffix
}

export const withoutRebuildSuffix = (name: unknown): string =>
  textOf(name).replace(/_rebuild\d+/g, '')

/** A row that is not a checkpoint. Under a name of its own, no statement about the copies touches it. */
export interface Note {
  readonly name: string
  readonly role: string
  readonly generation?: number
  readonly tables?: readonly string[]
  readonly id?: string
}

export const insertNote = (dialect: SqlDialect, note: Note): PartStatement =>
  sql(
    insertIfAbsent(
      dialect,
      'holdfast_projection (projection, role, generation, version, tables, id) VALUES (?, ?, ?, 0, ?, ?)',
    ),
    note.name,
    note.role,
    note.generation ?? 0,
    note.tables?.join() ?? '',
    note.id ?? '',
  )

export const deleteRow = (name: string, role: string): PartStatement =>
  sql('DELETE FROM holdfast_projection WHERE projection = ? AND role = ?', name, role)

export const crashMarkName = ({ path, version }: ModelDefinition): string =>
  `crashes of version ${version} of ${path}`

export function* writeCrashMark(
  model: ModelDefinition,
  mark: CrashMark | undefined,
): TransactionPart<void> {
  const name = crashMarkName(model)
  const role = 'crashes'
  yield deleteRow(name, role)
  if (mark === undefined) return
  yield insertNote(model.dialect, { name, role, generation: mark.crashes, id: mark.suspect })
}

/** Stops a copy until this transaction ends. @returns the rows of both. */
export function* lockCopy(
  { path }: ModelDefinition,
  role: Checkpoint['role'],
): TransactionPart<Rows> {
  yield sql('UPDATE holdfast_projection SET id = id WHERE projection = ? AND role = ?', path, role)
  return (yield sql(selectCheckpoints, path)).rows
}

/** Keeps the cursors that exist. */
export function* insertCursors(
  { path, dialect }: ModelDefinition,
  generation: number,
  cursors: Cursors,
): TransactionPart<void> {
  const text = insertIfAbsent(
    dialect,
    'holdfast_projection_source (projection, generation, aggregate, position, id) VALUES (?, ?, ?, ?, ?)',
  )
  for (const [aggregate, { position, id }] of cursors)
    yield sql(text, path, generation, aggregate, position, id)
}

/**
 * The generation under which the *dormant* cursors are stored: those of aggregates that the live copy does not read, because a
 * version has removed them or a rebuild is adding them. A rebuild replays such an aggregate up to this cursor without sending
 * jobs or messages. The later commands are applied as new ones after the swap.
 */
export const dormant = 0

export function* readDormantCursors({ path }: ModelDefinition): TransactionPart<Cursors> {
  const text = 'SELECT * FROM holdfast_projection_source WHERE projection = ? AND generation = ?'
  const { rows } = yield sql(text, path, dormant)
  return new Map(rows.map((row) => [textOf(row.aggregate), toCursor(row.position, row.id)]))
}

/**
 * Moves the cursor of one aggregate, and ends a pause that the caller has seen.
 * @returns `undefined` if the checkpoint has changed since the caller read it, also by a new pause or a swap.
 */
export function* advance(
  { path }: ModelDefinition,
  checkpoint: Checkpoint,
  aggregate: string,
  { position, id }: Cursor,
): TransactionPart<Checkpoint | undefined> {
  const { generation, cursors } = checkpoint
  const moved = withCursors(checkpoint, new Map(cursors).set(aggregate, { position, id }))
  const { changed } = yield sql(
    `UPDATE holdfast_projection SET position = ?, id = ?, paused = 0
      WHERE projection = ? AND role = ? AND generation = ? AND paused = ? AND position = ?`,
    moved.position,
    moved.id,
    path,
    checkpoint.role,
    generation,
    Number(checkpoint.phase === 'paused'),
    checkpoint.position,
  )
  if (changed !== 1) return undefined
  if (cursors.size > 1) {
    const text = `UPDATE holdfast_projection_source SET position = ?, id = ?
      WHERE projection = ? AND generation = ? AND aggregate = ?`
    yield sql(text, position, id, path, generation, aggregate)
  }
  return { ...moved, phase: 'active' }
}

/** @returns `false` if the copy was not in the phase `from`. */
export function* changePhase(
  { path }: ModelDefinition,
  { role, generation }: Pick<Checkpoint, 'role' | 'generation'>,
  from: Phase,
  to: Phase,
): TransactionPart<boolean> {
  const text = `UPDATE holdfast_projection SET paused = ?
    WHERE projection = ? AND role = ? AND generation = ? AND paused = ?`
  const values = [phases.indexOf(to), path, role, generation, phases.indexOf(from)]
  return (yield sql(text, ...values)).changed === 1
}

/** @returns `false` if there is such a copy already. */
export function* insertCheckpoint(
  model: ModelDefinition,
  copy: Pick<Checkpoint, 'role' | 'generation'>,
  phase: Phase,
): TransactionPart<boolean> {
  const { changed } = yield sql(
    insertIfAbsent(
      model.dialect,
      'holdfast_projection (projection, role, generation, version, tables, paused) VALUES (?, ?, ?, ?, ?, ?)',
    ),
    model.path,
    copy.role,
    copy.generation,
    model.version,
    Object.values(tableNames(model, copy)).join(),
    phases.indexOf(phase),
  )
  if (changed === 0) return false
  // Rows remain if 0.5 has discarded a copy, or an operator has deleted a checkpoint.
  for (const table of ['source', 'parked']) {
    const text = `DELETE FROM holdfast_projection_${table} WHERE projection = ? AND generation >= ?`
    yield sql(text, model.path, copy.generation)
  }
  const cursors = new Map(model.aggregates.map((name) => [name, origin]))
  yield* insertCursors(model, copy.generation, cursors)
  return true
}
