/**
 * Checks the arguments of flow calls, and turns them into the plans that a worker follows.
 */

import { InvalidArgumentError } from '../../../../core/errors/errors.ts'
import {
  requireBoolean,
  requireFunction,
  requireHandler,
  requireInteger,
  requireOneOf,
  requireOptions,
  requireText,
  shownValue,
} from '../../../../core/options/arguments.ts'
import { requireCompensationName } from '../../../../core/options/compensation-name.ts'
import {
  checkOptionNames,
  type OptionNames,
  optionNames,
} from '../../../../core/options/option-names.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Database } from '../../../../core/ports/transaction.ts'
import type { Backoff } from '../../../../core/runtime/backoff.ts'
import { getTarget } from '../../core/targets.ts'
import { decodeValue, encodeAccepted } from '../../core/values.ts'
import type { SectionTerms } from '../exclusive/sections.ts'
import type {
  ChildOptions,
  ExclusiveOptions,
  FlowCallOptions,
  SignalWaitOptions,
  WaitForAnyOptions,
  WorkflowStepOptions,
  WorkflowTransactionOptions,
} from '../flow-types.ts'
import type { CallPlan } from './call.ts'
import type { History } from './history.ts'

export const nameLengthMax = 150
/** The most calls and recorded values that a run may make without `continueAsNew`. */
export const callsMax = 100_000
/** With `defaultBackoff`, these attempts of a step or compensation take from 10 to 21 minutes. */
export const defaultAttemptsMax = 30
export const defaultBackoff: Backoff = { baseMs: 100, capMs: 60_000, jitter: 'equal' }
const centuryMs = 3_153_600_000_000

const stepOptionNames = {
  signal: true,
  compensate: true,
  pivot: true,
  attemptsMax: true,
  backoff: true,
  timeoutMs: true,
} as const
const stepAliases = { retries: 'attemptsMax', attempts: 'attemptsMax', retry: 'backoff' } as const
export const stepNames: OptionNames = optionNames<WorkflowStepOptions<unknown>>(
  stepOptionNames,
  stepAliases,
)
export const transactionNames: OptionNames = optionNames<WorkflowTransactionOptions<unknown>>(
  { ...stepOptionNames, isolation: true },
  stepAliases,
)
const backoffNames = optionNames<Backoff>({ baseMs: true, capMs: true, jitter: true })
export const sleepNames: OptionNames = optionNames<FlowCallOptions>({ signal: true })
export const waitNames: OptionNames = optionNames<SignalWaitOptions>({
  signal: true,
  timeoutMs: true,
})
export const anyNames: OptionNames = optionNames<WaitForAnyOptions<string, string>>({
  signal: true,
  timeoutMs: true,
  signals: true,
  requests: true,
})
const childNames = optionNames<ChildOptions<unknown>>({
  signal: true,
  compensate: true,
  detached: true,
  priority: true,
  group: true,
  delayMs: true,
  tags: true,
})

const exclusiveNames = optionNames<ExclusiveOptions>(
  { permits: true, waitMs: true, signal: true },
  { timeoutMs: 'waitMs' },
)

export function checkCallOptions(
  node: HoldfastNode,
  subject: string,
  options: FlowCallOptions | undefined,
  names: OptionNames,
): AbortSignal | undefined {
  if (options === undefined) return undefined
  requireOptions(`options of ${subject}`, options)
  checkOptionNames(node, subject, options, names)
  return checkAbortSignal(`signal of ${subject}`, options.signal)
}

export function checkAbortSignal(subject: string, signal?: AbortSignal): AbortSignal | undefined {
  if (signal == null || typeof signal.addEventListener === 'function') return signal ?? undefined
  throw new InvalidArgumentError(`${subject} is ${shownValue(signal)}; expected an AbortSignal`)
}

export function planStep(
  node: HoldfastNode,
  subject: string,
  options: WorkflowStepOptions<unknown> | undefined,
  names: OptionNames,
): CallPlan {
  if (options === undefined) return {}
  const signal = checkCallOptions(node, subject, options, names)
  const { compensate, pivot = false, attemptsMax, timeoutMs } = options
  if (compensate !== undefined) requireHandler(`compensate of ${subject}`, compensate)
  requireBoolean(`pivot of ${subject}`, pivot)
  if (!pivot) requireCompensationName(subject, options, names)
  if (pivot && compensate !== undefined) {
    throw new InvalidArgumentError(
      `${subject} is a pivot, which is never undone; remove its compensate`,
    )
  }
  if (attemptsMax !== undefined) requireInteger(`attemptsMax of ${subject}`, attemptsMax, 1, 1_000)
  if (timeoutMs !== undefined) requireInteger(`timeoutMs of ${subject}`, timeoutMs, 1, centuryMs)
  const backoff = resolveBackoff(node, `backoff of ${subject}`, options.backoff)
  return { signal, compensate, isPivot: pivot, attemptsMax, timeoutMs, backoff }
}

