/**
 * Cancels, retries and reschedules stored jobs. These commands need no handler, so the console uses them too.
 */
import { requireObject, requireOneOf, requireOptions } from '../../ports/arguments.ts'
import type { JobMove } from '../../ports/jobs/job-exchange.ts'
import type { StoredJob, StoredStatus } from '../../ports/jobs/stored-job.ts'
import { checkOptionNames, optionNames } from '../../ports/options/option-names.ts'
import { applyToAll, discarding } from '../core/bulk.ts'
import type { JobCore, Target } from '../core/core-contract.ts'
import { adminOf, checkTiming, requireKey } from '../core/options.ts'
import { type JobMeta, metaOf, versionOf } from '../core/values.ts'
import type { CancelOptions, Job, RescheduleOptions } from './contract.ts'
import { attemptsOver, type JobEntry } from './history.ts'

const queued = ['delayed', 'waiting'] as const
const unended = [...queued, 'running'] as const
const retriable: readonly StoredStatus[] = ['failed', 'cancelled']
const cancelNames = optionNames<CancelOptions>({ status: true })
const timingNames = { delayMs: true, dueAtMs: true, priority: true } as const
const timingAliases = { delay: 'delayMs', runAt: 'dueAtMs' } as const
const rescheduleNames = optionNames<RescheduleOptions<unknown>>(
  { ...timingNames, input: true },
  { ...timingAliases, data: 'input' },
)
const rescheduleAllNames = optionNames<Omit<RescheduleOptions<unknown>, 'input'>>(
  timingNames,
  timingAliases,
)

export async function cancelJob(
  core: JobCore,
  id: string,
  options?: CancelOptions,
): Promise<boolean> {
  const subject = `cancel() of ${core.subject}`
  // `ids.map(job.cancel)` passes an index.
  const given = typeof options === 'number' ? undefined : options
  requireOptions(`options of ${subject}`, given)
  checkOptionNames(core.options.node, subject, given, cancelNames)
  const from = [given?.status ?? unended].flat()
  for (const status of from) requireOneOf(`status of ${subject}`, status, unended)
  if (from.length === 0) return false
  const written = await core.cancel(id, from)
  return written.outcome !== 'absent' && written.status === 'cancelled'
}

export async function retryJob(core: JobCore, id: string): Promise<boolean> {
  const stored = await core.get(id)
  return stored !== undefined && retriable.includes(stored.status) && retry(core, stored, retriable)
}

async function retry(
  core: JobCore,
  stored: StoredJob,
  from: readonly StoredStatus[],
): Promise<boolean> {
  const { id } = stored
  if (stored.state === 'reporting') await core.internals.report(stored)
  const retried: JobEntry = { type: 'retried', attempts: attemptsOver(stored) }
  const entries = [core.values.entry(id, 'a retry', retried)]
  const written = await core.write({
    id,
    from,
    entries,
    attempt: 0,
    move: { to: 'retry' },
  })
  return written.outcome === 'applied'
}

type Reschedule = Extract<JobMove, { to: 'reschedule' }>

async function moveOf(
  core: JobCore,
  method: string,
  changes: RescheduleOptions<unknown>,
): Promise<Reschedule> {
  const subject = `${method}() of ${core.subject}`
  requireObject(`changes of ${subject}`, changes)
  checkOptionNames(
    core.options.node,
    subject,
    changes,
    method === 'reschedule' ? rescheduleNames : rescheduleAllNames,
  )
  checkTiming(core.subject, changes)
  const { delayMs, dueAtMs, priority } = changes
  adminOf(await core.open(), subject)
  return { to: 'reschedule', inMs: delayMs, atMs: dueAtMs, priority }
}

const reschedule = async (core: JobCore, id: string, move: Reschedule): Promise<boolean> =>
  (await core.write({ id, from: queued, move })).outcome === 'applied'

export async function rescheduleJob(
  { core, prepare }: Pick<Target, 'core' | 'prepare'>,
  id: string,
  changes: RescheduleOptions<unknown>,
): Promise<boolean> {
  requireKey(`id of ${core.subject}`, id)
  // Encode synchronously, so that the caller may change the input afterwards.
  const preparing = changes?.input === undefined ? undefined : prepare(changes.input, { id })
  const [next, move] = await Promise.all([preparing, moveOf(core, 'reschedule', changes)])
  if (next === undefined) return reschedule(core, id, move)
  const stored = await core.get(id)
  if (stored === undefined) return false
  const { isDebounced: _, ...kept } = metaOf(stored.meta)
  const version = Math.sign(kept.version ?? 1) * versionOf(metaOf(next.meta))
  const meta = JSON.stringify({ ...kept, version } satisfies JobMeta)
  return reschedule(core, id, { ...move, input: next.input, meta })
}

export function bulkMethods(
  core: JobCore,
): Pick<Job<unknown>, 'cancelAll' | 'retryAll' | 'discardAll' | 'rescheduleAll'> {
  return {
    cancelAll: (filter) =>
      applyToAll(core, filter, {
        method: 'cancelAll',
        statuses: unended,
        followsMoves: true,
        apply: async ({ id }, from) => (await core.cancel(id, from)).outcome === 'applied',
      }),
    retryAll: (filter) =>
      applyToAll(core, filter, {
        method: 'retryAll',
        statuses: retriable,
        byDefault: ['failed'],
        apply: (job, from) => retry(core, job, from),
      }),
    discardAll: (filter) => applyToAll(core, filter, discarding(core)),
    async rescheduleAll(filter, changes) {
      const move = await moveOf(core, 'rescheduleAll', changes)
      return applyToAll(core, filter, {
        method: 'rescheduleAll',
        statuses: queued,
        apply: ({ id }) => reschedule(core, id, move),
      })
    },
  }
}
