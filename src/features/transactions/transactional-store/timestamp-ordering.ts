/**
 * Basic timestamp ordering: transactions take effect in the order in which they began, and one that comes too late
 * for its timestamp begins again with a new one. Timestamps are a counter, so no clock can disturb them. Writes stay
 * private until the commit, so no abort cascades.
 */
import {
  type ConcurrencyControl,
  Conflict,
  install,
  type Scheduler,
  type Table,
} from './scheduler.ts'

/**
 * Timestamp ordering for `transactionalStore`: serializable, without waits. Long transactions are restarted in favour of
 * short ones.
 */
export function timestampOrdering(): ConcurrencyControl {
  return { control: 'timestamp ordering', scheduler }
}

/** The highest timestamp by key, in the order of the last change. */
type Stamps = Map<string, number>

function scheduler(table: Table): Scheduler {
  const readAt: Stamps = new Map()
  const writtenAt: Stamps = new Map()
  /** The oldest first. */
  const running = new Set<number>()
  let last = 0
  return {
    begin() {
      last += 1
      const timestamp = last
      running.add(timestamp)
      function requireInTime(stamps: Stamps, key: string): void {
        if ((stamps.get(key) ?? 0) <= timestamp) return
        throw new Conflict(`a younger transaction has used "${key}"`)
      }
      return {
        read(key) {
          requireInTime(writtenAt, key)
          raise(readAt, key, timestamp)
          return table.get(key)
        },
        commit(writes) {
          for (const key of writes.keys()) {
            requireInTime(readAt, key)
            requireInTime(writtenAt, key)
          }
          for (const key of writes.keys()) raise(writtenAt, key, timestamp)
          install(table, writes)
        },
        end() {
          running.delete(timestamp)
          const [oldest = last] = running
          prune(readAt, oldest)
          prune(writtenAt, oldest)
        },
      }
    },
  }
}

function raise(stamps: Stamps, key: string, timestamp: number): void {
  if ((stamps.get(key) ?? 0) >= timestamp) return
  stamps.delete(key)
  stamps.set(key, timestamp)
}

/** A stamp matters only while an older transaction runs. */
function prune(stamps: Stamps, oldest: number): void {
  for (const [key, timestamp] of stamps) {
    if (timestamp > oldest) return
    stamps.delete(key)
  }
}
