/**
 * The checkpoints of projections. Without one, a projection in the target would take all events for new, and send their jobs
 * and messages again.
 *
 * A move cannot copy the tables of a read model, so one with `tables` arrives as `unbuilt`. A projection may write into another
 * database than that of its events, so the target can have the current checkpoint already: the one that is further stays.
 *
 * Terms (the tables are described in `checkpoint-table.ts`):
 * - A cursor is the position and id of the last command of one aggregate that a projection has applied. A checkpoint has a cursor
 *   for each aggregate, and its own position is their sum.
 * - A copy is a set of the read model's tables with its checkpoint: `live`, or `next` during a rebuild. Only `live` is moved. Its
 *   generation is the number that ties it to its rows of cursors (`source`) and of parked keys.
 * - An offset is what the move has added to all positions of an aggregate (see `events.ts`). With an offset of 100, the cursor
 *   (7, "c") becomes (107, "c"). Position 0 means that nothing was applied, and stays 0.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import {
  type Checkpoint,
  dormant,
  findCheckpoint,
  insertNote,
  selectCheckpoints,
  unbuilt,
  withCursors,
} from '../../../features/events/event-sourcing/projection/checkpoint-table.ts'
import { listPaths, type Row } from '../transactional-work.ts'
import { hasCursor, shift } from './events.ts'
import { type Databases, query } from './history.ts'

/** By the path of each aggregate whose positions differ in the target. */
export type Offsets = ReadonlyMap<string, number>

export const listProjections = (
  database: DatabaseStore,
  namespace: string,
  condition = 'true',
): Promise<readonly string[]> =>
  listPaths(
    database,
    namespace,
    'holdfast_projection',
    'projection',
    `WHERE role = 'live' AND ${condition}`,
  )

/** Reads a projection's cursors or parked keys. A database that release 0.5 has written lacks both tables. */
async function readRows(
  database: DatabaseStore,
  table: 'source' | 'parked',
  path: string,
): Promise<readonly Row[]> {
  const name = `holdfast_projection_${table}`
  if (!(await hasTable(database, name))) return []
  return query(database, `SELECT * FROM ${name} WHERE projection = ?`, path)
}

async function readCopies(database: DatabaseStore, path: string): Promise<readonly Checkpoint[]> {
  const text = (await hasTable(database, 'holdfast_projection_source'))
    ? selectCheckpoints
    : 'SELECT p.*, NULL AS aggregate FROM holdfast_projection p WHERE projection = ?'
  const rows = await query(database, text, path)
  return (['live', 'next'] as const).flatMap((role) => findCheckpoint(rows, role) ?? [])
}

/**
 * Adds the offsets to checkpoints that were in the target before the move, because their projections wrote there while they read
 * the events of the source. A cursor is shifted only if its command is at that position in the source and not in the target. A
 * shifted cursor no longer meets this condition, so a repeat is safe.
 */
export async function shiftProjections(
  { namespace, from, to }: Databases,
  offsets: Offsets,
): Promise<void> {
  if (offsets.size === 0) return
  for (const path of await listProjections(to, namespace)) {
    for (const copy of await readCopies(to, path)) {
      const cursors = new Map(copy.cursors)
      for (const [name, cursor] of copy.cursors) {
        const aggregate = `${namespace}/${name}`
        const offset = offsets.get(aggregate)
        if (offset === undefined || (await hasCursor(to, aggregate, cursor))) continue
        if (!(await hasCursor(from, aggregate, cursor))) continue
        const position = cursor.position + offset
        cursors.set(name, { ...cursor, position })
        const text = `UPDATE holdfast_projection_source SET position = ?
          WHERE projection = ? AND generation = ? AND aggregate = ?`
        await query(to, text, position, path, copy.generation, name)
      }
      // The sum is written even if no cursor was shifted now, because a crash may have come between the two updates.
      if (cursors.size === 0) continue
      const text = 'UPDATE holdfast_projection SET position = ? WHERE projection = ? AND role = ?'
      await query(to, text, withCursors(copy, cursors).position, path, copy.role)
    }
  }
}

