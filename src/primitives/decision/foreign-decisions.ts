/**
 * Tracks decisions that stay due and that this process cannot run, so that they are reported. A decision that is seen only
 * once is ignored, because another process usually claims it.
 */
import type { StoredRecord } from '../../ports/record-store.ts'

const foreignMax = 1_000
/** A decision that has not been seen for this long is assumed to have an owner. */
const forgottenMs = 30_000

export interface ForeignDecisions {
  seen(record: StoredRecord, nowMs: number): void
  forget(key: string): void
  /** Reports the decisions that were seen more than once, and an empty list once when none remain. */
  tell(nowMs: number): void
}

export function foreignDecisions(
  passedOver: (records: readonly StoredRecord[]) => void,
): ForeignDecisions {
  const all = new Map<string, { record: StoredRecord; looks: number; lastMs: number }>()
  let told = 0
  return {
    seen(record, nowMs) {
      const looks = (all.get(record.key)?.looks ?? 0) + 1
      if (looks === 1 && all.size >= foreignMax) return
      all.set(record.key, { record, looks, lastMs: nowMs })
    },
    forget: (key) => void all.delete(key),
    tell(nowMs) {
      if (all.size === 0 && told === 0) return
      for (const [key, { lastMs }] of all) if (lastMs + forgottenMs < nowMs) all.delete(key)
      const stuck = [...all.values()].filter(({ looks }) => looks > 1)
      if (stuck.length > 0 || told > 0) passedOver(stuck.map(({ record }) => record))
      told = stuck.length
    },
  }
}
