/**
 * Runs one attempt of a job: decodes the input, calls the handler, and stores the outcome.
 *
 * The first of these that applies decides what is stored:
 * 1. The job was asked to stop, so it ends as `cancelled`.
 * 2. The handler has asked to run later, so the job is released with its attempt refunded.
 * 3. The handler has failed after its lease was lost, which counts as a crash under `crashesMax`.
 * 4. The handler has returned, so the job completes. A child does so only if no cancel has come first.
 * 5. The handler has failed, and `failure.ts` retries or fails the job. So does a result or error that the store refuses.
 */

import {
  ClosedError,
  DeadlineExceededError,
  isOwnRefusal,
  isRefusal,
  LeaseLostError,
  type Outcome,
  outcomeOf,
} from '../../../core/errors/errors.ts'
import { checkResponse } from '../../../core/errors/http-response.ts'
import { throwIfRefusal } from '../../../core/errors/inner-outcome.ts'
import { messageAttributes } from '../../../core/observability/tracing/conventions.ts'
import { childSpanOptions } from '../../../core/observability/tracing/propagation.ts'
import { isRefusedValue } from '../../../core/primitives/calls/batcher.ts'
import { withJitterMs } from '../../../core/runtime/backoff.ts'
import { createDeadline } from '../../../core/runtime/lifecycle/deadlines.ts'
import { parseMaybeAsync } from '../../../core/values/schema.ts'
import type { Claim, Failure, JobClient } from '../core/internal-types.ts'
import { toStorableError } from '../core/store/refusal.ts'
import type { StoredEnd } from '../core/values.ts'
import { recordSkippedJob } from '../core/worker/presence.ts'
import type { ConsumerConfig } from './consumer-config.ts'
import { AttemptContext, getRunLaterMs, readInput } from './context.ts'
import { toAttemptEvent } from './events.ts'
import { failExhaustedJob, storeFailure } from './failure.ts'
import { completeChild, StopListener } from './stop-request.ts'
import type { JobHandler } from './types.ts'

type HandlerOutcome =
  { readonly end: StoredEnd; readonly result: unknown } | { readonly laterMs: number } | Failure

/** A job that this process cannot decode is delayed by half of its age, in the hope that another process can. */
const skipDelayMs = { min: 1_000, max: 60_000, share: 0.5 } as const

/** @param failure takes the place of the handler's outcome. */
export async function runAttempt(
  config: ConsumerConfig,
  claim: Claim,
  failure?: Failure,
): Promise<void> {
  const { client, events } = config
  const { node, name } = client.options
  const { runtime, observer } = node
  const { job, attemptsMax = config.attemptsMax } = claim
  const startedAtMs = Math.round(runtime.clock.wallMs())
  const decoded = failure ?? readInput(config, claim)
  if ('skipReason' in decoded) return skipJob(client, claim, decoded)
  if (job.attempt > attemptsMax) return failExhaustedJob(config, claim)
  const context = new AttemptContext(client, claim, attemptsMax)
  client.internals.recorder.countStart(name, job)
  if (job.attempt === 1)
    observer.measure('jobWaitedMs', Math.max(0, startedAtMs - context.dueAtMs), { name })

  const notifyProbe = (phase: string): void =>
    runtime.probe.note('jobAttempt', { job: name, id: job.id, attempt: job.attempt, phase })
  // Each event gets a copy of the input, because a listener or the handler may change its own.
  const event = () => toAttemptEvent(config, claim, readInput(config, claim))
  let stop: StopListener | undefined
  const onClaimChange = (): void => {
    stop ??= new StopListener(client, claim, context, (error) =>
      events.emit('leaseLost', () => ({ ...event(), error })),
    )
    stop.onChange()
  }
  claim.onChange(onClaimChange)
  // The claim may have changed between the take and this attempt.
  if (claim.stopReason !== undefined || claim.journalLength > job.entries) onClaimChange()
  if ('input' in decoded) events.emit('started', event)
  notifyProbe('started')
  const outcome =
    'error' in decoded ? decoded : await runHandler(config, claim, context, decoded.input)
  notifyProbe('ran')
  AttemptContext.end(context)
  if (stop?.isRequested) await claim.end(client.values.encodeEnd(job.id, { status: 'cancelled' }))
  else if ('laterMs' in outcome)
    await claim.release(outcome.laterMs, { attempt: job.attempt - 1 }, true)
  // The release leaves no journal entry, so the next worker counts a crash.
  else if ('error' in outcome && isCrash(config, claim, outcome)) await claim.release(0)
  else {
    try {
      if ('end' in outcome) {
        if (claim.meta.parent === undefined) await claim.end(outcome.end)
        else if (!(await completeChild(client, claim, context, outcome.end))) return
        events.emit('completed', () => ({ ...event(), result: outcome.result }))
      } else if (!isReleased(claim)) await storeFailure(config, claim, outcome, startedAtMs)
    } catch (error) {
      if (!isRefusedValue(error)) throw error
      await storeFailure(config, claim, toRefusedFailure(outcome, error), startedAtMs)
    }
  }
  notifyProbe('stored')
}

