/**
 * The types of a Paxos host. Members agree on a log of commands and apply it to identical state machines.
 *
 * They communicate by datagrams that are neither encrypted nor signed, so only members and clients may have access to the
 * network.
 */

import type { Observer } from '../../../observability/observer.ts'
import type { PaxosState } from '../../paxos/paxos.ts'
import type {
  ConfigurationChange,
  Genesis,
  PaxosInput,
  PaxosOutputs,
  PaxosStatus,
} from '../../paxos/types.ts'
import type { PaxosStorage } from './storage.ts'

export interface PaxosMachine {
  /**
   * Applies a chosen command. It must be deterministic and must not throw. A command that a client retries is applied once.
   * @returns The result for the client, at most 16 KiB.
   */
  apply(slot: number, command: Uint8Array): Uint8Array
  /** Runs a read-only query. */
  query(question: Uint8Array): Uint8Array
  /** @throws {UnavailableError} no snapshot is possible now: the log is kept, and the machine is asked again later. */
  snapshot(): Uint8Array
  /** Replaces the state. */
  restore(state: Uint8Array): void
}

export interface PaxosHostOptions {
  /** The id of this member, unique in its group. */
  readonly id: string
  /** `host:port` of this member, as in the configuration. */
  readonly address: string
  /** The configuration with which the group began. */
  readonly genesis: Genesis
  /** A folder of its own. */
  readonly folder: string
  /** The state machine that applies committed commands. */
  readonly machine: PaxosMachine
  /** Receives `paxosDiskStalled` and `paxosDiskRecovered`. */
  readonly observer?: Observer
  /** The election timeout. Default 1_000. */
  readonly electionMs?: number
  /** The interval of heartbeats. Default 100. */
  readonly heartbeatMs?: number
  /** Commands between two snapshots. Default 1_000. */
  readonly snapshotEvery?: number
  /** Entries kept behind a snapshot for members that are slow. Default twice the window. */
  readonly keep?: number
  /** As in `PaxosStorageOptions`. */
  readonly segmentBytes?: number
  /**
   * The number of client sessions kept for deduplication.
   * @defaultValue 10_000
   */
  readonly sessionsMax?: number
  /** For tests: wraps the member's storage. */
  readonly storage?: (storage: PaxosStorage, id: string) => PaxosStorage
  /** For tests: the pure machine that is run, and access to its state. */
  readonly protocol?: PaxosProtocol
  /** For tests: observes the protocol's state and outputs. */
  readonly watch?: (state: PaxosState, out: PaxosOutputs) => void
}

/** The functions of `protocols/paxos`, or a broken variant of them. */
export interface PaxosProtocol {
  step(state: PaxosState, input: PaxosInput, nowMs: number): void
  take(state: PaxosState): PaxosOutputs
}

export interface PaxosHost extends AsyncDisposable {
  readonly id: string
  /** Returns this member's own view of its role and progress. */
  status(): PaxosStatus
  /**
   * Changes the membership, and resolves when the new configuration is in force.
   * @throws {UnavailableError} This member is not the leader, or another change is in progress.
   * @throws {ConfigurationError} The quorums might not intersect, or a name was used before.
   * @throws {OutcomeUnknownError} The change did not take effect within `timeoutMs`.
   */
  change(change: ConfigurationChange, options: { readonly timeoutMs: number }): Promise<void>
  /** Resolves when the member stops. */
  readonly stopped: Promise<StopReason>
  /** Waits five seconds, or two election timeouts, for a stalled disk. */
  close(): Promise<void>
}

export type StopReason =
  | { readonly kind: 'closed' }
  | { readonly kind: 'removed' }
  /** Another disk is known under its name: it must be replaced, under a new one. */
  | { readonly kind: 'lost-disk' }
  /** What is on disk is unknown: start it again, and recovery decides. */
  | { readonly kind: 'disk'; readonly error: unknown }
  /** The machine threw. */
  | { readonly kind: 'fault'; readonly error: unknown }

export type ClientMessage = ClientRequest | ClientReply

export type ClientRequest =
  /** Begins a session. `id` is unique among all requests of all clients. */
  | { readonly kind: 'open'; readonly id: string }
  | {
      readonly kind: 'do'
      readonly id: string
      readonly session: string
      /** 1, 2, 3, … one at a time. */
      readonly sequence: number
      readonly command: Uint8Array
    }
  | { readonly kind: 'ask'; readonly id: string; readonly question: Uint8Array }

export type ClientReply =
  | { readonly kind: 'done'; readonly id: string; readonly answer: Uint8Array }
  | { readonly kind: 'opened'; readonly id: string; readonly session: string }
  /** A redirect, with the leader's address if it is known. The request had no effect. */
  | { readonly kind: 'elsewhere'; readonly id: string; readonly address: string | undefined }
  /** The session has expired. This attempt was not applied, but an earlier one may have been. */
  | { readonly kind: 'session-over'; readonly id: string }
