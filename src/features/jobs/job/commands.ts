/**
 * Cancels, retries and reschedules stored jobs. These commands need no handler, so the console uses them too.
 */

import { HoldfastError, isHoldfastError } from '../../../core/errors/errors.ts'
import { requireObject, requireOneOf, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { JobMove, JobWrite, WriteResult } from '../../../core/ports/jobs/job-exchange.ts'
import type { NewJob } from '../../../core/ports/jobs/job-store.ts'
import { hasEnded, type StoredJob, type StoredStatus } from '../../../core/ports/jobs/stored-job.ts'
import { limitRead } from '../../../core/primitives/calls/limited-reads.ts'
import { lazyModule } from '../../../core/runtime/lazy-module.ts'
import { applyToAll, discardCommand } from '../core/bulk.ts'
import type { JobClient, Target } from '../core/internal-types.ts'
import { checkTiming, requireAdmin, requireKey } from '../core/options.ts'
import { type JobMeta, parseMeta, versionOf } from '../core/values.ts'
import { cancelStoredJob } from '../workflow/children/cancel-job.ts'
import { countFailedAttempts, type JobEntry } from './journal.ts'
import type { CancelOptions, Job, RescheduleOptions } from './types.ts'

const loadParentCheck = lazyModule(() => import('../workflow/children/compensated-job.ts'))

const queuedStatuses = ['delayed', 'waiting'] as const
const activeStatuses = [...queuedStatuses, 'running'] as const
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
  client: JobClient,
  id: string,
  options?: CancelOptions,
): Promise<boolean> {
  const subject = `cancel() of ${client.subject}`
  // `ids.map(job.cancel)` passes an index.
  const cancelOptions = typeof options === 'number' ? undefined : options
  requireOptions(`options of ${subject}`, cancelOptions)
  checkOptionNames(client.options.node, subject, cancelOptions, cancelNames)
  const from = [cancelOptions?.status ?? activeStatuses].flat()
  for (const status of from) requireOneOf(`status of ${subject}`, status, activeStatuses)
  if (from.length === 0) return false
  // A queued job is cancelled by one write. A running one is read first, because a child of a run may only be asked to stop.
  const queued = from.filter((status) => status !== 'running')
  let result = queued.length > 0 ? await client.cancel(id, queued) : undefined
  const isRunning = result?.outcome === 'refused' && result.status === 'running'
  if (result === undefined || (isRunning && from.includes('running'))) {
    const stored = await client.getStored(id)
    if (stored && (await cancelStoredJob(client, stored, from, true))) return true
    result = await client.cancel(id, from)
  }
  return result.outcome !== 'absent' && result.status === 'cancelled'
}

export async function retryJob(
  client: JobClient,
  id: string,
  isForParent = false,
): Promise<boolean> {
  const stored = await client.get(id)
  if (stored === undefined || !retriable.includes(stored.status)) return false
  if (!isForParent && isAttachedChild(stored))
    await (await loadParentCheck()).requireNotCompensated(client, stored)
  return retry(client, stored, retriable)
}

/** Its run may already have handled its failure, so only a retry by id runs it again. */
export function isAttachedChild({ meta }: StoredJob): boolean {
  const { parent } = parseMeta(meta)
  return parent !== undefined && parent.isDetached !== true
}

async function retry(
  client: JobClient,
  stored: StoredJob,
  from: readonly StoredStatus[],
): Promise<boolean> {
  const { id } = stored
  client.values.requireSecret(stored)
  if (stored.state === 'reporting') await client.internals.notifyParent(stored)
  const atMs = Math.floor(client.options.node.runtime.clock.wallMs())
  const retried: JobEntry = { type: 'retried', attempts: countFailedAttempts(stored), atMs }
  const entries = [client.values.encodeEntry(id, 'a retry', retried)]
  return (await writeRetry(client, stored, { from, entries, attempt: 0 })).outcome === 'applied'
}

/** Makes an ended job or run `waiting`, and takes its unique key again. */
export async function writeRetry(
  client: JobClient,
  { id, meta, state, status, entries }: StoredJob,
  write: Omit<JobWrite, 'id' | 'move'>,
): Promise<WriteResult> {
  const { hasKey, uniqueKey: key, erased } = parseMeta(meta)
  // It has no input to run with.
  if (erased) return { outcome: 'refused', state, status, entries }
  // Only the store knows the key of a job that release 0.4 or SQL has begun.
  const unique = hasKey && key === undefined ? undefined : { key }
  const result = await client.write({ ...write, id, move: { to: 'retry', unique } })
  // If the job is in a status that the write accepts, only its unique key can have caused a refusal.
  const isKeyHeld =
    result.outcome === 'refused' && result.state === 'ended' && write.from?.includes(result.status)
  if (!isKeyHeld) return result
  const message = `"${id}" of ${client.subject} cannot run again while another holds its unique key; wait until that one has ended, or cancel it`
  throw new HoldfastError('unique-key-held', 'not-applied', message, { details: { id, key } })
}

