/**
 * Parked keys. A failing command or an operator can park a key, so that the other keys can go on. The
 * checkpoint passes its commands, and a row for each copy of the tables (`live`, and `next` during a rebuild) records which
 * revisions that copy lacks. The rows of a copy change only while its checkpoint is locked.
 *
 * For example, revision 5 of a key fails in the live copy, and revisions 6 and 7 are skipped behind it. Its row then has
 * `oldest` 5, `newest` 7 and `unsent` 5. Catching up raises `oldest`, and deletes the row once that has passed `newest`.
 *
 * `unsent` keeps jobs and messages from being sent twice. If a rebuild fails on revision 2 of that key, the row has `oldest` 2
 * after the swap, and still `unsent` 5. Revisions 2 to 4 are then applied as a replay, which sends nothing.
 */
import { LimitExceededError } from '../../../../core/errors/errors.ts'
import type { TransactionPart } from '../../../../core/ports/transaction.ts'
import { textOf } from '../../../../core/sql/join/runner.ts'
import { type Checkpoint, type ModelDefinition, type Rows, sql } from './checkpoint-table.ts'

export interface StreamName {
  readonly aggregate: string
  readonly key: string
}

export interface ParkedRow extends StreamName {
  readonly role: Checkpoint['role']
  readonly generation: number
  /** The copy lacks the revisions from `oldest` to `newest`. Both are 0 if it lacks none. */
  readonly oldest: number
  readonly newest: number
  /** The first revision that no live copy has applied, or 0. It is above `oldest` if a rebuild has failed on the key. */
  readonly unsent: number
  /** A failure has parked it, not an operator, so it is retried. */
  readonly isAutomatic: boolean
  readonly atMs: number
}

export const parkedMax = 1_000

export const selectParked = `SELECT k.*, p.role FROM holdfast_projection_parked k JOIN holdfast_projection p
    ON p.projection = k.projection AND p.generation = k.generation AND p.role IN ('live', 'next')
  WHERE k.projection = ? ORDER BY k.at, k.aggregate, k.stream`

export const parseParked = (rows: Rows): readonly ParkedRow[] =>
  rows.map((row) => ({
    role: row.role === 'live' ? 'live' : 'next',
    generation: Number(row.generation),
    aggregate: textOf(row.aggregate),
    key: textOf(row.stream),
    oldest: Number(row.oldest),
    newest: Number(row.newest),
    unsent: Number(row.unsent),
    isAutomatic: Number(row.automatic) === 1,
    atMs: Number(row.at),
  }))

export const findParked = (
  rows: readonly ParkedRow[],
  role: Checkpoint['role'],
  { aggregate, key }: StreamName,
): ParkedRow | undefined =>
  rows.find((row) => row.key === key && row.role === role && row.aggregate === aggregate)

/** The keys that were resumed in the live copy after the next copy had skipped them. A swap waits until they have caught up. */
export const findResumed = (rows: readonly ParkedRow[]): readonly ParkedRow[] =>
  rows.filter((row) => row.role === 'next' && !findParked(rows, 'live', row))

export const lacksRevision = (row: ParkedRow | undefined, revision: number): boolean =>
  row !== undefined && row.oldest > 0 && revision >= row.oldest

export const newParkedRow = (
  { role, generation }: Checkpoint,
  { aggregate, key }: StreamName,
  isAutomatic: boolean,
  atMs: number,
): ParkedRow => ({
  role,
  generation,
  aggregate,
  key,
  oldest: 0,
  newest: 0,
  unsent: 0,
  isAutomatic,
  atMs: Math.round(atMs),
})

export function* readParked({ path }: ModelDefinition): TransactionPart<readonly ParkedRow[]> {
  return parseParked((yield sql(selectParked, path)).rows)
}

export function requireRoom({ path }: ModelDefinition, rows: readonly ParkedRow[]): void {
  if (rows.filter(({ role }) => role === 'live').length < parkedMax) return
  throw new LimitExceededError(`the projection "${path}" already has ${parkedMax} parked keys`)
}

/**
 * Stores the difference between two lists, in which an unchanged row is the same object.
 * @returns whether the copy has gaps afterwards.
 */
export function* writeParked(
  { path }: ModelDefinition,
  copy: Pick<Checkpoint, 'role' | 'generation'>,
  before: readonly ParkedRow[],
  after: readonly ParkedRow[],
): TransactionPart<boolean> {
  const old = new Set(before)
  const kept = new Set(after)
  for (const { generation, aggregate, key } of before.filter((row) => !kept.has(row))) {
    const text = `DELETE FROM holdfast_projection_parked
      WHERE projection = ? AND generation = ? AND aggregate = ? AND stream = ?`
    yield sql(text, path, generation, aggregate, key)
  }
  for (const row of after.filter((row) => !old.has(row))) {
    yield sql(
      `INSERT INTO holdfast_projection_parked
        (projection, generation, aggregate, stream, oldest, newest, unsent, automatic, at)
        VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?)`,
      path,
      row.generation,
      row.aggregate,
      row.key,
      row.oldest,
      row.newest,
      row.unsent,
      Number(row.isAutomatic),
      row.atMs,
    )
  }
  const hasGaps = (rows: readonly ParkedRow[]): boolean =>
    rows.some(({ generation, oldest }) => generation === copy.generation && oldest > 0)
  if (hasGaps(before) !== hasGaps(after)) {
    // The sign of the version stores `Checkpoint.hasGaps`.
    const text = `UPDATE holdfast_projection SET version = ${hasGaps(after) ? '-' : ''}abs(version)
      WHERE projection = ? AND role = ?`
    yield sql(text, path, copy.role)
  }
  return hasGaps(after)
}

export const replaceRow = (
  rows: readonly ParkedRow[],
  old: ParkedRow | undefined,
  row?: ParkedRow,
): readonly ParkedRow[] => [...rows.filter((other) => other !== old), ...(row ? [row] : [])]
