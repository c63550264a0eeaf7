/**
 * The shared implementation of locks, semaphores and read-write locks. Each key is a lease name. The features differ only in
 * how many holders they allow, and in the object that a holder gets.
 */

import { escapedError } from '../../errors/inner-outcome.ts'
import { type ClosedError, StoreBusyError } from '../../errors.ts'
import { requireFunction, requireInteger, requireOptions } from '../../ports/arguments.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { checkCallOptions, checkSignalOption } from '../../ports/options/signal-option.ts'
import {
  type HeldLease,
  type LeaseHolder,
  leaseHolder,
  type TryAcquireOptions,
} from '../../primitives/lease/lease-holder.ts'
import type { RenewableLease } from '../../primitives/lease/types.ts'
import { responseGraceMs } from '../../primitives/lease/wait-queue.ts'
import { limitCall } from '../../runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../runtime/lifecycle/calls/running-calls.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../runtime/lifecycle/outage.ts'
import { settledWithin } from '../../runtime/sleep.ts'
import { inspectLease, listHolders, requireInspection } from './inspection.ts'
import { escapedKeyPrefix, requireKey } from './key-path.ts'
import { type LeaseDefinition, requireCapabilities, tryNames } from './options.ts'
import type { Permit, Rights, WaitMs } from './types.ts'
import { openWithin } from './wait-limit.ts'

export interface KeyedLeases<Right extends Permit> {
  readonly rights: Rights<Right>
  /** Validates the options of a call that takes `waitMs`. */
  checkWait(method: 'run' | 'acquireAll', options: WaitMs | undefined): void
  /**
   * Acquires a lease that a stop does not wait for yet.
   * @throws {StoreBusyError} the key stayed taken for `waitMs`.
   */
  take(key: string, options: TryAcquireOptions | undefined): Promise<HeldLease>
  /**
   * Makes a stop wait until the lease has ended.
   * @throws {ClosedError} the node takes no new calls, and the lease is being released.
   */
  keep(lease: HeldLease): HeldLease
  /** Runs user code, for which a stop waits, and releases the permit. */
  runUnder<Result>(
    permit: Right,
    work: (permit: Right) => Result | Promise<Result>,
    signal?: AbortSignal,
  ): Promise<Result>
  /** Admits no further holder, and waits for the current ones. */
  drain(drainMs: number, reason: ClosedError): Promise<void>
  /** Opens the port and checks its capabilities. */
  start(): Promise<void>
  /** Ends waits, and releases what is held. */
  stop(reason: ClosedError): Promise<void>
}

