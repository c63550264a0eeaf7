/**
 * Liveness check for a connection that only listens. A frozen server or a dropped NAT entry closes nothing, and such a
 * connection sends nothing that could fail.
 */
import type { Timer, Timers } from '../../../core/runtime/clock.ts'

const everyMs = 2_500
/** More than one, so that an event loop that was blocked reads the response before the connection is discarded. */
const missesMax = 2

/**
 * @param ping any response counts, even an error.
 * @param onTimeout is called at most once, and the check then stops.
 * @returns a function that stops the check.
 */
export function checkLiveness(
  timers: Timers,
  ping: () => Promise<unknown>,
  onTimeout: (error: Error) => void,
): () => void {
  let timer: Timer
  let hasResponded = true
  let misses = 0
  const onResponse = (): void => {
    hasResponded = true
  }
  function check(): void {
    misses = hasResponded ? 0 : misses + 1
    if (misses === missesMax) {
      onTimeout(new Error(`no answer to a ping within ${missesMax * everyMs} ms`))
      return
    }
    scheduleCheck()
    if (!hasResponded) return
    hasResponded = false
    ping().then(onResponse, onResponse)
  }
  function scheduleCheck(): void {
    timer = timers.schedule(everyMs, check, { background: true })
  }
  scheduleCheck()
  return () => timer.cancel()
}
