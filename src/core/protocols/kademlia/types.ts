/**
 * The contract of Kademlia, a distributed hash table (Maymounkov and Mazières, 2002). Members and keys have ids. A value
 * lives on the members whose ids are closest to that of its key, where the distance of two ids is their XOR.
 *
 * Promised: a read gives the newest version among the `bucketSize` closest members that answer.
 * Not promised: agreement. Each side of a partition goes on alone, and afterwards the newest version wins.
 */
import type { Machine } from '../machine.ts'

export interface KademliaOptions extends Partial<KademliaTuning> {
  /** The address of this member. */
  readonly self: string
  /** 1 to `bucketSize`. */
  readonly copies: number
  /** The id of an address or a key, 0 to 2^32 − 1; the same on all members. Equal ids do no harm. */
  readonly hash: (text: string) => number
  /** In [0, 1). Request ids are as hard to guess as this is. */
  readonly random: () => number
}

export interface KademliaTuning {
  /** The paper's k: contacts in a bucket, and members that a lookup must hear. 1 to 64. */
  readonly bucketSize: number
  /** The paper's alpha: requests of one lookup in flight. */
  readonly parallelism: number
  /** A request is sent again after this time. A contact that answers none of `attemptsMax` is evicted. */
  readonly retryMs: number
  readonly attemptsMax: number
  /** Pings seeds that the table has room for, which merges the sides of a partition, and repeats failed repairs. */
  readonly probeEveryMs: number
  /** Looks up an id in each bucket, which finds new and dead contacts, and frees expired values. */
  readonly refreshEveryMs: number
  /** Checks the copies of all values. A change of contacts checks those that it concerns at once. */
  readonly republishEveryMs: number
  /** A member that has this many values, or characters in them, refuses more. */
  readonly valuesMax: number
  readonly charactersMax: number
}

export const defaultTuning: KademliaTuning = {
  bucketSize: 8,
  parallelism: 3,
  retryMs: 500,
  attemptsMax: 4,
  probeEveryMs: 5_000,
  refreshEveryMs: 60_000,
  republishEveryMs: 3_600_000,
  valuesMax: 100_000,
  charactersMax: 256_000_000,
}

export type Settings = KademliaOptions & KademliaTuning

/** Ordered by `stamp`, then by the random `tieBreak`. */
export type Version = readonly [stamp: number, tieBreak: number]

export interface Copy {
  readonly value: string
  readonly version: Version
  /** The remaining lifetime, so that members need no common clock. */
  readonly retainMs: number
}

export type Request =
  | { readonly type: 'ping' }
  | { readonly type: 'find-node'; readonly target: number }
  | { readonly type: 'find-value' | 'find-version'; readonly key: string }
  | { readonly type: 'store'; readonly key: string; readonly copy: Copy }

export interface Reply {
  readonly type: 'reply'
  readonly contacts?: readonly string[]
  /** After `store` it is absent if the member has refused. */
  readonly version?: Version | undefined
  readonly value?: string | undefined
  /** After `store`: the member refuses all values from now on. */
  readonly isLeaving?: boolean
}

export interface KademliaMessage {
  /** Random; a reply has that of its request. */
  readonly id: number
  /** Random, and new with each start: a member that comes back has lost its values. */
  readonly incarnation: number
  readonly body: Request | Reply | { readonly type: 'leave' }
}

export type KademliaEvent =
  | {
      readonly type: 'got'
      readonly id: number
      readonly value: string | undefined
      /** The closest members that answered, the closest first. This member may be one of them. */
      readonly closest: readonly string[]
      /** The length of the chain of referrals that led to the closest. */
      readonly hops: number
      readonly requests: number
    }
  | {
      readonly type: 'stored'
      readonly id: number
      /** Members that have confirmed. The caller decides how many are enough. */
      readonly holders: readonly string[]
      /** A member that did not answer may have the value too. */
      readonly isInDoubt: boolean
    }
  | { readonly type: 'contactAdded' | 'contactRemoved'; readonly contact: string }
  | { readonly type: 'storeRefused'; readonly key: string }
  | { readonly type: 'joined' | 'left' }

export interface Write {
  readonly key: string
  readonly value: string
  readonly retainMs: number
  /** Wall time in whole milliseconds. It orders only those writes that cannot see each other. */
  readonly stamp: number
}

export interface KademliaView {
  readonly self: string
  readonly id: number
  /** Those that have contacts. `index` is the highest bit of the distance; the least recently heard comes first. */
  readonly buckets: readonly { readonly index: number; readonly contacts: readonly string[] }[]
  readonly values: readonly {
    readonly key: string
    readonly value: string
    readonly version: Version
  }[]
}

export interface Kademlia extends Machine<KademliaMessage, KademliaEvent> {
  /** Names members through which to find the others; one is enough. The first call joins, and is answered by `joined`. */
  join(nowMs: number, seeds: readonly string[]): void
  /** Answered by `got` with this `id`. */
  get(nowMs: number, id: number, key: string): void
  /** Answered by `stored` with this `id`. */
  set(nowMs: number, id: number, write: Write): void
  /** Hands all values over, and serves reads meanwhile. After `left` the machine is silent. */
  leave(nowMs: number): void
  view(): KademliaView
  /** Cheap, unlike `view`. */
  counts(): { readonly contacts: number; readonly values: number; readonly repairs: number }
}
