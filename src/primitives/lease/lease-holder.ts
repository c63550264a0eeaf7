/**
 * The lease primitive. The store decides who holds a name. A lease holder waits for the name, renews the lease while the work
 * runs, signals the work if the lease is lost, and releases it.
 *
 * Guaranteed: by the local monotonic clock, `isHeld()` is never true at a time when the store could have granted the name to
 * another holder. Not guaranteed: that the lease is still held when the process acts. It can be paused after the check, so the
 * protected resource must reject old fencing tokens (M. Kleppmann, "How to do distributed locking", 2016).
 *
 * Read next: `lease-line.ts` (local waiters), `lease-attempt.ts` (requests and cleanup), `held-lease.ts` (renewal and release)
 * and `lease-renewals.ts` (the shared timer).
 */

import {
  CancelledError,
  type ClosedError,
  type LeaseLostError,
  LimitExceededError,
} from '../../errors.ts'
import { type Observer, silentObserver } from '../../observability/observer.ts'
import { requireInteger, requireLength, requireNumber, requireText } from '../../ports/arguments.ts'
import type { LeaseStore } from '../../ports/lease-store.ts'
import type { Runtime } from '../../runtime/index.ts'
import { outage } from '../../runtime/lifecycle/outage.ts'
import type { HeldLease, LeaseTerms, RenewedLease } from './contract.ts'
import { isTransient } from './lease-attempt.ts'
import { LeaseLine } from './lease-line.ts'
import { renewalsOf } from './lease-renewals.ts'
import { LeaseWaiter } from './lease-waiter.ts'
import { longWaits } from './long-waits.ts'
import { publishWaiters } from './published-waiters.ts'

export type { HeldLease } from './contract.ts'

export interface LeaseHolderOptions {
  /**
   * How long after the last renewal another process can acquire the name. From the store's `ttlMinMs` to 86_400_000.
   */
  readonly ttlMs: number
  /**
   * A lease ends this long after it was acquired, even if its holder is alive. 1 to 31_536_000_000.
   * @defaultValue no limit
   */
  readonly holdMaxMs?: number | undefined
  /**
   * Serves waiting processes in FIFO order, which is slower.
   * @defaultValue false
   */
  readonly fair?: boolean | undefined
  /**
   * How many can hold a name at once, from 1 to the store's `capacityMax`.
   * @defaultValue 1
   */
  readonly capacity?: number | undefined
  /** `true` acquires shared read leases, and `false` exclusive write leases. `capacity` must be absent. */
  readonly shared?: boolean | undefined
  /**
   * The holder's name, for display. At most 200 characters.
   * @defaultValue `machine/process`
   */
  readonly holder?: string
  readonly observer?: Observer
  /** What the leases are for, in reports of an outage: `the lock "invoice"`. */
  readonly subject?: string
  /** Called for each lease that ends before it is released. */
  readonly lost?: (name: string, reason: LeaseLostError) => void
  /** Called when a call without a time limit has been at the head of the wait queue for 15 to 30 seconds. */
  readonly waitsLong?: (name: string, waiting: number) => void
}

export interface LeaseHolder {
  /**
   * Waits until the name is acquired.
   * @throws {CancelledError} the signal aborted. A late grant is released in the background, or expires after `ttlMs`.
   * @throws {UnavailableError | StoreBusyError} the store has failed for 10 seconds.
   * @throws {OutcomeUnknownError} the same, and the lease may have been granted. It is cleaned up as after a
   * cancellation.
   * @throws {LimitExceededError} 10_000 calls of this holder are already waiting, or the store's wait queue is full.
   * @throws {ClosedError | InvalidArgumentError}
   */
  acquire(name: string, options?: { readonly signal?: AbortSignal | undefined }): Promise<HeldLease>
  /**
   * Like `acquire`, with a time limit.
   * @param options `waitMs` is the longest wait. The default, 0, tries once.
   * @returns `undefined` if the name stayed taken.
   */
  tryAcquire(name: string, options?: TryAcquireOptions): Promise<HeldLease | undefined>
  /** Renews the leases of this name now, to detect an eviction before the next regular renewal. */
  recheck(name: string): void
  /** Rejects all waiters with this reason, and releases all leases. It never fails, because unreleased leases expire. */
  close(reason: ClosedError): Promise<void>
}

export interface TryAcquireOptions {
  readonly waitMs?: number | undefined
  readonly signal?: AbortSignal | undefined
}

/** Calls of one holder that may wait at the same time, over all names. */
const waitersMax = 10_000

/**
 * Acquires, renews and releases leases in a store. It is the primitive below locks, semaphores and elections.
 *
 * Use one holder for each name in a process, because two would each join the store's wait queue. All holders of a store
 * share one renewal timer, which has the runtime and observer of the first.
 * @throws {InvalidArgumentError}
 */
