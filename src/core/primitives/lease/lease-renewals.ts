/**
 * One timer renews all leases that this process holds in a store. They are also published for operators, as the snapshot
 * section `locks`.
 */
import type { Observer } from '../../observability/observer.ts'
import type { LeaseStore } from '../../ports/lease-store.ts'
import type { Timer } from '../../runtime/clock.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import type { HeldLeaseView, LeaseRenewals, RenewableLease } from './types.ts'

/** The maximum number of leases that a snapshot lists. The rest are only counted. */
const shownMax = 1_000

const renewalsByStore = new WeakMap<LeaseStore, LeaseRenewals>()

/** Returns the store's renewal schedule, which uses the runtime and observer of the first caller. */
export function getRenewals(
  runtime: Runtime,
  store: LeaseStore,
  observer: Observer,
): LeaseRenewals {
  const existing = renewalsByStore.get(store)
  if (existing !== undefined) return existing
  const renewals = createRenewals(runtime, observer)
  renewalsByStore.set(store, renewals)
  return renewals
}

function createRenewals({ clock, timers }: Runtime, observer: Observer): LeaseRenewals {
  /**
   * A linked list. With a Set, each of a hundred thousand locks a second would leave garbage that outlives the next
   * collection.
   */
  let first: RenewableLease | undefined
  let timer: Timer | undefined
  let timerAtMs = Number.POSITIVE_INFINITY
  let removeSnapshot: (() => void) | undefined

  function wakeBy(atMs: number): void {
    if (atMs >= timerAtMs) return
    timer?.cancel()
    timerAtMs = atMs
    // A background timer, because a lease alone must not keep the process alive.
    const delayMs = Math.max(0, atMs - clock.monotonicMs())
    timer = timers.schedule(delayMs, renewDue, { background: true })
  }

  function all(): readonly RenewableLease[] {
    const leases: RenewableLease[] = []
    for (let lease = first; lease !== undefined; lease = lease.after) leases.push(lease)
    return leases
  }

  function renewDue(): void {
    timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = clock.monotonicMs()
    let nextMs = Number.POSITIVE_INFINITY
    for (const lease of all()) nextMs = Math.min(nextMs, lease.renewIfDue(nowMs))
    wakeBy(nextMs)
    // The snapshot is removed here and not at each release, because a busy lock is released very often.
    if (first !== undefined) return
    removeSnapshot?.()
    removeSnapshot = undefined
  }

  function view(): { readonly total: number; readonly held: readonly HeldLeaseView[] } {
    const nowMs = clock.monotonicMs()
    const wallMs = clock.wallMs()
    const held = all().filter((lease) => lease.isHeld())
    const shown = held.slice(0, shownMax)
    return { total: held.length, held: shown.map((lease) => lease.view(nowMs, wallMs)) }
  }

  return {
    all,
    add(lease, atMs) {
      lease.after = first
      if (first !== undefined) first.before = lease
      first = lease
      removeSnapshot ??= observer.snapshot('locks', view)
      wakeBy(atMs)
    },
    remove(lease) {
      const { before, after } = lease
      if (before !== undefined) before.after = after
      else if (first === lease) first = after
      if (after !== undefined) after.before = before
      lease.before = undefined
      lease.after = undefined
    },
    wakeBy,
  }
}
