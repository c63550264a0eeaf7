/**
 * The text format of snapshots and backups. Each line is a JSON array of a tag and a value. The first line names the format,
 * and the last one counts the lines.
 *
 * Taking a snapshot copies no rows, because the tables use copy-on-write.
 */
import { CorruptDataError } from '../../../core/errors/errors.ts'
import type { RegistryEntry } from '../../../core/ports/registry.ts'
import type { SessionPicture } from '../../../core/protocols/sessions/sessions.ts'
import { parseMarkedJson, toMarkedJson } from '../connection/marked-json.ts'
import type { Keyspace } from './keyspace.ts'
import type { LeaseRow } from './lease-table.ts'
import type { AdditionRow, RecordRow } from './record-table.ts'
import type { SessionRow } from './registry-table.ts'
import type { MachineHeader, MachineState } from './state.ts'

/** Version 0.1 wrote 1. */
export const snapshotFormat: number = 2
const chunkBytesMax: number = 262_144
/** Lines are gathered until they have this many characters. */
const textChars = 65_536

export type Line =
  | readonly ['holdfast-cluster', number]
  | readonly ['machine', MachineHeader]
  | readonly ['client', SessionPicture<string>]
  | readonly ['restoring', string]
  | readonly ['restoring-text', string]
  /** What follows belongs to it. */
  | readonly ['keyspace', string]
  | readonly ['lease', LeaseRow]
  | readonly ['session', SessionRow]
  | readonly ['entry', RegistryEntry]
  /** What follows belongs to it. */
  | readonly ['space', string]
  | readonly ['record', RecordRow]
  | readonly ['addition', AdditionRow]
  | readonly ['end', number]

/** Returns the state at the time of this call, even if the result is read later. */
export function snapshotTexts(state: Readonly<MachineState>): Iterable<string> {
  const { clusterId, timeMs, wallOffsetMs, lastNumber, clockTerm } = state
  const { sessions, keyspaces, restoring } = state
  const endpoints = [...state.doors].sort()
  const machine = { clusterId, timeMs, wallOffsetMs, lastNumber, clockTerm, doors: endpoints }
  const clients = sessions.picture()
  const restoringTexts = restoring?.texts() ?? []
  const spaces = [...keyspaces.from('')].map(([name, space]) => keyspaceLines(name, space))
  return encodeLines(function* lines(): Generator<Line> {
    yield ['holdfast-cluster', snapshotFormat]
    yield ['machine', machine]
    for (const client of clients) yield ['client', client]
    if (restoring !== undefined) yield ['restoring', restoring.id]
    for (const text of restoringTexts) yield ['restoring-text', text]
    for (const spaceLines of spaces) yield* spaceLines()
  })
}

/** @param lastSpace A space whose lines must come last, even if it is empty. */
export function keyspaceLines(
  name: string,
  keyspace: Keyspace,
  lastSpace?: string,
): () => Generator<Line> {
  const leases = keyspace.leases.snapshot()
  const { sessions, entries } = keyspace.registry.snapshot()
  const all = keyspace.records.snapshot()
  const spaces = all.filter(({ space }) => space !== lastSpace)
  if (lastSpace !== undefined) {
    const empty = { space: lastSpace, rows: [], additions: [] }
    spaces.push(all.find(({ space }) => space === lastSpace) ?? empty)
  }
  return function* lines() {
    yield ['keyspace', name]
    for (const row of leases) yield ['lease', row]
    for (const session of sessions) yield ['session', session]
    for (const entry of entries) yield ['entry', entry]
    for (const { space, rows, additions } of spaces) {
      yield ['space', space]
      for (const row of rows) yield ['record', row]
      for (const addition of additions) yield ['addition', addition]
    }
  }
}

export function* encodeLines(lines: () => Iterable<unknown>): Generator<string, void, undefined> {
  let text = ''
  let count = 0
  for (const line of lines()) {
    text += `${toMarkedJson(line)}\n`
    count += 1
    if (text.length < textChars) continue
    yield text
    text = ''
  }
  yield `${text}${toMarkedJson(['end', count])}\n`
}

/** Returns the snapshot in chunks of at most `chunkBytesMax`. */
export function snapshotChunks(state: Readonly<MachineState>): Iterable<Uint8Array> {
  return encodeChunks(snapshotTexts(state))
}

export function* encodeChunks(texts: Iterable<string>): Generator<Uint8Array> {
  const encoder = new TextEncoder()
  for (const text of texts) {
    const bytes = encoder.encode(text)
    for (let at = 0; at < bytes.length; at += chunkBytesMax) {
      yield bytes.subarray(at, at + chunkBytesMax)
    }
  }
}

export function* decodeChunks(chunks: readonly Uint8Array[]): Generator<string> {
  const decoder = new TextDecoder('utf-8', { fatal: true })
  for (const chunk of chunks) yield decoder.decode(chunk, { stream: true })
  yield decoder.decode()
}

export function parseLine(text: string): Line {
  try {
    return parseMarkedJson(text) as Line
  } catch (cause) {
    throw new CorruptDataError(
      `a snapshot with a line of ${text.length} characters that cannot be read`,
      {
        cause,
      },
    )
  }
}

export function* splitLines(texts: Iterable<string>): Generator<string, void, undefined> {
  let rest = ''
  for (const text of texts) {
    const lines = (rest + text).split('\n')
    rest = lines.pop() ?? ''
    yield* lines
  }
  if (rest !== '') yield rest
}
