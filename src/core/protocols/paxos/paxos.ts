/**
 * The entry points of Multi-Paxos. `step` dispatches an input, after which a leader proposes what it can. `take` batches the
 * results into one write and few messages.
 */

import type { Message } from './message.ts'
import { onAdmit, onAdmitReply, requestAdmission } from './multi-decree/admission.ts'
import {
  onLearned,
  onSnapshotPiece,
  onSnapshotRequest,
  requestCatchUp,
  requestSnapshotChunk,
  sendChosen,
} from './multi-decree/catch-up.ts'
import { checkDisk, isBacklogFull, onWritten } from './multi-decree/disk-stall.ts'
import { campaign, onAccepted, onPromise, onRefused, proposeNext } from './multi-decree/leader.ts'
import { onHeartbeatReply, onRead, settleReads } from './multi-decree/linearizable-reads.ts'
import { onLeave, onReleased, retireIfRemoved, sendLeave } from './multi-decree/member-removal.ts'
import { onAccept, onHeartbeat, onPrepare } from './multi-decree/multi-acceptor.ts'
import { onChange } from './multi-decree/reconfiguration.ts'
import { retransmit } from './outputs.ts'
import {
  currentConfiguration,
  emptyOutputs,
  isDiskStalled,
  type PaxosState,
  record,
  resetElectionTimer,
} from './state.ts'
import type { DurableState, PaxosInput, PaxosOptions, PaxosStatus } from './types.ts'

export { take } from './outputs.ts'
export type { PaxosState } from './state.ts'

/**
 * Creates the state of a Multi-Paxos member.
 *
 * @param durable what the disk held; the machine's state and what was chosen after it come as outputs.
 */
export function paxos(options: PaxosOptions, durable: DurableState, nowMs: number): PaxosState {
  const defaults = { electionMs: 1_000, heartbeatMs: 100, queueMax: 1_024, readsMax: 1_024 }
  const state: PaxosState = {
    options: { ...defaults, messageBytesMax: 32_768, ...options },
    durable,
    nowMs,
    draws: 0,
    seenRound: Math.max(durable.round, durable.promised.round),
    leader: undefined,
    lead: undefined,
    electionAtMs: 0,
    beatAtMs: nowMs,
    refusals: 0,
    learnAtMs: nowMs,
    download: undefined,
    admittedBy: [],
    isRetiring: false,
    releasedBy: [],
    ticket: 1,
    ticketDurable: 0,
    diskCheckAtMs: Number.POSITIVE_INFINITY,
    missedDiskChecks: 0,
    records: [],
    own: [],
    out: emptyOutputs(),
  }
  resetElectionTimer(state)
  retireIfRemoved(state)
  state.out.install = durable.snapshot
  for (let slot = (durable.snapshot?.slot ?? 0) + 1; slot <= durable.commit; slot++) {
    const value = durable.entries.get(slot)?.value
    if (value !== undefined) state.out.chosen.push({ slot, value })
  }
  return state
}

/** Changes `state`. `nowMs` is the host's monotonic clock. */
export function step(state: PaxosState, input: PaxosInput, nowMs: number): void {
  state.nowMs = Math.max(state.nowMs, nowMs)
  switch (input.kind) {
    case 'time':
      onTime(state)
      break
    case 'message':
      onMessage(state, input.message)
      break
    case 'written':
      onWritten(state, input.ticket)
      break
    case 'propose':
      onPropose(state, input.id, input.data)
      break
    case 'read':
      onRead(state, input.id)
      break
    case 'change':
      onChange(state, input.id, input.change)
      break
    case 'snapshot':
      onSnapshot(state, input.state, input.keep)
      break
    case 'campaign':
      campaign(state)
  }
  do proposeNext(state)
  while (deliverToSelf(state))
  settleReads(state)
}

/** @returns Whether a message was delivered. */
function deliverToSelf(state: PaxosState): boolean {
  const [first] = state.own
  if (first === undefined || first.ticket > state.ticketDurable) return false
  state.own.shift()
  onMessage(state, first.message)
  return true
}

const bringsValues: readonly Message['kind'][] = ['accept', 'learned', 'snapshot-piece']