/** For bulk commands: reports and skips a job or run whose unique key is held. */
export function skipIfKeyHeld({ options }: JobClient, id: string, error: unknown): false {
  if (!isHoldfastError(error) || error.code !== 'unique-key-held') throw error
  options.node.observer.event('jobRetrySkipped', { kind: options.kind, name: options.name, id })
  return false
}

type Reschedule = Extract<JobMove, { to: 'reschedule' }>

function toRescheduleMove(
  client: JobClient,
  method: string,
  changes: RescheduleOptions<unknown>,
): Reschedule {
  const subject = `${method}() of ${client.subject}`
  requireObject(`changes of ${subject}`, changes)
  checkOptionNames(
    client.options.node,
    subject,
    changes,
    method === 'reschedule' ? rescheduleNames : rescheduleAllNames,
  )
  checkTiming(client.subject, changes)
  const { delayMs, dueAtMs, priority } = changes
  return { to: 'reschedule', inMs: delayMs, atMs: dueAtMs, priority }
}

const reschedule = async (client: JobClient, id: string, move: Reschedule): Promise<boolean> =>
  (await client.write({ id, from: queuedStatuses, move })).outcome === 'applied'

export async function rescheduleJob(
  { client, prepare }: Pick<Target, 'client' | 'prepare'>,
  id: string,
  changes: RescheduleOptions<unknown>,
): Promise<boolean> {
  requireKey(`id of ${client.subject}`, id)
  const move = toRescheduleMove(client, 'reschedule', changes)
  // Encode synchronously, so that the caller may change the input afterwards.
  const preparing = changes.input === undefined ? undefined : prepare(changes.input, { id })
  // Only a new input needs a read before its write.
  const kind = preparing === undefined ? 'reschedule' : undefined
  return client.writes.run(id, kind, preparing, (next) =>
    rescheduleWithInput(client, id, move, next),
  )
}

async function rescheduleWithInput(
  client: JobClient,
  id: string,
  move: Reschedule,
  next: NewJob | undefined,
): Promise<boolean> {
  requireAdmin(await client.open(), `reschedule() of ${client.subject}`)
  if (next === undefined) return reschedule(client, id, move)
  const stored = await client.get(id)
  if (stored === undefined || hasEnded(stored.status)) return false
  client.values.requireSecret(stored)
  const { isDebounced: _, ...storedMeta } = parseMeta(stored.meta)
  const version = Math.sign(storedMeta.version ?? 1) * versionOf(parseMeta(next.meta))
  const meta = JSON.stringify({ ...storedMeta, version } satisfies JobMeta)
  return reschedule(client, id, { ...move, input: next.input, meta })
}

export function createBulkMethods(
  client: JobClient,
): Pick<Job<unknown>, 'cancelAll' | 'retryAll' | 'discardAll' | 'rescheduleAll'> {
  return {
    cancelAll: (filter) =>
      applyToAll(client, filter, {
        method: 'cancelAll',
        statuses: activeStatuses,
        followsMoves: true,
        apply: (job, from) => cancelStoredJob(client, job, from, false),
      }),
    retryAll: (filter) =>
      applyToAll(client, filter, {
        method: 'retryAll',
        statuses: retriable,
        defaultStatuses: ['failed'],
        apply: async (job, from) =>
          !isAttachedChild(job) &&
          retry(client, job, from).catch((error) => skipIfKeyHeld(client, job.id, error)),
      }),
    discardAll: (filter) => applyToAll(client, filter, discardCommand(client)),
    async rescheduleAll(filter, changes) {
      const move = toRescheduleMove(client, 'rescheduleAll', changes)
      const store = await limitRead(client.options.node, filter?.signal, client.open)
      requireAdmin(store, `rescheduleAll() of ${client.subject}`)
      return applyToAll(client, filter, {
        method: 'rescheduleAll',
        statuses: queuedStatuses,
        apply: ({ id }) => reschedule(client, id, move),
      })
    },
  }
}
