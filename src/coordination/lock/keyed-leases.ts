/**
 * The shared implementation of locks, semaphores and read-write locks. Each key is a lease name. The features differ only in
 * how many holders they allow, and in the object that a holder gets.
 */

import { escapedError } from '../../errors/inner-outcome.ts'
import { CapabilityMissingError, type ClosedError, StoreBusyError } from '../../errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../ports/arguments.ts'
import type { LeaseCapabilities } from '../../ports/lease-store.ts'
import type { HoldfastNode, Waiting } from '../../ports/node.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../ports/options/option-names.ts'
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
import { listHolders, type RightHolder, requireInspection } from './inspection.ts'
import { escapedKeyPrefix, requireKey } from './key-path.ts'
import { openWithin } from './wait-limit.ts'

export const lockAliases = {
  duration: 'ttlMs',
  lockTimeout: 'ttlMs',
  leaseMs: 'ttlMs',
  expire: 'ttlMs',
} as const
const lockNames: OptionNames = optionNames<LockOptions>(
  { ttlMs: true, holdMaxMs: true, fair: true, fence: true },
  lockAliases,
)
const tryNames = optionNames<WaitMs>(
  { waitMs: true, signal: true },
  { timeout: 'waitMs', timeoutMs: 'waitMs', acquireTimeout: 'waitMs' },
)

export const ttlMsDefault = 30_000

export interface LockOptions {
  /**
   * The TTL: how long after the holder's last renewal another process can acquire the key. Renewal is automatic, so
   * work may take longer. A lower value recovers from a crash sooner, but tolerates shorter pauses. From the engine's
   * minimum (10 on most) to 86_400_000.
   * @defaultValue 30_000
   */
  readonly ttlMs: number
  /**
   * The lease ends this long after it was acquired, even if its holder is alive. 1 to 31_536_000_000.
   * @defaultValue no limit
   */
  readonly holdMaxMs?: number
  /**
   * Serves waiting processes in FIFO order, which is slower. The engine must have a wait queue.
   * @defaultValue false
   */
  readonly fair?: boolean
  /**
   * Requires fencing tokens. Engines without tokens need `false`, which accepts that two holders may overlap.
   * @defaultValue true
   */
  readonly fence?: boolean
}

/** A held lock or semaphore permit. It is a lease, so it can expire before you release it. */
export interface Permit extends AsyncDisposable {
  readonly key: string
  /** Aborts when the lease is lost or released. */
  readonly signal: AbortSignal
  /** Checks the local clock: `true` only while the lease cannot have expired on the engine. */
  isHeld(): boolean
  /** How long the lease lasts if no further renewal succeeds. */
  remainingMs(): number
  /**
   * Releases the lease. It is idempotent.
   * @returns `false` if the lease was already lost, so your work may have overlapped with another holder's.
   */
  release(): Promise<boolean>
}

export interface WaitMs extends Waiting {
  /**
   * How long to wait for the key, also during an outage of the engine. 0 tries once. If the engine has not answered a
   * second after this time, the call throws `deadline-exceeded`. 0 to 86_400_000.
   * @defaultValue one try for `tryAcquire`, and no limit for `run` and `acquireAll`
   */
  readonly waitMs?: number
}

/** The methods that locks, semaphores and read-write locks share. Keys have 1 to 200 characters. */
export interface Rights<Right extends Permit> {
  /** Waits for the key until `signal` aborts. It throws if the engine fails for 10 seconds. */
  acquire(key: string, options?: Waiting): Promise<Right>
  /**
   * Waits for the key for at most `waitMs`.
   * @returns `undefined` if the key stayed taken.
   */
  tryAcquire(key: string, options?: WaitMs): Promise<Right | undefined>
  /**
   * Acquires the key, runs `work`, and releases the key even if `work` throws. A Holdfast error that escapes from
   * `work` keeps its code and gets the outcome `unknown`. A refusal is passed on unchanged.
   * @throws `busy` if the key stayed taken for `waitMs`.
   */
  run<Result>(
    key: string,
    work: (permit: Right) => Result | Promise<Result>,
    options?: WaitMs,
  ): Promise<Result>
  /**
   * Lists the holders, in no order. A key whose holder changes meanwhile can appear twice.
   * @throws `capability-missing` if the engine cannot list leases.
   */
  list(): AsyncIterable<RightHolder>
  /**
   * Force-releases a key from all its holders. They notice within a third of `ttlMs`; until then only fencing stops
   * them.
   * @returns `false` if the key was free.
   * @throws `capability-missing` if the engine cannot list leases.
   */
  evict(key: string): Promise<boolean>
}

