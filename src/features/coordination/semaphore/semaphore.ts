/**
 * A distributed semaphore. Each permit is its own lease, so that of a crashed process expires after `ttlMs`, and a release
 * never frees another holder's.
 *
 * Guaranteed: by the engine's clock, there are never more holders than permits. Not guaranteed: that a holder notices in time
 * that its permit is gone, so one more may briefly be working. While processes disagree on `permits`, as during a deploy, the
 * smallest value applies.
 */

import { requireInteger } from '../../../core/options/arguments.ts'
import { type Optional, withDefault } from '../../../core/options/defaults.ts'
import { optionNames } from '../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { createPermitPart } from '../lock/lock.ts'
import {
  type LockOptions,
  lockAliases,
  requireLeaseOptions,
  ttlMsDefault,
} from '../lock/options.ts'
import type { Permit, PermitOptions, Rights } from '../lock/types.ts'

const names = optionNames<SemaphoreOptions>(
  { ttlMs: true, holdMaxMs: true, fair: true, permits: true, reentrant: true, throwIfLost: true },
  { ...lockAliases, limit: 'permits', concurrency: 'permits', count: 'permits' },
)

export interface SemaphoreOptions extends Omit<LockOptions, 'fence'> {
  /** The number of permits of each key across all processes. 1 to 1_000; an engine may allow fewer. */
  readonly permits: number
}

/**
 * Defines a distributed semaphore, which limits concurrency across all processes to `permits` for each key.
 *
 * Each permit is a lease that is renewed automatically and expires `ttlMs` after its holder crashes.
 *
 * @example
 * const bank = semaphore(node, 'bank', { permits: 5, ttlMs: 10_000 })
 * await bank.run('acme', () => charge(order))
 */
export function semaphore(
  node: HoldfastNode,
  name: string,
  given: Optional<SemaphoreOptions, 'ttlMs'>,
): Rights<Permit, PermitOptions> {
  const options = withDefault(given, 'ttlMs', ttlMsDefault)
  requireLeaseOptions('semaphore', node, name, options, names)
  const { permits } = options
  requireInteger(`permits of the semaphore "${name}"`, permits, 1, 1_000)
  return node.part('semaphore', name, options, () => {
    const unfenced = { ...options, fence: false }
    const definition = { kind: 'semaphore', name, options: unfenced, capacity: permits } as const
    return createPermitPart(node, definition)
  })
}
