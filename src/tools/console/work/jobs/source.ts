/**
 * The source of jobs and of workflow runs, which are rows of one store. Lists follow its index of status and time.
 */

import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import {
  type JobKind,
  type JobName,
  type JobStore,
  listUserNames,
} from '../../../../core/ports/jobs/job-store.ts'
import type { StoredJob, StoredStatus } from '../../../../core/ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { isInvalidId } from '../../../../features/jobs/core/options.ts'
import { getAfterDelivery } from '../../../../features/jobs/core/outbox/delivery.ts'
import { createJobValues } from '../../../../features/jobs/core/values.ts'
import { applyInBatches } from '../batches.ts'
import { createHealthReader, type ReadHealth } from '../health/health.ts'
import { withLease } from '../health/leases.ts'
import { addResults, changed, gone, isAsShown, noResult, toResult } from '../results.ts'
import { createActivityReader } from '../runs/activities.ts'
import { scanJobs } from '../search/job-scan.ts'
import { startDeadline } from '../search/search.ts'
import { findTaggedWork } from '../search/tagged-work.ts'
import { findStore, readEach } from '../stores.ts'
import type { WorkName, WorkSource } from '../types.ts'
import { applyAction, requireAction, workStatuses } from './actions.ts'
import { readJobDetail } from './job-detail.ts'
import { rerunId } from './run-again.ts'
import { selectAndAwaitRelay } from './selection.ts'
import { overdueMs, type ReadContext, readEntry, revisionOf } from './stored-entry.ts'
import { readStoredHistory } from './stored-history.ts'
import { readWorkflowDetail } from './workflow-detail.ts'