export function leaseHolder(
  given: Runtime,
  store: LeaseStore,
  options: LeaseHolderOptions,
): LeaseHolder {
  const runtime = given?.leaseClock === undefined ? given : { ...given, clock: given.leaseClock }
  const terms = termsOf(runtime, store, options)
  const { clock, timers } = runtime
  /** The wait queue of each name that this holder holds or is acquiring. */
  const lines = new Map<string, LeaseLine>()
  /** Separate queues for calls that try once while the name already has a queue. */
  const strays = new Set<LeaseLine>()
  const withdraw = publishWaiters(terms, lines)
  const long = options.waitsLong && longWaits(timers, lines, options.waitsLong)
  let closed: ClosedError | undefined
  let waiting = 0

  function emptied(line: LeaseLine): void {
    strays.delete(line)
    if (lines.get(line.name) === line) lines.delete(line.name)
  }

  function lineFor(name: string, asksOnce: boolean): LeaseLine {
    const known = lines.get(name)
    if (known !== undefined && !asksOnce) return known
    const line = new LeaseLine(terms, name, emptied)
    if (known === undefined) lines.set(name, line)
    else strays.add(line)
    return line
  }

  function settled(): void {
    waiting -= 1
  }

  const mine = (): readonly RenewedLease[] =>
    terms.renewals.all().filter((lease) => lease.terms === terms)

  function join(
    name: string,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<HeldLease | undefined> {
    return new Promise((resolve, reject) => {
      requireText('name', name, 512)
      if (closed !== undefined) throw closed
      if (signal?.aborted) throw cancelled(name, signal)
      if (waiting >= waitersMax) {
        throw new LimitExceededError(
          `${waitersMax} calls already wait for leases such as "${name}"`,
        )
      }
      waiting += 1
      const waiter = new LeaseWaiter(resolve, reject, settled)
      const line = lineFor(name, waitMs === 0)
      if (waitMs === 0) waiter.isLate = true
      else if (waitMs !== Number.POSITIVE_INFINITY) {
        waiter.timer = timers.schedule(waitMs, () => line.timeUp(waiter))
      } else long?.watch()
      if (signal !== undefined) {
        waiter.listen(signal, () => line.leave(waiter, cancelled(name, signal)))
      }
      line.join(waiter)
    })
  }

  /**
   * For a name with several holders, each caller first tries once, concurrently. Only refused callers join the wait queue,
   * where the process still has a single entry.
   */
  async function joinMany(
    name: string,
    waitMs: number,
    signal: AbortSignal | undefined,
  ): Promise<HeldLease | undefined> {
    if (lines.get(name)?.isStanding) return join(name, waitMs, signal)
    const endMs = clock.monotonicMs() + waitMs
    try {
      const lease = await join(name, 0, signal)
      if (lease !== undefined || waitMs === 0) return lease
    } catch (error) {
      if (waitMs === 0 || !isTransient(error)) throw error
    }
    return join(name, Math.max(0, endMs - clock.monotonicMs()), signal)
  }

  const canBeMany = terms.sharing?.capacity !== undefined || terms.sharing?.shared === true
  const take = canBeMany ? joinMany : join

  return {
    // Without a time limit, the result is never `undefined`.
    acquire: (name, { signal } = {}) =>
      take(name, Number.POSITIVE_INFINITY, signal) as Promise<HeldLease>,
    async tryAcquire(name, { waitMs = 0, signal } = {}) {
      requireNumber('waitMs', waitMs, 0, Number.POSITIVE_INFINITY)
      return take(name, waitMs, signal)
    },
    recheck(name) {
      for (const lease of mine()) if (lease.name === name && lease.isHeld()) lease.recheck()
    },
    async close(reason) {
      closed ??= reason
      withdraw()
      long?.close()
      for (const line of [...lines.values(), ...strays]) line.close(closed)
      // `release` reports its own failures.
      for (const lease of mine()) lease.release().catch(() => {})
      await Promise.allSettled(terms.releases)
      terms.isClosed = true
    },
  }
}

function termsOf(runtime: Runtime, store: LeaseStore, options: LeaseHolderOptions): LeaseTerms {
  const { identity } = runtime
  const { ttlMs, holdMaxMs, fair = false, capacity = 1, shared, lost = () => {} } = options
  const { holder = `${identity.machine}/${identity.process}`.slice(0, 200) } = options
  const { observer = silentObserver } = options
  const { ttlMinMs, capacityMax } = store.capabilities
  requireInteger('ttlMs', ttlMs, ttlMinMs, 86_400_000)
  requireInteger('capacity', capacity, 1, capacityMax)
  requireLength('holder', holder, 200)
  if (holdMaxMs !== undefined) requireInteger('holdMaxMs', holdMaxMs, 1, 31_536_000_000)
  return {
    runtime,
    store,
    observer,
    renewals: renewalsOf(runtime, store, observer),
    outage: outage(
      { runtime, observer },
      { task: `the lease store${options.subject === undefined ? '' : ` of ${options.subject}`}` },
    ),
    ttlMs,
    holdMaxMs: holdMaxMs ?? Number.POSITIVE_INFINITY,
    holder,
    fair,
    sharing: shared === undefined ? (capacity === 1 ? undefined : { capacity }) : { shared },
    lost,
    releases: new Set(),
    isClosed: false,
  }
}

function cancelled(name: string, signal: AbortSignal): CancelledError {
  return new CancelledError(`waiting for "${name}" was aborted`, { cause: signal.reason })
}
