/**
 * A bulkhead limits concurrent calls, so that one slow service cannot exhaust a process.
 */

import { requireInteger, requireObject } from '../../options/arguments.ts'
import { optionNames, requireKnownOptions } from '../../options/option-names.ts'
import { withAdmission } from '../admission.ts'
import type { Executor, Rule, RuleContext } from '../executor.ts'
import { type Slot, Slots } from './slots.ts'

const names = optionNames<BulkheadOptions>(
  { concurrency: true, waitMs: true },
  { limit: 'concurrency', capacity: 'concurrency' },
)

export interface BulkheadOptions {
  /** The number of calls in flight in this process. 1 to 100_000. */
  readonly concurrency: number
  /**
   * How long a call waits for a free slot. 0 rejects it at once. 0 to 86_400_000.
   * @defaultValue 0
   */
  readonly waitMs?: number
}

/**
 * A bulkhead rule for `policy`: it limits the calls in flight in this process, and rejects others with
 * `limit-exceeded`.
 *
 * A slot is freed when the work ends, not when an outer timeout stops waiting. A nested call needs a slot of its own.
 */
export function bulkhead(options: BulkheadOptions): Rule {
  requireObject('options of bulkhead', options, ['concurrency'])
  requireInteger('concurrency', options.concurrency, 1, 100_000)
  if (options.waitMs !== undefined) requireInteger('waitMs', options.waitMs, 0, 86_400_000)
  requireKnownOptions('bulkhead()', options, names)
  return { rule: 'bulkhead', options, executor: createExecutor }
}

function createExecutor(
  context: RuleContext,
  { concurrency, waitMs = 0 }: BulkheadOptions,
): Executor {
  const slots = new Slots(context, 'bulkhead', concurrency, waitMs)
  return withAdmission<Slot>({
    acquire: (attempt) => slots.acquire(attempt),
    release: (slot, outcome) => slots.release(slot, outcome),
    adjust(next: BulkheadOptions) {
      slots.setLimit(next.concurrency)
      slots.setWaitMs(next.waitMs ?? 0)
    },
  })
}
