/**
 * The ids that a group has handled lately in one partition, so that a message sent twice is handled once. The log itself
 * is the memory: a new owner reads back what lies before its first entry.
 *
 * A repeat is a message that was stored within ten minutes of the first with its id, key and payload. Both times are the log's, so neither
 * the volume nor the time of reading changes the result.
 */
import type { LogEntry, LogStore, StoredEntry } from '../../../core/ports/log-store.ts'
import { createIdTimes } from '../dispatch/id-times.ts'
import { digestOf } from '../queue/payloads.ts'
import { pageSize } from './page-buffers.ts'

export interface HandledIds {
  /**
   * `unsure`: it repeats an entry that was read back, and that may itself have been a repeat, which starts no window. Read
   * back two windows then.
   */
  isRepeat(entry: StoredEntry): boolean | 'unsure'
  /** For an entry that is no repeat. */
  add(entry: StoredEntry): void
}

export interface ReadBackOptions {
  readonly log: string
  readonly partition: number
  /** The first entry that is not read back. */
  readonly first: StoredEntry
  readonly windows: 1 | 2
  readonly signal: AbortSignal
}

export const windowMs = 600_000
const pageMax = 500

/** Marks a message that was sent with `throttle`, which repeats another whatever their payloads. */
export const throttleHeader = 'holdfast-throttle'

/** Equal for a message and its repeats. */
export function identityOf(entry: LogEntry): string {
  const { id, key = '', headers } = entry
  if (headers?.[throttleHeader] === undefined) return `${digestOf(entry)} ${id}`
  return `throttled ${id.length} ${id}${key}`
}

export async function loadHandledIds(
  store: LogStore,
  { log, partition, first, windows, signal }: ReadBackOptions,
): Promise<HandledIds> {
  const end = first.position
  const times = createIdTimes(windowMs)
  let unsureUntilMs = Number.NEGATIVE_INFINITY
  const fromMs = Math.max(0, first.appendedAtMs - windows * windowMs)
  for (let after = await store.at(log, partition, new Date(fromMs)); ; ) {
    signal.throwIfAborted()
    const { entries, next } = await store.read(log, partition, after, {
      limit: pageMax,
      sizeMax: pageSize,
    })
    const before = entries.filter(({ position }) => position < end)
    for (const entry of before) {
      const [id, { appendedAtMs }] = [identityOf(entry), entry]
      if (times.get(id, appendedAtMs) === undefined) times.set(id, appendedAtMs)
      if (windows === 1) unsureUntilMs = Math.max(unsureUntilMs, appendedAtMs)
    }
    if (before.length < entries.length || entries.length === 0) break
    after = next
  }
  /** Each entry is looked up and then added, and is hashed only once. */
  let last = { position: '', identity: '' }
  function identify(entry: StoredEntry): string {
    const { position } = entry
    if (position !== last.position) last = { position, identity: identityOf(entry) }
    return last.identity
  }
  return {
    isRepeat(entry) {
      const firstMs = times.get(identify(entry), entry.appendedAtMs)
      return firstMs !== undefined && (firstMs > unsureUntilMs || 'unsure')
    },
    add: (entry) => times.set(identify(entry), entry.appendedAtMs),
  }
}
