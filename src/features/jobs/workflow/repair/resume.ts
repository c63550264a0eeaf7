/**
 * `retry` of a parked run and `resume` of a failed one. Both append entries that reopen the failed calls, and make the run due.
 * - A parked run has not ended, so `retryRun` appends a `retry` entry, with those for its children, and wakes the run.
 * - A failed run has ended. `resumeEndedRun` appends a `resume` entry and revives the job in one write, which fails if the journal has
 *   grown since it was read. `resume-plan.ts` chooses the calls that run again.
 *
 * A failed child that may have had an effect keeps its id, so that its finished steps are not repeated. The command only checks that the child can continue
 * (`planChild`). The parent's worker continues it later, so that a crash cannot separate the two.
 */

import { isHoldfastError } from '../../../../core/errors/errors.ts'
import { hasEnded, type StoredJob } from '../../../../core/ports/jobs/stored-job.ts'
import { lazyModule } from '../../../../core/runtime/lazy-module.ts'
import { isSameValue } from '../../../../core/values/same-value.ts'
import type { JobClient } from '../../core/internal-types.ts'
import { endIdOf } from '../../core/parent-notifier.ts'
import { type ChildEntry, parseMeta } from '../../core/values.ts'
import { isAttachedChild, skipIfKeyHeld, writeRetry } from '../../job/commands.ts'
import { inBatches, type StoredChild, withChildren } from '../children/child-client.ts'
import { encodeEntry, unpark, updateParkedRun, wallMs } from '../client/commands.ts'
import { withdrawRequests } from '../client/requests.ts'
import { readHistory } from '../client/view.ts'
import { readCurrentInput } from '../continuation/current-input.ts'
import { incompleteForkError, isIncompleteFork } from '../fork/fork-origin.ts'
import { reacquireSteps, releaseEndedRuns } from '../fork/shared-steps.ts'
import type { CallRecord } from '../replay/call-record.ts'
import { describeCall } from '../replay/difference.ts'
import { type ChildAddress, type Entry, undoKey } from '../replay/entries.ts'
import type { History } from '../replay/history.ts'
import type { ContinuedChild } from './check-children.ts'
import {
  cannotResume,
  changedChildError,
  failedKeysOf,
  forkAdvice,
  hasFinishedWork,
  hasLastingWork,
  isGuessedFailure,
  isOtherVersion,
  parkedKeysOf,
  planResume,
} from './resume-plan.ts'

const loadChecks = lazyModule(() => import('./check-children.ts'))
const loadFallbacks = lazyModule(() => import('./fallbacks.ts'))

/** Release 0.4 did not store which call had failed the run. If that had to be guessed, a replay verifies it. */
async function checkGuess(client: JobClient, id: string, history: History): Promise<void> {
  if (isGuessedFailure(history))
    await (await loadFallbacks()).correctGuessedFailure(client, id, history)
}

/** How a parent calls its child now, which a deploy or a repeated step may have changed. */
interface ChildCall {
  readonly parentId: string
  readonly key: string
  readonly input: unknown
  readonly version: number
}

/**
 * @param isById `false` in a bulk command.
 * @param mayReplace only `retry` with an id may run an ambiguous call.
 */
export function retryRun(
  client: JobClient,
  id: string,
  isById = false,
  mayReplace: boolean = isById,
): Promise<boolean> {
  return updateParkedRun(client, id, 'retry', async (history) => {
    if (history.parked?.replacesOnRetry && !mayReplace)
      throw cannotResume(id, history.parked.reason)
    await checkGuess(client, id, history)
    const isCode = history.parked?.cause === 'code'
    const keys = isCode ? [] : parkedKeysOf(history)
    if (!isById && !isCode && history.hasFork && history.stop === undefined)
      throw cannotResume(id, 'a fork may have done its work; retry it by its id, or force it')
    const children = await planChildren(client, id, history, keys)
    return (
      children && unpark(client, id, history, { type: 'retry', atMs: wallMs(client) }, children)
    )
  })
}

