/**
 * Multi-Paxos as a pure state machine that chooses one value for each slot of a log. It takes events and returns what to
 * write, send and apply. It does no I/O and reads no clock.
 *
 * The host must follow three rules:
 * 1. Perform writes in order of `ticket`, and report `written` only when they are durable. After a failed write, stop and
 * restart from the disk.
 * 2. Send a message in `sendAfter` only when the write with its ticket is durable. Messages in `send` need not wait.
 * 3. Never alter or forge messages. They may be lost, duplicated, delayed and reordered.
 *
 * It follows Lamport, "Paxos Made Simple" (2001) and "The Part-Time Parliament" (1998), and Chandra, Griesemer and Redstone,
 * "Paxos Made Live" (2007). Slots and rounds are integers below 2^53.
 */

import type { Ballot, NodeId } from './ballot.ts'
import type { Configuration, Entry, PlacedConfiguration, PlacedEntry, Value } from './entry.ts'
import type { Message } from './message.ts'
import type { Quorums } from './quorum.ts'

export interface PaxosOptions {
  /** The id of this member, unique in its group. */
  readonly id: NodeId
  /**
   * A member campaigns after a random time between this and twice this without a leader. Each rejection doubles the wait, up
   * to a factor of 32. 10 to 600_000, default 1_000.
   */
  readonly electionMs?: number
  /** The interval of heartbeats and retransmissions. Default 100. */
  readonly heartbeatMs?: number
  /** Seeds the random election timeouts. */
  readonly seed: number
  /** Proposals that wait for a slot; one more is refused with `full`. Default 1_024. */
  readonly queueMax?: number
  /** Reads that wait for a confirmation. Default 1_024. */
  readonly readsMax?: number
  /** Bytes of values in one message, at most; one larger value goes alone. Default 32_768. */
  readonly messageBytesMax?: number
}

/** Where a group begins: the same on every member that ever joins. */
export interface Genesis {
  /** In force from slot 1 on. */
  readonly configuration: Configuration
  /**
   * The window: a configuration chosen in slot s is in force from slot s + `alpha` on, so that up to `alpha`
   * slots may be open at once and each knows who decides it. 1 to 1_024.
   */
  readonly alpha: number
}

/** The encoded state after `slot`, and the configurations of later slots. */
export interface Snapshot {
  readonly slot: number
  readonly configurations: readonly PlacedConfiguration[]
  readonly state: Uint8Array
}

/** The state that survives a restart. `applyRecord` builds it from records. */
export interface DurableState {
  /** Generated at random when the disk was first used: tells a member from one that has lost its disk. */
  readonly disk: string
  readonly genesis: Genesis
  /** Whether this member may vote. See `admission.ts`. */
  admitted: boolean
  /** The disks of the members that asked to be admitted here. */
  readonly peers: Map<NodeId, string>
  /** The round of the last ballot that this member started. */
  round: number
  /** At least the ballot of every entry. */
  promised: Ballot
  snapshot: Snapshot | undefined
  /** Entries below this are gone; all were chosen, and are in the snapshot. */
  firstSlot: number
  readonly entries: Map<number, Entry>
  /** All slots up to here are chosen, and the entries here are what was chosen. */
  commit: number
  /** For all slots after `commit`: the one in force, and those to come. */
  configurations: readonly PlacedConfiguration[]
}

export type DurableRecord =
  | { readonly kind: 'round'; readonly round: number }
  | { readonly kind: 'promise'; readonly ballot: Ballot }
  | ({ readonly kind: 'accept' } & PlacedEntry)
  /** Need not be synced by itself: it can be found out again. */
  | { readonly kind: 'commit'; readonly slot: number }
  | { readonly kind: 'snapshot'; readonly snapshot: Snapshot; readonly keepFrom: number }
  | { readonly kind: 'peer'; readonly node: NodeId; readonly disk: string }
  | { readonly kind: 'admitted' }

export type PaxosInput =
  /** Pass this input at `deadlineMs`. Passing it earlier is harmless. */
  | { readonly kind: 'time' }
  | { readonly kind: 'message'; readonly message: Message }
  /** The write with this ticket, and all before it, are durable. */
  | { readonly kind: 'written'; readonly ticket: number }
  | { readonly kind: 'propose'; readonly id: string; readonly data: Uint8Array }
  /** Asks for a slot such that a state that has applied it shows every write that ended before. */
  | { readonly kind: 'read'; readonly id: string }
  | { readonly kind: 'change'; readonly id: string; readonly change: ConfigurationChange }
  /** The state after all `chosen` values so far. `keep` entries are retained for slow members. */
  | { readonly kind: 'snapshot'; readonly state: Uint8Array; readonly keep: number }
  /** Starts an election immediately. */
  | { readonly kind: 'campaign' }

/** Any number of members at once: the window makes it safe. */
export interface ConfigurationChange {
  readonly members: readonly NodeId[]
  /** The addresses of the new members. */
  readonly addresses: Readonly<Record<NodeId, string>>
  readonly quorums?: Partial<Quorums>
}

/** What a batch of inputs led to. Order within each list is the order it must be carried out in. */
export interface PaxosOutputs {
  readonly write: PaxosWrite | undefined
  readonly send: readonly Message[]
  readonly sendAfter: readonly { readonly ticket: number; readonly message: Message }[]
  /** Puts this in place of the machine's state, before `chosen`. */
  readonly install: Snapshot | undefined
  /** In slot order, each once. */
  readonly chosen: readonly { readonly slot: number; readonly value: Value }[]
  /** May be served as soon as `slot` is applied. */
  readonly reads: readonly { readonly id: string; readonly slot: number }[]
  /** Nothing happened. */
  readonly refused: readonly { readonly id: string; readonly reason: Refusal }[]
  /** The member must stop, because it was removed or is known with another disk. */
  readonly ended: 'removed' | 'lost-disk' | undefined
}

export type Refusal = 'not-leader' | 'full' | 'change-under-way' | 'invalid-change'

export interface PaxosWrite {
  readonly ticket: number
  readonly records: readonly DurableRecord[]
  /** Whether the write must be synced before `written`. */
  readonly sync: boolean
}

/** For people and for tests. */
export interface PaxosStatus {
  readonly id: NodeId
  readonly role: 'waiting' | 'follower' | 'preparing' | 'leader'
  readonly leader: NodeId | undefined
  readonly promised: Ballot
  readonly commit: number
  readonly firstSlot: number
  readonly lastSlot: number
  readonly configuration: Configuration
  /** Whether a chosen configuration is not yet in force. */
  readonly isChanging: boolean
  /** `true` while a write has been unfinished for two election timeouts. The member does not campaign until it ends. */
  readonly diskStalled?: boolean
}
