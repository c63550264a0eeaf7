/**
 * Requests single leases from the store. It opens the port on first use.
 */

import type { ClosedError } from '../../../core/errors/errors.ts'
import type { LeaseStore } from '../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import {
  type HeldLease,
  type LeaseHolder,
  type LeaseHolderOptions,
  leaseHolder,
  type TryAcquireOptions,
} from '../../../core/primitives/lease/lease-holder.ts'
import type { RenewableLease } from '../../../core/primitives/lease/types.ts'
import { openOnce } from '../../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../../core/runtime/lifecycle/outage.ts'
import type { Call } from './deadlock/awaited-calls.ts'
import { openWithin } from './wait-limit.ts'

/** What a call holds: a lease of the store, or a view of such leases. */
export interface Grant extends HeldLease {
  /** Absent if the grant is itself a lease of the store. */
  readonly leases?: readonly RenewableLease[]
}

export const leasesOf = (grant: Grant): readonly RenewableLease[] =>
  grant.leases ?? [grant as RenewableLease]

export interface Wait extends TryAcquireOptions {
  /** Without `waitMs`, the call tries once instead of waiting for ever. */
  readonly isTry?: boolean | undefined
  /** The number of permits. */
  readonly count?: number | undefined
  /** What the same call has already acquired, and keeps while it waits. */
  readonly holding?: ReadonlySet<Grant> | undefined
  /** Only a call inside `run` has it. */
  readonly call?: Call | undefined
}

export const triesOnce = ({ waitMs, isTry = false }: Wait): boolean =>
  waitMs === undefined ? isTry : waitMs === 0

/** @returns `undefined` if the lease name stayed taken. */
export type Acquire = (path: string, wait: Wait) => Promise<Grant | undefined>

export interface LeaseSource {
  readonly acquire: Acquire
  start(): Promise<unknown>
  /** Opens the port within the caller's limits. @returns `undefined` if it is open. */
  openFor(wait: Wait): Promise<unknown> | undefined
  recheck(path: string): void
  promote(path: string, signal: AbortSignal): void
  close(reason: ClosedError): Promise<void>
}

/** @param configure may throw if the store is unsuitable. */
export function createLeaseSource(
  node: HoldfastNode,
  subject: string,
  configure: (store: LeaseStore) => LeaseHolderOptions,
): LeaseSource {
  let closed: ClosedError | undefined
  const opened = openOnce(async (): Promise<LeaseHolder> => {
    const store = await node.port('leases')
    const options = configure(store)
    if (closed !== undefined) throw closed
    return leaseHolder(node.runtime, store, { ...options, subject, observer: node.observer })
  })
  const task = `opening ${subject}`
  const outage = trackOutage(node, { task, signal: node.signal })
  const opening = { subject: task, open: opened, outage }

  function acquire(path: string, wait: Wait): Promise<Grant | undefined> {
    const holder = opened.current
    if (holder === undefined)
      return openWithin(node, opening, wait).then((remaining) =>
        acquire(path, { ...wait, ...remaining }),
      )
    const mayTimeOut = wait.isTry || wait.waitMs !== undefined
    return mayTimeOut ? holder.tryAcquire(path, wait) : holder.acquire(path, wait)
  }

  return {
    acquire,
    start: opened,
    openFor: (wait) => (opened.current ? undefined : openWithin(node, opening, wait)),
    recheck: (path) => opened.current?.recheck(path),
    promote: (path, signal) => opened.current?.promote(path, signal),
    async close(reason) {
      closed ??= reason
      // An opening that is still running fails by itself.
      await opened.current?.close(reason)
    },
  }
}
