/**
 * All that one member knows, as plain data: it can be copied, compared and hashed, and nothing hides in a
 * closure. What only a leader needs lives under `lead` and is gone when it stops leading.
 */

import type { Configuration, MemberId, SnapshotMark } from './log/entry.ts'
import type { Log } from './log/log.ts'
import type { Message } from './message.ts'
import type { Settings } from './settings.ts'
import type { Accepted, RaftOutputs, Refusal, Role } from './types.ts'

export interface RaftState {
  readonly settings: Settings
  /** The host's monotonic clock, as of the last input. */
  nowMs: number
  /** The state of the random number generator. */
  chance: number
  term: number
  vote: MemberId | undefined
  role: Role
  /** The leader of this term, if known. */
  leader: MemberId | undefined
  readonly log: Log
  commit: number
  /** The last index handed to the host to apply. */
  emitted: number
  /** Those in the log, oldest first; the last is in force. Never empty. */
  readonly configurations: PlacedConfiguration[]
  /** When the election timeout expires. */
  electionAtMs: number
  /**
   * Until then this member grants no vote, because a leader it answered may count on that (thesis,
   * 4.2.3 and 6.4.1). It outlives the leader's term, and a restart starts it again.
   */
  stickyUntilMs: number
  /** Answers to this member's own candidacy. */
  readonly votes: Map<MemberId, boolean>
  /** This candidacy was asked for by the leader. */
  handedOver: boolean
  /** Set by the host while the group may exist without this member's knowledge: no empty log gets its vote, not even its own. */
  awaitsFounders?: boolean
  lead: Leadership | undefined
  transfer: Transfer | undefined
  /** Proposals sent to the leader, and when they count as lost. */
  readonly forwarded: Map<string, number>
  /** The deadlines of reads that were forwarded to the leader. */
  readonly asked: Map<string, number>
  /** This received snapshot is being put in place; until then the log takes nothing. */
  installing: SnapshotMark | undefined
  readonly disk: DiskView
  readonly outbox: Outbox
}

export interface PlacedConfiguration {
  readonly index: number
  readonly configuration: Configuration
}

/** The progress of writes to disk. */
export interface DiskView {
  /** The last ticket issued. */
  ticket: number
  /** The last ticket confirmed as durable. */
  written: number
  /** The last ticket that included a new term or vote. */
  ballotTicket: number
  /** Whether the term or vote has changed since that write. */
  ballotDue: boolean
  commit: number
  commitDue: boolean
  /** When unfinished writes are next checked for progress. `Infinity` if there are none. */
  checkAtMs: number
  /** The checks in a row that found no progress. */
  missedChecks: number
}

/** When a message may leave: at once, when term and vote are durable, or when the log is, too. */
export type WriteDependency = 'nothing' | 'ballot' | 'log'

export interface Outbox {
  readonly messages: { message: Message; readonly needs: WriteDependency }[]
  readonly reads: { readonly id: string; readonly index: number }[]
  readonly accepted: Accepted[]
  readonly refused: { readonly id: string; readonly reason: Refusal }[]
  readonly ended: { readonly id: string; readonly ok: boolean }[]
  readonly sendSnapshot: { readonly to: MemberId; readonly term: number }[]
  install: SnapshotMark | undefined
  lostEntries?: RaftOutputs['lostEntries']
}

export interface Leadership {
  readonly followers: Map<MemberId, Progress>
  /** The index of this term's first entry. Until it is committed no read is answered. */
  readonly startIndex: number
  /** The last round sent. A reply repeats the round it answers. */
  round: number
  /** The send times of recent rounds, ending with `round`. Dropping old ones can only shorten the lease. */
  readonly sentMs: number[]
  /** The next `take` begins a new round. */
  roundDue: boolean
  heartbeatAtMs: number
  quorumCheckAtMs: number
  /** The commit index at the last heartbeat. A follower that has it counts as caught up. */
  commitAtHeartbeat: number
  /** When the commit index is sent to the followers that no append has told of it. `Infinity` if it does not wait. */
  commitDueAtMs: number
  /** A follower waits for commits up to this index, so they are sent at once. */
  awaitedIndex: number
  uncommittedBytes: number
  /** In order of `round`. */
  readonly reads: WaitingRead[]
  /** They came before an entry of this term was committed. */
  readonly earlyReads: { readonly id: string; readonly from: MemberId }[]
  /** The change under way was asked for by this id. */
  change: string | undefined
  /** A member was asked to stand for election at once: in this term no lease can be trusted any more. */
  leaseGone: boolean
  /** Proposals that came from others, by sender and id, so that a doubled message appends nothing. */
  readonly seen: Map<string, number>
  /** Whether there may be something new to send to followers. */
  sendDue: boolean
  /** Whether removed members are due one last message, after which they are dropped. */
  farewellDue: boolean
  /** The entry that tests the disks of the others while this one makes no progress. See `disk-stall.ts`. */
  diskProbe?: { readonly index: number; isLate: boolean } | undefined
}

export interface WaitingRead {
  readonly id: string
  /** The member that requested the read, which may be the leader. */
  readonly from: MemberId
  readonly index: number
  /** It may be answered when a quorum has answered this round. */
  readonly round: number
}

/** What the leader believes about one other member. Invariant: match < next. */
export interface Progress {
  readonly id: MemberId
  mode: 'probing' | 'replicating' | 'snapshot'
  /** Known to agree with the leader's log up to here, durably. */
  match: number
  /** The leader's round when `match` last advanced. A member that refuses `match` in a later one has lost entries. */
  matchRound: number
  /** The next entry to send. */
  next: number
  /** Appends on their way, oldest first. */
  readonly inflight: { readonly lastIndex: number; readonly bytes: number }[]
  inflightBytes: number
  /** Probing: one message is out, and no more follow until an answer or the next heartbeat's. */
  waiting: boolean
  /** An append without entries is due, to find out whether something was lost. */
  nudgeDue: boolean
  /** Heard from since the last check of the quorum. */
  active: boolean
  /** The last round it answered, and when the leader had sent that. */
  round: number
  roundSentMs: number
  /** The last commit index it was sent. */
  commitSent: number
}

export interface Transfer {
  readonly id: string
  readonly target: MemberId
  /** The leader abandons the transfer at this time. */
  readonly deadlineMs: number
  asked: boolean
}
