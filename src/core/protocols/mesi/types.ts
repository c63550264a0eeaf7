/**
 * MESI cache coherence over a blocking directory (Nagarajan, Sorin, Hill and Wood, "A Primer on Memory Consistency and
 * Cache Coherence", chapter 8), with leases against processes that die (Gray and Cheriton, SOSP 1989). This file has the
 * messages. They may be lost, doubled and reordered.
 *
 * Promised: of the caches with a valid lease, either one may write a key or any number may read it. A read gives the
 * last value that was written, or nothing.
 * Not promised: that a value stays. It is lost with the session of its owner, with the directory, and for lack of room.
 */

/** Modified, Exclusive, Shared, Invalid. The holder of M or E is the owner, and writes without a message. */
export type LineState = 'M' | 'E' | 'S' | 'I'

export type MesiMessage<Value> = ToDirectory<Value> | ToCache<Value>
export type ToDirectory<Value> = Renew | Acquire | Release<Value> | Leave
export type ToCache<Value> = Lease | Grant<Value> | Recall | Released | Revoke | Moved

/** Asks for a lease. A directory that does not know the session begins a new one. */
export interface Renew {
  readonly kind: 'renew'
  readonly session: string | undefined
  /** Changes whenever the cache begins or ends a session, so that it ignores answers from before. */
  readonly nonce: string
  readonly sentAtMs: number
}

export interface Lease {
  readonly kind: 'lease'
  readonly session: string
  readonly nonce: string
  /** When the `renew` was sent, by the cache's clock. The lease starts then. */
  readonly sentAtMs: number
  readonly forMs: number
  /** The directory's clock. */
  readonly clockMs: number
}

interface LineMessage {
  readonly session: string
  readonly key: string
}

/** GetS and GetM of the literature. */
export interface Acquire extends LineMessage {
  readonly kind: 'acquire'
  /** Grows with each request of a cache. */
  readonly request: number
  readonly wants: 'S' | 'M'
}

export interface Grant<Value> extends LineMessage {
  readonly kind: 'grant'
  readonly request: number
  /** Grows with each grant of a directory. Recalls and releases count only for the grant that they name. */
  readonly sequence: number
  readonly state: 'S' | 'E'
  readonly value: Value | undefined
}

/** An invalidation, or a downgrade of the owner. */
export interface Recall extends LineMessage {
  readonly kind: 'recall'
  readonly request: number
  readonly sequence: number
  readonly keeps: 'S' | 'I'
}

/** The answer to a recall, or an eviction. */
export interface Release<Value> extends LineMessage {
  readonly kind: 'release'
  readonly sequence: number
  readonly keeps: 'S' | 'I'
  /** The write-back of a modified line. It is repeated until `released` comes. */
  readonly modified?: { readonly value: Value | undefined }
}

export interface Released extends LineMessage {
  readonly kind: 'released'
  readonly sequence: number
}

/** The directory closes. */
export interface Revoke {
  readonly kind: 'revoke'
  readonly session: string
}

/** The sender has taken over the directory, with all sessions and lines. */
export interface Moved {
  readonly kind: 'moved'
  readonly session: string
}

/** The cache has dropped all its lines. */
export interface Leave {
  readonly kind: 'leave'
  readonly session: string
}

export type CacheEvent<Value> =
  /** A request has taken effect. `value` is what the line holds after it. */
  | {
      readonly kind: 'answered'
      readonly id: string
      readonly key: string
      readonly value: Value | undefined
    }
  /** What was read of this key before is not valid any more. */
  | { readonly kind: 'changed'; readonly key: string }
  /** A session has begun or ended: no line is left. */
  | { readonly kind: 'cleared' }

export type DirectoryEvent =
  /** A modified line was called back for another cache. Many of these for one key are ping-pong. */
  | { readonly kind: 'transferred'; readonly key: string }
  /** A lease ran out. The values of the lines that the cache owned are gone. */
  | { readonly kind: 'expired'; readonly cache: string; readonly linesLost: number }

export function isForDirectory<Value>(message: MesiMessage<Value>): message is ToDirectory<Value> {
  const { kind } = message
  return kind === 'renew' || kind === 'acquire' || kind === 'release' || kind === 'leave'
}
