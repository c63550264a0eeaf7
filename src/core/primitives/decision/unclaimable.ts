/**
 * Tracks decisions that stay due and that this process cannot run, so that they are reported. A decision that is seen only
 * once is ignored, because another process usually claims it.
 */
import type { StoredRecord } from '../../ports/record-store.ts'
import { decodeDocument } from './decision-document.ts'

const trackedMax = 1_000
/** A decision that has not been seen for this long is assumed to have an owner. */
const expiryMs = 30_000

export interface UnclaimableTracker {
  add(record: StoredRecord, nowMs: number): void
  remove(key: string): void
  /** Reports the decisions that were seen more than once, and an empty list once when none remain. */
  report(nowMs: number): void
}

export function trackUnclaimable(
  onUnclaimable: (records: readonly StoredRecord[]) => void,
): UnclaimableTracker {
  const tracked = new Map<string, { record: StoredRecord; polls: number; lastMs: number }>()
  let reportedCount = 0
  return {
    add(record, nowMs) {
      const polls = (tracked.get(record.key)?.polls ?? 0) + 1
      if (polls === 1 && tracked.size >= trackedMax) return
      tracked.set(record.key, { record, polls, lastMs: nowMs })
    },
    remove: (key) => void tracked.delete(key),
    report(nowMs) {
      if (tracked.size === 0 && reportedCount === 0) return
      for (const [key, { lastMs }] of tracked) if (lastMs + expiryMs < nowMs) tracked.delete(key)
      const stuck = [...tracked.values()].filter(({ polls }) => polls > 1)
      if (stuck.length > 0 || reportedCount > 0) onUnclaimable(stuck.map(({ record }) => record))
      reportedCount = stuck.length
    },
  }
}

export type UnclaimableListener = (
  due: readonly { readonly key: string; readonly state: unknown }[],
) => void

export function notifyUnclaimable(
  listeners: ReadonlyMap<string, UnclaimableListener>,
  due: readonly StoredRecord[],
): void {
  const entries = due.map(({ key, value }) => ({ key, state: decodeDocument(key, value).state }))
  for (const [prefix, listener] of listeners)
    listener(entries.filter(({ key }) => key.startsWith(prefix)))
}
