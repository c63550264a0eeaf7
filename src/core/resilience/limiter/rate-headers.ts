/**
 * RateLimit header fields, which tell HTTP clients how much they have left and when to come back
 * (draft-ietf-httpapi-ratelimit-headers, and `Retry-After` of RFC 9110).
 */
import { requireBoolean, requireObject, requireText } from '../../options/arguments.ts'
import type { Allowance, Limiter } from './limiter.ts'
import { requireRate } from './rate.ts'

/**
 * Returns the HTTP headers `RateLimit-Policy`, `RateLimit` and, for a rejected call, `Retry-After`. Times are in
 * seconds, rounded up. `RateLimit` is omitted while the engine is unavailable.
 */
export function rateLimitHeaders(
  limiter: Pick<Limiter, 'name' | 'rate'>,
  allowance: Allowance,
): Readonly<Record<string, string>> {
  requireObject('limiter', limiter)
  requireObject('allowance', allowance)
  const { name } = limiter
  const { allowed, counted, remaining, retryAfterMs, rate = limiter.rate } = allowance
  requireText('name of the limiter', name, 60)
  requireRate('rate of the limiter', rate)
  requireBoolean('allowed', allowed)
  // A structured string has only visible ASCII.
  const title = `"${encodeURIComponent(name)}"`
  const { count, everyMs } = rate.rule
  const window = everyMs % 1_000 === 0 ? `;w=${everyMs / 1_000}` : ''
  const seconds = Math.ceil(retryAfterMs / 1_000)
  return {
    'RateLimit-Policy': `${title};q=${count}${window}`,
    ...(counted && { RateLimit: `${title};r=${remaining}${allowed ? '' : `;t=${seconds}`}` }),
    ...(!allowed && { 'Retry-After': String(seconds) }),
  }
}
