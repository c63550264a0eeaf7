/**
 * The shared implementation of locks, semaphores and read-write locks. Each key is a lease name. The features differ only in
 * how many holders they allow, and in the object that a holder gets.
 */

import { type ClosedError, LeaseLostError, StoreBusyError } from '../../../core/errors/errors.ts'
import { escapedError, throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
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
import { type Call, observeCall } from './deadlock/awaited-calls.ts'
import { inspectLease, listHolders, requireInspection } from './inspection.ts'
import { escapedKeyPrefix, type LockKey, toKeyText, toStoredKey } from './key-path.ts'
import { type Grant, leasesOf, type Wait } from './lease-source.ts'
import { countNames, type LeaseDefinition, tryNames } from './options.ts'
import { Entry } from './reentrancy/entry.ts'
import { acquireInOrder } from './several-leases.ts'
import { closeFrame, currentFrames, runInFrame } from './task-frames.ts'
import type { Permit, PermitOptions, Rights, WaitMs } from './types.ts'

type Work<Held, Result> = (held: Held) => Result | Promise<Result>
type Combine<Right, Held> = (rights: readonly Right[]) => Held

export interface KeyedLeases<Right extends Permit> {
  readonly rights: Rights<Right, PermitOptions>
  /** @param combine gets one right for each distinct key, in sorted order. */
  acquireAll<Held>(
    keys: readonly LockKey[],
    combine: Combine<Right, Held>,
    options: WaitMs | undefined,
  ): Promise<Held>
  runAll<Held extends Permit, Result>(
    keys: readonly LockKey[],
    combine: Combine<Right, Held>,
    work: Work<Held, Result>,
    options: WaitMs | undefined,
  ): Promise<Result>
  /** Admits no further holder, and waits for the current ones. */
  drain(drainMs: number, reason: ClosedError): Promise<void>
  /** Opens the port and checks its capabilities. */
  start(): Promise<void>
  /** Ends waits, and releases what is held. */
  stop(reason: ClosedError): Promise<void>
}

const ignore = (): void => {}

export function createKeyedLeases<Right extends Permit>(
  node: HoldfastNode,
  definition: LeaseDefinition,
  wrapLease: (key: string, grant: Grant) => Right,
): KeyedLeases<Right> {
  const { kind, name, options, capacity } = definition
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
  const { acquire, isWatched, hasFrames } = acquisition
  const calls = definition.isBackground ? undefined : trackCalls(node, subject)
  const { callGate } = node.runtime
  let stopped: ClosedError | undefined
  let isClosed = false

  function toWait(method: keyof typeof subjects, given?: PermitOptions, call?: Call): Wait {
    const isTry = method === 'tryAcquire'
    if (given === undefined) return { isTry, call }
    requireOptions('options', given)
    const { signal, waitMs, count = 1 } = given
    if (waitMs !== undefined) requireInteger('waitMs', waitMs, 0, 86_400_000)
    const checkNames = isTry ? checkCallOptions : checkSignalOption
    checkNames(node, subjects[method], given, capacity === undefined ? tryNames : countNames)
    if (capacity === undefined) return { isTry, signal, waitMs, call }
    requireInteger(`count of permits of ${subject}`, count, 1, capacity)
    return { isTry, signal, waitMs, count, call }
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

  /** For a grant that the caller must release. */
  function handOut(key: LockKey, grant: Grant): Right {
    if (grant instanceof Entry) grant.isAcquired = true
    return wrapLease(String(key), keep(grant))
  }

  const begin = <Result>(call: (call?: Call) => Promise<Result>): Promise<Result> =>
    isWatched && currentFrames().length > 0 ? observeCall(call) : call()

  /** A healthy engine still gets time to free the key, so that the caller can take it again at once. */
  async function settledOrAborted(released: Promise<void>, signal: AbortSignal): Promise<void> {
    await Promise.allSettled([
      limitCall(node.runtime, { subject, signal, outcome: 'unknown' }, () => released),
    ])
    if (signal.aborted) await settledWithin(node.runtime.timers, responseGraceMs, released)
  }

  /** Runs user code, for which a stop waits, and releases the permit. */
  async function runUnder<Held extends Permit, Result>(
    permit: Held,
    grants: readonly Grant[],
    work: Work<Held, Result>,
    { signal, call }: Wait,
  ): Promise<Result> {
    const end = admit(permit)
    const frame = hasFrames ? { node, grants, isWatched, call, isOpen: true } : undefined
    const run = (): Result | Promise<Result> =>
      callGate === undefined ? work(permit) : callGate.within(() => work(permit))
    let result: Result
    let isCutOff: boolean
    try {
      result = throwIfRefusal(await (frame === undefined ? run() : runInFrame(frame, run)))
    } catch (error) {
      throw escapedError(error)
    } finally {
      if (frame !== undefined) closeFrame(frame)
      end?.()
      isCutOff = isClosed && !permit.isHeld()
      // A failure is reported as `leaseReleaseFailed`.
      const released = permit.release().then(ignore, ignore)
      // The work has its result, so a caller whose signal aborts leaves with it.
      if (signal === undefined) await released
      else await settledOrAborted(released, signal)
    }
    for (const grant of grants) requireKept(grant, permit, isCutOff)
    return result
  }

  /** @param isCutOff the node's stop has released the grant under the work. */
  function requireKept(grant: Grant, permit: Permit, isCutOff: boolean): void {
    for (const { isKnownLost, isFenced } of leasesOf(grant)) {
      if (!(isKnownLost || isCutOff) || !(options.throwIfLost ?? !isFenced)) continue
      const details = { kind, name, key: shownKey(permit.key) }
      const message = `the key "${details.key}" of ${subject} was lost before its release; the work has finished, but may have overlapped with another holder's`
      throw escapedError(new LeaseLostError(message, { cause: permit.signal.reason, details }))
    }
  }

  async function acquireKeys(
    method: 'acquireAll' | 'runAll',
    given: readonly LockKey[],
    wait: Wait,
  ): Promise<{ readonly rights: readonly Right[]; readonly grants: readonly Grant[] }> {
    if (Array.isArray(given) && given.length === 0) return { rights: [], grants: [] }
    requireList(`keys of "${name}"`, given, 100)
    const keys = Array.from(given, (key) => toKeyText(name, key))
    const sorted = Array.from(new Set(keys)).sort()
    const grants = await acquireInOrder(acquisition, sorted.map(leaseName), wait)
    if (grants === undefined)
      throw new StoreBusyError(`the keys of ${subjects[method]} were not all free within waitMs`)
    try {
      // Until now the caller only waited, and did not delay a stop.
      const rights = grants.map((grant, index) => {
        const key = String(sorted[index])
        return method === 'runAll' ? wrapLease(key, keep(grant)) : handOut(key, grant)
      })
      return { rights, grants }
    } catch (error) {
      for (const grant of grants) void grant[Symbol.asyncDispose]()
      throw error
    }
  }

  const workSubject = `work under ${subject}`
  const rights: Rights<Right, PermitOptions> = {
    acquire: (key, given) =>
      begin(async (call) => {
        const grant = await acquire(leaseName(key), toWait('acquire', given, call))
        return handOut(key, grant ?? throwBusy(key))
      }),
    tryAcquire: (key, given) =>
      begin(async (call) => {
        const grant = await acquire(leaseName(key), toWait('tryAcquire', given, call))
        return grant && handOut(key, grant)
      }),
    run: (key, work, given) =>
      begin(async (call) => {
        requireFunction(workSubject, work)
        const wait = toWait('run', given, call)
        const grant = (await acquire(leaseName(key), wait)) ?? throwBusy(key)
        // Nested calls can outlast this one.
        if (grant instanceof Entry) keep(grant)
        return await runUnder(wrapLease(String(key), grant), [grant], work, wait)
      }),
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
    acquireAll: (keys, combine, given) =>
      begin(async (call) => {
        const wait = toWait('acquireAll', given, call)
        return combine((await acquireKeys('acquireAll', keys, wait)).rights)
      }),
    runAll: (keys, combine, work, given) =>
      begin(async (call) => {
        requireFunction(workSubject, work)
        const wait = toWait('runAll', given, call)
        const acquired = await acquireKeys('runAll', keys, wait)
        return runUnder(combine(acquired.rights), acquired.grants, work, wait)
      }),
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
