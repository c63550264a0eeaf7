/**
 * The state of a member as plain data, so that a model checker can copy it, and the functions that record changes and send
 * messages.
 */
import { type Ballot, compareBallots, type NodeId } from './ballot.ts'
import { applyRecord, configurationAt } from './durable.ts'
import type { Configuration, Entry, Value } from './entry.ts'
import type { Message, MessageBody } from './message.ts'
import type { DurableRecord, DurableState, PaxosOptions, PaxosOutputs, Snapshot } from './types.ts'

export interface PaxosState {
  readonly options: Required<PaxosOptions>
  /** As it will be once all writes are done. */
  readonly durable: DurableState
  nowMs: number
  draws: number
  /** The highest round heard of. */
  seenRound: number
  leader: NodeId | undefined
  lead: Leadership | undefined
  electionAtMs: number
  /** The next heartbeat of a leader, or the next retry of a member that waits for admission or a snapshot. */
  beatAtMs: number
  /** Ballots refused in a row. */
  refusals: number
  /** The earliest time of the next catch-up request. */
  learnAtMs: number
  download: Download | undefined
  /** Who answered that this disk may take part. */
  admittedBy: NodeId[]
  /** Removed, and waiting until the new members know what it knows. */
  isRetiring: boolean
  releasedBy: NodeId[]
  /** The ticket of the next write. */
  ticket: number
  ticketDurable: number
  /** When unfinished writes are next checked for progress. Infinite if there are none. */
  diskCheckAtMs: number
  /** The checks in a row that found no progress. */
  missedDiskChecks: number
  records: DurableRecord[]
  /** Messages to this member itself, delivered when the write with their ticket is durable. */
  own: { readonly ticket: number; readonly message: Message }[]
  out: PendingOutputs
}

export type PendingOutputs = {
  -readonly [Name in keyof Omit<
    PaxosOutputs,
    'write'
  >]: PaxosOutputs[Name] extends readonly (infer Item)[] ? Item[] : PaxosOutputs[Name]
}

/** The state of a ballot that this member started. */
export interface Leadership {
  readonly ballot: Ballot
  /** Phase 1 asks about the slots from here on. */
  readonly start: number
  /** The last slot that each member's promise covers. */
  readonly promisedTo: Map<NodeId, number>
  /** The highest accepted entry of each open slot that is not yet proposed. */
  readonly found: Map<number, Entry>
  foundTo: number
  /** Slots up to here were chosen, and some member has only a snapshot of them: never to be proposed in. */
  floor: number
  /** When it began. */
  readonly sinceMs: number
  /** The next slot to propose in. */
  next: number
  /** Whether a quorum has promised. */
  hasWon: boolean
  /** Acceptances of each proposed slot that is not known to be chosen. */
  readonly votes: Map<number, NodeId[]>
  /** Proposed since the last outputs. */
  fresh: number[]
  /** Slots below this were sent a heartbeat ago: what has no vote is sent again. */
  resendTo: number
  /** Whether the next outputs must include a heartbeat. */
  mustBeat: boolean
  /** The current round of read confirmations. */
  round: number
  readonly confirmed: Map<NodeId, number>
  queue: { readonly id: string; readonly value: Value }[]
  reads: PendingRead[]
  /** The slot that tests the disks of the others while this one makes no progress. See `disk-stall.ts`. */
  diskProbe?: { readonly slot: number; readonly acceptedBy: NodeId[]; isLate: boolean } | undefined
}

export interface PendingRead {
  readonly id: string
  /** Absent while the leader does not know all that was chosen before it. */
  readonly sure?: { readonly slot: number; readonly round: number; readonly by: Configuration }
}

export interface Download {
  readonly from: NodeId
  readonly slot: number
  readonly sizeBytes: number
  readonly configurations: Snapshot['configurations']
  readonly pieces: Uint8Array[]
  position: number
}

export function emptyOutputs(): PendingOutputs {
  return {
    send: [],
    sendAfter: [],
    install: undefined,
    chosen: [],
    reads: [],
    refused: [],
    ended: undefined,
  }
}

/** Applies a record to the durable state and queues its write. */
export function record(state: PaxosState, change: DurableRecord): void {
  applyRecord(state.durable, change)
  state.records.push(change)
}

export function send(state: PaxosState, to: NodeId, body: MessageBody): void {
  if (to !== state.options.id) state.out.send.push({ from: state.options.id, to, ...body })
}

/** Sends a message, possibly to this member itself, once all records so far are durable. */
export function sendDurably(state: PaxosState, to: NodeId, body: MessageBody): void {
  const message: Message = { from: state.options.id, to, ...body }
  const writeSequence = state.records.length > 0 ? state.ticket : state.ticket - 1
  if (to === state.options.id) state.own.push({ ticket: writeSequence, message })
  // Messages would pile up behind a stalled write without limit. Lost ones are sent again.
  else if (!isDiskStalled(state)) state.out.sendAfter.push({ ticket: writeSequence, message })
}

export function isDiskStalled({ missedDiskChecks }: PaxosState): boolean {
  return missedDiskChecks >= 2
}

/** Uniform in [0, 1): a hash of the seed and of how many draws there were. */
function nextRandom(state: PaxosState): number {
  let hash = Math.imul(state.options.seed ^ 0x9e3779b9, 0x85ebca6b) + state.draws++
  hash = Math.imul(hash ^ (hash >>> 16), 0x7feb352d)
  hash = Math.imul(hash ^ (hash >>> 15), 0x846ca68b)
  return ((hash ^ (hash >>> 16)) >>> 0) / 4_294_967_296
}

/** The members of the current and all pending configurations. */
export function acceptors({ durable }: PaxosState): readonly NodeId[] {
  const all = durable.configurations.flatMap(({ configuration }) => configuration.members)
  return [...new Set(all)]
}

/** The configuration of the next slot to be chosen. */
export function currentConfiguration({ durable }: PaxosState): Configuration {
  return configurationAt(durable, durable.commit + 1)
}

/** Gives up leadership and rejects queued requests. Values that were already proposed may still be chosen. */
export function stepDown(state: PaxosState): void {
  const { lead } = state
  if (lead === undefined) return
  for (const { id } of [...lead.queue, ...lead.reads]) {
    state.out.refused.push({ id, reason: 'not-leader' })
  }
  state.lead = undefined
}

/** Someone else's ballot is in force here. */
export function follow(state: PaxosState, ballot: Ballot): void {
  if (state.lead !== undefined && compareBallots(ballot, state.lead.ballot) > 0) stepDown(state)
  if (state.lead === undefined) resetElectionTimer(state)
}

/** The timeout is random, and doubles after each rejection. */
export function resetElectionTimer(state: PaxosState): void {
  const { electionMs } = state.options
  const waitMs = electionMs * 2 ** Math.min(state.refusals, 5) * (1 + nextRandom(state))
  state.electionAtMs = state.nowMs + waitMs
}
