/**
 * Stands for the holder of a token that came from another process. `fence(tx, …)` has no node and so no `Runtime`; it uses
 * these timers only on a connection to a real server.
 */
import type { RowHolder } from '../../../core/sql/leased-row/types.ts'

export const tokenHolder: RowHolder = {
  ttlMs: 3_000,
  // Only the order of tokens is known.
  isHeld: () => true,
  context: {
    runtime: {
      clock: { monotonicMs: () => performance.now() },
      timers: {
        schedule(delayMs, callback) {
          const timer = setTimeout(callback, delayMs)
          timer.unref?.()
          return { cancel: () => clearTimeout(timer) }
        },
      },
    },
    observer: {
      event(code, { name, blocker, remedy = 'its token was older, so it was ended' } = {}) {
        const message = `the fence of "${name}" was blocked by ${blocker}; ${remedy}`
        process.emitWarning(message, { type: 'HoldfastWarning', code })
      },
    },
  },
}
