/**
 * The source of jobs and of workflow runs, which are rows of one store. Lists follow its index of status and time.
 */
import { InvalidArgumentError } from '../../../errors.ts'
import { cursorOf, positionOf } from '../../../jobs/core/listing.ts'
import { isImpossibleId, requireTagSupport } from '../../../jobs/core/options.ts'
import { jobValues } from '../../../jobs/core/values.ts'
import type { JobKind, JobName, JobStore } from '../../../ports/jobs/job-store.ts'
import { neverMs, type StoredStatus } from '../../../ports/jobs/stored-job.ts'
import type { HoldfastNode } from '../../../ports/node.ts'
import { inBatches } from '../batches.ts'
import type { WorkName, WorkQuery, WorkSource } from '../contract.ts'
import { readEach, storeOf } from '../stores.ts'
import { applyAction, requireAction, statusesOf } from './actions.ts'
import { jobDetail } from './job-detail.ts'
import { idAgain } from './run-again.ts'
import { entryOf, entryWithError, type Reading } from './stored-entry.ts'
import { storedHistory } from './stored-history.ts'
import { workflowDetail } from './workflow-detail.ts'

/** The store returns each row with its input and result, which can have a megabyte each. */
const rowsMax = 250

export function jobSource(node: HoldfastNode, kind: JobKind): WorkSource {
  const statuses = statusesOf[kind]

  async function readings(): Promise<(Reading & JobName)[]> {
    const store = await storeOf(node, 'jobs')
    if (store === undefined) return []
    const own = (await store.names()).filter((one) => one.kind === kind)
    const valuesOf = (name: string) => jobValues(node.encryption, name, `${kind} "${name}"`)
    return own.map((one) => ({ ...one, store, values: valuesOf(one.name) }))
  }

  const readingOf = async (name: string) => (await readings()).find((one) => one.name === name)

  async function counted({ store, name, isPaused }: Reading & JobName): Promise<WorkName> {
    const { statuses: stored, oldestMs } = await store.counts(name)
    const count = (status: string): number => stored[status as StoredStatus] ?? 0
    return {
      name,
      counts: Object.fromEntries(statuses.map(({ status }) => [status, count(status)])),
      isPaused,
      actions: [isPaused ? 'resume' : 'pause'],
      facts: oldestMs < 1_000 ? [] : [{ label: 'Longest wait for a worker', durationMs: oldestMs }],
    }
  }

  return {
    statuses,
    names: async () => readEach(await readings(), counted),
    history: (query) => storedHistory(node, kind, query),
    async list(name, query) {
      const reading = await readingOf(name)
      return reading === undefined ? { entries: [] } : pageOf(reading, query, true)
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
      const detail = await (kind === 'job' ? jobDetail : workflowDetail)(reading, job)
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
      return inBatches(target, {
        list: (query) => pageOf(reading, query, query.text !== undefined),
        apply: async (ids) =>
          applyAction({ node, kind, name, action, target }, await stored(reading.store, name, ids)),
      })
    },
  }
}

async function stored(store: JobStore, name: string, ids: readonly string[]) {
  const possible = ids.filter((id) => !isImpossibleId(id))
  return possible.length === 0 ? [] : store.get(name, possible)
}

async function pageOf(reading: Reading, query: WorkQuery, withErrors: boolean) {
  const { status, fromMs = 0, toMs = neverMs, after, limit, tags } = query
  requireTagSupport(reading.store, reading.name, tags)
  const { jobs, next } = await reading.store.list(reading.name, {
    status: status as StoredStatus,
    fromMs: Math.min(fromMs, neverMs),
    toMs: Math.min(toMs, neverMs),
    tags,
    isNewestFirst: true,
    after: after === undefined ? undefined : positionOf(after),
    limit: Math.min(limit, rowsMax),
  })
  const entries = withErrors
    ? await readEach(jobs, (job) => entryWithError(reading, job))
    : jobs.map((job) => entryOf(reading, job))
  return { entries, next: next && cursorOf(next) }
}
