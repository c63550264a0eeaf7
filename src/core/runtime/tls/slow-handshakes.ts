/**
 * Gives slow TLS handshakes more time. On a starved machine a handshake that is abandoned has cost both sides its processor
 * time, and the next one fares no better. The first attempt keeps its short timeout, because a frozen process also accepts
 * connections and then says nothing.
 */
import type { Clock } from '../clock.ts'
import type { Network } from '../network.ts'
import { isUnfinishedHandshake } from './refusals.ts'

/** Below the ten seconds that a listener allows. */
const timeoutMsMax = 8_000
const rememberMs = 30_000

/** Doubles the timeout for an address after each handshake that was not finished in time. */
export function withSlowHandshakes(clock: Clock, connect: Network['connect']): Network['connect'] {
  const slow = new Map<string, { readonly timeoutMs: number; readonly untilMs: number }>()
  return async (address, options) => {
    for (const [known, { untilMs }] of slow) if (untilMs <= clock.monotonicMs()) slow.delete(known)
    const timeoutMs = Math.max(options.timeoutMs, slow.get(address)?.timeoutMs ?? 0)
    try {
      return await connect(address, { ...options, timeoutMs })
    } catch (error) {
      if (isUnfinishedHandshake(error)) {
        const untilMs = clock.monotonicMs() + rememberMs
        slow.set(address, { timeoutMs: Math.min(2 * timeoutMs, timeoutMsMax), untilMs })
      }
      throw error
    }
  }
}
