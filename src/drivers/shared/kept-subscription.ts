/**
 * Change notifications of an engine that may be out of reach at first: subscribes again until it holds. From then on
 * the connection brings the subscription back by itself.
 */
import type { Timer, Timers } from '../../runtime/clock.ts'

const retryMs = 500

/**
 * `changed` is also called once the subscription holds: what happened before it was not heard.
 * @returns ends it; safe to repeat, and `changed` is not called afterwards.
 */
export function keptSubscription(
  timers: Timers,
  changed: () => void,
  subscribe: (changed: () => void) => Promise<() => void>,
): () => void {
  let stopped = false
  let retry: Timer | undefined
  let end = (): void => {}
  const notify = (): void => {
    if (!stopped) changed()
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