/** For bulk commands: a run that cannot continue is reported and skipped. */
export function skipIfRefused(client: JobClient, id: string, error: unknown): false {
  if (!isHoldfastError(error) || error.code !== 'cannot-resume')
    return skipIfKeyHeld(client, id, error)
  const { options } = client
  const fields = { workflow: options.name, id, reason: error.message }
  options.node.observer.event('workflowResumeRefused', fields)
  return false
}

/** @param isById `false` in a bulk command. */
export async function resumeRun(client: JobClient, id: string, isById = true): Promise<boolean> {
  const job = await client.get(id)
  if (job?.status === 'parked') return retryRun(client, id, isById, false)
  if (job?.status !== 'failed') return false
  const reason = isById ? undefined : await findReasonToLeave(client, job)
  if (reason !== undefined) throw cannotResume(id, `${reason}; resume it by its id if you are sure`)
  await requireNotUndoneByParent(client, job)
  return resumeEndedRun(client, job, false)
}

/** A run stays `failed` for days after its failure has been dealt with, so that status alone does not ask for a repair. */
async function findReasonToLeave(client: JobClient, job: StoredJob): Promise<string | undefined> {
  if (isAttachedChild(job)) return 'its parent may have handled its failure'
  const end = client.values.decodeEnd(job)
  if (end.status === 'failed' && (end.error.code === 'forced' || end.error.code === 'rolled-back'))
    return 'an operator has ended it'
  if (parseMeta(job.meta).forkOf !== undefined) return 'it is a fork of a run with the same work'
  return (await readHistory(client, job.id)).hasFork ? 'a fork may have done its work' : undefined
}

/**
 * @param isForParent the run is a child, and its parent's worker continues it. It may then also repeat compensated steps.
 * @returns `false` if the run has changed since it was read, or one of its children has yet to end.
 */
export async function resumeEndedRun(
  client: JobClient,
  job: StoredJob,
  isForParent: boolean,
  call?: ChildCall,
): Promise<boolean> {
  const { id } = job
  const { node, name: workflow } = client.options
  client.values.requireSecret(job)
  if (job.state === 'reporting') await client.internals.notifyParent(job)
  const history = await readHistory(client, id)
  await checkGuess(client, id, history)
  const entries = await buildResumeEntries(client, job, history, isForParent, call)
  if (entries === undefined) return false
  const end = client.values.decodeEnd(job)
  const wasForced = end.status === 'failed' && end.error.code === 'forced'
  const { outcome } = await writeRetry(client, job, {
    from: [job.status],
    // `reacquireSteps` appends to the journal, and those entries must not count as a conflict.
    seen: job.entries + (await reacquireSteps(client, { job, history })),
    entries: [
      ...withdrawRequests(client, id, history),
      ...entries.map((entry) => encodeEntry(client, id, entry)),
    ],
    // Above 0, the next worker treats unfinished steps as interrupted.
    attempt: wasForced ? Math.min(job.attempt, 1) : 0,
    status: 'running',
  }).catch(async (error: unknown) => {
    // The run stays ended, so it gives back the shared steps that it has just taken.
    if (isHoldfastError(error) && error.code === 'unique-key-held')
      await releaseEndedRuns(client, { job, history })
    throw error
  })
  if (outcome === 'behind') {
    // A fork writes to its original also after the end.
    const current = await client.getStored(id)
    const isSameEnd = current?.status === job.status && current.changedAtMs === job.changedAtMs
    return isSameEnd && resumeEndedRun(client, current, isForParent, call)
  }
  if (outcome !== 'applied') return false
  node.observer.event('workflowOperated', { workflow, id, command: 'resume' })
  return true
}

