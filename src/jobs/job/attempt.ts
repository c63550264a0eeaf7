/**
 * One attempt of a job: reads its input, calls the handler, and stores what follows from the answer.
 */

import { isRefusedValue } from '../../drivers/shared/turn-batch.ts'
import { errorFields, errorMessage } from '../../errors/describe-error.ts'
import { retryAfterMsOf } from '../../errors/retry-after.ts'
import {
  DeadlineExceededError,
  isHoldfastError,
  isRefusal,
  type Outcome,
  outcomeOf,
  SchemaMismatchError,
} from '../../errors.ts'
import { messageAttributes } from '../../observability/tracing/conventions.ts'
import { causedBy } from '../../observability/tracing/propagation.ts'
import { parseSoon } from '../../ports/schema.ts'
import { backoffMs, spreadMs } from '../../runtime/backoff.ts'
import { type Deadlines, deadlineOf } from '../../runtime/lifecycle/deadlines.ts'
import type { JobError } from '../core/contract.ts'
import type { Claim, JobCore } from '../core/core-contract.ts'
import { storableRefusal } from '../core/store/refusal.ts'
import { jobErrorOf, type StoredEnd } from '../core/values.ts'
import { AttemptContext, laterMsOf } from './context.ts'
import type { JobConsumeOptions, JobHandler, JobOptions } from './contract.ts'
import { crashError, entriesMax, type JobEntry } from './history.ts'
import { StopListener } from './stop-request.ts'
import type { HandlerThreads } from './threads.ts'

export interface AttemptPlan extends Required<Pick<JobConsumeOptions, 'attemptsMax' | 'backoff'>> {
  readonly core: JobCore
  readonly definition: JobOptions<unknown>
  readonly upgrades: ReadonlyMap<number, (old: unknown) => unknown>
  readonly handler: JobHandler<unknown, unknown> | HandlerThreads
  readonly timeoutMs: number | undefined
  readonly timeouts: Deadlines
}

/** `final`: another attempt would not do better, and this is the outcome of the job. */
type Answer =
  | { readonly end: StoredEnd }
  | { readonly laterMs: number }
  | { readonly error: unknown; readonly final?: Outcome | undefined }

/** A job that this process cannot read waits for one that can: half as long as it is old. */
const unreadableMs = { min: 1_000, max: 60_000, share: 0.5 } as const

export async function attempt(plan: AttemptPlan, claim: Claim): Promise<void> {
  const { core, attemptsMax } = plan
  const { node, name } = core.options
  const { runtime, observer } = node
  const { job } = claim
  const startedAtMs = Math.round(runtime.clock.wallMs())
  if (job.attempt > attemptsMax) return failWithoutAttempt(core, claim)
  const read = inputOf(plan, claim)
  if ('lacks' in read) return leaveToOthers(core, claim, read.lacks)
  if (job.attempt === 1)
    observer.measure('jobWaitedMs', Math.max(0, startedAtMs - job.createdAtMs), { name })

  const context = new AttemptContext(core, claim)
  const stop = new StopListener(core, claim, context)
  runtime.probe.note('jobAttempt', {
    job: name,
    id: job.id,
    attempt: job.attempt,
    phase: 'started',
  })
  const answer = 'error' in read ? read : await answerOf(plan, claim, context, read.input)
  runtime.probe.note('jobAttempt', { job: name, id: job.id, attempt: job.attempt, phase: 'ran' })
  AttemptContext.end(context)
  if (stop.isRequested) await claim.end(core.values.end(job.id, { status: 'cancelled' }))
  else if ('laterMs' in answer)
    await claim.release(answer.laterMs, { attempt: job.attempt - 1 }, true)
  else {
    try {
      if ('end' in answer) await claim.end(answer.end)
      else if (!claim.isGone) await fail(plan, claim, answer, startedAtMs)
    } catch (error) {
      if (!isRefusedValue(error)) throw error
      const [what, final] =
        'end' in answer ? (['result', 'unknown'] as const) : ['error', answer.final]
      await fail(plan, claim, { error: storableRefusal(`its ${what}`, error), final }, startedAtMs)
    }
  }
  runtime.probe.note('jobAttempt', { job: name, id: job.id, attempt: job.attempt, phase: 'stored' })
}

function inputOf(
  { core, definition, upgrades }: AttemptPlan,
  { job, meta }: Claim,
): { input: unknown } | { lacks: string } | { error: unknown; final: Outcome } {
  const { version = 1 } = meta
  const upgrade =
    version === (definition.version ?? 1) ? (input: unknown) => input : upgrades.get(version)
  if (upgrade === undefined) return { lacks: `this process does not know version ${version}` }
  try {
    return { input: upgrade(core.values.readInput(job)) }
  } catch (cause) {
    if (outcomeOf(cause) === 'not-applied') return { lacks: errorMessage(cause) }
    const message = `input of ${core.subject} cannot be read: ${errorMessage(cause)}`
    return {
      error: isHoldfastError(cause) ? cause : new SchemaMismatchError(message, { cause }),
      final: 'invalid',
    }
  }
}

function answerOf(
  plan: AttemptPlan,
  claim: Claim,
  context: AttemptContext,
  input: unknown,
): Promise<Answer> {
  const run = (handler: JobHandler<unknown, unknown>): Promise<Answer> =>
    withTimeout(plan, context, called(plan, handler, claim, context, input))
  return typeof plan.handler === 'function'
    ? run(plan.handler)
    : plan.handler.withHandler(context, plan.timeoutMs, run)
}