/** The failure to store in place of an outcome that the store has refused. The work of a result is done, so that is not retried. */
function toRefusedFailure(outcome: { readonly end: StoredEnd } | Failure, cause: unknown): Failure {
  if ('end' in outcome)
    return { error: toStorableError('its result', cause), finalOutcome: 'unknown' }
  return { error: toStorableError('its error', cause), finalOutcome: outcome.finalOutcome }
}

/** A shutdown queues the release before it aborts the handler, so the handler's error is no failed attempt. */
const isReleased = (claim: Claim): boolean =>
  claim.hasLeaseEnded || claim.stopReason instanceof ClosedError

/** A handler that obeys its signal after a lost lease must cost no more than one whose process was killed. */
const isCrash = (
  { crashesMax }: ConsumerConfig,
  claim: Claim,
  { finalOutcome }: Failure,
): boolean =>
  crashesMax !== undefined &&
  finalOutcome === undefined &&
  claim.stopReason instanceof LeaseLostError

function runHandler(
  config: ConsumerConfig,
  claim: Claim,
  context: AttemptContext,
  input: unknown,
): Promise<HandlerOutcome> {
  const { timeoutMs = config.timeoutMs } = claim.meta
  const run = (handler: JobHandler<unknown, unknown>): Promise<HandlerOutcome> =>
    withTimeout(config, timeoutMs, context, callHandler(config, handler, claim, context, input))
  return typeof config.handler === 'function'
    ? run(config.handler)
    : config.handler.withHandler(context, timeoutMs, run)
}

/** Never rejects. */
function callHandler(
  config: ConsumerConfig,
  handler: JobHandler<unknown, unknown>,
  claim: Claim,
  context: AttemptContext,
  input: unknown,
): Promise<HandlerOutcome> {
  const { client } = config
  const { schema, resultSchema } = config.definition
  const { node, name } = client.options
  const { id, attempt, group } = context
  let finalOutcome: Outcome | undefined

  async function call(): Promise<HandlerOutcome> {
    try {
      // `finalOutcome` applies only to `invalid` errors, because an asynchronous schema can also fail transiently.
      finalOutcome = 'invalid'
      const parsed = schema ? parseMaybeAsync(schema, input, `input of ${client.subject}`) : input
      const payload = parsed instanceof Promise ? await parsed : parsed
      finalOutcome = undefined
      const returned = throwIfRefusal(checkResponse(await handler(payload, context)))
      if (getRunLaterMs(returned) !== undefined) throw returned
      // An invalid result is not retried: the work is done, and would return the same kind of result again.
      finalOutcome = 'unknown'
      const validated = resultSchema
        ? parseMaybeAsync(resultSchema, returned, `result of ${client.subject}`)
        : returned
      const result = validated instanceof Promise ? await validated : validated
      return { end: client.values.encodeEnd(id, { status: 'completed', result }), result }
    } catch (error) {
      const laterMs = getRunLaterMs(error)
      if (laterMs === undefined) throw error
      return { laterMs }
    }
  }

  const attributes = messageAttributes('process', name, id, { attempt, group })
  return node.observer
    .span(config.spanName, childSpanOptions(claim.meta, 'consumer', attributes), call)
    .catch((error: unknown) => {
      if (isRefusal(error))
        return { error, finalOutcome: isOwnRefusal(error) ? 'not-applied' : 'unknown' }
      return finalOutcome !== undefined && outcomeOf(error) === 'invalid'
        ? { error, finalOutcome }
        : { error }
    })
}

function withTimeout(
  { client, timeouts }: ConsumerConfig,
  timeoutMs: number | undefined,
  context: AttemptContext,
  call: Promise<HandlerOutcome>,
): Promise<HandlerOutcome> {
  if (timeoutMs === undefined) return call
  return new Promise((resolve) => {
    const deadline = createDeadline(
      client.options.node.runtime.clock.monotonicMs() + timeoutMs,
      () => {
        const error = new DeadlineExceededError(
          'unknown',
          `the attempt did not end within ${timeoutMs} ms`,
        )
        timeouts.remove(deadline)
        resolve({ error })
        AttemptContext.end(context, error)
      },
    )
    timeouts.add(deadline)
    void call.then((outcome) => {
      timeouts.remove(deadline)
      resolve(outcome)
    })
  })
}

async function skipJob(
  client: JobClient,
  claim: Claim,
  { skipReason: reason, version }: { skipReason: string; version?: number },
): Promise<void> {
  const { node, name } = client.options
  const { id, createdAtMs } = claim.job
  const ageMs = node.runtime.clock.wallMs() - createdAtMs
  const targetMs = Math.min(skipDelayMs.max, Math.max(skipDelayMs.min, ageMs * skipDelayMs.share))
  const retryMs = Math.round(withJitterMs(targetMs, 0.2, node.runtime.random, 'job-unreadable'))
  node.observer.event('jobUnreadable', { name, id, reason, retryMs })
  recordSkippedJob(client, id, version)
  await claim.releaseUnstarted(retryMs, true)
}