export function createJobSource(node: HoldfastNode, kind: JobKind): WorkSource {
  const statuses = workStatuses[kind]
  const readHealth = createHealthReader(node)
  const withActivities = createActivityReader(node)

  async function listContexts(): Promise<(ReadContext & JobName)[]> {
    const store = await findStore(node, 'jobs')
    if (store === undefined) return []
    const names = (await listUserNames(store)).filter((item) => item.kind === kind)
    const valuesOf = (name: string) => createJobValues(node.encryption, name, `${kind} "${name}"`)
    const nowMs = node.runtime.clock.wallMs()
    return names.map((item) => ({ ...item, store, nowMs, values: valuesOf(item.name) }))
  }

  const findContext = async (name: string) =>
    (await listContexts()).find((item) => item.name === name)

  async function describeName(
    context: ReadContext & JobName,
    getHealth: ReadHealth,
  ): Promise<WorkName> {
    const { store, name, isPaused, pausedUntilMs } = context
    const counts = await store.counts(name)
    const { statuses: byStatus, oldestMs } = counts
    const health = await getHealth(context, counts)
    const count = (status: string): number => byStatus[status as StoredStatus] ?? 0
    // The ready jobs that neither wait nor have lost their lease are stored as delayed, although their time has come.
    const pastDue = Math.max(0, health.ready - count('waiting') - health.expired)
    const overdue = oldestMs > overdueMs ? pastDue : 0
    return {
      name,
      ...(overdue > 0 && { overdue }),
      counts: Object.fromEntries(statuses.map(({ status }) => [status, count(status)])),
      isPaused,
      pausedUntilMs,
      actions: pausedUntilMs === undefined ? [isPaused ? 'resume' : 'pause'] : ['resume', 'pause'],
      facts: [
        oldestMs >= 1_000 && { label: 'Longest wait for a worker', durationMs: oldestMs },
        overdue > 0 && { label: 'Overdue', text: String(overdue) },
        health.expired > 0 && { label: 'Expired leases', text: String(health.expired) },
        health.limits !== undefined && { label: 'Limits', text: health.limits.text },
        health.quotas !== undefined && {
          label: 'Waits for quotas',
          text: health.quotas.join(', '),
        },
      ].filter((fact) => fact !== false),
      health,
    }
  }

  return {
    statuses,
    isSearchable: true,
    async names() {
      const contexts = await listContexts()
      const getHealth = contexts[0] && (await readHealth(contexts[0].store))
      return getHealth ? readEach(contexts, (context) => describeName(context, getHealth)) : []
    },
    history: (query) => readStoredHistory(node, kind, query),
    async list(name, query) {
      const isLate = startDeadline(node.runtime.clock)
      const context = await findContext(name)
      if (context === undefined) return { entries: [] }
      const page = await scanJobs(context, query, isLate)
      if (query.tally !== undefined) return page
      return { ...page, entries: await withActivities(context, page.entries) }
    },
    async find(id) {
      const contexts = await listContexts()
      async function search(get: (context: ReadContext) => Promise<readonly StoredJob[]>) {
        const entries = await readEach(contexts, async (context) =>
          withActivities(
            context,
            await readEach(await get(context), (job) => readEntry(context, job)),
          ),
        )
        return entries.flat()
      }
      const entries = await search(({ store, name }) => stored(store, name, [id]))
      return entries.length > 0 ? entries : search((context) => delivered(node, context, [id]))
    },
    findTagged: (tags) => findTaggedWork(node, kind, tags),
    async show(name, id) {
      const context = await findContext(name)
      const [job] = context === undefined ? [] : await delivered(node, context, [id])
      if (context === undefined || job === undefined) return undefined
      const base = await (kind === 'job'
        ? readJobDetail(context, job)
        : readWorkflowDetail(context, job, node))
      const detail = withLease(base, job, context.nowMs)
      const [rerun] = await stored(context.store, name, [rerunId(node, id)])
      if (rerun === undefined) return detail
      const link = { kind, name, id: rerun.id }
      return {
        ...detail,
        facts: [...detail.facts, { label: 'Run again as', link }],
        actions: detail.actions.filter((action) => action !== 'run-again'),
      }
    },
    async act(name, action, target) {
      const context = await findContext(name)
      if (context === undefined)
        throw new InvalidArgumentError(`the store has no ${kind} named "${name}"`)
      requireAction(kind, action, target)
      // With ids or a filter, `resume` continues failed runs. Without them, it ends the pause of the name.
      const hasEntries = target.ids !== undefined || target.filter !== undefined
      if (action === 'pause' || (action === 'resume' && !hasEntries)) {
        await context.store.pause(name, action === 'pause')
        node.observer.event(action === 'pause' ? 'jobsPaused' : 'jobsResumed', { kind, name })
        return { applied: 1, skipped: 0 }
      }
      const selection = await selectAndAwaitRelay(node, context, target)
      const isLate = startDeadline(node.runtime.clock)
      return applyInBatches(target, {
        isLate,
        list: (query) =>
          scanJobs(
            context,
            { ...query, tally: 'count' },
            selection ? startDeadline(node.runtime.clock) : isLate,
            selection?.has,
          ),
        canStopAt: selection?.canStopAt,
        async apply(batch) {
          const ids = [...new Set(batch.map(({ id }) => id))]
          const read = target.filter
            ? stored(context.store, name, ids)
            : delivered(node, context, ids)
          const jobs = new Map((await read).map((job) => [job.id, job]))
          const unchanged: StoredJob[] = []
          let result = noResult
          for (const selected of batch) {
            const job = jobs.get(selected.id)
            if (job && isAsShown(selected, { status: job.status, revision: revisionOf(job) }))
              unchanged.push(job)
            else
              result = addResults(result, toResult(selected.id, job ? changed(job.status) : gone))
          }
          return addResults(
            result,
            await applyAction({ node, kind, name, action, target }, unchanged),
          )
        },
      })
    },
  }
}

async function stored(store: JobStore, name: string, ids: readonly string[]) {
  const validIds = ids.filter((id) => !isInvalidId(id))
  return validIds.length === 0 ? [] : store.get(name, validIds)
}

/** Like `stored`, but waits for jobs that are still in the outbox. */
async function delivered(
  node: HoldfastNode,
  { store, name }: ReadContext,
  ids: readonly string[],
): Promise<StoredJob[]> {
  const jobs = await stored(store, name, ids)
  const context = { node, name, open: async () => store, signal: node.signal }
  const get = async (id: string) => (await stored(store, name, [id]))[0]
  const missing = ids.filter((id) => !jobs.some((job) => job.id === id))
  const late = await Promise.all(missing.map((id) => getAfterDelivery(context, id, get)))
  return [...jobs, ...late.filter((job) => job !== undefined)]
}
