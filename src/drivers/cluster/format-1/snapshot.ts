/**
 * Snapshots of format 1. They are also written, because a member may take a snapshot while it replays the log of 0.1.
 */

import { CorruptDataError } from '../../../core/errors/errors.ts'
import type { SessionPicture } from '../../../core/protocols/sessions/sessions.ts'
import { encodeLines, parseLine, splitLines } from '../state-machine/snapshot.ts'
import type { State } from './contract.ts'
import { keyspace } from './keyspace.ts'
import type { LeaseRow } from './lease-table.ts'
import type { CounterRow, RecordRow } from './record-table.ts'

interface StoredLease extends Omit<LeaseRow, 'line' | 'endsMs'> {
  readonly endsMs?: number
  readonly line: readonly (readonly [attemptId: string, endsMs: number])[]
}

interface Machine extends Pick<State, 'clusterId' | 'timeMs' | 'clockTerm'> {
  readonly doors: readonly (readonly [id: string, address: string])[]
}

type Line =
  | readonly ['holdfast-cluster' | 'end', number]
  | readonly ['machine', Machine]
  | readonly ['client', SessionPicture<string>]
  | readonly ['restoring' | 'restoring-text' | 'space', string]
  | readonly ['keyspace', { readonly name: string; readonly writes: bigint }]
  | readonly ['lease', StoredLease]
  | readonly ['record', RecordRow]
  | readonly ['counter', CounterRow]

export const firstLine = '["holdfast-cluster",1]\n'

/** The state as of this call, however late the texts are read. */
export function snapshotTexts(state: State): Iterable<string> {
  const { clusterId, timeMs, clockTerm, restoring } = state
  const machine = { clusterId, timeMs, clockTerm, doors: [...state.doors].sort() }
  const clients = state.sessions.picture()
  const keyspaces = [...state.keyspaces.from('')].map(([name, { writes, leases, records }]) => {
    return { name, writes, leases: leases.picture(), spaces: records.picture().spaces }
  })
  return encodeLines(function* lines(): Generator<Line> {
    yield ['holdfast-cluster', 1]
    yield ['machine', machine]
    for (const client of clients) yield ['client', client]
    if (restoring !== undefined) yield ['restoring', restoring.id]
    for (const text of restoring?.texts ?? []) yield ['restoring-text', text]
    for (const { name, writes, leases, spaces } of keyspaces) {
      yield ['keyspace', { name, writes }]
      for (const { line, endsMs, ...row } of leases) {
        yield [
          'lease',
          { ...row, ...(row.attemptId === undefined ? {} : { endsMs }), line: [...line] },
        ]
      }
      for (const { space, rows, sums } of spaces) {
        yield ['space', space]
        for (const row of rows) yield ['record', row]
        for (const counter of sums) yield ['counter', counter]
      }
    }
  })
}

/** Fills an empty state. Lines of the registry are skipped. @throws {CorruptDataError} */
export function loadText(state: State, texts: Iterable<string>): void {
  const clients: SessionPicture<string>[] = []
  // A line belongs to the latest `keyspace` and `space` line before it. Records are loaded at the end, when all have been read.
  const loads: (() => void)[] = []
  let current = keyspace()
  let spaces: { space: string; rows: RecordRow[]; sums: CounterRow[] }[] = []
  let count = 0
  let isWhole = false
  for (const text of splitLines(texts)) {
    const [word, value] = parseLine(text) as unknown as Line
    // The last line must be `end`, with the number of lines before it.
    isWhole = word === 'end' && value === count
    count += 1
    if (word === 'machine') {
      const { doors: endpoints, ...machine } = value
      Object.assign(state, machine)
      for (const [id, address] of endpoints) state.doors.set(id, address)
    } else if (word === 'client') clients.push(value)
    else if (word === 'restoring') state.restoring = { id: value, texts: [] }
    else if (word === 'restoring-text' && state.restoring !== undefined) {
      state.restoring = { ...state.restoring, texts: [...state.restoring.texts, value] }
    } else if (word === 'keyspace') {
      const space: typeof current = keyspace()
      const own: typeof spaces = []
      space.writes = value.writes
      state.keyspaces.set(value.name, space)
      loads.push(() => space.records.load({ spaces: own }))
      current = space
      spaces = own
    } else if (word === 'lease') {
      const { line, endsMs = Number.NEGATIVE_INFINITY, ...row } = value
      current.leases.load({ ...row, endsMs, line: new Map(line) })
    } else if (word === 'space') spaces.push({ space: value, rows: [], sums: [] })
    else if (word === 'record') spaces.at(-1)?.rows.push(value)
    else if (word === 'counter') spaces.at(-1)?.sums.push(value)
  }
  if (!isWhole) throw new CorruptDataError('a snapshot of Holdfast 0.1 is incomplete')
  state.sessions.restore(clients)
  for (const load of loads) load()
}
