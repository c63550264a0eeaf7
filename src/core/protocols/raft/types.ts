/**
 * Raft as a pure state machine. It takes events and returns what to write, send and apply. It does no I/O and reads no clock,
 * so the same code runs in production, in simulations and in a model checker.
 *
 * The host must follow three rules:
 * 1. Perform writes in order of `ticket`, and report `written` only when they are durable. After a failed write, stop without
 * retrying, because the state of the disk is unknown.
 * 2. Send a message in `sendAfter` only when the write with its ticket is durable. Messages in `send` need not wait (thesis,
 * 10.2.1).
 * 3. Never alter or forge messages. They may be lost, duplicated, delayed and reordered.
 *
 * It follows Ongaro & Ousterhout, "In Search of an Understandable Consensus Algorithm" (2014, extended) and Ongaro's thesis
 * (2014): pre-vote 9.6, leader stickiness 4.2.3, transfer 3.10, reads 6.4.
 */
import type { Configuration, Entry, MemberId, SnapshotMark } from './log/entry.ts'
import type { Message } from './message.ts'

export interface RaftOptions {
  /** The id of this member, unique in its group. */
  readonly id: MemberId
  /**
   * A follower that hears nothing from a leader for this long, up to twice as long at random, stands for
   * election. 10 to 600_000, at least 3 × `heartbeatMs`. Default 1_000.
   */
  readonly electionMs?: number
  /** The interval of the leader's heartbeats. Default 100. */
  readonly heartbeatMs?: number
  /**
   * How long a new commit index waits for the next append or heartbeat before it is sent to followers by itself, which costs
   * two messages for each. A follower that has forwarded a proposal or a read does not wait. 0 to 600_000, default 0.
   */
  readonly commitDelayMs?: number
  /** Seeds the random election timeouts. */
  readonly seed: number
  /** Bytes of commands in one append message, at most; one larger command goes alone. Default 1_048_576. */
  readonly messageBytesMax?: number
  /** The limit of append messages in flight to one follower. Default 256. */
  readonly inflightMessagesMax?: number
  /** The limit of bytes in flight to one follower. Default 16_777_216. */
  readonly inflightBytesMax?: number
  /** Bytes a leader may hold uncommitted; a proposal beyond it is refused with `full`. Default 67_108_864. */
  readonly uncommittedBytesMax?: number
  /** Reads that wait for a confirmation. Default 65_536. */
  readonly readsMax?: number
  /**
   * Share of `electionMs` by which members' monotonic clocks may disagree, for lease reads: 0 to 0.5.
   * Absent: lease reads are refused.
   */
  readonly leaseDrift?: number
}

/** What the disk held. A new member has term 0, no vote, no entries, and the first configuration at index 0. */
export interface RestoredState {
  readonly term: number
  readonly vote: MemberId | undefined
  readonly snapshot: SnapshotMark
  /** From `snapshot.index + 1` on, without a gap. */
  readonly entries: readonly Entry[]
  /** Known to be committed; may lag. At least `snapshot.index`. */
  readonly commit: number
}

export type RaftInput =
  /** Pass this input at `deadlineMs`. Passing it earlier is harmless. */
  | { readonly kind: 'time' }
  | { readonly kind: 'message'; readonly message: Message }
  /** The write with this ticket, and all before it, are durable. */
  | { readonly kind: 'written'; readonly ticket: number }
  /**
   * Commands to be agreed on. `id` names the batch in `refused` and `accepted`; unique for this member's
   * life. A follower that knows the leader forwards it.
   */
  | { readonly kind: 'propose'; readonly id: string; readonly commands: readonly Uint8Array[] }
  /** Asks for an index such that a state that has applied it shows every write that ended before. */
  | { readonly kind: 'read'; readonly id: string; readonly by: 'quorum' | 'lease' }
  /** Requests a membership change on the leader. */
  | { readonly kind: 'change'; readonly id: string; readonly change: ConfigurationChange }
  /** Hands leadership over; proposals pause until it is done or an election timeout has passed. */
  | { readonly kind: 'transfer'; readonly id: string; readonly target: MemberId }
  /** Starts an election without a pre-vote, for tests and for a sole member. It is ignored while leader stickiness applies. */
  | { readonly kind: 'campaign' }
  /** The state up to `index` is durable as a snapshot: the log may forget entries up to `keepFrom - 1`. */
  | { readonly kind: 'compact'; readonly mark: SnapshotMark; readonly keepFrom: number }
  /** A snapshot from `from` (in `term`) has come whole, checked, and lies on this member's disk. */
  | {
      readonly kind: 'snapshot-received'
      readonly from: MemberId
      readonly term: number
      readonly mark: SnapshotMark
    }
  /** The host has put the state of that snapshot in place of its own, durably. */
  | { readonly kind: 'installed'; readonly index: number }
  /** How sending a snapshot went. */
  | {
      readonly kind: 'snapshot-sent'
      readonly to: MemberId
      readonly index: number
      readonly arrived: boolean
    }
  /** The link to a member broke: what was in flight may be lost. */
  | { readonly kind: 'unreachable'; readonly member: MemberId }