function onMessage(state: PaxosState, message: Message): void {
  if (message.to !== state.options.id) return
  if (isBacklogFull(state) && bringsValues.includes(message.kind)) return
  if ('ballot' in message) state.seenRound = Math.max(state.seenRound, message.ballot.round)
  switch (message.kind) {
    case 'prepare':
      onPrepare(state, message)
      break
    case 'promise':
      onPromise(state, message)
      break
    case 'refused':
      onRefused(state, message)
      break
    case 'accept':
      onAccept(state, message)
      break
    case 'accepted':
      onAccepted(state, message)
      break
    case 'heartbeat':
      onHeartbeat(state, message)
      break
    case 'heartbeat-reply':
      onHeartbeatReply(state, message)
      break
    case 'learn':
      sendChosen(state, message.from, message.start)
      break
    case 'learned':
      onLearned(state, message)
      break
    case 'snapshot-ask':
      onSnapshotRequest(state, message)
      break
    case 'snapshot-piece':
      onSnapshotPiece(state, message)
      break
    case 'leave':
      onLeave(state, message, requestCatchUp)
      break
    case 'released':
      onReleased(state, message)
      break
    case 'admit':
      onAdmit(state, message)
      break
    case 'admit-reply':
      onAdmitReply(state, message)
  }
}

function onPropose(state: PaxosState, id: string, data: Uint8Array): void {
  const { lead, options } = state
  if (lead === undefined || !lead.hasWon) state.out.refused.push({ id, reason: 'not-leader' })
  else if (lead.queue.length >= options.queueMax || isBacklogFull(state))
    state.out.refused.push({ id, reason: 'full' })
  else lead.queue.push({ id, value: { kind: 'command', data } })
}

function onSnapshot(state: PaxosState, bytes: Uint8Array, keep: number): void {
  const { commit, configurations, firstSlot } = state.durable
  if (state.out.chosen.length > 0) throw new Error('a snapshot of a state that is not up to date')
  if (commit === 0) return
  const keepFrom = Math.max(firstSlot, commit - keep + 1)
  const snapshot = { slot: commit, configurations, state: bytes }
  record(state, { kind: 'snapshot', snapshot, keepFrom })
}

function onTime(state: PaxosState): void {
  checkDisk(state)
  const { nowMs, options, durable, lead } = state
  if (nowMs >= state.beatAtMs) {
    state.beatAtMs = nowMs + options.heartbeatMs
    if (!durable.admitted) requestAdmission(state)
    if (state.isRetiring) sendLeave(state)
    if (state.download !== undefined && nowMs >= state.learnAtMs) requestSnapshotChunk(state)
    if (state.download !== undefined && nowMs >= state.learnAtMs + 2 * options.electionMs) {
      // Its sender is gone.
      state.download = undefined
    }
    if (lead !== undefined) retransmit(state, lead)
  }
  if (lead === undefined && nowMs >= state.electionAtMs) {
    resetElectionTimer(state)
    campaign(state)
  }
  // What it needs to learn is out of reach; another quorum may know it.
  const isStuck = lead !== undefined && lead.floor > durable.commit
  if (isStuck && nowMs >= lead.sinceMs + 2 * options.electionMs) campaign(state)
}

/** When the next `time` input is due, on the clock of `nowMs`. */
export function deadlineMs({
  durable,
  lead,
  download,
  isRetiring,
  beatAtMs,
  electionAtMs,
  diskCheckAtMs,
}: PaxosState): number {
  const needsHeartbeat =
    lead !== undefined || download !== undefined || !durable.admitted || isRetiring
  const electionMs = lead === undefined ? electionAtMs : Number.POSITIVE_INFINITY
  return Math.min(needsHeartbeat ? beatAtMs : Number.POSITIVE_INFINITY, electionMs, diskCheckAtMs)
}

/** Reports a member's role and progress. */
export function status(state: PaxosState): PaxosStatus {
  const { durable, lead, leader, options } = state
  const { promised, commit, firstSlot, entries, configurations } = durable
  const leadingRole = lead?.hasWon ? 'leader' : 'preparing'
  const role = lead === undefined ? 'follower' : leadingRole
  return {
    id: options.id,
    role: durable.admitted ? role : 'waiting',
    leader,
    promised,
    commit,
    firstSlot,
    lastSlot: Math.max(commit, ...entries.keys()),
    configuration: currentConfiguration(state),
    isChanging: configurations.length > 1,
    diskStalled: isDiskStalled(state),
  }
}