/** Never rejects. */
function called(
  plan: AttemptPlan,
  handler: JobHandler<unknown, unknown>,
  claim: Claim,
  context: AttemptContext,
  input: unknown,
): Promise<Answer> {
  const { core, definition } = plan
  const { node, name } = core.options
  const { id, attempt, group } = context
  let final: Outcome | undefined

  async function call(): Promise<Answer> {
    try {
      // An asynchronous schema may have called something that is unavailable for now.
      final = 'invalid'
      const parsed = parseSoon(definition.schema, input, `input of ${core.subject}`)
      const payload = parsed instanceof Promise ? await parsed : parsed
      final = undefined
      const returned = await handler(payload, context)
      if (isRefusal(returned) || laterMsOf(returned) !== undefined) throw returned
      // The work is done, and doing it again would give a result of the same kind.
      final = 'unknown'
      const checked = parseSoon(definition.resultSchema, returned, `result of ${core.subject}`)
      const result = checked instanceof Promise ? await checked : checked
      return { end: core.values.end(id, { status: 'completed', result }) }
    } catch (error) {
      const laterMs = laterMsOf(error)
      if (laterMs === undefined) throw error
      return { laterMs }
    }
  }

  const attributes = messageAttributes('process', name, id, { attempt, group })
  return node.observer
    .span(`process ${name}`, causedBy(claim.meta, 'consumer', attributes), call)
    .catch((error: unknown) => {
      if (isRefusal(error)) return { error, final: 'not-applied' }
      return final !== undefined && outcomeOf(error) === 'invalid' ? { error, final } : { error }
    })
}

function withTimeout(
  plan: AttemptPlan,
  context: AttemptContext,
  call: Promise<Answer>,
): Promise<Answer> {
  const { core, timeoutMs, timeouts } = plan
  if (timeoutMs === undefined) return call
  return new Promise((resolve) => {
    const deadline = deadlineOf(core.options.node.runtime.clock.monotonicMs() + timeoutMs, () => {
      const error = new DeadlineExceededError(
        'unknown',
        `the attempt did not end within ${timeoutMs} ms`,
      )
      timeouts.remove(deadline)
      resolve({ error })
      AttemptContext.end(context, error)
    })
    timeouts.add(deadline)
    void call.then((answer) => {
      timeouts.remove(deadline)
      resolve(answer)
    })
  })
}

async function fail(
  { core, attemptsMax, backoff }: AttemptPlan,
  claim: Claim,
  { error: thrown, final }: Extract<Answer, { error: unknown }>,
  startedAtMs: number,
): Promise<void> {
  const { node, name } = core.options
  const { id, attempt } = claim.job
  const error = jobErrorOf(thrown, final)
  const failed: JobEntry = {
    type: 'failed',
    attempt,
    startedAtMs,
    endedAtMs: Math.round(node.runtime.clock.wallMs()),
    error,
  }
  const entries = claim.entries < entriesMax ? [core.values.entry(id, 'an error', failed)] : []
  const told = { name, id, attempt, attemptsMax, ...errorFields(thrown) }
  if (final !== undefined || attempt >= attemptsMax) {
    const ofJob = ofWholeJob(error, attempt)
    await claim.end(core.values.end(id, { status: 'failed', error: ofJob }), { entries })
    node.observer.event('jobGivenUp', { ...told, ending: isRefusal(thrown) ? 'refused' : 'failed' })
    return node.emit('jobFailed', { name, id, reason: error.message })
  }
  const ownMs = backoffMs(
    { jitter: 'equal', ...backoff },
    node.runtime.random,
    'job-retry',
    attempt,
  )
  const retryMs = Math.round(Math.max(ownMs, retryAfterMsOf(thrown)))
  node.observer.event('jobAttemptFailed', { ...told, retryMs })
  node.observer.count('jobsRetried', { name })
  await claim.release(retryMs, { entries })
}

/** No attempt is left: the last one crashed, or `attemptsMax` was lowered after it had failed. */
async function failWithoutAttempt(core: JobCore, claim: Claim): Promise<void> {
  const { node, name } = core.options
  const { id } = claim.job
  const attempt = claim.job.attempt - 1
  const error = (await storedErrorOf(core, id, attempt)) ?? crashError
  await claim.end(core.values.end(id, { status: 'failed', error }), { attempt })
  node.observer.event('jobGivenUp', { name, id, attempt, error: error.message })
  node.emit('jobFailed', { name, id, reason: error.message })
}

async function storedErrorOf(core: JobCore, id: string, attempt: number) {
  const journal = await core.journal(id)
  try {
    const last = journal
      .map((entry) => core.values.readEntry(id, entry) as JobEntry)
      .findLast(({ type }) => type !== 'log' && type !== 'stop')
    if (last?.type !== 'failed' || last.attempt !== attempt) return undefined
    return ofWholeJob(last.error, attempt)
  } catch {
    // The job must still end. `find` reports the entry that cannot be read.
    return undefined
  }
}

/** An outcome speaks of its own attempt; an earlier one may have taken effect. */
const ofWholeJob = (error: JobError, attempt: number): JobError =>
  attempt > 1 && error.outcome === 'not-applied' ? { ...error, outcome: 'unknown' } : error

async function leaveToOthers(core: JobCore, claim: Claim, reason: string): Promise<void> {
  const { node, name } = core.options
  const { id, createdAtMs } = claim.job
  const ageMs = node.runtime.clock.wallMs() - createdAtMs
  const aimMs = Math.min(unreadableMs.max, Math.max(unreadableMs.min, ageMs * unreadableMs.share))
  const retryMs = Math.round(spreadMs(aimMs, 0.2, node.runtime.random, 'job-unreadable'))
  node.observer.event('jobUnreadable', { name, id, reason, retryMs })
  await claim.putBack(retryMs, true)
}