function resolveBackoff(node: HoldfastNode, subject: string, options?: Partial<Backoff>): Backoff {
  if (options === undefined) return defaultBackoff
  requireOptions(subject, options)
  checkOptionNames(node, subject, options, backoffNames)
  if (options.capMs !== undefined)
    requireInteger(`capMs in ${subject}`, options.capMs, 1, 86_400_000)
  const { baseMs = Math.min(defaultBackoff.baseMs, options.capMs ?? Number.POSITIVE_INFINITY) } =
    options
  const { capMs = Math.max(baseMs, defaultBackoff.capMs), jitter = 'equal' } = options
  requireInteger(`baseMs in ${subject}`, baseMs, 1, 3_600_000)
  requireInteger(`capMs in ${subject}`, capMs, baseMs, 86_400_000)
  requireOneOf(`jitter in ${subject}`, jitter, ['full', 'equal', 'decorrelated', 'none'])
  return { baseMs, capMs, jitter }
}

export function planChild(
  node: HoldfastNode,
  subject: string,
  child: unknown,
  input: string,
  childOptions: ChildOptions<unknown> | undefined,
): CallPlan {
  const target = getTarget(subject, child)
  if (target.client.options.node !== node) {
    throw new InvalidArgumentError(`${subject} is defined on another node than its parent`)
  }
  const signal = checkCallOptions(node, subject, childOptions, childNames)
  const { compensate, detached = false, priority, group, delayMs, tags } = childOptions ?? {}
  requireBoolean(`detached of ${subject}`, detached)
  if (compensate !== undefined) requireFunction(`compensate of ${subject}`, compensate)
  if (!detached) requireCompensationName(subject, childOptions, childNames)
  if (detached && compensate !== undefined) {
    throw new InvalidArgumentError(
      `${subject} is detached, so it goes on when its parent fails; remove its compensate`,
    )
  }
  const options = {
    ...(priority === undefined ? {} : { priority }),
    ...(group === undefined ? {} : { group }),
    ...(delayMs === undefined ? {} : { delayMs }),
    ...(tags === undefined ? {} : { tags }),
  }
  return { signal, compensate, child: { target, input, options, isDetached: detached } }
}

export function checkExclusive(
  node: HoldfastNode,
  key: string,
  work: unknown,
  options: ExclusiveOptions | undefined,
): SectionTerms {
  requireText('key of flow.exclusive()', key, nameLengthMax)
  const subject = `exclusive "${key}"`
  requireHandler(`work of ${subject}`, work)
  checkCallOptions(node, subject, options, exclusiveNames)
  const { permits = 1, waitMs } = options ?? {}
  requireInteger(`permits of ${subject}`, permits, 1, 1_000)
  if (waitMs === undefined) return { key, permits, waitMs }
  return { key, permits, waitMs: checkDuration(`waitMs of ${subject}`, waitMs) }
}

export function requireDatabase(subject: string, database: Database<unknown>): void {
  if (typeof database?.session === 'function') return
  throw new InvalidArgumentError(
    `database of ${subject} is ${shownValue(database)}; expected postgres(pool), mariadb(pool), sqlite(connection) or ormDatabase(orm)`,
  )
}

/** A negative duration counts as 0, because a deadline minus `flow.now()` can be negative. */
export function checkDuration(subject: string, value: number): number {
  if (typeof value === 'number' && value <= centuryMs) return Math.max(0, value)
  throw new InvalidArgumentError(
    `${subject} is ${shownValue(value)}; expected a number of milliseconds up to ${centuryMs}`,
  )
}

export function planWait(
  node: HoldfastNode,
  subject: string,
  inboxes: readonly string[],
  options: SignalWaitOptions | undefined,
  names: OptionNames = waitNames,
): CallPlan {
  const signal = checkCallOptions(node, subject, options, names)
  const timeoutMs = options?.timeoutMs
  if (timeoutMs === undefined) return { signal, inboxes }
  return { signal, inboxes, durationMs: checkDuration(`timeoutMs of ${subject}`, timeoutMs) }
}

/** For `signals` and `requests` of `waitForAny`. */
export function checkMessageNames(
  subject: string,
  names: readonly string[] = [],
): readonly string[] {
  if (!Array.isArray(names))
    throw new InvalidArgumentError(`${subject} is ${shownValue(names)}; expected an array of names`)
  for (const name of names) requireText(`a name in ${subject}`, name, nameLengthMax)
  return names
}

/**
 * Plans a step that sends a signal with the step's id as its idempotency key. The receiver's schema validates the payload when
 * the step runs.
 */
export function planSignal(
  subject: string,
  workflow: unknown,
  id: string,
  signal: string,
  payload: unknown,
  history: Pick<History, 'currentChildId'>,
): CallPlan {
  const target = getTarget(`receiver of ${subject}`, workflow)
  const { receiver } = target
  if (receiver === undefined) {
    throw new InvalidArgumentError(
      `receiver of ${subject} is ${target.client.subject}; expected a workflow`,
    )
  }
  receiver.requireAddress(id, signal)
  const copy = decodeValue(encodeAccepted(`payload of ${subject}`, payload))
  const work: CallPlan['work'] = (step) =>
    receiver.signal(history.currentChildId(id), signal, copy, { id: step.id })
  return { work, isSignal: true, attemptsMax: 1_000 }
}