/**
 * `replace` names the voters and learners there shall be: any number at once, by joint consensus, left by
 * itself when its first half is committed. New voters must be learners that have caught up.
 */
export type ConfigurationChange =
  | { readonly kind: 'add-learner'; readonly member: MemberId; readonly address: string }
  | { readonly kind: 'promote'; readonly member: MemberId }
  | { readonly kind: 'remove'; readonly member: MemberId }
  | {
      readonly kind: 'replace'
      readonly voters: readonly MemberId[]
      readonly learners: readonly MemberId[]
    }

/** What a batch of inputs led to. Order within each list is the order it must be carried out in. */
export interface RaftOutputs {
  readonly write: RaftWrite | undefined
  readonly send: readonly Message[]
  readonly sendAfter: readonly { readonly ticket: number; readonly message: Message }[]
  /** Committed, to be applied once each, in order. Durable on this member, too. */
  readonly committed: readonly Entry[]
  /** Reads that may be served as soon as `index` is applied. */
  readonly reads: readonly { readonly id: string; readonly index: number }[]
  /** Where a proposal stands in the log: it is applied if the entry there, when committed, has this term. */
  readonly accepted: readonly Accepted[]
  readonly refused: readonly { readonly id: string; readonly reason: Refusal }[]
  /** Transfers and changes that are over. */
  readonly ended: readonly { readonly id: string; readonly ok: boolean }[]
  /** Send the newest snapshot to this member, out of band; then say `snapshot-sent`. */
  readonly sendSnapshot: readonly { readonly to: MemberId; readonly term: number }[]
  /**
   * Put this received snapshot in place of the state, after the write of these outputs and all before it;
   * then say `installed`. Until then nothing is committed or added to the log here; writes may come that
   * hold a new term or vote, and may be carried out before or after.
   */
  readonly install: SnapshotMark | undefined
  /** Followers that no longer have the entries that they acknowledged up to `index`. Report them: their disks lose data. */
  readonly lostEntries?:
    | readonly { readonly member: MemberId; readonly index: number }[]
    | undefined
}

export interface Accepted {
  readonly id: string
  readonly term: number
  /** The index of the first command. The others follow it. */
  readonly index: number
}

/**
 * Nothing happened, except for `lost`, after which it may have: a forwarded proposal of which nothing
 * more is known, or a change whose leader was deposed. A proposal once `accepted` is never refused: what
 * became of it shows in the log at its index.
 */
export type Refusal =
  | 'no-leader'
  | 'full'
  | 'transferring'
  | 'change-under-way'
  | 'invalid-change'
  | 'not-leader'
  | 'not-caught-up'
  | 'lease-unsure'
  | 'lost'

/** In one batch on disk: the vote and term first, then the log cut back to `keepUntil`, then the entries. */
export interface RaftWrite {
  readonly ticket: number
  readonly term: number
  readonly vote: MemberId | undefined
  /** A hint for a faster start: it need not be synced by itself. */
  readonly commit: number
  /** Entries after this index are void, whether or not new ones follow. */
  readonly keepUntil: number
  readonly entries: readonly Entry[]
  /** Whether the write must be synced before `written`. It is `false` if only `commit` changed. */
  readonly sync: boolean
}

export type Role = 'follower' | 'pre-candidate' | 'candidate' | 'leader'

/** The role and progress of a member. */
export interface RaftStatus {
  readonly id: MemberId
  readonly role: Role
  readonly term: number
  readonly vote: MemberId | undefined
  readonly leader: MemberId | undefined
  readonly commit: number
  readonly firstIndex: number
  readonly lastIndex: number
  readonly lastTerm: number
  /** Durable on this member. */
  readonly durableIndex: number
  readonly configuration: Configuration
  readonly configurationIndex: number
  /** The leader's view of the others. */
  readonly followers: readonly FollowerStatus[]
}

export interface FollowerStatus {
  readonly id: MemberId
  readonly mode: 'probing' | 'replicating' | 'snapshot'
  readonly match: number
  readonly next: number
  readonly inflight: number
  /** Heard from since the last check of the quorum. */
  readonly active: boolean
}