/** A child must not continue after its parent has replaced it, compensated it or stopped. */
async function requireNotUndoneByParent(client: JobClient, { id, meta }: StoredJob): Promise<void> {
  const { parent } = parseMeta(meta)
  if (parent === undefined) return
  const history = await withChildren(client, async (find) =>
    readHistory((await find(parent)).client, parent.id),
  )
  const record = history.children.get(id)
  if (record === undefined) return
  if (record.child?.id !== id)
    throw cannotResume(id, `its parent "${parent.id}" has begun another child in its place`)
  if (history.records.has(undoKey(record.key)) || (history.stop && !parent.isDetached))
    throw cannotResume(id, `its parent "${parent.id}" has given it up; resume or fork the parent`)
}

/**
 * It writes nothing to the run, so it also serves to test whether a child could be resumed.
 * @returns `undefined` if the run has to wait for the end of a child.
 */
async function buildResumeEntries(
  client: JobClient,
  job: StoredJob,
  history: History,
  isForParent: boolean,
  call?: ChildCall,
): Promise<Entry[] | undefined> {
  const { forkOf, timeoutMs, isStrict } = parseMeta(job.meta)
  if (isIncompleteFork(forkOf, history))
    throw cannotResume(job.id, incompleteForkError(job.id, 'fork again with this id').message)
  const { markers, keys, undone } = planResume({ job, history }, isForParent)
  const children = await planChildren(client, job.id, history, keys)
  const atMs = wallMs(client)
  const { input, version } = call ? findChanges(client, job, history, call) : unchanged
  const moved: Entry[] = version === undefined ? [] : [{ type: 'version', version }]
  const resume: Entry = {
    type: 'resume',
    keys,
    undone,
    ...(input && { input }),
    ...(version !== undefined && { isNewVersion: true }),
    isStrict: history.isStrict ?? isStrict === true,
    deadlineAtMs: timeoutMs && atMs + timeoutMs,
    atMs,
  }
  return children && [...markers, resume, ...moved, ...children]
}

/** What a resumed child takes over from the present call of its parent. */
interface Changes {
  readonly input?: { readonly value: unknown }
  readonly version?: number
}

const unchanged: Changes = {}

/** @throws {HoldfastError} `cannot-resume`: a failed child has finished work, and its parent now calls another version. */
function findChanges(
  client: JobClient,
  job: StoredJob,
  history: History,
  call: ChildCall,
): Changes {
  const input = { value: call.input }
  if (isOtherVersion({ job, history }, call.version)) {
    if (!hasFinishedWork(history)) return { input, version: call.version }
    if (job.status === 'failed')
      throw changedChildError(call.parentId, call.key, `version ${call.version}`)
    // A child that the failure only interrupted stays on its version, as it would have without the failure.
    return unchanged
  }
  // After `continueAsNew` the input is the child's own.
  if (history.continuations > 0) return unchanged
  const current = readCurrentInput({ readInput: () => client.values.decodeInput(job) }, history)
  return isSameValue(call.input, current) ? unchanged : { input }
}

/** @returns the entries that follow the command, or `undefined` if it has to wait for the end of a child. */
export async function planChildren(
  client: JobClient,
  id: string,
  history: History,
  keys: readonly string[],
): Promise<Entry[] | undefined> {
  const records = keys.flatMap((key) => history.records.get(key) ?? []).filter(({ child }) => child)
  const continued: ContinuedChild[] = []
  const plans = await withChildren(client, async (find) => {
    const all = await inBatches(records, async (record) =>
      planChild(id, history, record, await find(record.child as ChildAddress), continued),
    )
    if (continued.length > 0)
      await (await loadChecks()).checkChildren(client, id, history, continued)
    return all
  })
  if (plans.includes(undefined)) return undefined
  // For `flow.patched`, a `started` entry means that the function has received every result before it.
  return (plans as Entry[][])
    .flat()
    .sort((a, b) => Number(a.type === 'child') - Number(b.type === 'child'))
}

