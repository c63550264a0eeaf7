/**
 * Rate limits in the replicated state. A limit that is not full is a record, which ends when the limit is full again; so
 * snapshots and backups need no table for them. Windows begin by the cluster's clock, not at the full hour.
 */
import { LimitExceededError } from '../../../core/errors/errors.ts'
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import { type RateTakeResult, requireRateRules } from '../../shared/rates/rate-store.ts'
import { availableShares } from '../../shared/rates/remaining.ts'
import { type StoredRate, stateAt } from '../../shared/rates/stored-rate.ts'
import { clusterLimits } from './limits.ts'
import { durationMaxMs, type RecordTable } from './record-table.ts'

export const rateSpace = 'holdfast.rates'
/** Keys may come from untrusted callers, so rate limits may fill only half of the table. */
const rowsMax = clusterLimits.rowsMax / 2

/** Applies the requests in order. If it throws, nothing was consumed. */
export function takeRates(
  records: RecordTable,
  requests: readonly (readonly RateAsk[])[],
  nowMs: number,
): RateTakeResult[] {
  for (const rules of requests) requireRateRules(rules)
  const added = requests
    .flat()
    .filter(({ key }) => records.get(rateSpace, key) === undefined).length
  if (added > 0 && records.size() + added > rowsMax) {
    throw new LimitExceededError(
      `there are ${records.size()} records; new rate limits need fewer than ${rowsMax}`,
    )
  }
  return requests.map((rules) => {
    const limits = rules.map((request) => {
      const row = records.get(rateSpace, request.key)
      return {
        request,
        row,
        state: stateAt(nowMs, request, row && (JSON.parse(row.value) as StoredRate)),
      }
    })
    const allowed = limits.every(
      ({ request, state }) => request.cost * request.everyMs <= availableShares(request, state),
    )
    const states = limits.map(
      ({ request: { key, algorithm, count, everyMs, cost }, row, state }) => {
        if (!allowed || cost === 0) return state
        const isBucket = algorithm === 'bucket'
        const used = state.used + (isBucket ? cost * everyMs : cost)
        const value = JSON.stringify([nowMs, used, state.previous, everyMs] satisfies StoredRate)
        const expiresInMs = Math.min(
          durationMaxMs,
          isBucket ? Math.ceil(used / count) : 2 * everyMs,
        )
        records.put(
          { space: rateSpace, key, value, expiresInMs, expected: row?.version ?? 'absent' },
          nowMs,
        )
        return { ...state, used }
      },
    )
    return { allowed, states }
  })
}
