/**
 * The shared implementation of locks, semaphores and read-write locks. Each key is a lease name. The features differ only in
 * how many holders they allow, and in the object that a holder gets.
 */

import { type ClosedError, LeaseLostError, StoreBusyError } from '../../../core/errors/errors.ts'
import { escapedError } from '../../../core/errors/inner-outcome.ts'
import {
  requireFunction,
  requireInteger,
  requireList,
  requireOptions,
} from '../../../core/options/arguments.ts'
import { checkCallOptions, checkSignalOption } from '../../../core/options/signal-option.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { responseGraceMs } from '../../../core/primitives/lease/wait-queue.ts'
import { limitCall } from '../../../core/runtime/lifecycle/calls/call-limit.ts'
import { trackCalls } from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { createAcquisition } from './acquisition.ts'
import { inspectLease, listHolders, requireInspection } from './inspection.ts'
import { escapedKeyPrefix, type LockKey, toKeyText, toStoredKey } from './key-path.ts'
import { type Grant, leasesOf, type Wait } from './lease-source.ts'
import { countNames, type LeaseDefinition, tryNames } from './options.ts'
import { acquireInOrder } from './several-leases.ts'
import type { Permit, PermitOptions, Rights, WaitMs } from './types.ts'

interface AcquiredKeys<Right> {
  /** One for each distinct key, in sorted order. */
  readonly rights: readonly Right[]
  readonly grants: readonly Grant[]
  /** Runs `work` as the owner of these keys. */
  asOwner<Result>(work: () => Result | Promise<Result>): Result | Promise<Result>
}

