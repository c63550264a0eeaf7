/**
 * The change notifications of one log, shared by its readers and group members. The subscription starts with the first waiter
 * and lasts until the store is closed.
 */
import { type TopicSubscribers, topicSubscribers } from '../../../core/runtime/notifier.ts'
import type { LogEngine, LogListener } from './log-engine.ts'

export interface LogNotifications {
  /** By partition. */
  readonly entries: TopicSubscribers
  /** By group. */
  readonly members: TopicSubscribers
  /** Changes with every notification that concerns the partition. */
  version(partition: number): number
  listen(): void
  end(): void
}

export function logNotifications(engine: LogEngine, log: string): LogNotifications {
  const entries = topicSubscribers()
  const members = topicSubscribers()
  const counts = new Map<number, number>()
  let broadcastCount = 0
  let end: (() => void) | undefined
  return {
    entries,
    members,
    version: (partition) => broadcastCount + (counts.get(partition) ?? 0),
    listen() {
      end ??= engine.listen(log, {
        entries(partitions) {
          if (partitions === undefined) {
            broadcastCount += 1
            return entries.notifyAll()
          }
          for (const partition of partitions) {
            counts.set(partition, (counts.get(partition) ?? 0) + 1)
            entries.notify(String(partition))
          }
        },
        members(group) {
          if (group === undefined) members.notifyAll()
          else members.notify(group)
        },
      })
    },
    end: () => end?.(),
  }
}

/**
 * For engines that send text on one channel for each log. `e 0,7` means new entries in these partitions, `e` new entries in
 * any partition, and `m billing` a change in this group.
 */
export function parseNotifications(listener: LogListener): {
  message(text: string): void
  /** Call this when notifications may have been missed. */
  anything(): void
} {
  return {
    message(text) {
      const subject = text.slice(2)
      if (text.startsWith('e ')) listener.entries(subject.split(',').map(Number))
      else if (text === 'e') listener.entries()
      else listener.members(subject)
    },
    anything() {
      listener.entries()
      listener.members()
    },
  }
}
