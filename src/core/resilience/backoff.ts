/**
 * Validates the backoff of retries, and gives it its own random stream. The formulas are in `core/runtime/backoff.ts`.
 */
import { requireInteger, shownValue } from '../options/arguments.ts'
import { type MisuseContext, reportMisuse } from '../options/misuse.ts'
import { type Backoff, backoffMs } from '../runtime/backoff.ts'
import type { RandomSource } from '../runtime/random.ts'

export type { Backoff } from '../runtime/backoff.ts'

/** @throws {InvalidArgumentError} */
export function requireBackoff({ baseMs, capMs }: Backoff): void {
  requireInteger('backoff.baseMs', baseMs, 1, 3_600_000)
  requireInteger('backoff.capMs', capMs, baseMs, 86_400_000)
}

const jitters: readonly NonNullable<Backoff['jitter']>[] = ['full', 'equal', 'decorrelated', 'none']

/**
 * Warns of an unknown `jitter`, which released programs may pass. It acts as `equal`.
 * @throws {InvalidArgumentError} the node is strict.
 */
export function checkJitter(context: MisuseContext, subject: string, backoff?: Backoff): void {
  const jitter = backoff?.jitter
  if (jitter === undefined || jitters.includes(jitter)) return
  const expected = jitters.map((name) => `'${name}'`).join(', ')
  reportMisuse(context, {
    event: 'optionUnknown',
    key: `${subject} jitter`,
    message: `jitter in ${subject} is ${shownValue(jitter)}; expected one of ${expected}`,
    fields: { subject, option: 'jitter' },
  })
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
