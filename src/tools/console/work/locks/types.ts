/**
 * Locks, semaphores, read-write locks and elections, as the store has them. All values are JSON.
 */
import type { CommandFailure } from '../../../../core/observability/publications.ts'
import type { LeaseInfo, LeaseWaiterInfo } from '../../../../core/ports/lease-store.ts'
import type { LockName } from './lease-names.ts'

export interface StoredHolder extends Omit<LeaseInfo, 'token'> {
  /** A 64-bit number as text. */
  readonly token?: string | undefined
}

/** Tells the holders of one lease apart. Some engines have no tokens. */
export function holderId({
  token,
  holder,
}: {
  token?: bigint | string | undefined
  holder?: string | undefined
}): string {
  return String(token ?? holder)
}

export interface StoredLock extends LockName {
  readonly holders: readonly StoredHolder[]
  /** Absent if the engine cannot list them. */
  readonly waiters?: readonly LeaseWaiterInfo[] | undefined
}

export interface LockQuery {
  /** Each word must be in the kind, the name or the key. */
  readonly text?: string | undefined
  /** Includes Holdfast's own leases. */
  readonly withInternal?: boolean | undefined
  /** The most locks to read, and also the most elections. 0 only counts them. */
  readonly limit: number
}

export interface LockList {
  readonly locks: readonly StoredLock[]
  /** The number of further matches. */
  readonly more: number
  /** The number of Holdfast's own leases that were left out. */
  readonly hidden: number
  /** A lock that was acquired less than this long ago may be missing. Absent if only a part of the store has been read. */
  readonly lagMs?: number | undefined
  /** Why a store could not be read. */
  readonly failure?: CommandFailure | undefined
}

export interface Eviction {
  readonly lease: string
  /** Evicts only if a holder has this token. */
  readonly token?: string | undefined
  /** The holders that the operator saw, each by `holderId`. Evicts only if no other has come. */
  readonly seen?: readonly string[] | undefined
  readonly reason?: string | undefined
}

export interface StoredLocks {
  /** Makes a bounded number of requests to the store. The scan of a large store continues with the next call. */
  list(query: LockQuery): Promise<LockList>
  show(lease: string): Promise<StoredLock>
  /**
   * @param user the operator's name, for the action log.
   * @returns `false` if the lease was free, or its holders were not those of the request.
   */
  evict(eviction: Eviction, user?: string): Promise<boolean>
}