/**
 * Replaces the target's checkpoint with that of the source, unless it is current. The statements share no transaction. The row
 * `live` is deleted first and written last, so a repeat after a crash finds no checkpoint and starts again.
 */
export async function copyProjection(
  { namespace, from, to }: Databases,
  path: string,
  offsets: Offsets,
): Promise<void> {
  const shifted = (aggregate: string, position: number): number =>
    shift(position, offsets.get(`${namespace}/${aggregate}`) ?? 0)
  const [stored] = (await readCopies(from, path)) as readonly [Checkpoint]
  const cursors = [...stored.cursors].map(
    ([name, { position, id }]) => [name, { position: shifted(name, position), id }] as const,
  )
  const live = cursors.length === 0 ? stored : withCursors(stored, new Map(cursors))
  const old = await readCopies(to, path)
  if (old[0]?.role === 'live' && (await isCurrent({ namespace, from, to }, old[0], live))) return

  // The generation fences stale processes, so it must not fall below one that the target has used.
  const generation = Math.max(live.generation, ...old.map((copy) => copy.generation))
  const insert = (table: string, row: Readonly<Record<string, string | number>>) =>
    query(
      to,
      `INSERT INTO ${table} (projection, ${Object.keys(row)}) VALUES (?, ${Object.keys(row).map(() => '?')})`,
      path,
      ...Object.values(row),
    )
  const copies = "holdfast_projection WHERE role IN ('live', 'next') AND"
  for (const rows of [
    copies,
    'holdfast_projection_source WHERE',
    'holdfast_projection_parked WHERE',
  ])
    await query(to, `DELETE FROM ${rows} projection = ?`, path)
  for (const [aggregate, cursor] of live.cursors)
    await insert('holdfast_projection_source', { generation, aggregate, ...cursor })
  // The generation `dormant` holds the cursors of aggregates that the live copy does not read. They keep that generation.
  for (const row of await readRows(from, 'source', path)) {
    if (Number(row.generation) !== dormant) continue
    const aggregate = textOf(row.aggregate)
    const id = textOf(row.id)
    const position = shifted(aggregate, Number(row.position))
    await insert('holdfast_projection_source', { generation: dormant, aggregate, position, id })
  }
  for (const row of await readRows(from, 'parked', path)) {
    if (Number(row.generation) !== live.generation) continue
    const numbers = ['oldest', 'newest', 'unsent', 'automatic', 'at']
    await insert('holdfast_projection_parked', {
      generation,
      aggregate: textOf(row.aggregate),
      stream: textOf(row.stream),
      ...Object.fromEntries(numbers.map((column) => [column, Number(row[column])])),
    })
  }
  // An alias row leads from the new name of a renamed projection to the path under which its checkpoint is stored.
  const aliases = "SELECT * FROM holdfast_projection WHERE role = 'alias' AND id = ?"
  for (const { projection } of await query(from, aliases, path))
    await to.run(insertNote(to.dialect, { name: textOf(projection), role: 'alias', id: path }))
  const { tables, version, hasGaps, position, id } = live
  await insert('holdfast_projection', {
    role: 'live',
    generation,
    // `unbuilt` makes the projection rebuild its tables. A negative version is the stored form of `hasGaps`.
    version: tables.length > 0 ? unbuilt : version * (hasGaps ? -1 : 1),
    tables: tables.join(),
    position,
    id,
  })
}

/** Whether the target's checkpoint is as far as the source's, in the same history. */
async function isCurrent(
  { namespace, to }: Databases,
  old: Checkpoint,
  live: Checkpoint,
): Promise<boolean> {
  if (old.position < live.position) return false
  // Without events in the target, there is nothing to check the cursors against.
  if (!(await hasTable(to, 'holdfast_event'))) return true
  for (const [name, cursor] of old.cursors)
    if (cursor.position > 0 && !(await hasCursor(to, `${namespace}/${name}`, cursor))) return false
  return true
}
