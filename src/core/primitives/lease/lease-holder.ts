/**
 * The lease primitive. The store decides who holds a name. A lease holder waits for the name, renews the lease while the work
 * runs, signals the work if the lease is lost, and releases it.
 *
 * Guaranteed: by the local monotonic clock, `isHeld()` is never true at a time when the store could have granted the name to
 * another holder. Not guaranteed: that the lease is still held when the process acts. It can be paused after the check, so the
 * protected resource must reject old fencing tokens (M. Kleppmann, "How to do distributed locking", 2016).
 *
 * Read next: `wait-queue.ts` (local waiters), `lease-attempt.ts` (requests and cleanup), `held-lease.ts` (renewal and release)
 * and `lease-renewals.ts` (the shared timer).
 */

import {
  CancelledError,
  type ClosedError,
  type LeaseLostError,
  LimitExceededError,
} from '../../errors/errors.ts'
import { type Observer, silentObserver } from '../../observability/observer.ts'
import {
  requireInteger,
  requireLength,
  requireNumber,
  requireText,
} from '../../options/arguments.ts'
import type { LeaseStore } from '../../ports/lease-store.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { isTimeout } from '../../runtime/lifecycle/shared-signal.ts'
import { processWide } from '../../runtime/modules/process-wide.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { isTransient } from './lease-attempt.ts'
import { getRenewals } from './lease-renewals.ts'
import { LeaseWaiter } from './lease-waiter.ts'
import { monitorLongWaits } from './long-waits.ts'
import type { HeldLease, HolderContext, RenewableLease } from './types.ts'
import { LeaseWaitQueue } from './wait-queue.ts'

export type { HeldLease } from './types.ts'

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
  /** Receives the events and metrics. */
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
   * @throws {LimitExceededError} 10_000 calls of this holder already wait for this name, or the store's wait queue is full.
   * @throws {ClosedError | InvalidArgumentError}
   */
  acquire(name: string, options?: { readonly signal?: AbortSignal | undefined }): Promise<HeldLease>
  /**
   * Like `acquire`, with a time limit, which also replaces the 10 seconds for an outage.
   * @param options `waitMs` is the longest wait. The default, 0, tries once.
   * @returns `undefined` if the name stayed taken.
   * @throws {DeadlineExceededError} `waitMs` was given, and the store has not answered a second after it.
   */
  tryAcquire(name: string, options?: TryAcquireOptions): Promise<HeldLease | undefined>
  /** Renews the leases of this name now, to detect an eviction before the next regular renewal. */
  recheck(name: string): void
  /** Moves the call that waits with this signal to the head of this holder's wait queue. */
  promote(name: string, signal: AbortSignal): void
  /** Rejects all waiters with this reason, and releases all leases. It never fails, because unreleased leases expire. */
  close(reason: ClosedError): Promise<void>
}

export interface TryAcquireOptions {
  /** The longest wait. 0 tries once. Default 0. */
  readonly waitMs?: number | undefined
  /** Ends the wait. */
  readonly signal?: AbortSignal | undefined
}

/** Calls of one holder that may wait for one name. */
const waitersMax = 10_000
/** Below the time for which a stopping node waits. It then cancels its timers, and a retry would never end. */
const closeRetriesMs = 2_000
/** Shedding after a pause of this length is a new overload. */
const overloadGapMs = 30_000
const noLimit = Number.POSITIVE_INFINITY

/**
 * Acquires, renews and releases leases in a store. It is the primitive below locks, semaphores and elections.
 *
 * Use one holder for each name in a process, because two would each join the store's wait queue. All holders of a store
 * share one renewal timer, which has the runtime and observer of the first.
 * @throws {InvalidArgumentError}
 */
