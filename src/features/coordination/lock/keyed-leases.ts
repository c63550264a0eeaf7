/**
 * The shared implementation of locks, semaphores and read-write locks. Each key is a lease name. The features differ
 * only in how many holders they allow, and in the object that a holder gets.
 *
 * A call validates its options (`#toWait`), waits for a `Grant` (`acquisition.ts`), and wraps that in a `Right`, which
 * is what the user holds. A grant is one lease, several of them, or an `Entry` into a key that an enclosing `run`
 * already holds.
 *
 * A shutdown has two steps. `drain` refuses new holders and waits for those that `#admit` has counted. `stop` then ends
 * the waits and releases whatever is still held, even under running work, which `#requireKept` reports to its caller.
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
import {
  type RunningCalls,
  trackCalls,
} from '../../../core/runtime/lifecycle/calls/running-calls.ts'
import { settledWithin } from '../../../core/runtime/sleep.ts'
import { type Acquisition, createAcquisition } from './acquisition.ts'
import { type Call, observeCall } from './deadlock/awaited-calls.ts'
import { inspectLease, listHolders, requireInspection } from './inspection.ts'
import { escapedKeyPrefix, type LockKey, toKeyText, toStoredKey } from './key-path.ts'
import { type Grant, leasesOf, type Wait } from './lease-source.ts'
import { countNames, type LeaseDefinition, tryNames } from './options.ts'
import { Entry } from './reentrancy/entry.ts'
import { acquireInOrder } from './several-leases.ts'
import { currentFrames, runInFrame } from './task-frames.ts'
import type { Permit, PermitOptions, Rights, WaitMs } from './types.ts'

type Work<Held, Result> = (held: Held) => Result | Promise<Result>
type Method = 'acquire' | 'tryAcquire' | 'run' | 'acquireAll' | 'runAll'
type Combine<Right, Held> = (rights: readonly Right[]) => Held

const ignore = (): void => {}

export class KeyedLeases<Right extends Permit> {
  /** The methods that users get. */
  readonly rights: Rights<Right, PermitOptions>
  readonly #node: HoldfastNode
  readonly #definition: LeaseDefinition
  readonly #wrapLease: (key: string, grant: Grant) => Right
  readonly #prefix: string
  readonly #subject: string
  readonly #subjects: Readonly<Record<Method, string>>
  readonly #workSubject: string
  readonly #acquisition: Acquisition
  readonly #calls: RunningCalls | undefined
  /** Set once no further holder is admitted. */
  #stopped: ClosedError | undefined
  /** Set by `stop`, which releases all that is held. */
  #isClosed = false

  constructor(
    node: HoldfastNode,
    definition: LeaseDefinition,
    wrapLease: (key: string, grant: Grant) => Right,
  ) {
    this.#node = node
    this.#definition = definition
    this.#wrapLease = wrapLease
    const { kind, name } = definition
    this.#prefix = `${kind}/${escapedKeyPrefix(name)}`
    this.#subject = `the ${kind} "${name}"`
    this.#subjects = {
      acquire: `acquire() of ${this.#subject}`,
      tryAcquire: `tryAcquire() of ${this.#subject}`,
      runAll: `runAll() of ${this.#subject}`,
      run: `run() of ${this.#subject}`,
      acquireAll: `acquireAll() of ${this.#subject}`,
    }
    this.#workSubject = `work under ${this.#subject}`
    this.#acquisition = createAcquisition(node, definition, this.#prefix)
    this.#calls = definition.isBackground ? undefined : trackCalls(node, this.#subject)
    this.rights = {
      acquire: (key, given) =>
        this.#begin((call) => this.#acquireOne('acquire', key, given, call) as Promise<Right>),
      tryAcquire: (key, given) =>
        this.#begin((call) => this.#acquireOne('tryAcquire', key, given, call)),
      run: (key, work, given) => this.#begin((call) => this.#run(key, work, given, call)),
      list: () => listHolders(node, this.#subject, this.#prefix),
      inspect: async (key) => {
        const path = this.#leaseName(key)
        return inspectLease(await node.port('leases'), path)
      },
      evict: (key) => this.#evict(key),
    }
  }

  /** @param combine gets one right for each distinct key, in sorted order. */
  acquireAll<Held extends Permit>(
    keys: readonly LockKey[],
    combine: Combine<Right, Held>,
    given: WaitMs | undefined,
  ): Promise<Held> {
    return this.#begin(async (call) => {
      const wait = this.#toWait('acquireAll', given, call)
      const { rights, grants } = await this.#acquireKeys('acquireAll', keys, wait)
      return this.#withLossCheck(combine(rights), grants)
    })
  }

  runAll<Held extends Permit, Result>(
    keys: readonly LockKey[],
    combine: Combine<Right, Held>,
    work: Work<Held, Result>,
    given: WaitMs | undefined,
  ): Promise<Result> {
    return this.#begin(async (call) => {
      requireFunction(this.#workSubject, work)
      const wait = this.#toWait('runAll', given, call)
      const acquired = await this.#acquireKeys('runAll', keys, wait)
      return this.#runUnder(combine(acquired.rights), acquired.grants, work, wait)
    })
  }

  /** Admits no further holder, and waits for the current ones. */
  async drain(drainMs: number, reason: ClosedError): Promise<void> {
    this.#stopped ??= reason
    await this.#calls?.drain(drainMs)
  }

  /** Opens the port and checks its capabilities. */
  async start(): Promise<void> {
    await this.#acquisition.start()
  }

  /** Ends waits, and releases what is held. */
  async stop(reason: ClosedError): Promise<void> {
    this.#stopped ??= reason
    this.#isClosed = true
    await this.#acquisition.close(reason)
  }

  #leaseName(key: LockKey): string {
    return this.#prefix + toStoredKey(this.#node.runtime, toKeyText(this.#definition.name, key))
  }

  #toWait(method: Method, given?: PermitOptions, call?: Call): Wait {
    const { capacity } = this.#definition
    const isTry = method === 'tryAcquire'
    if (given === undefined) return { isTry, call }
    requireOptions('options', given)
    const { signal, waitMs, count = 1 } = given
    if (waitMs !== undefined) requireInteger('waitMs', waitMs, 0, 86_400_000)
    const checkNames = isTry ? checkCallOptions : checkSignalOption
    const names = capacity === undefined ? tryNames : countNames
    checkNames(this.#node, this.#subjects[method], given, names)
    if (capacity === undefined) return { isTry, signal, waitMs, call }
    requireInteger(`count of permits of ${this.#subject}`, count, 1, capacity)
    return { isTry, signal, waitMs, count, call }
  }

  #shownKey(key: LockKey): string {
    return toStoredKey(this.#node.runtime, String(key))
  }

  #throwBusy(key: LockKey): never {
    throw new StoreBusyError(
      `the key "${this.#shownKey(key)}" of ${this.#subject} was not free within waitMs`,
    )
  }

  /**
   * Counts a holder among the calls that a drain waits for. During a shutdown it releases the holder and throws
   * instead.
   * @returns the function that ends the count. It need not wait for the release, because `stop` does.
   */
  #admit(holder: AsyncDisposable): (() => void) | undefined {
    try {
      if (this.#stopped !== undefined) throw this.#stopped
      return this.#calls?.begin()
    } catch (error) {
      void holder[Symbol.asyncDispose]()
      throw error
    }
  }

  /** Makes a drain wait until the leases have ended. `??=` counts a lease once, however often it is re-entered. */
  #keep(grant: Grant): Grant {
    for (const lease of leasesOf(grant)) if (lease.isHeld()) lease.onEnd ??= this.#admit(grant)
    return grant
  }

  /** For a grant that the caller must release. */
  #handOut(key: LockKey, grant: Grant): Right {
    if (grant instanceof Entry) grant.isAcquired = true
    return this.#wrapLease(String(key), this.#keep(grant))
  }

  /** Makes `await using` end as `run` does. A caller of `release` has had its result, so the disposal then reports nothing. */
  #withLossCheck<Held extends Permit>(permit: Held, grants: readonly Grant[]): Held {
    const { release } = permit
    let wasReleased = false
    return Object.assign(permit, {
      release(): Promise<boolean> {
        wasReleased = true
        return release()
      },
      [Symbol.asyncDispose]: async (): Promise<void> => {
        const mustCheck = !wasReleased
        const isCutOff = this.#isClosed && !permit.isHeld()
        // A failure is reported as `leaseReleaseFailed`.
        await permit.release().then(ignore, ignore)
        if (mustCheck) for (const grant of grants) this.#requireKept(grant, permit, isCutOff)
      },
    })
  }

  /** Inside a `run`, the detector of deadlocks must know whether anything awaits the call. */
  #begin<Result>(call: (call?: Call) => Promise<Result>): Promise<Result> {
    return this.#acquisition.isWatched && currentFrames().length > 0 ? observeCall(call) : call()
  }

  /** Waits for a release. After an abort it waits only a moment, in which a healthy engine still frees the key. */
  async #settledOrAborted(released: Promise<void>, signal: AbortSignal): Promise<void> {
    const { runtime } = this.#node
    const limit = { subject: this.#subject, signal, outcome: 'unknown' } as const
    await Promise.allSettled([limitCall(runtime, limit, () => released)])
    if (signal.aborted) await settledWithin(runtime.timers, responseGraceMs, released)
  }

  /** Runs user code, for which a stop waits, and releases the permit. */
  async #runUnder<Held extends Permit, Result>(
    permit: Held,
    grants: readonly Grant[],
    work: Work<Held, Result>,
    { signal, call }: Wait,
  ): Promise<Result> {
    const { callGate } = this.#node.runtime
    const end = this.#admit(permit)
    const { hasFrames, isWatched } = this.#acquisition
    // The frame tells nested calls which keys their async context holds, for reentrancy and deadlock detection.
    const frame = hasFrames
      ? { node: this.#node, grants, isWatched, call, isOpen: true }
      : undefined
    const callWork = (): Result | Promise<Result> =>
      callGate === undefined ? work(permit) : callGate.within(() => work(permit))
    let result: Result
    let isCutOff: boolean
    try {
      result = throwIfRefusal(
        await (frame === undefined ? callWork() : runInFrame(frame, callWork)),
      )
    } catch (error) {
      throw escapedError(error)
    } finally {
      if (frame !== undefined) frame.isOpen = false
      end?.()
      isCutOff = this.#isClosed && !permit.isHeld()
      // A failure is reported as `leaseReleaseFailed`.
      const released = permit.release().then(ignore, ignore)
      // The work has its result, so a caller whose signal aborts leaves with it.
      if (signal === undefined) await released
      else await this.#settledOrAborted(released, signal)
    }
    for (const grant of grants) this.#requireKept(grant, permit, isCutOff)
    return result
  }

  /** @param isCutOff the node's stop has released the grant under the work. */
  #requireKept(grant: Grant, permit: Permit, isCutOff: boolean): void {
    const { options, kind, name } = this.#definition
    for (const { isKnownLost, isFenced } of leasesOf(grant)) {
      // A fence that has accepted the token has protected the writes.
      const mustThrow = options.throwIfLost ?? !isFenced
      const wasLost = isKnownLost || isCutOff
      if (!wasLost || !mustThrow) continue
      const details = { kind, name, key: this.#shownKey(permit.key) }
      const message = `the key "${details.key}" of ${this.#subject} was lost before its release; the work has finished, but may have overlapped with another holder's`
      throw escapedError(new LeaseLostError(message, { cause: permit.signal.reason, details }))
    }
  }

  async #acquireKeys(
    method: 'acquireAll' | 'runAll',
    given: readonly LockKey[],
    wait: Wait,
  ): Promise<{ readonly rights: readonly Right[]; readonly grants: readonly Grant[] }> {
    const { name } = this.#definition
    if (Array.isArray(given) && given.length === 0) return { rights: [], grants: [] }
    requireList(`keys of "${name}"`, given, 100)
    const keys = Array.from(given, (key) => toKeyText(name, key))
    // All callers take their keys in the same order, so they cannot deadlock with each other.
    const sorted = Array.from(new Set(keys)).sort()
    const grants = await acquireInOrder(
      this.#acquisition,
      sorted.map((key) => this.#leaseName(key)),
      wait,
    )
    if (grants === undefined)
      throw new StoreBusyError(
        `the keys of ${this.#subjects[method]} were not all free within waitMs`,
      )
    try {
      // Until now the caller only waited, and did not delay a stop.
      const rights = grants.map((grant, index) => {
        const key = String(sorted[index])
        return method === 'runAll'
          ? this.#wrapLease(key, this.#keep(grant))
          : this.#handOut(key, grant)
      })
      return { rights, grants }
    } catch (error) {
      for (const grant of grants) void grant[Symbol.asyncDispose]()
      throw error
    }
  }

  async #acquireOne(
    method: 'acquire' | 'tryAcquire',
    key: LockKey,
    given?: PermitOptions,
    call?: Call,
  ): Promise<Right | undefined> {
    const grant = await this.#acquisition.acquire(
      this.#leaseName(key),
      this.#toWait(method, given, call),
    )
    if (grant !== undefined) return this.#withLossCheck(this.#handOut(key, grant), [grant])
    return method === 'tryAcquire' ? undefined : this.#throwBusy(key)
  }

  async #run<Result>(
    key: LockKey,
    work: Work<Right, Result>,
    given?: PermitOptions,
    call?: Call,
  ): Promise<Result> {
    requireFunction(this.#workSubject, work)
    const wait = this.#toWait('run', given, call)
    const grant =
      (await this.#acquisition.acquire(this.#leaseName(key), wait)) ?? this.#throwBusy(key)
    // Nested calls that the work has not awaited keep the lease after this `run` has returned.
    if (grant instanceof Entry) this.#keep(grant)
    return await this.#runUnder(this.#wrapLease(String(key), grant), [grant], work, wait)
  }

  async #evict(key: LockKey): Promise<boolean> {
    const path = this.#leaseName(key)
    const { inspection } = await requireInspection(this.#node, this.#subject)
    const wasHeld = await inspection.evict(path)
    if (wasHeld) this.#node.observer.event('leaseEvicted', { name: path })
    // If this process is the holder, local waiters need not wait for its next renewal.
    this.#acquisition.recheck(path)
    return wasHeld
  }
}
