/**
 * Detects a stalled disk, which has finished no write at two checks in a row, one election timeout apart.
 *
 * A stalled leader steps down, but only if the others can do better: at a check it proposes in a new slot, and enough others
 * for both phases must have accepted that by the next check.
 */
import type { NodeId } from '../ballot.ts'
import {
  currentConfiguration,
  isDiskStalled,
  type PaxosState,
  resetElectionTimer,
  stepDown,
} from '../state.ts'

/** The unfinished writes that a member with a stalled disk may keep in memory. */
const backlogMax = 1_024

export function isBacklogFull(state: PaxosState): boolean {
  return isDiskStalled(state) && state.ticket - state.ticketDurable > backlogMax
}

export function onWritten(state: PaxosState, writeSequence: number): void {
  if (writeSequence <= state.ticketDurable) return
  state.ticketDurable = writeSequence
  state.missedDiskChecks = 0
  const isIdle = writeSequence >= state.ticket - 1
  state.diskCheckAtMs = isIdle ? Number.POSITIVE_INFINITY : state.nowMs + state.options.electionMs
  if (state.lead?.diskProbe !== undefined) state.lead.diskProbe = undefined
}

export function checkDisk(state: PaxosState): void {
  const { lead, nowMs, options } = state
  if (nowMs < state.diskCheckAtMs) return
  state.diskCheckAtMs = nowMs + options.electionMs
  state.missedDiskChecks += 1
  if (lead?.hasWon !== true) return
  const probe = lead.diskProbe
  if (probe !== undefined && !areEnoughOthers(state, probe.acceptedBy)) {
    probe.isLate = true
    // Nothing is sent again for a slot that is chosen.
    if (probe.slot > state.durable.commit) return
  }
  if (probe !== undefined && !probe.isLate) {
    stepDown(state)
    state.leader = undefined
    resetElectionTimer(state)
  } else if (areEnoughOthers(state, currentConfiguration(state).members)) {
    lead.diskProbe = { slot: lead.next, acceptedBy: [], isLate: false }
  }
}

function areEnoughOthers(state: PaxosState, nodes: readonly NodeId[]): boolean {
  const { members, quorums } = currentConfiguration(state)
  const others = members.filter((id) => id !== state.options.id && nodes.includes(id))
  return others.length >= Math.max(quorums.prepare, quorums.accept)
}
