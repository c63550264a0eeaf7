/**
 * A resilience policy: named rules around a call to something that may fail, shared by all who call it in this process.
 */

import { isApplicationError } from '../errors/application-errors.ts'
import { errorFields } from '../errors/describe-error.ts'
import { ClosedError, InvalidArgumentError, isRefusal } from '../errors/errors.ts'
import {
  adoptRefusal,
  escapedError,
  innerOutcomeOf,
  markCrossed,
  throwIfRefusal,
  withUnknownOutcome,
} from '../errors/inner-outcome.ts'
import type { Observer } from '../observability/observer.ts'
import {
  requireBoolean,
  requireFunction,
  requireInteger,
  requireNode,
  requireOptions,
  requireText,
  shownValue,
} from '../options/arguments.ts'
import { optionNames } from '../options/option-names.ts'
import { checkCallOptions } from '../options/signal-option.ts'
import type { HoldfastNode, Part, Waiting } from '../ports/node.ts'
import { trackCalls } from '../runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../runtime/lifecycle/lifecycle.ts'
import { isAdmission, mergeAdmissions } from './admission.ts'
import { isAborted, PolicyCaller, PolicyScope } from './attempt-scope.ts'
import {
  type Attempt,
  compose,
  type ExecuteOptions,
  type Repeats,
  type Rule,
  type RuleContext,
} from './executor.ts'
import { type ForeignPolicy, foreignExecutor } from './foreign-policy.ts'
import { offerPolicy } from './overrides/policy-overrides.ts'
import { discard, isFailedResponse, responseError } from './responses.ts'

const runNames = optionNames<RunOptions<unknown>>({
  signal: true,
  fallback: true,
  singleCall: true,
})

export interface Policy {
  /**
   * Runs the work under all rules. What it throws is passed on; after several attempts it is the last error, or
   * `outcome-unknown` if any of them may have happened.
   *
   * An error that escapes from a Holdfast call in `work` keeps its code and gets the outcome `unknown`, because `work` may
   * have done something before that call. A refusal, and an error that `work` constructs, keep their outcome.
   * A refusal that `work` returns is thrown.
   *
   * A returned `Response` with the status 421 or 5xx, except 501, is a failure for all rules. Without a `fallback` you still get it.
   */
  run<Result>(
    work: (attempt: Attempt) => Promise<Result>,
    options?: RunOptions<Result>,
  ): Promise<Result>
}

export interface RunOptions<Result> extends Waiting {
  /**
   * Supplies the result when the call fails, also with a response such as 503. It is not used after a refusal, an `invalid` error or your own abort. The
   * work may still have taken effect; check `outcomeOf(error)`.
   */
  readonly fallback?: (error: unknown) => Result | Promise<Result>
  /**
   * Declares that the work is one Holdfast call and nothing else, so that the outcome of that call is kept.
   * @defaultValue false
   */
  readonly singleCall?: boolean
}

export const callLimits: unique symbol = Symbol('callLimits')

/** How an upstream tells the rules the deadline of a call, and whether it is safe to repeat. */
export interface LimitedRunOptions<Result> extends RunOptions<Result> {
  readonly [callLimits]?: { readonly repeats: Repeats; remainingMs(): number }
}

/**
 * Defines a resilience policy: timeouts, retries, a circuit breaker and other rules around a call that may fail.
 *
 * All callers in this process share the state of the rules. A call that a rule rejects was not made.
 * @param rules 1 to 20 rules, outermost first. Policies of cockatiel are accepted too.
 *
 * @example
 * const bank = policy(node, 'bank', [
 *   timeout({ timeoutMs: 2_000 }),
 *   retry({ attemptsMax: 3, idempotent: true }),
 *   circuitBreaker({ failureShareMax: 0.5, openMs: 10_000 }),
 * ])
 * await bank.run(() => charge(order, order.id))
 */
export function policy(
  node: HoldfastNode,
  name: string,
  rules: readonly (Rule | ForeignPolicy)[],
): Policy {
  requireNode(node)
  requireText('name of the policy', name, 200)
  requireRules(name, rules)
  return node.part('policy', name, { rules }, () => policyPart(node, name, rules))
}

export function requireRules(name: string, rules: readonly (Rule | ForeignPolicy)[]): void {
  if (!Array.isArray(rules)) {
    throw new InvalidArgumentError(
      `rules of the policy "${name}" are ${shownValue(rules)}; expected a list: [timeout({ … }), retry({ … })]`,
    )
  }
  requireInteger(`number of rules of the policy "${name}"`, rules.length, 1, 20)
  for (const [index, rule] of rules.entries()) {
    if (typeof rule?.execute === 'function' || typeof rule?.executor === 'function') continue
    throw new InvalidArgumentError(
      `rule ${index + 1} of the policy "${name}" is ${shownValue(rule)}; expected one like timeout({ … })`,
    )
  }
}

const noOptions = {}