export function leaseHolder(
  baseRuntime: Runtime,
  store: LeaseStore,
  options: LeaseHolderOptions,
): LeaseHolder {
  const runtime =
    baseRuntime?.leaseClock === undefined
      ? baseRuntime
      : { ...baseRuntime, clock: baseRuntime.leaseClock }
  const context = createContext(runtime, store, options)
  const { clock, timers } = runtime
  /** The wait queue of each name that this holder holds or is acquiring. */
  const queues = new Map<string, LeaseWaitQueue>()
  /**
   * A call that tries once must get its own answer from the store, and not wait behind this process's holder or waiters. So if
   * its name already has a queue, it gets a separate one. `last` is the newest of those.
   */
  const tryOnceQueues = new Map<
    string,
    { readonly all: Set<LeaseWaitQueue>; last: LeaseWaitQueue }
  >()
  /**
   * With this many separate queues for one name, further tries join the newest while its request is in flight, so that a flood
   * does not fill the store's connection. Read leases are exempt: all can be granted at once, and a queue gets one per request.
   */
  const tryOnceQueuesMax = options.shared ? noLimit : 2 * (options.capacity ?? 1) + 16
  const unpublish = publishWaiters(context, queues)
  const longWaitMonitor = options.waitsLong && monitorLongWaits(timers, queues, options.waitsLong)
  let closed: ClosedError | undefined

  function onEmpty(queue: LeaseWaitQueue): void {
    const tries = tryOnceQueues.get(queue.name)?.all
    const wasTry = tries?.delete(queue)
    if (wasTry && tries?.size === 0) tryOnceQueues.delete(queue.name)
    if (queues.get(queue.name) === queue) queues.delete(queue.name)
  }

  function getQueue(name: string, triesOnce: boolean): LeaseWaitQueue {
    const existing = queues.get(name)
    if (existing !== undefined && !triesOnce) return existing
    const tries = triesOnce ? tryOnceQueues.get(name) : undefined
    if (tries !== undefined && tries.all.size >= tryOnceQueuesMax) {
      const { last } = tries
      if (last.isRequesting && last.waiting.size < waitersMax) return last
    }
    const queue = new LeaseWaitQueue(context, name, onEmpty)
    if (existing === undefined) queues.set(name, queue)
    else tryOnceQueues.set(name, { all: (tries?.all ?? new Set()).add(queue), last: queue })
    return queue
  }

  const heldLeases = (): readonly RenewableLease[] =>
    context.renewals.all().filter((lease) => lease.context === context)

  /** @param triesOnce the store's first answer settles the call, also before `waitMs`. */
  function enqueue(
    name: string,
    waitMs: number,
    signal: AbortSignal | undefined,
    triesOnce: boolean,
  ): Promise<HeldLease | undefined> {
    return new Promise((resolve, reject) => {
      requireText('name', name, 512)
      if (closed !== undefined) throw closed
      if (signal?.aborted) throw cancelledError(name, signal)
      const queue = getQueue(name, triesOnce)
      if (queue.waiting.size >= waitersMax) {
        queue.reportFull()
        throw new LimitExceededError(`${waitersMax} calls already wait for "${name}"`)
      }
      const waiter = new LeaseWaiter(resolve, reject)
      if (waitMs === 0) queue.limitResponse(waiter)
      else if (waitMs !== noLimit) {
        waiter.hasTimeLeft = true
        waiter.timer = timers.schedule(waitMs, () => queue.onTimeout(waiter))
      } else if (!triesOnce) longWaitMonitor?.watch()
      if (signal !== undefined) {
        waiter.listen(signal, () => {
          if (isTimeout(signal)) queue.reportIfLate(waiter)
          queue.leave(waiter, cancelledError(name, signal))
        })
      }
      queue.join(waiter, triesOnce)
    })
  }

  /**
   * For a name with several holders, each caller first tries once, concurrently. Only refused callers join the wait queue,
   * where the process still has a single entry.
   */
  async function acquireShared(
    name: string,
    waitMs: number,
    signal: AbortSignal | undefined,
    triesOnce: boolean,
  ): Promise<HeldLease | undefined> {
    if (triesOnce || queues.get(name)?.isQueuedInStore)
      return enqueue(name, waitMs, signal, triesOnce)
    const endMs = clock.monotonicMs() + waitMs
    try {
      const lease = await enqueue(name, waitMs, signal, true)
      if (lease !== undefined || clock.monotonicMs() >= endMs) return lease
    } catch (error) {
      if (clock.monotonicMs() >= endMs || !isTransient(error)) throw error
    }
    return enqueue(name, Math.max(1, endMs - clock.monotonicMs()), signal, false)
  }

  const isShared = context.sharing?.capacity !== undefined || context.sharing?.shared === true
  const acquire = isShared ? acquireShared : enqueue

  return {
    // Without a time limit, the result is never `undefined`.
    acquire: (name, { signal } = {}) => acquire(name, noLimit, signal, false) as Promise<HeldLease>,
    async tryAcquire(name, { waitMs, signal } = {}) {
      if (waitMs === undefined) return acquire(name, noLimit, signal, true)
      requireNumber('waitMs', waitMs, 0, Number.POSITIVE_INFINITY)
      return acquire(name, waitMs, signal, waitMs === 0)
    },
    recheck(name) {
      for (const lease of heldLeases()) if (lease.name === name && lease.isHeld()) lease.recheck()
    },
    promote: (name, signal) => queues.get(name)?.promote(signal),
    async close(reason) {
      closed ??= reason
      context.retriesEndMs = clock.monotonicMs() + closeRetriesMs
      unpublish()
      longWaitMonitor?.close()
      const tries = [...tryOnceQueues.values()].flatMap(({ all }) => [...all])
      for (const queue of [...queues.values(), ...tries]) queue.close(closed)
      // `release` reports its own failures.
      for (const lease of heldLeases()) lease.release().catch(() => {})
      await Promise.allSettled(context.releases)
      context.isClosed = true
    },
  }
}

