/**
 * Rate limits in the cluster. Members of different releases must apply a command alike, so it is the client that converts
 * a limit written under another rule. It also enforces blocks. That takes two parallel reads for each key of a batch.
 */
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import type { RecordStore, RecordWrite, StoredRecord } from '../../../core/ports/record-store.ts'
import type { RateEngine, RateTakeResult } from '../../shared/rates/rate-store.ts'
import { availableShares, type RateState } from '../../shared/rates/remaining.ts'
import { blockKeyOf } from '../../shared/rates/steps.ts'
import {
  convertRate,
  isFromBucket,
  type StoredRate,
  stateAt,
} from '../../shared/rates/stored-rate.ts'
import { rateSpace } from '../state-machine/rate-limits.ts'

export type Take = (requests: readonly (readonly RateAsk[])[]) => Promise<readonly RateTakeResult[]>

export function takeWithConversion(take: Take, records: RecordStore): RateEngine['take'] {
  async function takeConverted(limits: readonly Limit[]): Promise<RateTakeResult> {
    const requests = limits.map(({ request }) => request)
    const [probe] = await take([requests.map((request) => ({ ...request, cost: 0 }))])
    const nowMs = probe?.states[0]?.nowMs ?? 0
    const stateOf = ({ request, converted, blockEndsMs }: Limit): RateState => ({
      ...stateAt(nowMs, request, converted),
      blockedMs: blockEndsMs - nowMs,
    })
    const allowed = limits.every(
      (limit) =>
        limit.blockEndsMs <= nowMs &&
        limit.request.cost * limit.request.everyMs <=
          availableShares(limit.request, stateOf(limit)),
    )
    // Only a call that consumes may write, because processes with the other rule may still rely on the value.
    if (!allowed || requests.every(({ cost }) => cost === 0))
      return { allowed, states: limits.map(stateOf) }
    await Promise.all(limits.map(({ write }) => write && records.put(write)))
    return (await take([requests]))[0] as RateTakeResult
  }

  return async (requests) => {
    const keys = [...new Set(requests.flat().flatMap(({ key }) => [key, blockKeyOf(key)]))]
    const rows = new Map(
      await Promise.all(keys.map(async (key) => [key, await records.get(rateSpace, key)] as const)),
    )
    const all = requests.map((rules) =>
      rules.map((request) => {
        const [blockEndsMs] = JSON.parse(rows.get(blockKeyOf(request.key))?.value ?? '[0]') as [
          number,
        ]
        return { ...toLimit(request, rows.get(request.key)), blockEndsMs }
      }),
    )
    const unchanged = all.filter((limits) =>
      limits.every(({ write, blockEndsMs }) => write === undefined && blockEndsMs === 0),
    )
    const results = await take(unchanged.map((limits) => limits.map(({ request }) => request)))
    return all.map((limits) => results[unchanged.indexOf(limits)] ?? takeConverted(limits))
  }
}

interface Limit {
  readonly request: RateAsk
  /** 0 without a block. */
  readonly blockEndsMs: number
  readonly converted?: StoredRate
  /** Stores `converted`. Absent if the record fits the rule as it is. */
  readonly write?: RecordWrite
}

function toLimit(request: RateAsk, row: StoredRecord | undefined): Omit<Limit, 'blockEndsMs'> {
  if (row === undefined) return { request }
  const stored = JSON.parse(row.value) as StoredRate
  const converted = convertRate(request, stored, isFromBucket(request, stored))
  const value = JSON.stringify(converted)
  if (value === row.value) return { request, converted }
  return {
    request,
    converted,
    write: { space: rateSpace, key: request.key, value, expected: row.version },
  }
}
