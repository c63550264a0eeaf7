/**
 * Liveness check for a connection that only listens. A frozen server or a dropped NAT entry closes nothing, and such a
 * connection sends nothing that could fail.
 */
import type { Timer, Timers } from '../../../runtime/clock.ts'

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
  silent: (error: Error) => void,
): () => void {
  let timer: Timer
  let isAnswered = true
  let misses = 0
  const answered = (): void => {
    isAnswered = true
  }
  function check(): void {
    misses = isAnswered ? 0 : misses + 1
    if (misses === missesMax) {
      silent(new Error(`no answer to a ping within ${missesMax * everyMs} ms`))
      return
    }
    plan()
    if (!isAnswered) return
    isAnswered = false
    ping().then(answered, answered)
  }
  function plan(): void {
    timer = timers.schedule(everyMs, check, { background: true })
  }
  plan()
  return () => timer.cancel()
}
