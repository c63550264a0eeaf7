/**
 * Checks that several forms share. Each refusal names its field.
 */

import { errorMessage } from '../../../../core/errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../../../core/errors/errors.ts'
import { requireInteger } from '../../../../core/options/arguments.ts'
import { requireTags } from '../../../../core/options/tags.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { durationMaxMs, requireKey } from '../../../../features/jobs/core/options.ts'
import { encodeValue } from '../../../../features/jobs/core/values.ts'
import { fromPlainJson, toPlainJson } from '../values.ts'
import { parseExactJson } from './exact-json.ts'
import type { FormFields, FormRefusal, FormRequest, FormState, SubmitResult } from './types.ts'

export interface CheckedRequest extends FormRequest {
  /** Empty in a form that creates something. */
  readonly id: string
  readonly fields: FormFields
}

export interface Form {
  open(node: HoldfastNode, request: CheckedRequest): Promise<FormState>
  submit(node: HoldfastNode, request: CheckedRequest): Promise<SubmitResult>
}

export const formError = (message: string, field?: string, cause?: unknown): Error =>
  new InvalidArgumentError(message, { cause, details: { field } })

/** `undefined` for a failure that is not the request's fault. */
export function toRefusal(error: unknown): FormRefusal | undefined {
  if (!isHoldfastError(error) || error.outcome !== 'invalid') return undefined
  const { field } = error.details
  return { field: typeof field === 'string' ? field : undefined, message: error.message }
}

/** The checks are those of the code, whose messages name its options, its cron library and the patterns of its schemas. */
const formTerms: readonly (readonly [RegExp, string])[] = [
  [/^cron of the set is (".*") in the time zone "[^"]*"/, 'the expression $1 is not valid'],
  [/^cron of the set/, 'the expression'],
  [/^a schedule of the set/, 'the schedule'],
  [/CronPattern: invalid configuration format .* are required\./, 'it needs five to seven fields'],
  [/: CronPattern: .*(?=; expected)/, ''],
  [/(Invalid string: )?must match pattern \/.*/s, 'it has the wrong format'],
]

function inFormTerms(message: string): string {
  return formTerms.reduce((text, [pattern, term]) => text.replace(pattern, term), message)
}

/** Runs `check`, and attributes its validation errors to the field. */
export async function checkField<Result>(
  field: string,
  check: () => Result | Promise<Result>,
): Promise<Result> {
  try {
    return await check()
  } catch (error) {
    if (toRefusal(error) === undefined) throw error
    throw formError(inFormTerms(errorMessage(error)), field, error)
  }
}

/** A form takes durations in other units than milliseconds, so the message does not quote the number. */
export function requireDuration(subject: string, ms: number, minMs: number): void {
  if (Number.isInteger(ms) && ms >= minMs && ms <= durationMaxMs) return
  const daysMax = Math.floor(durationMaxMs / 86_400_000)
  throw formError(`${subject} must be from ${minMs / 1_000} seconds to ${daysMax} days`)
}

/** The year 9999. */
const timeMaxMs = 253_402_300_799_999
const checks: Readonly<Record<string, (value: never) => void>> = {
  id: (id) => requireKey('the id', id),
  version: (version) => requireInteger('the version', version, 1, 1_000_000),
  dueAtMs: (atMs) => requireInteger('the due time', atMs, 0, timeMaxMs),
  priority: (priority) => requireInteger('the priority', priority, 0, 1_000),
  group: (group) => requireKey('the group', group),
  tags: (tags) => requireTags('the tags', tags),
  attemptsMax: (count) => requireInteger('the number of attempts', count, 1, 1_000_000),
  timeoutMs: (ms) => requireDuration('the timeout', ms, 1),
}
const removable = ['priority', 'group', 'tags', 'attemptsMax', 'timeoutMs']

export async function checkFields(fields: FormFields): Promise<void> {
  for (const [field, check] of Object.entries(checks)) {
    const value = fields[field as keyof FormFields]
    if (value === undefined || (value === null && removable.includes(field))) continue
    await checkField(field, () => check(value as never))
  }
}

export function requireNewId({ id }: FormFields): string {
  if (id === undefined) throw formError('the id is missing; expected 1 to 200 characters', 'id')
  return id
}

export const formatInput = (input: unknown): string =>
  input === undefined ? '' : JSON.stringify(toPlainJson(input), null, 2)

/**
 * Parses the input field of a form. A value that JSON lacks is written as a tagged object, such as `{ "$date": "…" }` for a `Date`
 * (see `toPlainJson`), and is restored here.
 *
 * The application's own data can look the same. If `stored` is plain JSON and has a string that starts with `$`, nothing is
 * restored, so that an edit does not turn its `{ "$date": "…" }` into a `Date`. An input is plain JSON if its stored encoding
 * equals the text that `toPlainJson` gives.
 * @param stored the input that is edited, if any.
 */
export function parseInput(text: unknown = '', stored?: unknown): Promise<unknown> {
  return checkField('input', () => {
    if (typeof text !== 'string') throw formError('the input is not a string; expected JSON text')
    if (text.trim() === '') return undefined
    const json = parseJson(text)
    const plain = JSON.stringify(toPlainJson(stored))
    const hasDollarKeys = plain.includes('"$') && encodeValue('input', stored) === plain
    return stored !== undefined && hasDollarKeys ? json : fromPlainJson(json)
  })
}

function parseJson(text: string): unknown {
  try {
    return parseExactJson(text)
  } catch (cause) {
    if (cause instanceof RangeError) throw formError(cause.message, 'input', cause)
    throw formError(`the input is not valid JSON: ${errorMessage(cause)}`, 'input', cause)
  }
}

/** A digest of what a form has shown, to detect a concurrent change. It is not a signature, so the key is zero. */
export const hashRevision = ({ runtime }: HoldfastNode, parts: readonly unknown[]): string =>
  runtime.cryptography.hmac(new Uint8Array(32), JSON.stringify(parts))

export const conflictError = (subject: string): Error =>
  formError(
    `${subject} was changed while this form was open, so nothing was saved. Close the form and open it again.`,
  )
