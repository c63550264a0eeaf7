/**
 * The options of locks, semaphores and read-write locks, and their validation against the engine.
 */

import { CapabilityMissingError } from '../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireInteger,
  requireNode,
  requireObject,
  requireText,
} from '../../../core/options/arguments.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../core/options/option-names.ts'
import type { LeaseCapabilities } from '../../../core/ports/lease-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'

import type { PermitOptions, WaitMs } from './types.ts'

export const lockAliases = {
  duration: 'ttlMs',
  lockTimeout: 'ttlMs',
  leaseMs: 'ttlMs',
  expire: 'ttlMs',
} as const
const lockNames: OptionNames = optionNames<LockOptions>(
  { ttlMs: true, holdMaxMs: true, fair: true, fence: true, reentrant: true, throwIfLost: true },
  lockAliases,
)
const waitAliases = {
  timeout: 'waitMs',
  timeoutMs: 'waitMs',
  acquireTimeout: 'waitMs',
  abortSignal: 'signal',
} as const
export const tryNames: OptionNames = optionNames<WaitMs>(
  { waitMs: true, signal: true },
  waitAliases,
)
export const countNames: OptionNames = optionNames<PermitOptions>(
  { waitMs: true, signal: true, count: true },
  { ...waitAliases, permits: 'count', weight: 'count' },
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
  /**
   * Lets a call inside `run` enter a key that its task holds. Prefer `reenter()`: through a task queue such as p-queue,
   * another request can inherit the task's context, and then enters too.
   * @defaultValue false
   */
  readonly reentrant?: boolean
  /**
   * Whether `run` and `await using` throw `lease-lost` if the key was lost during the work. Use `false` if an overlap is harmless, or if another
   * resource has checked the token.
   * @defaultValue `true`, unless `held.fence` has passed
   */
  readonly throwIfLost?: boolean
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
  const { ttlMs, holdMaxMs } = options
  requireInteger(`ttlMs ${suffix}`, ttlMs, 1, 86_400_000)
  if (holdMaxMs !== undefined) requireInteger(`holdMaxMs ${suffix}`, holdMaxMs, 1, 31_536_000_000)
  for (const flag of ['fair', 'fence', 'reentrant', 'throwIfLost'] as const) {
    if (options[flag] !== undefined) requireBoolean(`${flag} ${suffix}`, options[flag])
  }
  checkOptionNames(node, `the ${kind} "${name}"`, options, names)
}

/** @throws {CapabilityMissingError} names the feature, the engine's property and what to do. */
export function requireCapabilities(definition: LeaseDefinition, engine: LeaseCapabilities): void {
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
