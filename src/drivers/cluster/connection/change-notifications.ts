/**
 * Subscriptions that survive a lost connection. After it resubscribes, the client tells the listener that it may have missed
 * notifications.
 */
import { isHoldfastError } from '../../../core/errors/errors.ts'
import type { Timer } from '../../../core/runtime/clock.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { Link } from './client-connection.ts'

const resubscribeMs = 250

export interface ChangeListener {
  message(news: unknown): void
  /** Notifications may have been lost, so the listener should read the current state. */
  missed(): void
}

/** @returns A function that unsubscribes. The listener is not called after that. */
export function subscribeToChanges(
  runtime: Pick<Runtime, 'timers'>,
  link: Link,
  method: string,
  values: readonly unknown[],
  listener: ChangeListener,
): () => void {
  let stopped = false
  let timer: Timer | undefined
  let stop = (): void => {}

  function subscribe(): void {
    if (stopped || link.closed) return
    stop = link.follow(method, values, {
      news: (news) => stopped || listener.message(news),
      over(reason) {
        if (stopped || (isHoldfastError(reason) && reason.outcome === 'invalid')) return
        timer = runtime.timers.schedule(resubscribeMs, resubscribe, { background: true })
      },
    })
  }
  function resubscribe(): void {
    subscribe()
    if (!stopped) listener.missed()
  }

  subscribe()
  return () => {
    stopped = true
    timer?.cancel()
    stop()
  }
}

/** Calls `wake` for each notification, and whenever one may have been lost. */
export function subscribeToWakes(
  runtime: Pick<Runtime, 'timers'>,
  link: Link,
  method: string,
  values: readonly unknown[],
  wake: () => void,
): () => void {
  return subscribeToChanges(runtime, link, method, values, { message: wake, missed: wake })
}
