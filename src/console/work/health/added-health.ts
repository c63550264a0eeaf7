/**
 * The health of a name that is in the stores of several services.
 */
import type { Outcomes, WorkHealth } from './contract.ts'

export function addedHealth(one: WorkHealth, other: WorkHealth): WorkHealth {
  const isUnserved = ({ ready, workers, hasUnlistedWorker }: WorkHealth): boolean =>
    ready > 0 && workers?.concurrency === 0 && !hasUnlistedWorker
  const [worse, better] =
    (Number(isUnserved(other)) - Number(isUnserved(one)) || other.oldestMs - one.oldestMs) > 0
      ? [other, one]
      : [one, other]
  const added = (period: 'recent' | 'earlier'): Outcomes => ({
    completed: one[period].completed + other[period].completed,
    failed: one[period].failed + other[period].failed,
    failedAttempts: one[period].failedAttempts + other[period].failedAttempts,
  })
  // The workers of one store do nothing for the backlog of the other.
  return {
    ...worse,
    expired: worse.expired + better.expired,
    stranded: worse.stranded ?? better.stranded,
    recent: added('recent'),
    earlier: added('earlier'),
  }
}
