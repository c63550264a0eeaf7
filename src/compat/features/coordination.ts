/**
 * What `holdfast/coordination` offered in 0.1. The code behind it is loaded on first use.
 */
import { lock as currentLock } from '../../coordination/lock/lock.ts'
import { lazyModule } from '../../runtime/lazy-module.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { byFirstArgument } from '../dispatch.ts'
import type * as old from '../restored/coordination/lock.ts'
import type { LockSet } from '../restored/coordination/lock-all.ts'
import type { LeaseInfo } from '../restored/ports/lease-store.ts'
import type { AnyLeaseStore } from '../stores/leases.ts'

const code = lazyModule(async () => ({
  ...(await import('../restored/coordination/lock.ts')),
  ...(await import('../restored/coordination/lock-all.ts')),
  ...(await import('../stores/leases.ts')),
}))

interface LockOf01 {
  /** @deprecated Use `lock(node, name, { ttlMs }).acquire(key)`. */
  (
    runtime: Runtime,
    leases: AnyLeaseStore,
    name: string,
    options: Omit<old.LockOptions, 'waitMs'>,
  ): Promise<old.Lock>
  /** @deprecated Use `lock(node, name, { ttlMs }).tryAcquire(key, { waitMs })`. */
  (
    runtime: Runtime,
    leases: AnyLeaseStore,
    name: string,
    options: old.LockOptions,
  ): Promise<old.Lock | undefined>
}

type CurrentLock = typeof currentLock
// The current signatures come first for calls, and last for `ReturnType` and `Parameters`.
export interface LockFactory extends CurrentLock, LockOf01, CurrentLock {}

/**
 * Defines a distributed lock (mutex): each key has at most one holder across all processes.
 */
export const lock: LockFactory = /* @__PURE__ */ byFirstArgument(
  currentLock,
  'timers',
  async (runtime: Runtime, leases: AnyLeaseStore, name: string, options: old.LockOptions) => {
    const { lock: take, leaseStoreOf } = await code()
    return take(runtime, leaseStoreOf(runtime, leases), name, options)
  },
)

/** @deprecated Use `lock(node, name, { ttlMs }).run(key, work)`. */
export async function withLock<Result>(
  runtime: Runtime,
  leases: AnyLeaseStore,
  name: string,
  options: Omit<old.LockOptions, 'waitMs'>,
  work: (lock: old.Lock) => Promise<Result>,
): Promise<Result> {
  const loaded = await code()
  return loaded.withLock(runtime, loaded.leaseStoreOf(runtime, leases), name, options, work)
}

/** @deprecated Use `lock(node, name, { ttlMs }).acquireAll(keys)`. */
export async function lockAll(
  runtime: Runtime,
  leases: AnyLeaseStore,
  names: readonly string[],
  options: old.LockOptions,
): Promise<LockSet | undefined> {
  const loaded = await code()
  return loaded.lockAll(runtime, loaded.leaseStoreOf(runtime, leases), names, options)
}

/** @deprecated Use `lock(node, name, { ttlMs }).list()`. */
export async function listLocks(
  leases: AnyLeaseStore,
  page?: { readonly start?: string; readonly after?: string; readonly limit?: number },
): Promise<readonly LeaseInfo[]> {
  const loaded = await code()
  return loaded.listLocks(loaded.inspectionOf(leases), page)
}

/** @deprecated Use `lock(node, name, { ttlMs }).evict(key)`. */
export async function evictLock(leases: AnyLeaseStore, name: string): Promise<boolean> {
  const loaded = await code()
  return loaded.evictLock(loaded.inspectionOf(leases), name)
}