export function createKeyedLeases<Right extends Permit>(
  node: HoldfastNode,
  definition: LeaseDefinition,
  wrapLease: (key: string, lease: HeldLease) => Right,
): KeyedLeases<Right> {
  const { kind, name, options, capacity, shared } = definition
  const { ttlMs, holdMaxMs, fair } = options
  const prefix = `${kind}/${escapedKeyPrefix(name)}`
  const leaseName = (key: string): string => {
    requireKey(name, key)
    return prefix + key
  }
  const subject = `the ${kind} "${name}"`
  const subjects = {
    acquire: `acquire() of ${subject}`,
    tryAcquire: `tryAcquire() of ${subject}`,
    run: `run() of ${subject}`,
    acquireAll: `acquireAll() of ${subject}`,
  }
  const opened = openOnce(open)
  const task = `opening ${subject}`
  const opening = {
    subject: task,
    open: opened,
    outage: trackOutage(node, { task, signal: node.signal }),
  }
  const calls = definition.isBackground ? undefined : trackCalls(node, subject)
  const { callGate } = node.runtime
  let stopped: ClosedError | undefined

  async function open(): Promise<LeaseHolder> {
    const store = await node.port('leases')
    store.checkDefinition?.(definition)
    requireCapabilities(definition, store.capabilities)
    if (stopped !== undefined) throw stopped
    return leaseHolder(node.runtime, store, {
      ttlMs,
      holdMaxMs,
      fair,
      capacity,
      shared,
      subject,
      observer: node.observer,
      lost: (path, { message }) =>
        node.emit('leaseLost', { name, key: path.slice(prefix.length), reason: message }),
      waitsLong: (path, waiting) =>
        node.observer.event('lockWaitLong', {
          kind,
          name,
          key: path.slice(prefix.length),
          waiting,
        }),
    })
  }

  function checkWait(method: 'run' | 'acquireAll', wait: WaitMs | undefined): void {
    if (wait === undefined) return
    requireOptions('options', wait)
    if (wait.waitMs !== undefined) requireInteger('waitMs', wait.waitMs, 0, 86_400_000)
    checkSignalOption(node, subjects[method], wait, tryNames)
  }

  function request(
    method: 'acquire' | 'tryAcquire',
    path: string,
    wait: TryAcquireOptions | undefined,
  ): Promise<HeldLease | undefined> {
    return (
      opened.current?.[method](path, wait) ??
      openWithin(node, opening, wait).then((remaining) => request(method, path, remaining))
    )
  }

  function take(key: string, wait: TryAcquireOptions | undefined): Promise<HeldLease> {
    const path = leaseName(key)
    if (wait?.waitMs === undefined) return request('acquire', path, wait) as Promise<HeldLease>
    return request('tryAcquire', path, wait).then((lease) => {
      if (lease !== undefined) return lease
      throw new StoreBusyError(`the key "${key}" of ${subject} was not free within waitMs`)
    })
  }

  /** Counts a holder, but not its release, which `stop` awaits. The next local waiter is then refused. */
  function admit(holder: AsyncDisposable): (() => void) | undefined {
    try {
      if (stopped !== undefined) throw stopped
      return calls?.begin()
    } catch (error) {
      void holder[Symbol.asyncDispose]()
      throw error
    }
  }

  function keep(lease: HeldLease): HeldLease {
    const managed = lease as RenewableLease
    managed.onEnd = admit(lease)
    return lease
  }

  /** A healthy engine still gets time to free the key, so that the caller can take it again at once. */
  async function settledOrAborted(released: Promise<void>, signal: AbortSignal): Promise<void> {
    await Promise.allSettled([
      limitCall(node.runtime, { subject, signal, outcome: 'unknown' }, () => released),
    ])
    if (signal.aborted) await settledWithin(node.runtime.timers, responseGraceMs, released)
  }

  const runUnder: KeyedLeases<Right>['runUnder'] = async (permit, work, signal) => {
    const end = admit(permit)
    try {
      return await (callGate === undefined ? work(permit) : callGate.within(() => work(permit)))
    } catch (error) {
      throw escapedError(error)
    } finally {
      end?.()
      const released = Promise.resolve(permit[Symbol.asyncDispose]())
      // The work has its result, so a caller whose signal aborts leaves with it.
      if (signal === undefined) await released
      else await settledOrAborted(released, signal)
    }
  }

  const workSubject = `work under ${subject}`
  const rights: Rights<Right> = {
    async acquire(key, wait) {
      requireOptions('options', wait)
      checkSignalOption(node, subjects.acquire, wait)
      return wrapLease(key, keep(await take(key, wait && { signal: wait.signal })))
    },
    async tryAcquire(key, wait) {
      const path = leaseName(key)
      requireOptions('options', wait)
      if (wait?.waitMs !== undefined) requireInteger('waitMs', wait.waitMs, 0, 86_400_000)
      checkCallOptions(node, subjects.tryAcquire, wait, tryNames)
      const lease = await request('tryAcquire', path, wait)
      return lease && wrapLease(key, keep(lease))
    },
    async run(key, work, wait) {
      requireFunction(workSubject, work)
      checkWait('run', wait)
      return await runUnder(wrapLease(key, await take(key, wait)), work, wait?.signal)
    },
    list: () => listHolders(node, subject, prefix),
    async inspect(key) {
      const path = leaseName(key)
      return inspectLease(await node.port('leases'), path)
    },
    async evict(key) {
      const path = leaseName(key)
      const wasHeld = await (await requireInspection(node, subject)).inspection.evict(path)
      if (wasHeld) node.observer.event('leaseEvicted', { name: path })
      // If this process is the holder, local waiters need not wait for its next renewal.
      opened.current?.recheck(path)
      return wasHeld
    },
  }

  return {
    rights,
    checkWait,
    take,
    keep,
    runUnder,
    async drain(drainMs, reason) {
      stopped ??= reason
      await calls?.drain(drainMs)
    },
    async start() {
      await opened()
    },
    async stop(reason) {
      stopped ??= reason
      // An opening that is still running fails by itself.
      await opened.current?.close(reason)
    },
  }
}
