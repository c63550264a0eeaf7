/**
 * Nondeterminism errors: the ways in which a workflow function can differ from a run's history, and the reason with which each
 * parks the run.
 */
import { errorText } from '../../../../core/errors/describe-error.ts'
import type { JobError } from '../../core/types.ts'
import { toJobError } from '../../core/values.ts'
import { parseCallKey } from './entries.ts'

export interface Difference {
  /** The records that `skip` acts on. */
  readonly keys: readonly string[]
  readonly expected: string
  readonly got: string
  readonly reason: string
  readonly error?: JobError
  readonly replacesOnRetry?: true
}

/** The most keys that a `parked` entry lists. */
export const keysMax = 1_000

const remedy =
  'roll the deploy back, guard the change with flow.patched(), or move it to a new version'
const nouns: Readonly<Record<string, string>> = {
  signal: 'wait for signal',
  request: 'wait for request',
  any: 'waitForAny',
  begin: 'begin of child',
}
const methods = new Set(['now', 'random', 'uuid', 'onCancel'])

/** `step "charge" #2` */
export function describeCall(key: string): string {
  const { kind, name, number } = parseCallKey(key)
  const call = methods.has(kind)
    ? `flow.${kind}(${name && `"${name}"`})`
    : `${nouns[kind] ?? kind} "${name}"`
  return number === 1 ? call : `${call} #${number}`
}

/** The function does not make these stored calls. */
export function unreachedCalls(keys: readonly string[], got: string, error?: JobError): Difference {
  const expected = describeCall(keys[0] as string)
  const reason = `the workflow function differs from the history: expected ${expected}, but got ${got}; ${remedy}. skip() goes on without the stored calls that it does not reach`
  return { keys: keys.slice(0, keysMax), expected, got, reason, ...(error && { error }) }
}

/** A call matches the record of another call. */
export function mismatchedCall(key: string, expected: string, got: string): Difference {
  const reason = `the workflow function differs from the history: expected ${expected}, but got ${got}; ${remedy}`
  return { keys: [key], expected, got, reason }
}

export function lateCall(key: string, after: string, wasSkipped: boolean): Difference {
  const call = describeCall(key)
  const difference = mismatchedCall(key, `${call} before ${after}`, `${call} after it`)
  if (!wasSkipped) return difference
  // It may be the stored call or a new one, so neither reusing the result nor executing it is safe.
  return {
    ...difference,
    keys: [],
    reason: `${difference.reason}. If this is a new call, give it another name`,
  }
}

export function addedValue(key: string): Difference {
  const got = describeCall(key)
  const difference = mismatchedCall(key, 'no further call of that name at this point', got)
  return { ...difference, keys: [], reason: `${difference.reason}, or give the new call a name` }
}

/** A `TypeError` or `ReferenceError` of the function itself, or the misuse of a flow call. */
export function programmingError(thrown: unknown): Difference {
  const got = errorText(thrown)
  const reason = `the workflow function has a bug, so nothing is undone: ${got}; fix it, or roll the deploy back`
  return { keys: [], expected: 'no programming error', got, reason, error: toJobError(thrown) }
}

/** Compares names, because a test runner can run the function in another realm. */
export function isProgrammingError(error: unknown): boolean {
  try {
    const { name } = error as Error
    return name === 'TypeError' || name === 'ReferenceError'
  } catch {
    return false // it is `undefined`, or a proxy that throws
  }
}

export function unfitInput(thrown: unknown): Difference {
  const got = errorText(thrown)
  const reason = `flow.continueAsNew() cannot use its input: ${got}; roll the deploy back, correct the input, or pass { parse: true } for a raw input and { parse: false } for a parsed one`
  const expected = 'an input that matches the schema'
  return { keys: [], expected, got, reason, error: toJobError(thrown) }
}

/** The callback may have handled the message or only converted it, so it can be neither given to another wait nor left at that. */
export function droppedMessage(key: string): Difference {
  const got = `${describeCall(key)} has lost a race, and its callback has made a value of a message that nothing takes`
  const reason = `${got}; abort the wait after the race to leave the message to a later one, or use flow.waitForAny(). skip() goes on if the callback has handled it`
  return { keys: [key], expected: 'a use of the message', got, reason }
}

export function ignoredRejection(thrown: unknown): Difference {
  const got = errorText(thrown)
  const reason = `the workflow function has ended without awaiting a promise that was rejected: ${got}; await it, or catch its error`
  return { keys: [], expected: 'no unhandled rejection', got, reason, error: toJobError(thrown) }
}

export const foreignAwait: Difference = {
  keys: [],
  expected: 'a flow call',
  got: 'an await of something else',
  reason:
    'the workflow function awaits something that is not a flow call, or its AbortSignal was aborted from outside; move that work into flow.step(), and use flow.sleep() for timers',
}
