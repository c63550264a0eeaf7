/**
 * The shared implementation of locks, semaphores and read-write locks. Each key is a lease name. The features differ only in
 * how many holders they allow, and in the object that a holder gets.
 */

import { escapedError } from '../../errors/inner-outcome.ts'
import { CapabilityMissingError, type ClosedError } from '../../errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireNode,
  requireObject,
  requireOptions,
  requireText,
} from '../../ports/arguments.ts'
import type { LeaseCapabilities, LeaseStore } from '../../ports/lease-store.ts'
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
} from '../../primitives/lease/lease-holder.ts'
import { openOnce } from '../../runtime/lifecycle/open-once.ts'
import { escapedKeyPrefix, requireKey } from './key-path.ts'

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
   * How long to wait for the key. 0 tries once. 0 to 86_400_000.
   * @defaultValue 0
   */
  readonly waitMs?: number
}

export interface RightHolder {
  readonly key: string
  /** The holder's machine and process. */
  readonly holder: string
  /** The time until the lease expires. Absent on engines that tie leases to a session. */
  readonly remainingMs?: number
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
   */
  run<Result>(
    key: string,
    work: (permit: Right) => Result | Promise<Result>,
    options?: Waiting,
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
}

export interface KeyedLeases<Right extends Permit> extends Rights<Right> {
  /** Opens the port and checks its capabilities. */
  start(): Promise<void>
  /** Ends waits, and releases what is held. */
  stop(reason: ClosedError): Promise<void>
}

/** The number of concurrent reads in `list`. */
const readsAtOnce = 50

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
  }
  const opened = openOnce(open)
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

  async function acquire(
    key: string,
    waitOptions: Waiting | undefined,
    call: string,
  ): Promise<Right> {
    const path = leaseName(key)
    requireOptions('options', waitOptions)
    checkSignalOption(node, call, waitOptions)
    return wrapLease(key, await (opened.current ?? (await opened())).acquire(path, waitOptions))
  }

  async function requireInspection(): Promise<
    LeaseStore & Required<Pick<LeaseStore, 'inspection'>>
  > {
    const store = await node.port('leases')
    const { inspection } = store
    if (inspection !== undefined) return { ...store, inspection }
    throw new CapabilityMissingError(
      `the ${kind} "${name}" cannot be listed or evicted: this engine cannot list its leases (inspection); use the engine's own tools`,
    )
  }

  return {
    acquire: (key, waitOptions) => acquire(key, waitOptions, subjects.acquire),
    async tryAcquire(key, waitOptions) {
      const path = leaseName(key)
      requireOptions('options', waitOptions)
      const { waitMs = 0, signal } = waitOptions ?? {}
      requireInteger('waitMs', waitMs, 0, 86_400_000)
      checkCallOptions(node, subjects.tryAcquire, waitOptions, tryNames)
      const holder = opened.current ?? (await opened())
      const lease = await holder.tryAcquire(path, { waitMs, signal })
      return lease === undefined ? undefined : wrapLease(key, lease)
    },
    async run(key, work, waitOptions) {
      requireFunction(`work under the ${kind} "${name}"`, work)
      const permit = await acquire(key, waitOptions, subjects.run)
      try {
        return await work(permit)
      } catch (error) {
        throw escapedError(error)
      } finally {
        await permit[Symbol.asyncDispose]()
      }
    },
    async *list() {
      const store = await requireInspection()
      let page: { readonly after?: string } | undefined = {}
      while (page !== undefined) {
        const { names, next } = await store.inspection.list(prefix, page)
        for (let from = 0; from < names.length; from += readsAtOnce) {
          yield* await readHolders(store, names.slice(from, from + readsAtOnce), prefix)
        }
        page = next === undefined ? undefined : { after: next }
      }
    },
    async evict(key) {
      const path = leaseName(key)
      const wasHeld = await (await requireInspection()).inspection.evict(path)
      if (wasHeld) node.observer.event('leaseEvicted', { name: path })
      // If this process is the holder, local waiters need not wait for its next renewal.
      opened.current?.recheck(path)
      return wasHeld
    },
    async start() {
      await opened()
    },
    async stop(reason) {
      stopped ??= reason
      // If opening failed, there is nothing to close.
      await (await opened.settled())?.close(reason)
    },
  }
}

async function readHolders(
  store: LeaseStore,
  names: readonly string[],
  prefix: string,
): Promise<readonly RightHolder[]> {
  const results = await Promise.all(names.map((name) => store.read(name)))
  return results.flatMap((holders, index) =>
    holders.map(({ holder, remainingMs }) => {
      const key = names[index]?.slice(prefix.length) ?? ''
      return remainingMs === undefined ? { key, holder } : { key, holder, remainingMs }
    }),
  )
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
