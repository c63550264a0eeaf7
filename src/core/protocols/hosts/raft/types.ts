/**
 * The types of a Raft host, which stores the log, communicates with peers and applies commands to a replicated state machine.
 * That machine must be deterministic: it must not depend on clocks, randomness or unspecified ordering.
 */

import type { Configuration, MemberId } from '../../raft/log/entry.ts'
import type { ConfigurationChange, RaftStatus } from '../../raft/types.ts'

export interface ReplicatedMachine {
  /**
   * Applies a committed command. It must return a result even for bad input, because throwing could make members diverge. It
   * is called once per index, in order, and again after a restart from a snapshot.
   * @returns The result for the proposer.
   */
  apply(index: number, command: Uint8Array): Uint8Array
  /**
   * Returns the current state in chunks of at most 256 KiB. The chunks are read while later commands are applied, and must not
   * reflect them.
   */
  snapshot(): Iterable<Uint8Array>
  /** Replaces the state. */
  restore(pieces: readonly Uint8Array[]): void
  /**
   * If present, the host uses it instead of `restore`, and passes the snapshot in pieces as it reads them. A large state
   * needs it, so that the member neither holds the whole snapshot in memory nor blocks its event loop.
   */
  beginRestore?(): MachineRestore
}

/** A snapshot that is being loaded. Until `finish` the machine keeps its old state, and may be given commands. */
export interface MachineRestore {
  /** Takes the next piece, as `snapshot` returned it. */
  add(piece: Uint8Array): void
  /** Replaces the state. It is not called if the snapshot is damaged or the member stops. */
  finish(): void
}

export interface RaftHost extends AsyncDisposable {
  readonly id: MemberId
  /** Where the other members reach it, with the real port. */
  readonly address: string
  /** Returns this member's own view of its role and progress. */
  status(): RaftHostStatus
  /**
   * Commits a command through the leader, and returns the result from this member's state machine.
   * @throws {UnavailableError} There is no leader, the queue is full, or this member's disk is stalled. Nothing happened.
   * @throws {OutcomeUnknownError} The command may be applied now or later. Retry it in the same session.
   */
  propose(command: Uint8Array, options: WaitOptions): Promise<Uint8Array>
  /**
   * Returns when this member's machine shows every write that had ended when this was called.
   * `lease` costs no round trip and trusts the clocks' drift bound (`RaftOptions.leaseDrift`).
   * @throws {UnavailableError} no quorum answered.
   */
  readBarrier(by: 'quorum' | 'lease', options: WaitOptions): Promise<void>
  /**
   * Resolves when the change is committed. Errors as for `propose`.
   * @throws {UnavailableError} with `details.reason` `no-majority`: too few of the voters answer, and nothing was changed.
   */
  change(change: ConfigurationChange, options: WaitOptions & ChangeOptions): Promise<Configuration>
  /** Resolves when `target` leads. @throws {UnavailableError} it does not within an election timeout. */
  transfer(target: MemberId, options: WaitOptions): Promise<void>
  /**
   * Takes a snapshot and truncates the log.
   * @returns The index of the snapshot.
   */
  compact(): Promise<number>
  /**
   * Calls back after each change of role, term, leader, configuration or `diskStalled`.
   * @returns A function that unsubscribes.
   */
  observe(changed: (status: RaftHostStatus) => void): () => void
  /** Resolves when the member stops because its disk failed, or it was removed or closed. */
  readonly stopped: Promise<StopReason>
  /** Hands leadership over if it has it, then stops. It waits five seconds, or two election timeouts, for a stalled disk. */
  close(): Promise<void>
}

export interface WaitOptions {
  /** 1 to 600_000. */
  readonly timeoutMs: number
  /** Ends the wait. */
  readonly signal?: AbortSignal
}

export interface ChangeOptions {
  /**
   * Makes the change even if no majority of the new voters answers. The group is then unavailable until one does.
   * @defaultValue false
   */
  readonly force?: boolean
}

/**
 * When a founder with an empty folder may begin a new group. `all`: once every other founder has confirmed that it never
 * knew another folder under this name. `majority`: once a majority has, so founders that have lost their folders can begin a
 * second group while the rest are down. `never`: it only joins a group that exists.
 */
export type BootstrapPolicy = 'all' | 'majority' | 'never'

export interface RaftHostStatus extends RaftStatus {
  /** Where members were last reached, if that is not their address in the configuration. */
  readonly moved?: Readonly<Record<MemberId, string>>
  readonly applied: number
  readonly snapshotIndex: number
  readonly logBytes: number
  /** `true` while a write has been unfinished for two election timeouts. The member does not campaign until it ends. */
  readonly diskStalled?: boolean
}

export type StopReason =
  | { readonly kind: 'closed' }
  | { readonly kind: 'removed' }
  /**
   * What is on disk is unknown: start it again, and recovery decides. With a `ConfigurationError`, the group knows this
   * member with another folder, and it will not start again.
   */
  | { readonly kind: 'disk'; readonly error: Error }
  /** The machine threw, or the protocol was broken: a bug, and going on could spread it. */
  | { readonly kind: 'fault'; readonly error: Error }
