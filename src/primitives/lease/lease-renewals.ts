/**
 * Renewal schedule: one timer looks after all leases that this process holds in one store. It also shows them as the
 * section `locks`, the page an operator looks at when something is stuck.
 */
import type { Observer } from '../../observability/observer.ts'
import type { LeaseStore } from '../../ports/lease-store.ts'
import type { Runtime, Timer } from '../../runtime/index.ts'
import type { HeldLeaseView, LeaseRenewals, RenewedLease } from './contract.ts'

/** Lines shown at most; the rest is only counted. */
const shownMax = 1_000

const renewalsByStore = new WeakMap<LeaseStore, LeaseRenewals>()

/** Made by the first who asks, with its runtime and observer. */
export function renewalsOf(runtime: Runtime, store: LeaseStore, observer: Observer): LeaseRenewals {
  const known = renewalsByStore.get(store)
  if (known !== undefined) return known
  const renewals = leaseRenewals(runtime, observer)
  renewalsByStore.set(store, renewals)
  return renewals
}

function leaseRenewals({ clock, timers }: Runtime, observer: Observer): LeaseRenewals {
  /**
   * A linked list. With a Set, each of a hundred thousand locks a second would leave garbage that outlives the next
   * collection.
   */
  let first: RenewedLease | undefined
  let timer: Timer | undefined
  let timerAtMs = Number.POSITIVE_INFINITY
  let withdrawView: (() => void) | undefined

  function lookBy(atMs: number): void {
    if (atMs >= timerAtMs) return
    timer?.cancel()
    timerAtMs = atMs
    // Background: a lease alone keeps no process alive. The work it protects does, if there is any.
    const delayMs = Math.max(0, atMs - clock.monotonicMs())
    timer = timers.schedule(delayMs, look, { background: true })
  }

  function all(): readonly RenewedLease[] {
    const found: RenewedLease[] = []
    for (let lease = first; lease !== undefined; lease = lease.after) found.push(lease)
    return found
  }

  function look(): void {
    timerAtMs = Number.POSITIVE_INFINITY
    const nowMs = clock.monotonicMs()
    let nextMs = Number.POSITIVE_INFINITY
    for (const lease of all()) nextMs = Math.min(nextMs, lease.look(nowMs))
    lookBy(nextMs)
    // Not at each release: a busy lock is free and held a thousand times a second.
    if (first !== undefined) return
    withdrawView?.()
    withdrawView = undefined
  }

  function view(): { readonly total: number; readonly held: readonly HeldLeaseView[] } {
    const [nowMs, wallMs] = [clock.monotonicMs(), clock.wallMs()]
    const held = all().filter((lease) => lease.isHeld())
    const shown = held.slice(0, shownMax)
    return { total: held.length, held: shown.map((lease) => lease.view(nowMs, wallMs)) }
  }

  return {
    all,
    keep(lease, atMs) {
      lease.after = first
      if (first !== undefined) first.before = lease
      first = lease
      withdrawView ??= observer.snapshot('locks', view)
      lookBy(atMs)
    },
    forget(lease) {
      const { before, after } = lease
      if (before !== undefined) before.after = after
      else if (first === lease) first = after
      if (after !== undefined) after.before = before
      lease.before = undefined
      lease.after = undefined
    },
    lookBy,
  }
}
