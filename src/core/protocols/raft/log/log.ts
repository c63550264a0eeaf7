/**
 * The log in memory. `taken` is the last index handed to the host for writing, and `durable` the last one that it has
 * confirmed.
 *
 * Truncation rewinds both, and all writes in flight. An entry that is appended again must be written again, so the
 * confirmation of its old write must not count.
 */
import type { Entry, SnapshotMark } from './entry.ts'

export interface Log {
  /** The last compacted entry, just before `entries[0]`. */
  baseIndex: number
  baseTerm: number
  readonly entries: Entry[]
  /** The newest snapshot; at least `baseIndex`. */
  snapshot: SnapshotMark
  durable: number
  taken: number
  /** The tail was cut since the last write was handed out. */
  cutDue: boolean
  /** How often the tail was cut, for checkers and diagnostics. */
  cuts: number
  readonly writes: PendingWrite[]
}

export interface PendingWrite {
  readonly ticket: number
  /** The last index of this write that is still in the log. */
  lastIndex: number
}

export function lastIndexOf(log: Log): number {
  return log.baseIndex + log.entries.length
}

export function lastTermOf(log: Log): number {
  return log.entries[log.entries.length - 1]?.term ?? log.baseTerm
}

/** `undefined` for what is not there: before the base, or past the end. */
export function termAt(log: Log, index: number): number | undefined {
  if (index === log.baseIndex) return log.baseTerm
  if (index === log.snapshot.index) return log.snapshot.term
  return log.entries[index - log.baseIndex - 1]?.term
}

export function entryAt(log: Log, index: number): Entry | undefined {
  return log.entries[index - log.baseIndex - 1]
}

/** Entries of `from` to `to`, both included. */
export function entriesBetween(log: Log, from: number, to: number): Entry[] {
  return log.entries.slice(Math.max(0, from - log.baseIndex - 1), to - log.baseIndex)
}

/** Forgets the entries from `index` on, here and in what is on its way to the disk. */
export function truncateLog(log: Log, index: number): void {
  log.entries.length = index - log.baseIndex - 1
  rewindWrites(log, index - 1)
  log.cutDue = true
  log.cuts += 1
}

/** Nothing beyond `index` counts as written any more. */
function rewindWrites(log: Log, index: number): void {
  log.taken = Math.min(log.taken, index)
  log.durable = Math.min(log.durable, index)
  for (const write of log.writes) write.lastIndex = Math.min(write.lastIndex, index)
}

/** All writes up to `writeSequence` are on the disk. */
export function confirmWrites(log: Log, writeSequence: number): void {
  let count = 0
  for (const write of log.writes) {
    if (write.ticket > writeSequence) break
    log.durable = Math.max(log.durable, write.lastIndex)
    count += 1
  }
  log.writes.splice(0, count)
}

/**
 * Finds the largest index up to `index` whose term is at most `term`. Terms never decrease along a log, which allows a binary
 * search.
 */
export function lastPossibleMatch(log: Log, index: number, term: number): number {
  let low = log.baseIndex
  let high = Math.min(index, lastIndexOf(log))
  if (high < low) return high
  while (low < high) {
    const middle = (low + high + 1) >> 1
    if ((termAt(log, middle) ?? 0) <= term) low = middle
    else high = middle - 1
  }
  return low
}

/** Forgets entries before `keepFrom`; they are in the snapshot. */
export function compactBefore(log: Log, keepFrom: number): void {
  if (keepFrom <= log.baseIndex + 1) return
  const baseTerm = termAt(log, keepFrom - 1)
  if (baseTerm === undefined) return
  log.entries.splice(0, keepFrom - 1 - log.baseIndex)
  log.baseIndex = keepFrom - 1
  log.baseTerm = baseTerm
}

/** The whole log is void; a snapshot stands in its place. */
export function resetTo(log: Log, mark: SnapshotMark): void {
  log.entries.length = 0
  rewindWrites(log, 0)
  log.baseIndex = mark.index
  log.baseTerm = mark.term
  log.snapshot = mark
  log.durable = mark.index
  log.taken = mark.index
  log.cutDue = false
  log.cuts += 1
}

/** Counted for each entry besides its command, so that empty commands have a limit, too. */
const entryOverheadBytes = 24

export function entryBytes(entry: Entry): number {
  if (entry.kind === 'command') return entry.data.length + entryOverheadBytes
  if (entry.kind === 'empty') return entryOverheadBytes
  const { voters, outgoing, learners, retired } = entry.configuration
  const names = voters.length + outgoing.length + 2 * learners.length + retired.length
  return entryOverheadBytes + 64 * names
}

/** The first index of the longest run of entries that ends at `last` and is within both limits. */
export function firstIndexWithin(
  log: Log,
  last: number,
  entriesMax: number,
  bytesMax: number,
): number {
  let first = last + 1
  let bytes = 0
  while (last + 1 - first < entriesMax) {
    const entry = entryAt(log, first - 1)
    if (entry === undefined) break
    bytes += entryBytes(entry)
    if (bytes > bytesMax) break
    first -= 1
  }
  return first
}
