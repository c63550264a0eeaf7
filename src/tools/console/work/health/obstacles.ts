/**
 * Why work waits although it has workers: their limits and quotas, and jobs that none of them can run.
 */

import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import type { QuotaWait, SharedLimits } from '../../../../features/jobs/core/internal-types.ts'
import {
  type ListedWorker,
  skippedAgainWithinMs,
} from '../../../../features/jobs/core/worker/presence.ts'
import { formatInterval } from '../values.ts'
import type { WorkHealth, WorkLimits } from './types.ts'

/** A rolling deploy may take this long to start the first process that has the version. */
const strandedMs = 15_000

export function describeLimits(workers: readonly ListedWorker[]): WorkLimits | undefined {
  const limits = workers.findLast(({ definition }) => definition?.limits)?.definition?.limits
  if (limits === undefined) return undefined
  const texts = ({ permits, rate }: SharedLimits): string[] => [
    ...(permits === undefined ? [] : [`${permits} at once`]),
    ...(rate === undefined ? [] : [`${rate.rule.count} per ${formatInterval(rate.rule.everyMs)}`]),
  ]
  const groupTexts = texts(limits.groups ?? {}).map((text) => `${text} in each group`)
  const text = [...texts(limits), ...groupTexts].join(', ')
  const hasOthers = limits.rate !== undefined || groupTexts.length > 0
  return text === '' ? undefined : { text, permits: limits.permits, hasOthers }
}

const quotaWaitsOf = (workers: readonly ListedWorker[]): QuotaWait[] =>
  workers.flatMap(({ quotaWaits }) => quotaWaits ?? [])

const limitersOf = (waits: readonly QuotaWait[]): string[] =>
  [...new Set(waits.map(({ limiter }) => limiter))].sort()

/** The limiters for which jobs of these workers wait. */
export function findExhaustedQuotas(workers: readonly ListedWorker[]): string[] | undefined {
  const limiters = limitersOf(quotaWaitsOf(workers))
  return limiters.length === 0 ? undefined : limiters
}

/** Why a waiting job of this group does not start. A worker names only its first few groups. */
export function quotaNote(workers: readonly ListedWorker[], group: string): string | undefined {
  const waits = quotaWaitsOf(workers)
  const own = limitersOf(waits.filter(({ groups }) => groups.includes(group)))
  const possible = limitersOf(waits.filter(({ groups, groupCount }) => groupCount > groups.length))
  const quoted = (limiters: string[]): string => limiters.map((name) => `"${name}"`).join(' or ')
  if (own.length > 0)
    return `This job waits for a quota: it, or a job ahead of it in its group, is over the limiter ${quoted(own)}.`
  if (possible.length === 0) return undefined
  return `This job may wait for a quota: many groups are over the limiter ${quoted(possible)}.`
}

/** @param workers the live ones of `name`. */
export async function findStrandedJob(
  store: JobStore,
  name: string,
  workers: readonly ListedWorker[],
  nowMs: number,
): Promise<WorkHealth['stranded']> {
  const versions = workers
    .filter(({ concurrency }) => concurrency > 0)
    .flatMap(({ definition }) => definition?.versions.map(({ version }) => version) ?? [])
  const skipped = workers
    .flatMap(({ passedOn }) => passedOn ?? [])
    .filter(
      ({ atMs, sinceMs }) => nowMs - atMs < skippedAgainWithinMs && nowMs - sinceMs >= strandedMs,
    )
    .filter(({ version }) => version === undefined || !versions.includes(version))
  if (skipped.length === 0) return undefined
  const jobs = await store.get(name, [...new Set(skipped.map(({ id }) => id))].sort())
  const pending = jobs.find(({ state, status }) => state !== 'running' && !hasEnded(status))
  return (
    pending && { id: pending.id, version: skipped.find(({ id }) => id === pending.id)?.version }
  )
}
