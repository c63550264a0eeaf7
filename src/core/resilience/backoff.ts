/**
 * Validates the backoff of retries, and gives it its own random stream. The formulas are in `core/runtime/backoff.ts`.
 */
import { requireInteger, requireOneOf } from '../options/arguments.ts'
import { type Backoff, backoffMs } from '../runtime/backoff.ts'
import type { RandomSource } from '../runtime/random.ts'

export type { Backoff } from '../runtime/backoff.ts'

/** @throws {InvalidArgumentError} */
export function requireBackoff({ baseMs, capMs, jitter }: Backoff): void {
  requireInteger('backoff.baseMs', baseMs, 1, 3_600_000)
  requireInteger('backoff.capMs', capMs, baseMs, 86_400_000)
  requireJitter('backoff.jitter', jitter)
}

const jitters: readonly NonNullable<Backoff['jitter']>[] = ['full', 'equal', 'decorrelated', 'none']

/** @throws {InvalidArgumentError} */
export function requireJitter(subject: string, jitter: Backoff['jitter']): void {
  if (jitter !== undefined) requireOneOf(subject, jitter, jitters)
}

/**
 * @returns whole milliseconds.
 * @param failures how many attempts have failed so far, 1 or more.
 * @param lastMs the pause before the attempt that just failed; 0 if there was none.
 */
export function nextPauseMs(
  backoff: Backoff,
  random: RandomSource,
  failures: number,
  lastMs: number,
): number {
  return Math.round(backoffMs(backoff, random, 'retry-backoff', failures, lastMs))
}
