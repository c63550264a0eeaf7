/**
 * The retry loop of an RPC: one attempt, or several if the policy, the budget, the deadline and
 * above all the outcome of the last one allow it. Each further attempt carries the same call id and
 * goes to another endpoint if there is one.
 *
 * Three failures prove that nothing has run, and so use neither an attempt nor the budget:
 *
 * - The endpoint cannot be reached: `runAttempt` fails over to another at once.
 * - The endpoint lacks the procedure, as during a deploy: `runAttempt` tries the others.
 * - No endpoint can be reached: `run` waits for one until `readyUntilMs`.
 */

import {
  CancelledError,
  DeadlineExceededError,
  type HoldfastError,
  isHoldfastError,
  isRefusal,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../../../core/errors/errors.ts'
import { innerOutcomeOf } from '../../../../core/errors/inner-outcome.ts'
import { retryAfterMsOf } from '../../../../core/errors/retry-after.ts'
import { mayRetry } from '../../../../core/resilience/retry-rule.ts'
import { anySignal, isTimeout } from '../../../../core/runtime/lifecycle/shared-signal.ts'
import { notifier } from '../../../../core/runtime/notifier.ts'
import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { type Choice, causes, type EndpointFilter } from '../../balancing/picker.ts'
import type { Endpoint } from '../../endpoint.ts'
import { noEndpoint } from '../../endpoint.ts'
import { hasTimedOut } from '../../http/response-result.ts'
import type { RequestParts } from '../request.ts'
import { EndpointUnreachableError, OverloadedError, UnimplementedError } from '../rpc-error.ts'
import type { StreamPlan } from '../streaming/client-streams.ts'
import type { Channels } from './channels.ts'
import type { RpcResponse } from './pending-call.ts'
import { combineAttemptErrors, type RetryPolicy } from './retry-policy.ts'

export interface CallPlan {
  readonly service: string
  readonly procedure: string
  readonly idempotent: boolean
  /** For balancers that keep equal keys together. */
  readonly key: string | undefined
  readonly prefers?: EndpointFilter | undefined
  /** Monotonic. */
  readonly deadlineMs: number
  /** Until then a missing endpoint or connection is waited for. Monotonic. */
  readonly readyUntilMs: number
  readonly signals: readonly AbortSignal[]
  readonly parts: RequestParts
  readonly streams: StreamPlan | undefined
  /** During a rollout: the release that answered, for failures that show only later. */
  readonly responder: { release: Choice['release'] }
}

export interface RetryLoop {
  run(plan: CallPlan): Promise<RpcResponse>
}

/** What the earlier attempts of a call have shown. */
interface AttemptHistory {
  /** The endpoints that have failed this call. Most calls fail nowhere, so there is no set to begin with. */
  ids: ReadonlySet<string> | undefined
  /** An attempt may have taken effect, in a server whose handler is idempotent or in one whose handler is not. */
  mayHaveRun?: 'idempotent' | 'at-most-once'
  /** Those of `ids` that do not serve the procedure as it is called, with the first such error. */
  lacking?: {
    readonly ids: Set<string>
    readonly error: HoldfastError
    readonly releases: Choice['release'][]
  }
}

/** The next endpoint of an attempt that could not connect to others. */
interface Failover {
  readonly choice: Choice
  readonly unreachable: readonly string[]
}

/** Bounds the work of one attempt when all endpoints are down. */
const unreachableMax = 8

export function retryLoop(
  runtime: Runtime,
  channels: Channels,
  retry: RetryPolicy | undefined,
): RetryLoop {
  const { clock, timers, random } = runtime

  /** It prefers an endpoint that the call has not tried. `undefined`: no other is left. */
  function failoverFrom(
    unreachable: readonly string[],
    plan: CallPlan,
    tried: AttemptHistory,
  ): Failover | undefined {
    if (unreachable.length >= unreachableMax) return undefined
    const useless = new Set([...unreachable, ...(tried.lacking?.ids ?? [])])
    for (const exclude of [tried.ids, useless]) {
      const choice = channels.pick(exclude, plan.key, tried.lacking?.ids, plan.prefers)
      if (choice !== undefined && !useless.has(choice.endpoint.id)) return { choice, unreachable }
      choice?.finish('cancelled', 0)
    }
    return undefined
  }

  function mayContinue(plan: CallPlan): boolean {
    if (retry === undefined || isAborted(plan) || plan.streams?.inputBegun) return false
    return clock.monotonicMs() < plan.deadlineMs
  }

  async function runAttempt(
    plan: CallPlan,
    attempt: number,
    tried: AttemptHistory,
    failover?: Failover,
  ): Promise<RpcResponse> {
    const choice =
      failover?.choice ?? channels.pick(tried.ids, plan.key, tried.lacking?.ids, plan.prefers)
    if (choice !== undefined && tried.lacking?.ids.has(choice.endpoint.id)) {
      choice.finish('cancelled', 0)
      // Endpoints that failed for another reason get another attempt before the call gives up.
      if (tried.ids?.size === tried.lacking.ids.size) throw tried.lacking.error
      tried.ids = new Set(tried.lacking.ids)
      return runAttempt(plan, attempt, tried)
    }
    if (choice === undefined) {
      throw new EndpointUnreachableError(noEndpoint(plan.service, channels.origin))
    }
    // Servers can disagree on whether a procedure is idempotent. One that says no must not get a possible repeat.
    if (tried.mayHaveRun !== undefined && isAtMostOnce(choice.endpoint, plan)) {
      choice.finish('cancelled', 0)
      tried.ids = new Set([...(tried.ids ?? []), choice.endpoint.id])
      const route = `${plan.service}/${plan.procedure}`
      throw new UnavailableError(`${route} is not idempotent in ${choice.endpoint.instance}`)
    }
    const startedMs = clock.monotonicMs()
    const parts = attempt === 1 ? plan.parts : { ...plan.parts, attempt }
    try {
      plan.responder.release = choice.release
      const channel = channels.channel(choice.endpoint)
      const response = await channel.request(parts, plan.deadlineMs, plan.signals, plan.streams)
      finishAnswered(choice, plan, clock.monotonicMs() - startedMs)
      return response
    } catch (error) {
      plan.responder.release = undefined
      const isLacking = error instanceof UnimplementedError && error.outcome !== 'unknown'
      const isError = !isLacking && !isRefusal(error)
      const tookMs = clock.monotonicMs() - startedMs
      if (!isAborted(plan)) finishFailed(choice, error, tookMs, isError)
      else if (hasTimedOut(tookMs, plan.deadlineMs - startedMs)) choice.finish('failed', tookMs)
      else finishAborted(choice, plan, tookMs)
      tried.ids = new Set([...(tried.ids ?? []), choice.endpoint.id])
      if (outcomeOf(error) === 'unknown')
        tried.mayHaveRun = isAtMostOnce(choice.endpoint, plan) ? 'at-most-once' : 'idempotent'
      if (error instanceof EndpointUnreachableError && mayContinue(plan)) {
        const unreachable = [...(failover?.unreachable ?? []), choice.endpoint.id]
        const next = failoverFrom(unreachable, plan, tried)
        if (next !== undefined) return runAttempt(plan, attempt, tried, next)
      }
      if (!isLacking) throw error
      // A procedure that only the canary has is no fault of the present release.
      if (choice.release?.isCanary) choice.release.blame()
      tried.lacking ??= { ids: new Set(), error, releases: [] }
      tried.lacking.ids.add(choice.endpoint.id)
      tried.lacking.releases.push(choice.release)
      // Nothing ran, so this is no attempt.
      if (mayContinue(plan)) return runAttempt(plan, attempt, tried)
      throw error
    }
  }

  /**
   * Waits until the list changes, or for a short random time.
   * @returns an error if the call cannot continue.
   */
  async function waitForReady(
    plan: CallPlan,
    error: HoldfastError,
  ): Promise<HoldfastError | undefined> {
    const leftMs = plan.readyUntilMs - clock.monotonicMs()
    const shortMs = Math.max(
      cappedRetryAfterMs(error),
      20 + 80 * random.fraction('rpc-wait-for-ready'),
    )
    const changed = notifier(timers)
    const unsubscribe = channels.subscribe(changed.notify)
    const signal = anySignal(plan.signals)
    await changed.wait({ timeoutMs: Math.min(leftMs, shortMs), signal })
    unsubscribe()
    if (isAborted(plan)) return cancelledError(plan)
    if (clock.monotonicMs() < plan.deadlineMs) return undefined
    return new DeadlineExceededError('not-applied', error.message, { cause: error })
  }

  /**
   * Waits for the backoff if a retry is allowed.
   * @returns whether it is.
   */
  async function waitForRetry(
    plan: CallPlan,
    error: HoldfastError,
    attempt: number,
    policy: RetryPolicy,
  ): Promise<boolean> {
    if (attempt >= policy.attemptsMax || !mayRetry(error, plan.idempotent)) return false
    if (plan.streams?.inputBegun) return false
    const pauseMs = Math.max(policy.backoff(attempt), cappedRetryAfterMs(error))
    // An attempt that cannot end in time is not begun, nor a pause before one.
    // An overloaded server asks for the length of its queue, in which the attempt may have to wait.
    const neededMs = error instanceof OverloadedError ? 2 * pauseMs : pauseMs
    if (clock.monotonicMs() + neededMs >= plan.deadlineMs || isAborted(plan)) return false
    if (!policy.budget.tryTake()) return false
    const signal = plan.signals.length === 0 ? undefined : anySignal(plan.signals)
    await sleep(timers, pauseMs, { signal }).catch(() => {})
    return !isAborted(plan)
  }

  return {
    async run(plan) {
      if (isAborted(plan)) throw cancelledError(plan)
      retry?.budget.requested()
      const errors: HoldfastError[] = []
      const tried: AttemptHistory = { ids: undefined }
      for (let attempt = 1; ; attempt++) {
        try {
          return await runAttempt(plan, attempt, tried)
        } catch (cause) {
          const error = asHoldfastError(cause)
          const waits = error instanceof EndpointUnreachableError
          if (waits && clock.monotonicMs() < plan.readyUntilMs) {
            const ended = await waitForReady(plan, error)
            attempt -= 1
            if (ended === undefined) continue
            throw combineAttemptErrors([...errors, ended])
          }
          errors.push(error)
          // No endpoint has the procedure, so the error counts against every release after all.
          if (error === tried.lacking?.error)
            for (const release of tried.lacking.releases) release?.blame()
          const mayRepeat = retry !== undefined && tried.mayHaveRun !== 'at-most-once'
          if (mayRepeat && (await waitForRetry(plan, error, attempt, retry))) continue
          throw combineAttemptErrors(errors)
        }
      }
    },
  }
}

function isAtMostOnce({ server }: Endpoint, { procedure }: CallPlan): boolean {
  return server?.atMostOnce.includes(procedure) === true
}

function cappedRetryAfterMs(error: HoldfastError): number {
  return Math.min(retryAfterMsOf(error), 60_000)
}

function isAborted({ signals }: CallPlan): boolean {
  return signals.some((signal) => signal.aborted)
}

function cancelledError({ signals }: CallPlan): CancelledError {
  const cause: unknown = signals.find((signal) => signal.aborted)?.reason
  return new CancelledError('the caller aborted before the request was sent', { cause })
}

function asHoldfastError(error: unknown): HoldfastError {
  return isHoldfastError(error)
    ? error
    : new OutcomeUnknownError('the call failed', { cause: error })
}

/** A stream is judged by its end. Its deadline may have passed because it is endless, or its reader slow. */
function finishAnswered(choice: Choice, { streams }: CallPlan, tookMs: number): void {
  if (streams?.outputEnd === undefined) {
    choice.finish('succeeded', tookMs)
    return
  }
  choice.release?.count?.(tookMs)
  void streams.outputEnd.then((error) => {
    const isFault = isHoldfastError(error) && error.code !== 'deadline-exceeded'
    choice.finish(isFault ? toCallResult(error) : 'succeeded', tookMs)
  })
}

/** An endpoint that sheds load works. It gets fewer calls, but its ejection would take capacity away when it is needed most. */
function finishFailed(choice: Choice, error: unknown, tookMs: number, isError: boolean): void {
  if (error instanceof OverloadedError) choice.finish('succeeded', tookMs, true, causes.overloaded)
  else choice.finish(toCallResult(error), tookMs, isError)
}

/** What a failure says about the endpoint. A refusal by the application says that it works. */
function toCallResult(error: unknown): Parameters<Choice['finish']>[0] {
  if (!isHoldfastError(error)) return 'failed'
  if (error.code === 'refused' || innerOutcomeOf(error) === 'invalid') return 'succeeded'
  return error.code === 'limit-exceeded' || error.code === 'closed' ? 'cancelled' : 'failed'
}

function finishAborted(choice: Choice, plan: CallPlan, tookMs: number): void {
  if (!plan.signals.some(isTimeout)) choice.release?.cancelled?.()
  choice.finish('cancelled', plan.signals.some(isTimeout) ? tookMs : 0)
}
