/**
 * Subscriptions that survive a lost connection. After it resubscribes, the client tells the listener that it may have missed
 * notifications.
 */
import { isHoldfastError } from '../../../errors.ts'
import type { Timer } from '../../../runtime/clock.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import type { Link } from './client-connection.ts'

const againMs = 250

export interface ChangeListener {
  message(news: unknown): void
  /** Notifications may have been lost, so the listener should read the current state. */
  missed(): void
}

/** @returns A function that unsubscribes. The listener is not called after that. */
export function followChanges(
  runtime: Pick<Runtime, 'timers'>,
  link: Link,
  method: string,
  values: readonly unknown[],
  listener: ChangeListener,
): () => void {
  let stopped = false
  let timer: Timer | undefined
  let stop = (): void => {}

  function begin(): void {
    if (stopped || link.closed) return
    stop = link.follow(method, values, {
      news: (news) => stopped || listener.message(news),
      over(reason) {
        if (stopped || (isHoldfastError(reason) && reason.outcome === 'invalid')) return
        timer = runtime.timers.schedule(againMs, again, { background: true })
      },
    })
  }
  function again(): void {
    begin()
    if (!stopped) listener.missed()
  }

  begin()
  return () => {
    stopped = true
    timer?.cancel()
    stop()
  }
}

/** Calls `wake` for each notification, and whenever one may have been lost. */
export function followHints(
  runtime: Pick<Runtime, 'timers'>,
  link: Link,
  method: string,
  values: readonly unknown[],
  wake: () => void,
): () => void {
  return followChanges(runtime, link, method, values, { message: wake, missed: wake })
}
