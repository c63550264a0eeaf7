/**
 * The delay that an HTTP response asks for.
 */
import type { HttpClientResponse } from '../network.ts'

const retryAfterMaxMs = 3_600_000

/** `Retry-After` in seconds or as a date, by default at most an hour. 0 without a readable one. */
export function retryAfterMs(
  { headers }: Pick<HttpClientResponse, 'headers'>,
  wallMs: number,
  maxMs: number = retryAfterMaxMs,
): number {
  const header = headers['retry-after']?.trim() ?? ''
  // The receiver's own clock, if it shows it, makes a date independent of clock skew.
  const nowMs = Date.parse(headers.date ?? '') || wallMs
  const delayMs = /^-?\d+(\.\d+)?$/.test(header)
    ? Number(header) * 1_000
    : Date.parse(header) - nowMs
  return delayMs > 0 ? Math.min(delayMs, maxMs) : 0
}
