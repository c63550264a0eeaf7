/**
 * Reads and evicts leases for the console and the command line. Every call has a time limit.
 */

import { CapabilityMissingError } from '../../../../core/errors/errors.ts'
import type { LeaseInspection, LeaseStore } from '../../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { limitCall } from '../../../../core/runtime/lifecycle/calls/call-limit.ts'
import { inspectLease } from '../../../../features/coordination/lock/inspection.ts'
import { findStore, readEach } from '../stores.ts'
import { type LockName, parseLeaseName } from './lease-names.ts'
import { type Eviction, holderId, type StoredLock } from './types.ts'

const timeoutMs = 10_000

function withStore<Result>(
  node: HoldfastNode,
  call: (store: LeaseStore) => Promise<Result>,
  outcome: 'not-applied' | 'unknown' = 'not-applied',
): Promise<Result> {
  const limit = { subject: 'a request to the store of locks', timeoutMs, outcome }
  return limitCall(node.runtime, limit, async () => {
    const store = await findStore(node, 'leases')
    if (store !== undefined) return call(store)
    throw new CapabilityMissingError(
      'this node has no engine for leases; name the one of your locks',
    )
  })
}

function inspectionOf({ inspection }: LeaseStore): LeaseInspection {
  if (inspection !== undefined) return inspection
  throw new CapabilityMissingError(
    "this engine cannot list or evict its leases (inspection); use the engine's own tools",
  )
}

/** One page of held names. All kinds are read together, because Redis scans all its keys for any prefix. */
export async function readLockNames(
  node: HoldfastNode,
  after: string | undefined,
): Promise<{ readonly names: readonly LockName[]; readonly next: string | undefined }> {
  const page = after === undefined ? {} : { after }
  const { names, next } = await withStore(node, (store) => inspectionOf(store).list('', page))
  return { names: names.map(parseLeaseName), next }
}

export async function readLock(node: HoldfastNode, lease: string): Promise<StoredLock> {
  const { holders, waiters } = await withStore(node, (store) => inspectLease(store, lease))
  return {
    ...parseLeaseName(lease),
    holders: holders.map((holder) => ({ ...holder, token: holder.token?.toString() })),
    waiters,
  }
}

/** Leaves out the locks that have neither a holder nor a waiter. */
export async function readBusyLocks(
  node: HoldfastNode,
  leases: readonly string[],
): Promise<StoredLock[]> {
  const locks = await readEach(leases, (lease) => readLock(node, lease))
  return locks.filter(({ holders, waiters = [] }) => holders.length + waiters.length > 0)
}

/**
 * The token and `seen` keep a stale page from evicting a later holder, unless that holder acquires the lease between the check and the
 * eviction.
 */
export async function evictLease(
  node: HoldfastNode,
  { lease, token, seen }: Eviction,
): Promise<boolean> {
  const holders = await withStore(node, (store) => store.read(lease))
  if (token !== undefined && !holders.some((holder) => String(holder.token) === token)) return false
  if (seen !== undefined && holders.some((holder) => !seen.includes(holderId(holder)))) return false
  const wasHeld = await withStore(node, (store) => inspectionOf(store).evict(lease), 'unknown')
  if (wasHeld) node.observer.event('leaseEvicted', { name: lease })
  return wasHeld
}
