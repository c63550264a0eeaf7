/**
 * The methods that locks, semaphores and read-write locks share.
 */

import type { Waiting } from '../../../core/ports/node.ts'
import type { LockState, RightHolder } from './inspection.ts'
import type { LockKey } from './key-path.ts'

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
   * @defaultValue one try for `tryAcquire`, and no limit for the other calls
   */
  readonly waitMs?: number
}

/** The options of a call of a semaphore. */
export interface PermitOptions extends WaitMs {
  /**
   * How many permits to take, all or none. From 1 to the semaphore's `permits`.
   * @defaultValue 1
   */
  readonly count?: number
}

/** The methods that locks, semaphores and read-write locks share. */
export interface Rights<Right extends Permit, Options extends WaitMs = WaitMs> {
  /**
   * Waits for the key. You must release it.
   * @throws `busy` if the key stayed taken for `waitMs`.
   */
  acquire(key: LockKey, options?: Options): Promise<Right>
  /**
   * Waits for the key for at most `waitMs`.
   * @returns `undefined` if the key stayed taken.
   */
  tryAcquire(key: LockKey, options?: Options): Promise<Right | undefined>
  /**
   * Acquires the key, runs `work`, and releases the key even if `work` throws. A Holdfast error that escapes from
   * `work` keeps its code and gets the outcome `unknown`. A refusal is thrown, also if `work` returns it.
   * @throws `busy` if the key stayed taken for `waitMs`, and `lease-lost` if it was lost during the work.
   */
  run<Result>(
    key: LockKey,
    work: (permit: Right) => Result | Promise<Result>,
    options?: Options,
  ): Promise<Result>
  /**
   * Lists the holders, in no order. A key whose holder changes meanwhile can appear twice.
   * @throws `capability-missing` if the engine cannot list leases.
   */
  list(): AsyncIterable<RightHolder>
  /**
   * Reads the holders and waiters of a key from the store. Use it for monitoring, and not to decide whether to acquire.
   * @example
   * const { holders, waiters } = await lock(node, 'order').inspect('42')
   */
  inspect(key: LockKey): Promise<LockState>
  /**
   * Force-releases a key from all its holders. They notice within a third of `ttlMs`; until then only fencing stops
   * them.
   * @returns `false` if the key was free.
   * @throws `capability-missing` if the engine cannot list leases.
   */
  evict(key: LockKey): Promise<boolean>
}
