/**
 * When a compensation that has parked its run is tried again.
 */
import { defaultAttemptsMax } from '../replay/call-plans.ts'
import type { CallRecord } from '../replay/call-record.ts'

const delayMinMs = 300_000

/** `Infinity` unless it has used up its attempts. Each attempt adds to the journal, so after about eight hours the delay grows. */
export function parkedRetryAtMs(record: CallRecord | undefined): number {
  if (!record?.isUndo || record.error === undefined || record.error.code === 'refused')
    return Infinity
  const { failures, startedAtMs, endedAtMs = startedAtMs } = record
  if (failures + 1 < defaultAttemptsMax) return Infinity
  return endedAtMs + Math.max(delayMinMs, Math.ceil((endedAtMs - startedAtMs) / 100))
}
