/**
 * Exponential backoff with jitter. Delays grow so that an overloaded server can recover, and are randomized so that clients
 * that failed together do not retry together.
 *
 * The variants are those of M. Brooker, "Exponential Backoff And Jitter" (AWS Architecture Blog, 2015). Full jitter puts the
 * least load on the server. The other two never give a delay near zero.
 */
import type { RandomSource } from './random.ts'

export interface Backoff {
  /** The first delay, before jitter. 1 to 3_600_000; for jobs, up to 100 years. */
  readonly baseMs: number
  /** The longest delay, unless the server asks for more. `baseMs` to 86_400_000. */
  readonly capMs: number
  /**
   * How the delay `d = min(capMs, baseMs · 2^(failures − 1))` is randomized. `full`: uniform from 0 to d. `equal`: uniform
   * from d / 2 to d. `decorrelated`: uniform from `baseMs` to three times the previous delay. `none`: exactly d. Default
   * `full`.
   */
  readonly jitter?: 'full' | 'equal' | 'decorrelated' | 'none'
}

/**
 * @param stream the label of the random stream, which is part of every recorded simulation.
 * @param failures how many attempts have failed so far, 1 or more.
 * @param lastMs the delay before the attempt that just failed, or 0 if there was none. Omit it if it is unknown, as after a
 * redelivery.
 * @returns the delay, which may be fractional.
 */
export function backoffMs(
  backoff: Backoff,
  random: RandomSource,
  stream: string,
  failures: number,
  lastMs: number = failures > 1 ? exponentialMs(backoff, failures - 1) : 0,
): number {
  const { baseMs, capMs, jitter = 'full' } = backoff
  if (jitter === 'none') return exponentialMs(backoff, failures)
  const fraction = random.fraction(stream)
  if (jitter === 'decorrelated') {
    return Math.min(capMs, baseMs + fraction * (3 * Math.max(baseMs, lastMs) - baseMs))
  }
  const longestMs = exponentialMs(backoff, failures)
  return jitter === 'full' ? fraction * longestMs : longestMs * (0.5 + 0.5 * fraction)
}

/** The delay without jitter. It doubles with each failure, up to the cap. */
export function exponentialMs({ baseMs, capMs }: Backoff, failures: number): number {
  return Math.min(capMs, baseMs * 2 ** (failures - 1))
}

/**
 * Jitters a periodic delay so that processes do not synchronize. The result is uniform from `1 − fraction` to `1 + fraction`
 * of `delayMs`.
 */
export function withJitterMs(
  delayMs: number,
  fraction: number,
  random: RandomSource,
  stream: string,
): number {
  return delayMs * (1 - fraction + 2 * fraction * random.fraction(stream))
}