export interface KeyedLeases<Right extends Permit> {
  readonly rights: Rights<Right, PermitOptions>
  acquireAll(
    method: 'acquireAll' | 'runAll',
    keys: readonly LockKey[],
    options: WaitMs | undefined,
  ): Promise<AcquiredKeys<Right>>
  /** Runs user code, for which a stop waits, and releases the permit. */
  runUnder<Result, Held extends Permit = Right>(
    permit: Held,
    work: (permit: Held) => Result | Promise<Result>,
    signal?: AbortSignal,
    grants?: readonly Grant[],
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
  wrapLease: (key: string, grant: Grant) => Right,
): KeyedLeases<Right> {
  const { kind, name, options, capacity } = definition
  const { throwIfLost = options.reentrant } = options
  const prefix = `${kind}/${escapedKeyPrefix(name)}`
  const leaseName = (key: LockKey): string =>
    prefix + toStoredKey(node.runtime, toKeyText(name, key))
  const subject = `the ${kind} "${name}"`
  const subjects = {
    acquire: `acquire() of ${subject}`,
    tryAcquire: `tryAcquire() of ${subject}`,
    runAll: `runAll() of ${subject}`,
    run: `run() of ${subject}`,
    acquireAll: `acquireAll() of ${subject}`,
  }
  const acquisition = createAcquisition(node, definition, prefix)
  const { acquire, within } = acquisition
  const calls = definition.isBackground ? undefined : trackCalls(node, subject)
  const { callGate } = node.runtime
  let stopped: ClosedError | undefined
  let isClosed = false

  function toWait(method: keyof typeof subjects, given: PermitOptions | undefined): Wait {
    const isTry = method === 'tryAcquire'
    if (given === undefined) return { isTry }
    requireOptions('options', given)
    const { signal, waitMs, count = 1 } = given
    if (waitMs !== undefined) requireInteger('waitMs', waitMs, 0, 86_400_000)
    const checkNames = isTry ? checkCallOptions : checkSignalOption
    checkNames(node, subjects[method], given, capacity === undefined ? tryNames : countNames)
    if (capacity === undefined) return { isTry, signal, waitMs }
    requireInteger(`count of permits of ${subject}`, count, 1, capacity)
    return { isTry, signal, waitMs, count }
  }

  const shownKey = (key: LockKey): string => toStoredKey(node.runtime, String(key))

  function throwBusy(key: LockKey): never {
    throw new StoreBusyError(`the key "${shownKey(key)}" of ${subject} was not free within waitMs`)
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

  /** Makes a stop wait until the leases have ended. */
  function keep(grant: Grant): Grant {
    for (const lease of leasesOf(grant)) if (lease.isHeld()) lease.onEnd ??= admit(grant)
    return grant
  }

  /** A healthy engine still gets time to free the key, so that the caller can take it again at once. */
  async function settledOrAborted(released: Promise<void>, signal: AbortSignal): Promise<void> {
    await Promise.allSettled([
      limitCall(node.runtime, { subject, signal, outcome: 'unknown' }, () => released),
    ])
    if (signal.aborted) await settledWithin(node.runtime.timers, responseGraceMs, released)
  }

  const runUnder: KeyedLeases<Right>['runUnder'] = async (permit, work, signal, grants) => {
    const end = admit(permit)
    let result: Awaited<ReturnType<typeof work>>
    let isLost = false
    try {
      result = await (callGate === undefined ? work(permit) : callGate.within(() => work(permit)))
    } catch (error) {
      throw escapedError(error)
    } finally {
      end?.()
      const wasHeld = permit.isHeld()
      const released = permit.release().then(
        (inTime) => {
          isLost ||=
            !inTime && (grants?.flatMap(leasesOf).some((lease) => lease.isKnownLost) ?? true)
        },
        // It has been reported as `leaseReleaseFailed`.
        () => {},
      )
      // The work may also have released the key itself.
      isLost = !wasHeld && (isClosed || permit.signal.reason instanceof LeaseLostError)
      // The work has its result, so a caller whose signal aborts leaves with it.
      if (signal === undefined) await released
      else await settledOrAborted(released, signal)
    }
    if (isLost && !definition.isBackground) reportLoss(permit)
    return result
  }

  function reportLoss({ key, signal }: Permit): void {
    const details = { kind, name, key: shownKey(key) }
    if (!throwIfLost) return void node.observer.event('lockLostDuringRun', details)
    const message = `the key "${details.key}" of ${subject} was lost before its release; the work has finished, but may have overlapped with another holder's`
    throw escapedError(new LeaseLostError(message, { cause: signal.reason, details }))
  }

  const acquireAll: KeyedLeases<Right>['acquireAll'] = async (method, given, waitOptions) => {
    const wait = toWait(method, waitOptions)
    if (Array.isArray(given) && given.length === 0)
      return { rights: [], grants: [], asOwner: (work) => work() }
    requireList(`keys of "${name}"`, given, 100)
    const keys = Array.from(given, (key) => toKeyText(name, key))
    const sorted = Array.from(new Set(keys)).sort()
    const grants = await acquireInOrder(acquisition, sorted.map(leaseName), wait)
    if (grants === undefined)
      throw new StoreBusyError(`the keys of ${subjects[method]} were not all free within waitMs`)
    try {
      // Until now the caller only waited, and did not delay a stop.
      const rights = grants.map((grant, index) => wrapLease(String(sorted[index]), keep(grant)))
      return { rights, grants, asOwner: (work) => (within ? within(grants, work) : work()) }
    } catch (error) {
      for (const grant of grants) void grant[Symbol.asyncDispose]()
      throw error
    }
  }

  const workSubject = `work under ${subject}`
  const rights: Rights<Right, PermitOptions> = {
    async acquire(key, wait) {
      const grant = (await acquire(leaseName(key), toWait('acquire', wait))) ?? throwBusy(key)
      return wrapLease(String(key), keep(grant))
    },
    async tryAcquire(key, wait) {
      const grant = await acquire(leaseName(key), toWait('tryAcquire', wait))
      return grant && wrapLease(String(key), keep(grant))
    },
    async run(key, work, wait) {
      requireFunction(workSubject, work)
      const grant = (await acquire(leaseName(key), toWait('run', wait))) ?? throwBusy(key)
      const permit = wrapLease(String(key), grant)
      if (within === undefined) return await runUnder(permit, work, wait?.signal, [grant])
      // Nested calls can outlast this one.
      keep(grant)
      return await runUnder(permit, () => within([grant], () => work(permit)), wait?.signal, [
        grant,
      ])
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
      acquisition.recheck(path)
      return wasHeld
    },
  }

  return {
    rights,
    acquireAll,
    runUnder,
    async drain(drainMs, reason) {
      stopped ??= reason
      await calls?.drain(drainMs)
    },
    async start() {
      await acquisition.start()
    },
    async stop(reason) {
      stopped ??= reason
      isClosed = true
      await acquisition.close(reason)
    },
  }
}
