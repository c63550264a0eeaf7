/**
 * The types of a replicated keyspace. Each member of a fixed group has a replica of every key and accepts writes from any
 * process. Quorums count the configured members, not the reachable ones.
 *
 * Nothing is guaranteed while two processes use one member's name, or if a second disk is lost before the first has recovered.
 */
import type { Machine } from '../machine.ts'
import type { Dot, Vector } from './vector.ts'

export type Consistency = 'linearizable' | 'causal' | 'session' | 'eventual'

export interface KeyspaceSettings {
  /** A process that is not among the members has no replica. */
  readonly self: string
  /** In the same order everywhere. */
  readonly members: readonly string[]
  /** New with every start. */
  readonly incarnation: string
  /** The state on disk. Without it, the member serves nothing until it has recovered from all others. */
  readonly stored?: Stored | undefined
  /** If `false`, the replica is in memory only and there are no `write` events. */
  readonly isDurable: boolean
  /** The writes of this caller leave concurrent ones for the reader to merge. Default: the latest wins. */
  readonly keepsSiblings?: boolean | undefined
  /** Other groups have the other keys. No vector spans groups, so `causal` needs majorities. */
  readonly isShard?: boolean
  /** The minimum number of replicas for this caller's reads and writes. Both default to 1. */
  readonly quorum?: { readonly read: number; readonly write: number } | undefined
  /** The timeout of a call. The caller tries the next member after at most a quarter of it. */
  readonly timeoutMs: number
  /** The retransmission interval. */
  readonly retryMs: number
  /** The interval of sweeps, and of anti-entropy between idle members. */
  readonly everyMs: number
  /** The size limit of a replica, as `sizeOf` counts. Writes beyond it are rejected. The default is 256 Mi. */
  readonly sizeMax?: number | undefined
  /** Near `sizeMax`, `serial` writes delete other keys. */
  readonly evicts?: boolean
  /** A message takes no further entry at this size. Default 256 Ki. */
  readonly pageSize?: number
  /** Orders concurrent writes and ends `retainMs`. Default: the monotonic time. */
  readonly wallMs?: () => number
}

export interface Request {
  readonly key: string
  /**
   * `serial` is linearizable through a leader, which allows compare-and-set. A group that takes `serial` writes must take
   * no others.
   */
  readonly consistency: Consistency | 'serial'
  /** Absent: a read. `null`: a delete. */
  readonly value?: string | null
  /** The replica that responds must include this position. */
  readonly atLeast?: Vector | undefined
  /** The position of the read that this write is based on. Values that it did not see stay as siblings. */
  readonly replaces?: Vector
  /** For `serial` writes: the tag that the value must have, or `null` if there must be no value. */
  readonly expected?: string | null
  readonly tag?: string | undefined
  readonly retainMs?: number | undefined
  /** Reads the keys that have changed since this position. The status is `conflict` if they cannot be listed. */
  readonly changedSince?: Vector
}

export interface CallResult {
  /** Only after `ok` and `unknown` can a write have taken effect. */
  readonly status: 'ok' | 'conflict' | 'full' | 'unavailable' | 'unknown'
  /** A read returns no value, one value, or siblings with the latest first. */
  readonly values: readonly string[]
  readonly position: Vector
  readonly tag?: string | undefined
  readonly leftMs?: number | undefined
}

export interface Version extends Dot {
  /** Ranks before `time`. It stays 0 without `serial` calls. */
  readonly term: number
  /** `null` is a tombstone. */
  readonly value: string | null
  /** It hides the concurrent versions of lower rank. */
  readonly isExclusive: boolean
  readonly tag?: string | undefined
  readonly expiresAtMs?: number | undefined
}

/** The concurrent versions of a key, the highest rank first. */
export type Entry = readonly [key: string, versions: readonly Version[]]

export interface Header {
  /** Every write up to this vector is in the replica or was overwritten. */
  readonly vector: Vector
  /** Tombstones up to here may be gone. */
  readonly collected: Vector
  /** Its leader is member number `term % members.length`. */
  readonly term: number
  /** Whether the replica has everything that this member ever acknowledged. */
  readonly isReady: boolean
}

export interface Stored {
  readonly header: Header
  readonly entries: readonly Entry[]
}

export interface Delta extends Stored {
  /** The delta has the keys changed since this vector, and only a replica that covers it may merge it. `null` means all keys. */
  readonly base: Vector | null
}

export interface Sync {
  readonly type: 'sync'
  readonly incarnation: string
  /** The receiver's data counts only if it comes with this token. */
  readonly token: string
  readonly round: number
  readonly page: number
  readonly wantsAll: boolean
  readonly header: Header
  readonly push?: { readonly echo: string; readonly delta: Delta } | undefined
}

export interface SyncReply {
  readonly type: 'synced'
  readonly token: string
  readonly echo: string
  readonly round: number
  /** Pages belong together if this is the same. */
  readonly transfer: string
  readonly page: number
  readonly pages: number
  readonly delta: Delta
}

/** It has the settings of the caller, because those of the member may differ. */
export interface CallMessage extends Pick<KeyspaceSettings, 'quorum' | 'keepsSiblings'> {
  readonly type: 'ask'
  readonly call: string
  readonly request: Request
  readonly needs: Vector
  /** Members that have not answered this call. */
  readonly silent: readonly number[]
}

/** Several members may offer to make a write. The caller commits one offer, so it is made at most once. */
export interface Commit {
  readonly type: 'commit'
  readonly call: string
  readonly offer: string
}

export type Reply =
  | { readonly type: 'offer'; readonly call: string; readonly offer: string }
  | { readonly type: 'redirect'; readonly call: string; readonly leader: number }
  | { readonly type: 'answer'; readonly call: string; readonly answer: CallResult }

export type KeyspaceMessage = Sync | SyncReply | CallMessage | Commit | Reply

export type KeyspaceEvent =
  | ({ readonly type: 'answered'; readonly id: number } & CallResult)
  /** Store it atomically, then call `written`. An entry without versions is removed. One write is out at a time. */
  | ({ readonly type: 'write' } & Stored)

export interface KeyspaceStatus extends Header {
  readonly keys: number
  readonly tombstones: number
  readonly size: number
  /** The members that a recovering replica still waits for. */
  readonly awaited: readonly string[]
}

export interface KeyspaceMachine extends Machine<KeyspaceMessage, KeyspaceEvent> {
  /** One `answered` event follows. @param id never used before in this incarnation. */
  request(nowMs: number, id: number, request: Request): void
  /** Answers the call now, as its timeout would. */
  cancel(id: number): void
  written(nowMs: number): void
  /** Takes no more writes, and passes on those that it has made. */
  leave(nowMs: number): void
  /** Whether no write is in progress here, and this member's writes are on its disk and on another replica, if there is one. */
  isDrained(): boolean
  /** The members that started empty and still lack data from this replica. */
  unfilled(): readonly string[]
  /** Grows as this member's initial recovery makes progress. */
  recoveryPages(): number
  /** All that the calls of this process have read and written. */
  position(): Vector
  status(): KeyspaceStatus
  /** With what a read of each key would give here. */
  view(): KeyspaceStatus & { readonly values: Readonly<Record<string, readonly string[]>> }
}
