/**
 * The listeners of this process, by topic.
 */
import { LimitExceededError } from '../../../errors/errors.ts'
import { topicSubscribers } from '../../notifier.ts'
import { requireTopic } from '../../sqlite/sql-limits.ts'

/** The limit for one file in one process. */
export const topicsMax: number = 10_000

export interface TopicListeners {
  readonly topics: readonly string[]
  /**
   * @returns a function that stops listening.
   * @throws {LimitExceededError} too many topics.
   */
  listen(topic: string, wake: () => void): () => void
  wake(topics: readonly string[]): void
}

export function topicListeners(onTopicsChanged: () => void): TopicListeners {
  const listeners = topicSubscribers(onTopicsChanged)
  return {
    get topics() {
      return listeners.topics
    },
    listen(topic, listener) {
      requireTopic(topic)
      if (!listeners.has(topic) && listeners.size >= topicsMax) {
        throw new LimitExceededError(`${topicsMax} topics are listened to already`)
      }
      return listeners.add(topic, () => {
        try {
          listener()
        } catch (error) {
          // A listener must not throw. It is reported as uncaught, but the others are woken.
          queueMicrotask(() => {
            throw error
          })
        }
      })
    },
    wake(topics) {
      for (const topic of topics) listeners.notify(topic)
    },
  }
}
