/**
 * In-process notifications. A `Notifier` wakes one waiter, and remembers a notification that arrives while nobody waits, so no
 * wake-up is lost. `Subscribers` and `TopicSubscribers` are lists of callbacks.
 */
import type { Timer, Timers } from './clock.ts'

export interface Notifier {
  /** Wakes the waiter, or makes the next wait return at once. Several notifications count as one. */
  notify(): void
  /** Discards a pending notification. Call it before reading the state, never after. */
  clear(): void
  /**
   * Resolves on a notification, timeout or abort, and never rejects. It leaves no timer or listener behind. Only one wait may
   * be active at a time.
   */
  wait(options?: NotifierWait): Promise<void>
}

export interface NotifierWait {
  /** Default: no timeout. */
  readonly timeoutMs?: number
  readonly signal?: AbortSignal | undefined
  /** The timeout alone does not keep the process alive. Default `false`. */
  readonly background?: boolean
}

export function notifier(timers: Timers): Notifier {
  let isPending = false
  let wake: (() => void) | undefined
  return {
    notify() {
      isPending = true
      wake?.()
    },
    clear() {
      isPending = false
    },
    wait({ timeoutMs, signal, background = false } = {}) {
      return new Promise((resolve) => {
        let timer: Timer | undefined
        const done = (): void => {
          isPending = false
          wake = undefined
          timer?.cancel()
          signal?.removeEventListener('abort', done)
          resolve()
        }
        if (isPending || signal?.aborted) {
          isPending = false
          return resolve()
        }
        wake = done
        if (timeoutMs !== undefined) timer = timers.schedule(timeoutMs, done, { background })
        signal?.addEventListener('abort', done, { once: true })
      })
    },
  }
}

/** The same callback may subscribe twice, and the subscriptions are independent. */
export interface Subscribers<Value = void> {
  readonly size: number
  /** @returns an idempotent function that unsubscribes. */
  add(callback: (value: Value) => void): () => void
  /** Calls all current subscribers. A callback must not throw. */
  notify(value: Value): void
  clear(): void
}

export function subscribers<Value = void>(): Subscribers<Value> {
  const callbacks = new Set<(value: Value) => void>()
  return {
    get size() {
      return callbacks.size
    },
    add(callback) {
      // A closure of its own, so that one callback given twice is two subscriptions.
      const subscription = (value: Value): void => callback(value)
      callbacks.add(subscription)
      return () => void callbacks.delete(subscription)
    },
    notify(value) {
      for (const callback of [...callbacks]) callback(value)
    },
    clear: () => callbacks.clear(),
  }
}

export interface TopicSubscribers {
  /** The topics with at least one subscriber. */
  readonly topics: readonly string[]
  readonly size: number
  has(topic: string): boolean
  /** @returns an idempotent function that unsubscribes. */
  add(topic: string, callback: () => void): () => void
  notify(topic: string): void
  /** Notifies the subscribers of every topic. */
  notifyAll(): void
}

/** `onTopicsChanged` is called when a topic gets its first subscriber or loses its last. */
export function topicSubscribers(onTopicsChanged: () => void = () => {}): TopicSubscribers {
  const byTopic = new Map<string, Subscribers>()
  return {
    get topics() {
      return [...byTopic.keys()]
    },
    get size() {
      return byTopic.size
    },
    has: (topic) => byTopic.has(topic),
    add(topic, callback) {
      const existing = byTopic.get(topic)
      const group = existing ?? subscribers()
      const remove = group.add(callback)
      if (existing === undefined) {
        byTopic.set(topic, group)
        onTopicsChanged()
      }
      return () => {
        remove()
        if (group.size > 0 || byTopic.get(topic) !== group) return
        byTopic.delete(topic)
        onTopicsChanged()
      }
    },
    notify: (topic) => byTopic.get(topic)?.notify(),
    notifyAll() {
      for (const group of [...byTopic.values()]) group.notify()
    },
  }
}