export function policyPart(
  node: HoldfastNode,
  name: string,
  rules: readonly (Rule | ForeignPolicy)[],
): Policy & Part {
  const { runtime } = node
  const observer = withPolicyName(node.observer, name)
  const policyScope = new PolicyScope()
  const subject = `the policy "${name}"`
  const running = trackCalls(node, subject)
  const contextOf = ({ rule }: Rule): RuleContext => ({
    runtime,
    observer,
    onRejected: () => observer.count('policyRejected', { rule }),
  })
  const executors = rules.map((rule) =>
    'execute' in rule ? foreignExecutor(rule) : rule.executor(contextOf(rule), rule.options),
  )
  // `increase()` does not see the first increment of a new series.
  for (const [index, rule] of rules.entries()) {
    if ('rule' in rule && isAdmission(executors[index]))
      observer.count('policyRejected', { rule: rule.rule }, 0)
  }
  const composed = compose(...mergeAdmissions(executors))
  let executor = composed
  const withdrawTarget = offerPolicy(node, {
    name,
    rules,
    executors,
    replace(replacement) {
      executor = replacement ?? composed
    },
  })
  const defaultCaller = new PolicyCaller(undefined, policyScope)
  const spanName = `policy ${name}`
  const withdraw = observer.snapshot(`policies/${name}`, () => ({
    name,
    inFlight: running.count,
    rules: rules.map((rule) => ('execute' in rule ? 'foreign' : rule.rule)),
  }))
  const runSubject = `run() of ${subject}`
  const lifecycle = createLifecycle(subject, {
    drain: running.drain,
    close(reason) {
      withdraw()
      withdrawTarget()
      policyScope.abort(reason)
    },
  })

  /** @throws the original error if a fallback must not hide it. */
  async function runFallback<Result>(
    error: unknown,
    fallback: (error: unknown) => Result | Promise<Result>,
    caller: ExecuteOptions,
  ): Promise<Result> {
    if (innerOutcomeOf(error) === 'invalid' || isRefusal(error) || isAborted(caller)) throw error
    observer.event('fallbackUsed', errorFields(error))
    try {
      return throwIfRefusal(await fallback(error))
    } catch (fallbackError) {
      // The first error says what became of the call; the second only that the fallback failed, perhaps halfway.
      observer.event('fallbackFailed', errorFields(fallbackError))
      throw isRefusal(fallbackError) ? error : withUnknownOutcome(error)
    }
  }

  /** If the fallback fails, the caller gets the response. */
  async function replaceFailedResponse<Result>(
    value: Result,
    fallback: (error: unknown) => Result | Promise<Result>,
    caller: ExecuteOptions,
  ): Promise<Result> {
    if (!isFailedResponse(value)) return value
    const error = responseError(value, runtime.clock.wallMs())
    const result = await runFallback(error, fallback, caller).catch(() => value)
    if (result !== value) discard(value)
    return result
  }

  function execute<Result>(
    work: (attempt: Attempt) => Promise<Result>,
    options: LimitedRunOptions<Result>,
  ): Promise<Result> {
    requireFunction(`work of the policy "${name}"`, work)
    requireOptions('options', options)
    checkCallOptions(node, runSubject, options, runNames)
    const { signal, fallback, singleCall = false } = options
    if (fallback !== undefined) requireFunction('fallback', fallback)
    requireBoolean('singleCall', singleCall)
    if (lifecycle.stopping.aborted) throw new ClosedError(`${subject} was stopped`)
    const wrapped = withErrorHandler(work, singleCall ? throwCrossed : throwEscaped)
    const limits = options[callLimits]
    const caller =
      signal === undefined && limits === undefined
        ? defaultCaller
        : Object.assign(new PolicyCaller(signal, policyScope), limits)
    const result = observer.span(spanName, noOptions, () => executor.execute(wrapped, caller))
    return fallback === undefined
      ? result
      : result.then(
          (value) => replaceFailedResponse(value, fallback, caller),
          (error) => runFallback(error, fallback, caller),
        )
  }

  return {
    ...lifecycle.running,
    run: (work, options = noOptions) => running.run(() => execute(work, options)),
  }
}

function withErrorHandler<Result>(
  work: (attempt: Attempt) => Promise<Result>,
  onError: (error: unknown) => never,
): (attempt: Attempt) => Promise<Result> {
  const onValue = (value: Result): Result =>
    isRefusal(value) ? onError(adoptRefusal(value)) : value
  return (attempt) => {
    try {
      return Promise.resolve(work(attempt)).then(onValue, onError)
    } catch (error) {
      return onError(error)
    }
  }
}

function throwCrossed(error: unknown): never {
  throw markCrossed(error)
}

/** The outcome of the error describes the whole function, and not one inner call. */
function throwEscaped(error: unknown): never {
  throw isApplicationError(error) ? error : escapedError(error)
}

/** Adds the policy's name to events and metrics. */
function withPolicyName(observer: Observer, policy: string): Observer {
  return {
    event: (name, fields) => observer.event(name, { policy, ...fields }),
    count: (name, labels, by) => observer.count(name, { policy, ...labels }, by),
    measure: (name, value, labels) => observer.measure(name, value, { policy, ...labels }),
    span: (name, options, work) => observer.span(name, options, work),
    snapshot: (section, read) => observer.snapshot(section, read),
    command: (name, options, run) => observer.command(name, options, run),
  }
}
