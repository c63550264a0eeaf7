/**
 * Detects a stalled disk. While writes are unfinished, the disk is checked once in each election timeout, and it is stalled
 * when two checks in a row find no progress. Counting checks keeps a pause of the process from looking like a stall.
 *
 * Heartbeats need no disk, so a stalled leader would stay in office and apply nothing. It steps down, but only if the others
 * can do better: at a check it appends an empty entry, and a quorum without it must have stored that by the next check. A sole
 * voter therefore stays, and so does the leader of a group whose disks are all too slow for an election.
 */
import { activeConfiguration, appendEntry } from './log/configurations.ts'
import { entryBytes, lastIndexOf } from './log/log.ts'
import { isQuorum } from './quorum.ts'
import type { Leadership, RaftState } from './state.ts'

export function isDiskStalled({ disk }: RaftState): boolean {
  return disk.missedChecks >= 2
}

/** Called when writes have ended. */
export function onDiskProgress(state: RaftState): void {
  const { disk, lead, nowMs, settings } = state
  disk.missedChecks = 0
  disk.checkAtMs = disk.written < disk.ticket ? nowMs + settings.electionMs : Infinity
  if (lead !== undefined) lead.diskProbe = undefined
}

/** @returns `false` if this member leads and must step down. */
export function checkDisk(state: RaftState): boolean {
  const { disk, lead, nowMs, settings } = state
  if (nowMs < disk.checkAtMs) return true
  disk.checkAtMs = nowMs + settings.electionMs
  disk.missedChecks += 1
  if (lead === undefined) return true
  const probe = lead.diskProbe
  if (probe !== undefined && !isStoredByOthers(state, lead, probe.index)) probe.isLate = true
  else if (probe !== undefined && !probe.isLate) return false
  else if (isStoredByOthers(state, lead, 0)) appendProbe(state, lead)
  return true
}

/** For the index 0, whether the others are a quorum at all. */
function isStoredByOthers(state: RaftState, { followers }: Leadership, index: number): boolean {
  return isQuorum(
    activeConfiguration(state),
    (member) => member !== state.settings.id && (followers.get(member)?.match ?? 0) >= index,
  )
}

function appendProbe(state: RaftState, lead: Leadership): void {
  const entry = { kind: 'empty', term: state.term, index: lastIndexOf(state.log) + 1 } as const
  appendEntry(state, entry)
  lead.uncommittedBytes += entryBytes(entry)
  lead.sendDue = true
  lead.diskProbe = { index: entry.index, isLate: false }
}
