/**
 * Errors of handlers in a simulation. A node catches them and retries, so no check would see them. All are listed in the
 * report. A failed assertion fails the run, and so does a handler that keeps failing without faults and never succeeds,
 * or that gives up any message or job with a programming error.
 *
 * Events tell the failures of each handler, and counters tell its successes. A failure counts against a handler only before the
 * first fault or after healing. The first suspicious one adds a final check, which waits for the retries and then decides.
 */
import { levelOf } from '../core/observability/event-catalogue.ts'
import type { Fields, Observer } from '../core/observability/observer.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { sleep } from '../core/runtime/sleep.ts'
import type { RunState } from './simulator/run-state.ts'

interface HandlerState {
  hasSucceeded: boolean
  /** The ids on which the handler failed while no fault could be the cause. */
  readonly failedIds: Set<unknown>
  /** The ids that will be retried. */
  readonly retriedIds: Set<unknown>
  /** The ids that will be retried after a programming error. A later success is not observed. */
  readonly suspectIds: Set<unknown>
  /** The programming error that made a message or job fail permanently. */
  fatalError?: string
  /** A job or workflow: its failure is a stored result, so there is no poison message to allow for. */
  isJob?: boolean
  error: string
}

/** After the final checks, the retries of a handler that has not yet succeeded get this long. */
const retriesMs = 300_000
const pollMs = 1_000
const errorsMax = 10

const assertionPattern = /^(AssertionError|JestAssertionError)\b/
const bugPattern = /^(TypeError(?!: fetch failed)|ReferenceError|RangeError)\b/

/** Events of callbacks that have thrown, and the field with the callback's name. */
const callbackEvents: Readonly<Record<string, string>> = {
  messageFailed: 'queue',
  jobAttemptFailed: 'name',
  jobGivenUp: 'name',
  workflowStepFailed: 'workflow',
  workflowCompensationFailed: 'workflow',
  workflowEnded: 'workflow',
  scheduledRunFailed: 'name',
  leaderFailed: 'name',
  projectionBlocked: 'projection',
  projectionKeyParked: 'projection',
  listenerFailed: 'event',
}

/**
 * Whether the handler caused the error. An error that the queue assigns to a message, such as a timeout, has a code but
 * neither an outcome nor a stack.
 */
function isOwnError({ errorOutcome, errorCode, errorStack }: Fields): boolean {
  if (errorOutcome !== undefined) return errorOutcome === 'invalid'
  return errorStack !== undefined || errorCode === undefined || errorCode === 'schema-mismatch'
}

/** A refusal is a result. A job that has failed without an `ending` has used up its attempts in crashes. */
function isResult(event: string, { error, errorCode, ending }: Fields): boolean {
  if (event === 'workflowEnded') return typeof error === 'string' && /^Refusal\b/.test(error)
  if (event === 'jobGivenUp') return ending !== 'failed'
  return errorCode === 'refused'
}

function forget({ failedIds, retriedIds }: HandlerState, ids: readonly unknown[]): void {
  for (const id of ids) for (const set of [failedIds, retriedIds]) set.delete(id)
}

function isBroken({ hasSucceeded, failedIds, error, isJob }: HandlerState): boolean {
  // One failed message is allowed, because the scenario may be testing a poison message.
  const allowed = isJob || bugPattern.test(error) ? 0 : 1
  return !hasSucceeded && failedIds.size > allowed
}

const isSerious = (event: string, fields: Fields): boolean => levelOf(event, fields) === 'error'

