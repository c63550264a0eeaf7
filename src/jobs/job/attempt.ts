/**
 * Runs one attempt of a job: decodes the input, calls the handler, and stores the outcome.
 */

import { isRefusedValue } from '../../drivers/shared/batcher.ts'
import {
  DeadlineExceededError,
  isRefusal,
  LeaseLostError,
  type Outcome,
  outcomeOf,
} from '../../errors.ts'
import { messageAttributes } from '../../observability/tracing/conventions.ts'
import { causedBy } from '../../observability/tracing/propagation.ts'
import { parseMaybeAsync } from '../../ports/schema.ts'
import { spreadMs } from '../../runtime/backoff.ts'
import { deadlineOf } from '../../runtime/lifecycle/deadlines.ts'
import type { Claim, JobCore } from '../core/core-contract.ts'
import { storableRefusal } from '../core/store/refusal.ts'
import type { StoredEnd } from '../core/values.ts'
import { notePassedOn } from '../core/worker/presence.ts'
import { type AttemptPlan, inputOf } from './attempt-plan.ts'
import { AttemptContext, laterMsOf } from './context.ts'
import type { JobHandler } from './contract.ts'
import { eventOf } from './events.ts'
import { type Failure, fail, failWithoutAttempt } from './failure.ts'
import { StopListener } from './stop-request.ts'

type Answer =
  | { readonly end: StoredEnd; readonly result: unknown }
  | { readonly laterMs: number }
  | Failure

/** A job that this process cannot decode is delayed by half of its age, in the hope that another process can. */
const unreadableMs = { min: 1_000, max: 60_000, share: 0.5 } as const

export async function attempt(plan: AttemptPlan, claim: Claim): Promise<void> {
  const { core, events } = plan
  const { node, name } = core.options
  const { runtime, observer } = node
  const { job, attemptsMax = plan.attemptsMax } = claim
  const startedAtMs = Math.round(runtime.clock.wallMs())
  const read = inputOf(plan, claim)
  if ('lacks' in read) return leaveToOthers(core, claim, read)
  if (job.attempt > attemptsMax) return failWithoutAttempt(plan, claim)
  const context = new AttemptContext(core, claim, attemptsMax)
  core.internals.recorder.started(name, job)
  if (job.attempt === 1)
    observer.measure('jobWaitedMs', Math.max(0, startedAtMs - context.dueAtMs), { name })

  // Each event gets a copy of the input, because a listener or the handler may change its own.
  const event = () => eventOf(plan, claim, inputOf(plan, claim))
  const stop = new StopListener(core, claim, context, (error) =>
    events.emit('leaseLost', () => ({ ...event(), error })),
  )
  if ('input' in read) events.emit('started', event)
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
  // The release leaves no journal entry, so the next worker counts a crash.
  else if ('error' in answer && isCrash(plan, claim, answer)) await claim.release(0)
  else {
    try {
      if ('end' in answer) {
        await claim.end(answer.end)
        events.emit('completed', () => ({ ...event(), result: answer.result }))
      } else if (!claim.isGone) await fail(plan, claim, answer, startedAtMs)
    } catch (error) {
      if (!isRefusedValue(error)) throw error
      const [what, final] =
        'end' in answer ? (['result', 'unknown'] as const) : ['error', answer.final]
      await fail(plan, claim, { error: storableRefusal(`its ${what}`, error), final }, startedAtMs)
    }
  }
  runtime.probe.note('jobAttempt', { job: name, id: job.id, attempt: job.attempt, phase: 'stored' })
}

/** A handler that obeys its signal after a lost lease must cost no more than one whose process was killed. */
const isCrash = ({ crashesMax }: AttemptPlan, claim: Claim, { final }: Failure): boolean =>
  crashesMax !== undefined && final === undefined && claim.stopped instanceof LeaseLostError

function answerOf(
  plan: AttemptPlan,
  claim: Claim,
  context: AttemptContext,
  input: unknown,
): Promise<Answer> {
  const { timeoutMs = plan.timeoutMs } = claim.meta
  const run = (handler: JobHandler<unknown, unknown>): Promise<Answer> =>
    withTimeout(plan, timeoutMs, context, called(plan, handler, claim, context, input))
  return typeof plan.handler === 'function'
    ? run(plan.handler)
    : plan.handler.withHandler(context, timeoutMs, run)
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
      // `final` applies only to `invalid` errors, because an asynchronous schema can also fail transiently.
      final = 'invalid'
      const parsed = parseMaybeAsync(definition.schema, input, `input of ${core.subject}`)
      const payload = parsed instanceof Promise ? await parsed : parsed
      final = undefined
      const returned = await handler(payload, context)
      if (isRefusal(returned) || laterMsOf(returned) !== undefined) throw returned
      // An invalid result is not retried: the work is done, and would return the same kind of result again.
      final = 'unknown'
      const checked = parseMaybeAsync(
        definition.resultSchema,
        returned,
        `result of ${core.subject}`,
      )
      const result = checked instanceof Promise ? await checked : checked
      return { end: core.values.end(id, { status: 'completed', result }), result }
    } catch (error) {
      const laterMs = laterMsOf(error)
      if (laterMs === undefined) throw error
      return { laterMs }
    }
  }

  const attributes = messageAttributes('process', name, id, { attempt, group })
  return node.observer
    .span(plan.spanName, causedBy(claim.meta, 'consumer', attributes), call)
    .catch((error: unknown) => {
      if (isRefusal(error)) return { error, final: 'not-applied' }
      return final !== undefined && outcomeOf(error) === 'invalid' ? { error, final } : { error }
    })
}

function withTimeout(
  { core, timeouts }: AttemptPlan,
  timeoutMs: number | undefined,
  context: AttemptContext,
  call: Promise<Answer>,
): Promise<Answer> {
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

async function leaveToOthers(
  core: JobCore,
  claim: Claim,
  { lacks: reason, version }: { lacks: string; version?: number },
): Promise<void> {
  const { node, name } = core.options
  const { id, createdAtMs } = claim.job
  const ageMs = node.runtime.clock.wallMs() - createdAtMs
  const aimMs = Math.min(unreadableMs.max, Math.max(unreadableMs.min, ageMs * unreadableMs.share))
  const retryMs = Math.round(spreadMs(aimMs, 0.2, node.runtime.random, 'job-unreadable'))
  node.observer.event('jobUnreadable', { name, id, reason, retryMs })
  notePassedOn(core, id, version)
  await claim.putBack(retryMs, true)
}
