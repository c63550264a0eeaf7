/**
 * The state that results from the log's records: term, vote, commit index and the start of each term. Replaying the records
 * restores it. Entries are kept only during recovery, and only those after the snapshot.
 *
 * There are three kinds of records (`record-codec.ts`). An `opening` starts each segment and sums up the segments before it,
 * which may have been deleted. A `write` cuts the log after `keepUntil` and then appends. A `reset` says that a received
 * snapshot replaces the log.
 *
 * `termStarts` stands in for the entries. It has the first known index of each term, in ascending order. For entries 1 to 5
 * with the terms 1 1 1 3 3 it is (0, 0), (1, 1), (4, 3), as pairs of index and term. A write with `keepUntil: 3` and an entry
 * of term 4 makes that (0, 0), (1, 1), (4, 4). The term of an index before the first pair is unknown.
 */
import { CorruptDataError, InvalidArgumentError } from '../../../../errors/errors.ts'
import type { Entry, MemberId } from '../../../raft/log/entry.ts'
import type { RaftWrite } from '../../../raft/types.ts'
import type { OpeningRecord, ResetRecord, StoredRecord, WriteRecord } from './record-codec.ts'

export interface LogImage {
  term(): number
  vote(): MemberId | undefined
  commit(): number
  lastIndex(): number
  /** `undefined` outside of what the log knows. */
  termAt(index: number): number | undefined
  /** The place of the last received snapshot that replaced the log. */
  reset(): ResetRecord | undefined
  /** @throws {CorruptDataError} the record does not follow from those before it. */
  apply(record: StoredRecord): void
  opening(): OpeningRecord
  /** Hands over the entries behind `keepAfter` and keeps none from now on. */
  takeEntries(): readonly Entry[]
}

interface TermStart {
  readonly index: number
  readonly term: number
}

const termStartsMax = 16_384

/** `keepAfter`: the snapshot's index. A new log has nothing, and its first entry will be 1. */
export function logImage(keepAfter: number): LogImage {
  let term = 0
  let vote: MemberId | undefined
  let commit = 0
  let lastIndex = 0
  let termStarts: TermStart[] = [{ index: 0, term: 0 }]
  let reset: ResetRecord | undefined
  /** The entries after `keepAfter`, without gaps. It is `undefined` once recovery has taken them. */
  let entries: Entry[] | undefined = []
  /** Whether any record has been applied. */
  let opened = false

  function termAt(index: number): number | undefined {
    return index > lastIndex
      ? undefined
      : termStarts.findLast((begin) => begin.index <= index)?.term
  }

  function truncate(keepUntil: number): void {
    if (keepUntil >= lastIndex) return
    lastIndex = keepUntil
    termStarts = termStarts.filter(({ index }) => index <= keepUntil)
    const first = entries?.[0]?.index
    if (entries !== undefined && first !== undefined) {
      entries.length = Math.max(0, Math.min(entries.length, keepUntil - first + 1))
    }
  }

  /** The first opening initializes the image. A later one must agree with what the records before it have built. */
  function applyOpening(record: OpeningRecord): void {
    if (opened) {
      const same = record.lastIndex === lastIndex && record.term === term && record.vote === vote
      if (same) return
      throw new CorruptDataError(`a segment begins at ${record.lastIndex}, not at ${lastIndex}`)
    }
    ;({ term, vote, commit, lastIndex } = record)
    // Term 0 has no entries, so here it means that the last term was unknown.
    const isTermKnown = record.lastTerm > 0 || lastIndex === 0
    termStarts = isTermKnown ? [{ index: lastIndex, term: record.lastTerm }] : []
  }

  function applyWrite(record: WriteRecord): void {
    ;({ term, vote, commit } = record)
    truncate(record.keepUntil)
    const [first] = record.entries
    if (first === undefined) return
    if (first.index !== lastIndex + 1) {
      throw new CorruptDataError(`entry ${first.index} comes after ${lastIndex}`)
    }
    for (const entry of record.entries) {
      if (entry.term !== termStarts.at(-1)?.term)
        termStarts.push({ index: entry.index, term: entry.term })
      if (entry.index > keepAfter) entries?.push(entry)
    }
    lastIndex += record.entries.length
    // Only the latest terms are ever asked for.
    if (termStarts.length > termStartsMax) termStarts = termStarts.slice(-termStartsMax / 2)
  }

  /**
   * If the log has the snapshot's last entry, the entries after it stay valid (Raft paper, section 7). Otherwise all are void.
   */
  function applyReset(record: ResetRecord): void {
    reset = record
    if (termAt(record.index) === record.term) return
    lastIndex = record.index
    termStarts = [{ index: record.index, term: record.term }]
    if (entries !== undefined) entries = []
  }

  return {
    term: () => term,
    vote: () => vote,
    commit: () => commit,
    lastIndex: () => lastIndex,
    termAt,
    reset: () => reset,
    apply(record) {
      if (record.kind === 'opening') applyOpening(record)
      else if (record.kind === 'write') applyWrite(record)
      else applyReset(record)
      opened = true
    },
    opening: () => ({
      kind: 'opening',
      term,
      vote,
      commit,
      lastIndex,
      lastTerm: termAt(lastIndex) ?? 0,
    }),
    takeEntries() {
      const taken = entries ?? []
      entries = undefined
      return taken
    },
  }
}

/** @throws {InvalidArgumentError} the writes would leave a gap: nothing of them may be written. */
export function requireNoGap(image: LogImage, batch: readonly RaftWrite[]): void {
  let last = image.lastIndex()
  for (const { keepUntil, entries } of batch) {
    last = Math.min(last, keepUntil)
    for (const { index } of entries) {
      if (index !== last + 1) throw new InvalidArgumentError(`entry ${index} comes after ${last}`)
      last = index
    }
  }
}
