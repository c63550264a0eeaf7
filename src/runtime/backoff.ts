/**
 * Exponential backoff with jitter: how long to pause before the next attempt. The pauses grow, so that a
 * sick server gets air, and are random, so that those who failed together do not come back together.
 *
 * The shapes are those of M. Brooker, "Exponential Backoff And Jitter" (AWS Architecture Blog, 2015).
 * Full jitter has the least load on the server; the other two never pause for almost nothing.
 */
import type { RandomSource } from './random.ts'

export interface Backoff {
  /** The scale of the first pause. 1 to 3_600_000. */
  readonly baseMs: number
  /** No pause is longer, unless the server asked for more. `baseMs` to 86_400_000. */
  readonly capMs: number
  /**
   * With grown = base · 2^(failures − 1), at most the cap. `full`: uniform from 0 to grown. `equal`:
   * uniform from grown / 2 to grown. `decorrelated`: uniform from base to three times the last pause.
   * `none`: exactly grown. Default `full`.
   */
  readonly jitter?: 'full' | 'equal' | 'decorrelated' | 'none'
}

/**
 * @returns milliseconds, with a fraction.
 * @param stream labels the random draws: it is part of every recorded run.
 * @param failures how many attempts have failed so far, 1 or more.
 * @param lastMs the pause before the attempt that just failed; 0 if there was none.
 * A caller that does not remember it, as after a redelivery, leaves it out.
 */
export function backoffMs(
  backoff: Backoff,
  random: RandomSource,
  stream: string,
  failures: number,
  lastMs: number = failures > 1 ? grownMs(backoff, failures - 1) : 0,
): number {
  const { baseMs, capMs, jitter = 'full' } = backoff
  if (jitter === 'none') return grownMs(backoff, failures)
  const share = random.fraction(stream)
  if (jitter === 'decorrelated') {
    return Math.min(capMs, baseMs + share * (3 * Math.max(baseMs, lastMs) - baseMs))
  }
  const longestMs = grownMs(backoff, failures)
  return jitter === 'full' ? share * longestMs : longestMs * (0.5 + 0.5 * share)
}

/** The pause without chance: doubled with each failure, up to the cap. */
export function grownMs({ baseMs, capMs }: Backoff, failures: number): number {
  return Math.min(capMs, baseMs * 2 ** (failures - 1))
}

/**
 * A regular delay that is a little different each time, so that many processes do not all come in the
 * same instant: uniform from `1 − share` to `1 + share` of `delayMs`.
 */
export function spreadMs(
  delayMs: number,
  share: number,
  random: RandomSource,
  stream: string,
): number {
  return delayMs * (1 - share + 2 * share * random.fraction(stream))
}
