/**
 * Reads a stored limit under a rule that may differ from the one that wrote it. The calls that were counted carry over,
 * up to the rule's capacity. The scripts and SQL of the engines do the same.
 *
 * A write is lossy if the stored limit has another period or kind of algorithm, or exceeds the rule's capacity. Every engine but
 * the cluster then first saves that limit under a second key, until it expires, and a rule counts the larger usage of the two.
 * If only one has the rule's period, that gives the previous window, or the same calls would count in both windows.
 * In SQL, a window is recognized by its lifetime of two periods, which buckets avoid.
 */
import type { RateAsk } from '../../../core/ports/rate-store.ts'
import { capacityOf, type RateState } from './remaining.ts'

export type StoredRate = readonly [atMs: number, used: number, previous: number, everyMs: number]

/**
 * For a value that does not show its algorithm.
 * A bucket writes at least `everyMs` shares, which a window reaches only with 1,000 calls a
 * second. If the current rule could have written a value, it is assumed to have done so.
 */
export function isFromBucket(rule: RateAsk, [, used, previous, unitMs]: StoredRate): boolean {
  if (used < unitMs || previous > 0) return false
  return rule.algorithm === 'bucket' || used > rule.count || unitMs !== rule.everyMs
}

/** Converts the value to the units of the rule, and caps it at the rule's capacity. */
export function convertRate(rule: RateAsk, stored: StoredRate, fromBucket: boolean): StoredRate {
  const [atMs, used, previous, unitMs] = stored
  const { algorithm, count, everyMs } = rule
  const perCall = fromBucket ? unitMs : 1
  if (algorithm !== 'bucket')
    return [atMs, Math.min(count, Math.ceil(used / perCall)), Math.min(count, previous), everyMs]
  const shares = perCall === everyMs ? used : Math.floor((used / perCall) * everyMs)
  return [atMs, Math.min(capacityOf(rule) * everyMs, shares), 0, everyMs]
}

/** What still counts at `nowMs`. Cluster members of all releases must compute the same here. */
export function stateAt(
  nowMs: number,
  { algorithm, count, everyMs }: RateAsk,
  stored: StoredRate | undefined,
): RateState {
  if (stored === undefined) return { nowMs, used: 0, previous: 0 }
  const [atMs, used, previous, unitMs] = stored
  if (algorithm === 'bucket') {
    const shares = unitMs === everyMs ? used : Math.floor((used / unitMs) * everyMs)
    return { nowMs, used: Math.max(0, shares - Math.max(0, nowMs - atMs) * count), previous: 0 }
  }
  const windowsPassed = Math.floor(nowMs / everyMs) - Math.floor(atMs / everyMs)
  if (windowsPassed === 0) return { nowMs, used, previous }
  return { nowMs, used: 0, previous: windowsPassed === 1 ? used : 0 }
}

/**
 * Subtracts a refund in the value's own units. A window passes the rest on to the previous window. A bucket with less than one
 * token in use would be read as a window, so it is stored as one token that was taken earlier.
 *
 * Engines refund a saved limit only if it has the rule's period. Otherwise calls that it never counted would drain it.
 */
export function refundRate(rule: RateAsk, stored: StoredRate): StoredRate {
  const [atMs, used, previous, unitMs] = stored
  const { cost, count, everyMs } = rule
  if (!isFromBucket(rule, stored))
    return [
      atMs,
      Math.max(0, used - cost),
      Math.max(0, previous - Math.max(0, cost - used)),
      unitMs,
    ]
  const left = Math.max(0, used - cost * unitMs)
  const padding = left > 0 ? Math.max(0, unitMs - left) : 0
  return [atMs - Math.floor((padding * (everyMs / unitMs)) / count), left + padding, 0, unitMs]
}
