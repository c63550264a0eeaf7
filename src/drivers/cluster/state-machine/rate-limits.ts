/**
 * Rate limits in the replicated state. A limit that is not full is a record, which ends when the limit is full again; so
 * snapshots and backups need no table for them. Windows begin by the cluster's clock, not at the full hour.
 */
import { LimitExceededError } from '../../../errors.ts'
import type { RateAsk } from '../../../ports/rate-store.ts'
import { type RateState, roomOf } from '../../shared/rates/rate-left.ts'
import { requireAsks, type TakenRates } from '../../shared/rates/rate-store.ts'
import { clusterLimits } from './limits.ts'
import { type RecordTable, yearsMs } from './record-table.ts'

const space = 'holdfast.rates'
/** Strangers choose the keys, so limits leave half of the table to other records. */
const rowsMax = clusterLimits.rowsMax / 2

type StoredRate = [atMs: number, used: number, previous: number, everyMs: number]

/** Answers the questions one after the other. If it throws, nothing was taken. */
export function takeRates(
  records: RecordTable,
  questions: readonly (readonly RateAsk[])[],
  nowMs: number,
): TakenRates[] {
  for (const asks of questions) requireAsks(asks)
  const added = questions.flat().filter(({ key }) => records.get(space, key) === undefined).length
  if (added > 0 && records.size() + added > rowsMax) {
    throw new LimitExceededError(
      `there are ${records.size()} records; new rate limits need fewer than ${rowsMax}`,
    )
  }
  return questions.map((asks) => {
    const limits = asks.map((ask) => {
      const row = records.get(space, ask.key)
      return { ask, row, state: stateAt(nowMs, ask, row?.value) }
    })
    const allowed = limits.every(({ ask, state }) => ask.cost * ask.everyMs <= roomOf(ask, state))
    const states = limits.map(({ ask: { key, algorithm, count, everyMs, cost }, row, state }) => {
      if (!allowed || cost === 0) return state
      const isBucket = algorithm === 'bucket'
      const used = state.used + (isBucket ? cost * everyMs : cost)
      const value = JSON.stringify([nowMs, used, state.previous, everyMs] satisfies StoredRate)
      const expiresInMs = Math.min(yearsMs, isBucket ? Math.ceil(used / count) : 2 * everyMs)
      records.put({ space, key, value, expiresInMs, expected: row?.version ?? 'absent' }, nowMs)
      return { ...state, used }
    })
    return { allowed, states }
  })
}

function stateAt(
  nowMs: number,
  { algorithm, count, everyMs }: RateAsk,
  stored: string | undefined,
): RateState {
  if (stored === undefined) return { nowMs, used: 0, previous: 0 }
  const [atMs, used, previous, unitMs] = JSON.parse(stored) as StoredRate
  if (algorithm === 'bucket') {
    const shares = unitMs === everyMs ? used : Math.floor((used / unitMs) * everyMs)
    return { nowMs, used: Math.max(0, shares - Math.max(0, nowMs - atMs) * count), previous: 0 }
  }
  const passed = Math.floor(nowMs / everyMs) - Math.floor(atMs / everyMs)
  if (passed === 0) return { nowMs, used, previous }
  return { nowMs, used: 0, previous: passed === 1 ? used : 0 }
}
