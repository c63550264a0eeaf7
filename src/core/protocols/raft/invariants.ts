/**
 * The five properties that make Raft right (paper, figure 3), looked at from above, where all members can be
 * seen at once: for simulators and model checkers, after every event. Each look costs what has changed since
 * the last one, not what there is.
 *
 * Election Safety: one leader per term. Leader Append-Only: a leader's log only grows. Log Matching: an
 * entry of one index and term is the same everywhere, and so is all before it. Leader Completeness: what was
 * committed is in the log of every later leader. State Machine Safety: no index is committed twice, with
 * different entries.
 */
import type { Entry, MemberId } from './log/entry.ts'
import { encodeConfiguration } from './log/entry-codec.ts'
import { entryAt, lastIndexOf, termAt } from './log/log.ts'
import type { RaftState } from './state.ts'

export interface RaftInvariants {
  /**
   * Looks at members that may have changed; those not named are taken to be as they were.
   * @returns what is broken, or `undefined`.
   */
  check(states: Iterable<RaftState>): string | undefined
  /** The highest index that any member has ever known to be committed. */
  committedIndex(): number
  /** The number of leaders seen. */
  elections(): number
}

/** The last observed state of a member, which makes checks incremental. */
interface Observation {
  readonly state: RaftState
  cuts: number
  lastIndex: number
  lastEntry: Entry | undefined
  commit: number
  /** The term it led in when it was last seen. */
  ledTerm: number
}

interface SeenEntry {
  readonly entry: Entry
  readonly prevTerm: number | undefined
}

interface CommittedEntry {
  readonly term: number
  /** The term in which it was first seen to be committed. */
  readonly inTerm: number
}

/** Creates a checker of the five safety properties of Raft, for simulators that see all members. */
export function raftInvariants(): RaftInvariants {
  const observations = new Map<MemberId, Observation>()
  const leaders = new Map<number, MemberId>()
  /** By index, each entry that was ever there. */
  const placed: (SeenEntry[] | undefined)[] = []
  const committed: (CommittedEntry | undefined)[] = []

  function check(states: Iterable<RaftState>): string | undefined {
    for (const state of states) {
      const seen = getObservation(state)
      const violation =
        checkIndexOrder(state) ??
        checkLogMatching(state, seen) ??
        checkLeadership(state, seen) ??
        checkCommit(state, seen)
      if (violation !== undefined) return violation
      seen.cuts = state.log.cuts
      seen.lastIndex = lastIndexOf(state.log)
      seen.lastEntry = entryAt(state.log, seen.lastIndex)
      seen.commit = state.commit
      seen.ledTerm = state.lead === undefined ? -1 : state.term
    }
    return undefined
  }

  function getObservation(state: RaftState): Observation {
    const { id } = state.settings
    const recorded = observations.get(id)
    // Another object is a member that has started again.
    if (recorded?.state === state) return recorded
    const { cuts: truncations, baseIndex: lastIndex } = state.log
    const seen = {
      state,
      cuts: truncations,
      lastIndex,
      lastEntry: undefined,
      commit: 0,
      ledTerm: -1,
    }
    observations.set(id, seen)
    return seen
  }

  function checkLogMatching(state: RaftState, seen: Observation): string | undefined {
    const { log } = state
    const from = log.cuts === seen.cuts ? seen.lastIndex : 0
    for (let index = Math.max(from, log.baseIndex) + 1; index <= lastIndexOf(log); index++) {
      const entry = entryAt(log, index)
      if (entry === undefined || entry.index !== index)
        return `${label(state)}: no entry at ${index}`
      const prevTerm = termAt(log, index - 1)
      if (prevTerm !== undefined && prevTerm > entry.term) {
        return `${label(state)}: the term falls at ${index}`
      }
      if (entry.kind === 'configuration' && !isPlaced(state, entry)) {
        return `${label(state)}: the configuration of entry ${index} is not in its list`
      }
      const others = placed[index]
      const same = others?.find((other) => other.entry.term === entry.term)
      if (others === undefined) placed[index] = [{ entry, prevTerm }]
      else if (same === undefined) others.push({ entry, prevTerm })
      else if (same.prevTerm !== prevTerm || !sameEntry(same.entry, entry)) {
        return `Log Matching: entry ${index} of term ${entry.term} at ${label(state)} differs`
      }
    }
    return undefined
  }

  function checkLeadership(state: RaftState, seen: Observation): string | undefined {
    const { lead, log, settings, term } = state
    if (lead === undefined) return undefined
    if (seen.ledTerm === term) {
      const isTruncated = log.cuts !== seen.cuts || lastIndexOf(log) < seen.lastIndex
      const kept = seen.lastIndex <= log.baseIndex
      const changed = !kept && entryAt(log, seen.lastIndex) !== seen.lastEntry
      return isTruncated || changed ? `Leader Append-Only: ${label(state)} cut its log` : undefined
    }
    const leader = leaders.get(term)
    if (leader !== undefined && leader !== settings.id) {
      return `Election Safety: ${leader} and ${settings.id} both lead in term ${term}`
    }
    leaders.set(term, settings.id)
    return checkCompleteness(state, log.baseIndex + 1, committed.length - 1)
  }

  /** Checks that a leader has the entries committed in earlier terms. */
  function checkCompleteness(state: RaftState, from: number, to: number): string | undefined {
    for (let index = Math.max(from, state.log.baseIndex + 1); index <= to; index++) {
      const recorded = committed[index]
      if (recorded === undefined || recorded.inTerm >= state.term) continue
      if (termAt(state.log, index) === recorded.term) continue
      return `Leader Completeness: ${label(state)} lacks entry ${index} of term ${recorded.term}`
    }
    return undefined
  }

  function checkCommit(state: RaftState, seen: Observation): string | undefined {
    const { commit, log, term } = state
    for (let index = Math.max(seen.commit, log.baseIndex - 1) + 1; index <= commit; index++) {
      const entryTerm = termAt(log, index)
      if (entryTerm === undefined) continue
      const recorded = committed[index]
      if (recorded === undefined) committed[index] = { term: entryTerm, inTerm: term }
      else if (recorded.term !== entryTerm) {
        return `State Machine Safety: entry ${index} of terms ${recorded.term} and ${entryTerm}`
      }
    }
    if (commit <= seen.commit) return undefined
    for (const { state: other } of observations.values()) {
      if (other.lead === undefined || other === state) continue
      const violation = checkCompleteness(other, seen.commit + 1, commit)
      if (violation !== undefined) return violation
    }
    return undefined
  }

  return {
    check,
    committedIndex: () => committed.length - 1,
    elections: () => leaders.size,
  }
}