function createContext(
  runtime: Runtime,
  store: LeaseStore,
  options: LeaseHolderOptions,
): HolderContext {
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
    renewals: getRenewals(runtime, store, observer),
    outage: trackOutage(
      { runtime, observer },
      { task: `the lease store${options.subject === undefined ? '' : ` of ${options.subject}`}` },
    ),
    ttlMs,
    holdMaxMs: holdMaxMs ?? Number.POSITIVE_INFINITY,
    holder,
    fair,
    sharing: sharingOf(capacity, shared),
    onLost: lost,
    reportShed: shedReporter(runtime, observer, options.subject ?? 'a lease'),
    releases: new Set(),
    retriesEndMs: noLimit,
    isClosed: false,
  }
}

function sharingOf(capacity: number, shared: boolean | undefined): HolderContext['sharing'] {
  if (shared !== undefined) return { shared }
  return capacity === 1 ? undefined : { capacity }
}

/** Counts each caller that is turned away, and warns once for each overload, as a `FairQueue` does. */
function shedReporter(
  { clock }: Runtime,
  observer: Observer,
  queue: string,
): HolderContext['reportShed'] {
  let lastShedMs = Number.NEGATIVE_INFINITY
  return (reason, running, waiting) => {
    const isNew = clock.monotonicMs() - lastShedMs > overloadGapMs
    lastShedMs = clock.monotonicMs()
    observer.count('callsShed', { queue, reason })
    const cause =
      reason === 'full' ? 'too many wait for one key' : 'their time ends before their turn'
    if (isNew) observer.event('overloadStarted', { queue, cause, running, waiting })
  }
}

function cancelledError(name: string, signal: AbortSignal): CancelledError {
  return new CancelledError(`waiting for "${name}" was aborted`, { cause: signal.reason })
}

type WaitQueues = ReadonlyMap<string, LeaseWaitQueue>

const waitersShownMax = 1_000
const sections = processWide(
  'published-waiters.sections',
  () => new WeakMap<Observer, { readonly holders: Set<WaitQueues>; withdraw(): void }>(),
)
const seenAtMs = new WeakMap<LeaseWaiter, number>()

/**
 * The snapshot section `waiters`: the names that calls of this process wait for. Taking a lease reads no clock for it, so a
 * wait counts from when a snapshot first saw it.
 * @returns a function that removes these queues from the snapshot.
 */
function publishWaiters({ observer, runtime }: HolderContext, queues: WaitQueues): () => void {
  if (observer === silentObserver) return () => {}
  const holders = sections.get(observer)?.holders ?? new Set()
  if (holders.size === 0) {
    const withdraw = observer.snapshot('waiters', () =>
      toWaiterView(holders, runtime.clock.monotonicMs()),
    )
    sections.set(observer, { holders, withdraw })
  }
  holders.add(queues)
  return () => {
    if (holders.delete(queues) && holders.size === 0) sections.get(observer)?.withdraw()
  }
}

function toWaiterView(holders: ReadonlySet<WaitQueues>, nowMs: number): readonly object[] {
  const queues = [...holders].flatMap((byName) => [...byName.values()])
  const waits = queues.flatMap(({ name, waiting }) => {
    const { first } = waiting
    if (first === undefined) return []
    const sinceMs = seenAtMs.get(first) ?? nowMs
    seenAtMs.set(first, sinceMs)
    return { name, calls: waiting.size, waitedMs: Math.round(nowMs - sinceMs) }
  })
  return waits.slice(0, waitersShownMax)
}
