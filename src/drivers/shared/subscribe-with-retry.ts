/**
 * Subscribes to the change notifications of an engine that may be unreachable at first. After the first success, the
 * connection restores the subscription by itself.
 */
import type { Timer, Timers } from '../../core/runtime/clock.ts'

const retryMs = 500

/**
 * Also calls `onChange` once the subscription is active, because earlier changes were missed.
 * @returns an idempotent function that unsubscribes. `onChange` is not called afterwards.
 */
export function subscribeWithRetry(
  timers: Timers,
  onChange: () => void,
  subscribe: (onChange: () => void) => Promise<() => void>,
): () => void {
  let stopped = false
  let retry: Timer | undefined
  let end = (): void => {}
  const notify = (): void => {
    if (!stopped) onChange()
  }
  async function attempt(): Promise<void> {
    try {
      const unsubscribe = await subscribe(notify)
      if (stopped) return unsubscribe()
      end = unsubscribe
      notify()
    } catch {
      // The connection has reported it, and reports the recovery.
      if (stopped) return
      retry = timers.schedule(retryMs, () => void attempt(), { background: true })
    }
  }
  void attempt()
  return () => {
    if (stopped) return
    stopped = true
    retry?.cancel()
    end()
  }
}
