/**
 * The interface that failover needs from a replicated server.
 *
 * Each term has one primary. A server stores the newest term that it has seen on disk, as a promise to reject commands of
 * older terms. A primary writes its term into the replicated log before anything else.
 */
import type { Database } from '../../../core/ports/transaction.ts'

export interface RejoinRequest {
  /** The name of the server to rewind. */
  readonly server: string
  /** The name and the `host:port` of the primary. */
  readonly primary: string
  readonly address: string
}

export interface ServerStatus {
  readonly name: string
  /** The system identifier, which is the same on all replicas of one database. */
  readonly system: string
  /** Where standbys connect: `host:port`. */
  readonly address: string
  readonly promisedTerm: number
  /** The last term in its log, and the primary of that term. 0 before the first. */
  readonly logTerm: number
  readonly logPrimary: string | undefined
  /** The end of its log; on a standby, of what it has replayed. */
  readonly position: bigint
  /** A `fenced` server was a primary, and takes no writes. Only a rewind makes it a standby. */
  readonly role: 'primary' | 'standby' | 'fenced'
  /**
   * What a standby is set to do in the promised term. A `joining` standby receives the log, and a `confirming` one also counts towards
   * `confirmedBy`.
   */
  readonly following: 'nobody' | 'joining' | 'confirming'
  /** `false` if a primary's settings were changed after its election, as by a restore. Another election restores them. */
  readonly isAsElected: boolean
  /** The number of confirming standbys that are connected to a primary. */
  readonly confirming: number
  /** The standbys that have caught up with a primary, and are still connected to it. */
  readonly streamsTo: readonly string[]
  /** The names of its permanent logical replication slots. */
  readonly logicalSlots: readonly string[]
}

export interface ReplicationProgress {
  /** Includes every commit that is visible on the primary. */
  readonly position: bigint
  /** The flushed position of each confirming standby. */
  readonly standbys: readonly bigint[]
}

/** Every method has a time limit. A command that fails may have been applied in part. */
export interface ReplicatedServer<Tx> {
  readonly database: Database<Tx>
  status(): Promise<ServerStatus>
  hasTerm(term: number): Promise<boolean>
  /**
   * Votes, once for each term: from now on it confirms nothing of older terms.
   * @returns a status that includes all that it has ever confirmed.
   */
  seal(term: number): Promise<ServerStatus>
  /** Becomes the primary, and writes the term into its log. */
  promote(term: number): Promise<void>
  /** Streams from this primary. It counts only if its log has the term already, which proves that it has not diverged. */
  follow(term: number, address: string): Promise<void>
  /** Refuses new transactions. Those in flight go on. */
  fence(term: number): Promise<void>
  /** Returns whether all transactions have ended. */
  isIdle(): Promise<boolean>
  /** Runs first in a transaction, and returns whether the server accepts writes in this term. */
  acceptsWrites(tx: Tx, term: number): Promise<boolean>
  /** Fails unless it is still the primary of this term. */
  progress(term: number): Promise<ReplicationProgress>
  close(): void
}

export interface ServerGroup<Tx = unknown> {
  readonly name: string
  /** Sorted. */
  readonly names: readonly string[]
  readonly confirmedBy: number
  readonly ttlMs: number
  server(name: string): ReplicatedServer<Tx>
  /** Begins to make a diverged server a standby of the primary of this term. */
  readonly rejoin?: ((request: RejoinRequest, term: number) => Promise<void>) | undefined
}
