/**
 * Reads the health of all names of a store. Workers and history take three calls, however many names there are.
 */

import type { JobAdmin } from '../../../../core/ports/jobs/job-admin.ts'
import {
  type HistoryBucket,
  minuteMs,
  quarterHourMs,
} from '../../../../core/ports/jobs/job-history.ts'
import type { JobCounts, JobName, JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { bucketStartMs } from '../../../../features/jobs/core/history/recorder.ts'
import { resolveRetainMs } from '../../../../features/jobs/core/options.ts'
import type { SharedOptions } from '../../../../features/jobs/core/types.ts'
import { readAnnouncedWorkers } from '../../../../features/jobs/core/worker/presence.ts'
import { describeLimits, findExhaustedQuotas, findStrandedJob } from './obstacles.ts'
import { type BacklogSample, type Outcomes, recentMs, type WorkHealth } from './types.ts'

export type ReadHealth = (name: JobName, counts: JobCounts) => Promise<WorkHealth>

type OutcomesByName = ReadonlyMap<string, Outcomes>

/** Workers store their history this often. */
const historyTtlMs = 10_000
const sampling = { everyMs: 10_000, keptMs: 120_000 } as const
const noOutcomes: Outcomes = { completed: 0, failed: 0, failedAttempts: 0 }

/** @returns a function that reads the data that all names share, and returns a reader for one name. */
export function createHealthReader(node: HoldfastNode): (store: JobStore) => Promise<ReadHealth> {
  const { clock } = node.runtime
  const samples = new Map<string, readonly { atMs: number; ready: number }[]>()
  let history: { atMs: number; recent: OutcomesByName; earlier: OutcomesByName } | undefined

  async function readHistory(admin: JobAdmin) {
    const atMs = clock.monotonicMs()
    if (history !== undefined && atMs - history.atMs < historyTtlMs) return history
    const toMs = bucketStartMs(clock.wallMs(), minuteMs)
    const fromMs = toMs - recentMs + minuteMs
    const endMs = bucketStartMs(fromMs, quarterHourMs) - quarterHourMs
    const [recent, earlier] = await Promise.all([
      admin.history({ widthMs: minuteMs, fromMs, toMs }),
      admin.history({ widthMs: quarterHourMs, fromMs: endMs - 3 * quarterHourMs, toMs: endMs }),
    ])
    history = { atMs, recent: sumByName(recent), earlier: sumByName(earlier) }
    return history
  }

  /** Records the backlog, and returns its earlier sizes, which show whether it is growing. */
  function sampleBacklog(name: string, ready: number): BacklogSample[] {
    const nowMs = Math.floor(clock.monotonicMs())
    const recent = (samples.get(name) ?? []).filter(({ atMs }) => nowMs - atMs <= sampling.keptMs)
    if (ready === 0) {
      samples.set(name, [])
      return []
    }
    const isDue = recent.every(({ atMs }) => nowMs - atMs >= sampling.everyMs)
    samples.set(name, isDue ? [...recent, { atMs: nowMs, ready }] : recent)
    return recent.map((sample) => ({ agoMs: nowMs - sample.atMs, ready: sample.ready }))
  }

  return async (store) => {
    const { admin } = store
    const [allWorkers, outcomes] = admin
      ? await Promise.all([readAnnouncedWorkers(admin), readHistory(admin)])
      : []
    return async ({ name, kind }, counts) => {
      const { ready, oldestMs, leased, statuses } = counts
      const workers = allWorkers?.filter((worker) => worker.name === name)
      const concurrency = workers?.reduce((sum, worker) => sum + worker.concurrency, 0) ?? 0
      // A run that sleeps also has the status `running`.
      const expired = kind === 'job' ? Math.min(ready, (statuses.running ?? 0) - leased) : 0
      return {
        ready,
        oldestMs,
        leased,
        expired: Math.max(0, expired),
        limits: workers && describeLimits(workers),
        quotas: workers && findExhaustedQuotas(workers),
        stranded: workers && (await findStrandedJob(store, name, workers, clock.wallMs())),
        workers: workers && { count: workers.length, concurrency },
        forgetsFailures: workers?.some(
          ({ definition }) =>
            resolveRetainMs((definition ?? {}) as SharedOptions, 'failed') < recentMs,
        ),
        backlog: sampleBacklog(name, ready),
        recent: outcomes?.recent.get(name) ?? noOutcomes,
        earlier: outcomes?.earlier.get(name) ?? noOutcomes,
      }
    }
  }
}

function sumByName(buckets: readonly HistoryBucket[]): OutcomesByName {
  const sums = new Map<string, Outcomes>()
  for (const { name, completed, failed, failedAttempts } of buckets) {
    const sum = sums.get(name) ?? noOutcomes
    sums.set(name, {
      completed: sum.completed + completed,
      failed: sum.failed + failed,
      failedAttempts: sum.failedAttempts + failedAttempts,
    })
  }
  return sums
}
