/**
 * The source of jobs and of workflow runs, which are rows of one store. Lists follow its index of status and time.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { isInvalidId } from '../../../jobs/core/options.ts'
import { createJobValues } from '../../../jobs/core/values.ts'
import type { JobKind, JobName, JobStore } from '../../../ports/jobs/job-store.ts'
import { neverMs, type StoredJob, type StoredStatus } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { inBatches } from '../batches.ts'
import type { WorkFilter, WorkName, WorkSource } from '../contract.ts'
import { type HealthOf, healthReader } from '../health/health.ts'
import { withLease } from '../health/leases.ts'
import { runActivities } from '../runs/activities.ts'
import { scanJobs } from '../search/job-scan.ts'
import { requestDeadline } from '../search/search.ts'
import { readEach, storeOf } from '../stores.ts'
import { applyAction, requireAction, statusesOf } from './actions.ts'
import { jobDetail } from './job-detail.ts'
import { idAgain } from './run-again.ts'
import { entryWithError, type Reading } from './stored-entry.ts'
import { storedHistory } from './stored-history.ts'
import { workflowDetail } from './workflow-detail.ts'

export function jobSource(node: HoldfastNode, kind: JobKind): WorkSource {
  const statuses = statusesOf[kind]
  const readHealth = healthReader(node)
  const withActivities = runActivities(node)

  async function readings(): Promise<(Reading & JobName)[]> {
    const store = await storeOf(node, 'jobs')
    if (store === undefined) return []
    const own = (await store.names()).filter((one) => one.kind === kind)
    const valuesOf = (name: string) => createJobValues(node.encryption, name, `${kind} "${name}"`)
    const nowMs = node.runtime.clock.wallMs()
    return own.map((one) => ({ ...one, store, nowMs, values: valuesOf(one.name) }))
  }

  const readingOf = async (name: string) => (await readings()).find((one) => one.name === name)

  async function counted(reading: Reading & JobName, healthOf: HealthOf): Promise<WorkName> {
    const { store, name, isPaused } = reading
    const counts = await store.counts(name)
    const { statuses: stored, oldestMs } = counts
    const health = await healthOf(reading, counts)
    const count = (status: string): number => stored[status as StoredStatus] ?? 0
    return {
      name,
      counts: Object.fromEntries(statuses.map(({ status }) => [status, count(status)])),
      isPaused,
      actions: [isPaused ? 'resume' : 'pause'],
      facts: [
        oldestMs >= 1_000 && { label: 'Longest wait for a worker', durationMs: oldestMs },
        health.expired > 0 && { label: 'Expired leases', text: String(health.expired) },
        health.limits !== undefined && { label: 'Limits', text: health.limits.text },
      ].filter((fact) => fact !== false),
      health,
    }
  }

  return {
    statuses,
    isSearchable: true,
    async names() {
      const all = await readings()
      const healthOf = all[0] && (await readHealth(all[0].store))
      return healthOf ? readEach(all, (reading) => counted(reading, healthOf)) : []
    },
    history: (query) => storedHistory(node, kind, query),
    async list(name, query) {
      const isLate = requestDeadline(node.runtime.clock)
      const reading = await readingOf(name)
      if (reading === undefined) return { entries: [] }
      const page = await scanJobs(reading, query, isLate)
      if (query.tally !== undefined) return page
      return { ...page, entries: await withActivities(reading, page.entries) }
    },
    async find(id) {
      const found = await readEach(await readings(), async (reading) =>
        readEach(await stored(reading.store, reading.name, [id]), (job) =>
          entryWithError(reading, job),
        ),
      )
      return found.flat()
    },
    async show(name, id) {
      const reading = await readingOf(name)
      const [job] = reading === undefined ? [] : await stored(reading.store, name, [id])
      if (reading === undefined || job === undefined) return undefined
      const plain = await (kind === 'job'
        ? jobDetail(reading, job)
        : workflowDetail(reading, job, node))
      const detail = withLease(plain, job, reading.nowMs)
      const [again] = await stored(reading.store, name, [idAgain(node, id)])
      if (again === undefined) return detail
      const link = { kind, name, id: again.id }
      return {
        ...detail,
        facts: [...detail.facts, { label: 'Run again as', link }],
        actions: detail.actions.filter((action) => action !== 'run-again'),
      }
    },
    async act(name, action, target) {
      const reading = await readingOf(name)
      if (reading === undefined)
        throw new InvalidArgumentError(`the store has no ${kind} named "${name}"`)
      requireAction(kind, action, target)
      if (action === 'pause' || action === 'resume') {
        await reading.store.pause(name, action === 'pause')
        node.observer.event(action === 'pause' ? 'jobsPaused' : 'jobsResumed', { kind, name })
        return { applied: 1, skipped: 0 }
      }
      const isLate = requestDeadline(node.runtime.clock)
      return inBatches(target, {
        isLate,
        list: (query) => scanJobs(reading, { ...query, tally: 'count' }, isLate),
        async apply(ids) {
          const jobs = await stored(reading.store, name, ids)
          const unchanged = jobs.filter((job) => isStillWithin(target.filter, job))
          return applyAction({ node, kind, name, action, target }, unchanged)
        },
      })
    },
  }
}

async function stored(store: JobStore, name: string, ids: readonly string[]) {
  const possible = ids.filter((id) => !isInvalidId(id))
  return possible.length === 0 ? [] : store.get(name, possible)
}

/** A job can have been retried, and have ended again, since it was listed. */
function isStillWithin(filter: WorkFilter | undefined, job: StoredJob): boolean {
  return job.changedAtMs <= (filter?.toMs ?? neverMs)
}