export interface LeaseDefinition {
  /** The prefix of stored lease names, which keeps features apart. It is a stored format. */
  readonly kind: 'lock' | 'semaphore' | 'read-write' | 'fence'
  readonly name: string
  readonly options: LockOptions
  readonly capacity?: number
  readonly shared?: boolean
  /** Holdfast's own background work holds the keys until it is stopped, so a stop must not wait for them. */
  readonly isBackground?: boolean
}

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

/**
 * Validates the arguments that all these features share.
 * @throws {InvalidArgumentError}
 */
export function requireLeaseOptions(
  kind: string,
  node: HoldfastNode,
  name: string,
  options: LockOptions,
  names: OptionNames = lockNames,
): void {
  requireNode(node)
  requireText(`name of the ${kind}`, name, 100)
  const suffix = `of the ${kind} "${name}"`
  requireObject(`options ${suffix}`, options)
  const { ttlMs, holdMaxMs, fair, fence } = options
  requireInteger(`ttlMs ${suffix}`, ttlMs, 1, 86_400_000)
  if (holdMaxMs !== undefined) requireInteger(`holdMaxMs ${suffix}`, holdMaxMs, 1, 31_536_000_000)
  if (fair !== undefined) requireBoolean(`fair ${suffix}`, fair)
  if (fence !== undefined) requireBoolean(`fence ${suffix}`, fence)
  checkOptionNames(node, `the ${kind} "${name}"`, options, names)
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

/** @throws {CapabilityMissingError} names the feature, the engine's property and what to do. */
function requireCapabilities(definition: LeaseDefinition, engine: LeaseCapabilities): void {
  const { kind, name, options, capacity = 1, shared } = definition
  const { ttlMs, fair = false, fence = true } = options
  const unsupported = (why: string): CapabilityMissingError =>
    new CapabilityMissingError(`the ${kind} "${name}" ${why}`)
  requireInteger(`ttlMs of the ${kind} "${name}"`, ttlMs, engine.ttlMinMs, 86_400_000)
  if (fence && engine.fencing === 'none') {
    throw unsupported(
      'needs tokens, and this engine has none (fencing: none); set fence: false if two holders at once do no harm, or choose another engine for leases',
    )
  }
  if (fair && engine.line === 'none') {
    throw unsupported(
      'is fair, and this engine has no wait queue (line: none); remove the option fair',
    )
  }
  if (capacity > engine.capacityMax) {
    const limit = `this engine allows at most ${engine.capacityMax} holders of a key (capacityMax)`
    throw unsupported(`has ${capacity} permits, but ${limit}; choose another engine for leases`)
  }
  if (shared !== undefined && !engine.shared) {
    throw unsupported(
      'needs shared leases, and this engine has none (shared: false); choose another engine for leases',
    )
  }
}

export function toPermit(key: string, lease: HeldLease): Permit {
  return new LeasePermit(key, lease)
}

/** See `LockEntry` for why this is a class with arrow functions. */
class LeasePermit implements Permit {
  readonly key: string
  private readonly lease: HeldLease

  constructor(key: string, lease: HeldLease) {
    this.key = key
    this.lease = lease
  }

  get signal(): AbortSignal {
    return this.lease.signal
  }

  readonly isHeld = (): boolean => this.lease.isHeld()
  readonly remainingMs = (): number => this.lease.remainingMs()
  readonly release = (): Promise<boolean> => this.lease.release()
  readonly [Symbol.asyncDispose] = (): Promise<void> => this.lease[Symbol.asyncDispose]()
}