/**
 * Decides what becomes of the child of a reopened call. The cases are tried in this order:
 *
 * | the child | result |
 * | --- | --- |
 * | is still running | `reattached`: the parent waits for it. If it is stopping, or its call has ended, `undefined`: the command must wait for its end. |
 * | has completed meanwhile, or was cancelled on purpose | its end is copied to the parent |
 * | belongs to a fork's original, or is no longer stored | Without an effect, a new child. Otherwise the command is refused, except that the run's own job is `reattached`. |
 * | has never run, and has no messages | a new child |
 * | is a job | Without an effect, a new child. Otherwise `reattached`: the worker retries it under the same id. |
 * | is a run | `reattached`, if it has lasting work or `isWorthResuming`: the worker resumes it. Otherwise a new child. |
 *
 * For a new child there are no entries, because the worker begins one for any open call that has none.
 *
 * @param continued gets a child that no other can replace.
 */
async function planChild(
  id: string,
  history: History,
  record: CallRecord,
  { client, job: stored }: StoredChild,
  continued: ContinuedChild[],
): Promise<Entry[] | undefined> {
  const { key, laterEndAt } = record
  const child = record.child as ChildAddress
  const isJob = client.options.kind === 'job'
  // `signalOrBegin` may have given the id of an ended child to another run.
  const job = stored && (isJob || parseMeta(stored.meta).parent) ? stored : undefined
  const atMs = wallMs(client)
  const reattach = (endId = '', isReplaceable = isJob): Entry[] => [
    { type: 'reattached', key, child, endId, ...(isReplaceable && { isReplaceable }) },
  ]
  if (job !== undefined && !hasEnded(job.status)) {
    const isStopping = !isJob && (await readHistory(client, child.id)).stop !== undefined
    return record.end !== undefined || isStopping ? undefined : reattach()
  }
  // An operator may have retried the child by its own id.
  const reported = laterEndAt === undefined ? undefined : (history.read(laterEndAt) as ChildEntry)
  const end = job === undefined ? reported?.end : client.values.decodeEnd(job)
  // The run's failure does not cancel a detached child, so someone else has.
  const staysCancelled = job?.status === 'cancelled' && !record.end && !isAttachedChild(job)
  if (end !== undefined && (end.status === 'completed' || staysCancelled)) {
    return [
      { type: 'started', key, atMs, child },
      { type: 'child', key: child.id, atMs, end },
    ]
  }
  const wasRefused = end?.status === 'failed' && end.error.outcome !== 'unknown'
  const hasNoEffect = !record.mayHaveEffect && (end === undefined || wasRefused)
  // A child reports only to the run that began it.
  if (record.lastAt < (history.fork?.at ?? -1)) {
    if (hasNoEffect) return []
    throw cannotResume(id, `${describeCall(key)} belongs to its original; ${forkAdvice(key)}`)
  }
  if (job === undefined) {
    if (hasNoEffect) return []
    if (isJob) return reattach()
    throw cannotResume(id, `${describeCall(key)} is no longer stored; ${forkAdvice(key)}`)
  }
  if (job.state === 'reporting') await client.internals.notifyParent(job)
  const hasMessages = !isJob && job.entries > 0
  const hasNeverRun = job.startedAtMs === undefined && record.previousEndId === undefined
  if (hasNeverRun && !hasMessages) return []
  if (isJob) return hasNoEffect ? [] : reattach(endIdOf(job))
  // The child is a run. A new one would repeat its lasting work, and lack the messages that were sent to it.
  const own = await readHistory(client, child.id)
  const needsMessages = own.messages.size > 0 && failedKeysOf(own).length > 0
  const isWorthResuming = !own.hasCleanup && (!hasNoEffect || needsMessages)
  if (!hasLastingWork(own) && !isWorthResuming) return []
  const entries = await buildResumeEntries(client, job, own, true).catch((cause: unknown) => {
    if (!isHoldfastError(cause) || cause.code !== 'cannot-resume') throw cause
    const reason = cause.message.split('; ')[0]
    throw cannotResume(id, `its child ${reason}; ${forkAdvice(key)}`, cause)
  })
  const isReplaceable = !hasFinishedWork(own) && own.messages.size === 0
  if (!isReplaceable) continued.push({ client, job, history: own, key })
  return entries && reattach(endIdOf(job), isReplaceable)
}