/** @returns the observer for a node whose handlers with these names are meant to fail. */
export function watchHandlers(
  runState: RunState,
): (mayFail: readonly string[]) => Partial<Observer> {
  const handlers = new Map<string, HandlerState>()
  /** A schedule reports the end of a run also after its failure. */
  const failedRuns = new Set<string>()
  let hasCheck = false

  function getHandler(name: string): HandlerState {
    const existing = handlers.get(name)
    if (existing !== undefined) return existing
    const handler = {
      hasSucceeded: false,
      failedIds: new Set(),
      retriedIds: new Set(),
      suspectIds: new Set(),
      error: '',
    }
    handlers.set(name, handler)
    return handler
  }

  const findBroken = () => [...handlers].filter(([, handler]) => isBroken(handler))

  async function verify({ timers }: Runtime): Promise<void> {
    const isRetrying = () =>
      findBroken().some(([, { retriedIds }]) => retriedIds.size > 0) ||
      [...handlers.values()].some(({ suspectIds }) => suspectIds.size > 0)
    for (let waitedMs = 0; waitedMs < retriesMs && isRetrying(); waitedMs += pollMs)
      await sleep(timers, pollMs)
    const neverSucceeded = new Map(findBroken())
    for (const [name, { error, fatalError }] of handlers) {
      const advice = `if that is intended, pass { mayFail: ['${name}'] } for its node`
      if (neverSucceeded.has(name))
        runState.fail(`handler of ${name}`, `it never succeeded: ${error}\n${advice}`)
      else if (fatalError !== undefined)
        runState.fail(
          `handler of ${name}`,
          `it failed for some of its inputs: ${fatalError}\n${advice}`,
        )
    }
  }

  function onFailure(name: string, error: string, { id, next }: Fields): void {
    const handler = getHandler(name)
    if (next === 'retry') handler.retriedIds.add(id)
    else handler.retriedIds.delete(id)
    const mayBeFromFault = !runState.healed && runState.core.progress.hasFaulted()
    if (mayBeFromFault) return
    handler.failedIds.add(id)
    handler.error = error
    const isBug = bugPattern.test(error)
    if (isBug && next === 'retry') handler.suspectIds.add(id)
    else handler.suspectIds.delete(id)
    if (isBug && next !== 'retry') handler.fatalError = error
    const isSuspicious = isBug || !handler.hasSucceeded
    if (hasCheck || !isSuspicious) return
    hasCheck = true
    runState.lastChecks.push({ name: 'handlers', machine: 'verify: handlers', verify })
  }

  /** A workflow may catch the error of a step, so a step counts only while it is retried. */
  function onJobFailure(event: string, name: string, error: string, fields: Fields): void {
    const handler = getHandler(name)
    const isRetried = fields.retryMs !== undefined
    handler.isJob = true
    if (event === 'workflowStepFailed' && !isRetried) forget(handler, [fields.id])
    else onFailure(name, error, { id: fields.id, next: isRetried ? 'retry' : 'end' })
  }

  function onEvent(event: string, fields: Fields, mayFail: readonly string[]): void {
    if (event === 'scheduledRunEnded') {
      const hadFailed = failedRuns.delete(String(fields.name))
      if (!hadFailed) getHandler(String(fields.name)).hasSucceeded = true
    }
    const { error } = fields
    if (typeof error !== 'string') return
    const field = callbackEvents[event]
    const name = String(fields[field ?? 'name'] ?? event)
    if (event === 'scheduledRunFailed') failedRuns.add(name)
    if (mayFail.includes(name)) return
    if (assertionPattern.test(error)) runState.fail(`handler of ${name}`, error)
    const isCallback = field !== undefined
    const isBug = bugPattern.test(error)
    const isJobEvent = isCallback && /^(job|workflow)/.test(event)
    if (isResult(event, fields)) {
      if (isJobEvent) forget(getHandler(name), [fields.id])
      return
    }
    // After a fault, any retryable error of Holdfast may be its consequence.
    const isExcused = runState.core.progress.hasFaulted() && !isOwnError(fields)
    const isRelevant = isCallback || isBug || isSerious(event, fields)
    if (isExcused || !isRelevant) return
    if (runState.errors.size < errorsMax)
      runState.errors.add(`${event} ${name}: ${error.split('\n', 1)[0]}`)
    if (isJobEvent) onJobFailure(event, name, error, fields)
    else if (event === 'messageFailed' || event === 'scheduledRunFailed')
      onFailure(name, error, fields)
    else if (isCallback && isBug) runState.fail(`handler of ${name}`, error)
  }

  return (mayFail) => ({
    event: (event, fields = {}) => onEvent(event, fields, mayFail),
    count(counter, labels = {}) {
      const isHandled = counter === 'queueHandled' || counter === 'topicHandled'
      if (isHandled) getHandler(String(labels.queue ?? labels.group)).hasSucceeded = true
      const isEnd = counter === 'jobsEnded' || counter === 'workflowsEnded'
      if (isEnd && labels.status === 'completed')
        getHandler(String(labels.name)).hasSucceeded = true
      const isStep = counter === 'workflowStepsRun' || counter === 'workflowCompensationsRun'
      if (isStep && labels.ending === 'completed') {
        // The counter has no id, so any of the retried steps may be the one that has succeeded.
        const handler = getHandler(String(labels.name))
        forget(handler, [...handler.retriedIds])
      }
    },
  })
}
