/**
 * Restores a backup into a new cluster. Each piece of its text is committed as a command and loaded beside the state, and a
 * final command puts the result in place on all members.
 *
 * The old cluster may have issued tokens, incarnations and versions after the backup, so the counter jumps far ahead to keep
 * fencing safe. The clock continues from the later of the two times. Client sessions are not restored.
 *
 * These rules are part of the format, because all members must apply a log alike: a malformed piece fails only
 * the final command, and a snapshot holds a pending restore as equivalent text in the same number of pieces.
 *
 * The commands are `restore.begin`, `restore.piece` with the numbers 0, 1, 2 and so on, and `restore.end`. Pieces are cut
 * anywhere, also inside a line. A member loads each piece at once and does not keep its text, which would double the memory. So
 * if the member takes a snapshot after three pieces, `equivalentText` writes out again what it has loaded, and `cutInto` cuts
 * that into three pieces. A member that starts from the snapshot adds them to a new `pendingRestore`, and then expects piece 3
 * like all the others.
 */
import { CorruptDataError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import { toMarkedJson } from '../connection/marked-json.ts'
import { keyspaceLines, type Line, snapshotFormat } from './snapshot.ts'
import { type KeyspaceFactory, type LoadedState, snapshotLoader } from './snapshot-loader.ts'
import type { MachineState, PendingRestore } from './state.ts'

/** More than a cluster gives out between a backup and its loss. */
const counterJump: bigint = 2n ** 40n

type RestoreCall = (
  state: MachineState,
  createKeyspace: KeyspaceFactory,
  ...values: never[]
) => unknown

export const restoreCalls: Readonly<Record<string, RestoreCall>> = {
  'restore.begin': (state, createKeyspace, id: string) => {
    requireEmpty(state)
    state.restoring = pendingRestore(id, createKeyspace)
  },
  'restore.piece': (state, _, id: string, at: number, text: string) => {
    const restoring = requireRestore(state, id)
    if (at !== restoring.pieces()) throw pieceOrderError(at, restoring.pieces())
    restoring.add(String(text))
  },
  'restore.end': (state, _, id: string) => {
    requireEmpty(state)
    const { machine, keyspaces } = requireRestore(state, id).end()
    state.restoring = undefined
    state.timeMs = Math.max(state.timeMs, machine.timeMs)
    const last = machine.lastNumber > state.lastNumber ? machine.lastNumber : state.lastNumber
    state.lastNumber = last + counterJump
    for (const [name, space] of keyspaces) state.keyspaces.set(name, space)
    return keyspaces.size
  },
}

/** Clients recognize a repeated piece by this message, so it must not change. */
export function pieceOrderError(at: number, pieces: number): InvalidArgumentError {
  return new InvalidArgumentError(`piece ${at} after ${pieces}`)
}

export function pendingRestore(id: string, createKeyspace: KeyspaceFactory): PendingRestore {
  let loader = snapshotLoader(createKeyspace)
  /** The first error. Later pieces are counted but not loaded, and `end` throws it. */
  let failure: unknown
  let pieces = 0
  /** The length of the longest piece so far, which is the size of the pieces in a snapshot. */
  let pieceChars = 1
  return {
    id,
    pieces: () => pieces,
    add(text) {
      pieces += 1
      pieceChars = Math.max(pieceChars, text.length)
      try {
        if (failure === undefined) loader.add(text)
      } catch (error) {
        failure = error
      }
    },
    end() {
      if (failure !== undefined) throw failure
      // `loader.end()` would take an incomplete last line for a whole one, and the loader is unusable after an error. So it is
      // called only if the `end` line has arrived, with or without its line break. Otherwise more pieces may still follow.
      if (!loader.loaded.ended && !/^\["end",\d+\]$/.test(loader.loaded.rest)) throw incomplete()
      return { machine: loader.end(), keyspaces: loader.loaded.keyspaces }
    },
    abandon() {
      failure ??= notEmptyError()
      if (loader.loaded.lines > 0) loader = snapshotLoader(createKeyspace)
    },
    sizeBytes() {
      let bytes = loader.loaded.rest.length
      for (const space of loader.loaded.keyspaces.values()) bytes += space.sizeBytes()
      return bytes
    },
    texts: () => cutInto(equivalentText(loader.loaded), pieces, pieceChars),
  }
}

/**
 * Text that leads a new loader to the same state: the same tables, current space, count of lines and incomplete last line. The
 * tables are captured within the call, so later pieces do not affect the text.
 */
function equivalentText(loaded: Readonly<LoadedState>): Iterable<string> {
  const { machine, space, lines, ended, rest } = loaded
  // The next piece may continue with records of the current space, so that space must be the last one in the text.
  const keyspaces = [...loaded.keyspaces].map(([name, keyspace], at) =>
    keyspaceLines(name, keyspace, at === loaded.keyspaces.size - 1 ? space : undefined),
  )
  function* content(): Generator<Line> {
    if (lines > 0) yield ['holdfast-cluster', snapshotFormat]
    if (machine !== undefined) yield ['machine', machine]
    for (const keyspace of keyspaces) yield* keyspace()
  }
  function* text(): Generator<string> {
    const beforeEnd = ended ? lines - 1 : lines
    let count = 0
    for (const line of content()) {
      count += 1
      yield `${toMarkedJson(line)}\n`
    }
    // The `end` line states the number of lines before it, including those that a restore ignores, such as client sessions.
    // Each of those is replaced by a filler line that is ignored too.
    for (; count < beforeEnd; count += 1) yield '["restoring",""]\n'
    yield ended ? `["end",${beforeEnd}]\n${rest}` : rest
  }
  return text()
}

/** Yields exactly `count` pieces, of which all but the last have at most `chars` characters. */
function* cutInto(texts: Iterable<string>, count: number, chars: number): Generator<string> {
  let left = count
  let pending = ''
  for (const text of texts) {
    pending += text
    for (; left > 1 && pending.length >= chars; left -= 1) {
      yield pending.slice(0, chars)
      pending = pending.slice(chars)
    }
  }
  for (; left > 0; left -= 1) {
    yield pending
    pending = ''
  }
}

function incomplete(): CorruptDataError {
  return new CorruptDataError('a backup without its end')
}

function notEmptyError(): InvalidArgumentError {
  return new InvalidArgumentError(
    'only a cluster in which nothing was written takes a backup; start members with new folders, and keep clients away until the restore has ended',
  )
}

function requireEmpty({ keyspaces }: MachineState): void {
  if (keyspaces.size > 0) throw notEmptyError()
}

function requireRestore({ restoring }: MachineState, id: string): PendingRestore {
  if (restoring?.id === id) return restoring
  throw new InvalidArgumentError('this restore was not begun, or another one was')
}