function checkIndexOrder(state: RaftState): string | undefined {
  const { commit, emitted, log } = state
  const { baseIndex, durable, snapshot, taken } = log
  const inOrder =
    baseIndex <= snapshot.index &&
    emitted <= commit &&
    commit <= lastIndexOf(log) &&
    durable <= taken &&
    taken <= lastIndexOf(log)
  if (!inOrder) return `${label(state)}: its marks are out of order`
  return isInForce(state) ? undefined : `${label(state)}: a configuration that is not in its log`
}

/** The last configuration in the log is in force, committed or not (thesis, 4.1). */
function isPlaced(state: RaftState, entry: Entry & { readonly kind: 'configuration' }): boolean {
  if (entry.index <= state.log.snapshot.index) return true
  return state.configurations.some(
    ({ index, configuration }) => index === entry.index && configuration === entry.configuration,
  )
}

/** None in force that is not in the log. */
function isInForce({ configurations, log }: RaftState): boolean {
  const placed = configurations[configurations.length - 1]
  if (placed === undefined) return false
  if (placed.index <= log.snapshot.index) return true
  const entry = entryAt(log, placed.index)
  return entry?.kind === 'configuration' && entry.configuration === placed.configuration
}

function label({ settings, term }: RaftState): string {
  return `${settings.id} in term ${term}`
}

function sameEntry(left: Entry, right: Entry): boolean {
  if (left === right) return true
  if (left.kind === 'command' && right.kind === 'command') {
    return sameBytes(left.data, right.data)
  }
  if (left.kind === 'configuration' && right.kind === 'configuration') {
    // As bytes, because the order in which addresses were added says nothing.
    return sameBytes(
      encodeConfiguration(left.configuration),
      encodeConfiguration(right.configuration),
    )
  }
  return left.kind === right.kind
}

function sameBytes(left: Uint8Array, right: Uint8Array): boolean {
  if (left === right) return true
  if (left.length !== right.length) return false
  return left.every((byte, at) => byte === right[at])
}
