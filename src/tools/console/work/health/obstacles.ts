/**
 * Why work waits although it has workers: their limits, and jobs that none of them can run.
 */

import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import { hasEnded } from '../../../../core/ports/jobs/stored-job.ts'
import type { SharedLimits } from '../../../../features/jobs/core/internal-types.ts'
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
