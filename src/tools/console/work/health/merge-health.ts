/**
 * The health of a name that is in the stores of several services.
 */
import type { Outcomes, WorkHealth } from './types.ts'

export function mergeHealth(a: WorkHealth, b: WorkHealth): WorkHealth {
  const isUnserved = ({ ready, workers }: WorkHealth): boolean =>
    ready > 0 && workers?.concurrency === 0
  const [worse, better] =
    (Number(isUnserved(b)) - Number(isUnserved(a)) || b.oldestMs - a.oldestMs) > 0 ? [b, a] : [a, b]
  const sum = (period: 'recent' | 'earlier'): Outcomes => ({
    completed: a[period].completed + b[period].completed,
    failed: a[period].failed + b[period].failed,
    failedAttempts: a[period].failedAttempts + b[period].failedAttempts,
  })
  // The workers of one store do nothing for the backlog of the other.
  return {
    ...worse,
    expired: worse.expired + better.expired,
    stranded: worse.stranded ?? better.stranded,
    recent: sum('recent'),
    earlier: sum('earlier'),
  }
}
