/**
 * Describes any thrown value for logs, spans and stored records.
 *
 * JavaScript can throw anything: `null`, an object without a prototype, a proxy, an error whose getters throw or whose
 * cause is itself. No function here throws. Every result is bounded, free of credentials that `redact` recognises, and
 * valid in every store (no NUL, no unpaired surrogate).
 */

import { isHoldfastError, type Outcome } from './errors.ts'
import { withoutQuotedValues } from './foreign-values.ts'
import { redact } from './redact.ts'
import { shorten } from './shorten.ts'

/** A thrown value as JSON. */
export interface ErrorDescription {
  /** `TypeError`. Absent for a value that is not an error. */
  readonly name?: string
  readonly message: string
  /** `ECONNREFUSED`, `23505`, or a Holdfast error code. */
  readonly code?: string
  /** The frames of the stack trace, one on each line, without the message. */
  readonly stack?: string
  readonly cause?: ErrorDescription
  /** The first members of an `AggregateError`. */
  readonly errors?: readonly ErrorDescription[]
}

/** The fields with which an event reports a failure. */
export type ErrorFields = {
  /** One line, from `errorText`. */
  readonly error: string
  readonly errorCode?: string
  /** Set only for Holdfast's errors. It describes the call that threw, not the callback around it. */
  readonly errorOutcome?: Outcome
  /** From `errorReport`: the stack traces of the error and its causes. */
  readonly errorStack?: string
}

const messageLengthMax = 1_000
const textLengthMax = 1_000
const reportLengthMax = 4_000
const framesMax = 12
const causesMax = 8
const membersMax = 5
/** The limit for the whole tree of causes and members. */
const errorsMax = 16
const fieldsMax = 12
/** Any other field of a thrown object may hold the application's data. */
const shownFields = new Set(['name', 'message', 'code', 'status', 'statusCode'])

/** The key of the text that stands for a value which was described in another thread. */
export const describedAs: unique symbol = Symbol.for('holdfast.describedAs')

/** Describes a thrown value with its code, stack and chain of causes. Never throws. */
export function describeError(thrown: unknown): ErrorDescription {
  return describeTree(thrown, new Set(), 0)
}

/** The message alone, for a new error that has `thrown` as its `cause`. Never throws. */
export function errorMessage(thrown: unknown): string {
  const { message, name = '', errors = [], code } = describeError(thrown)
  return message || errors.map((member) => member.message).join('; ') || code || name
}

/** One line with the chain of causes: `TypeError: fetch failed; caused by: connect ECONNREFUSED`. Never throws. */
export function errorText(thrown: unknown): string {
  return formatErrorText(describeError(thrown))
}

/** Several lines, as an uncaught error prints: the stack traces of the error and of its causes. Never throws. */
export function errorReport(thrown: unknown): string {
  return formatErrorReport(describeError(thrown))
}

/** `observer.event('messageFailed', { id, ...errorFields(error) })`. Never throws. */
export function errorFields(thrown: unknown): ErrorFields {
  const description = describeError(thrown)
  const { code, stack, cause } = description
  const hasReport = stack !== undefined || cause !== undefined
  return {
    error: formatErrorText(description),
    ...(code !== undefined && { errorCode: code }),
    ...(isHoldfastError(thrown) && { errorOutcome: thrown.outcome }),
    ...(hasReport && { errorStack: formatErrorReport(description) }),
  }
}

function describeTree(thrown: unknown, seen: Set<unknown>, depth: number): ErrorDescription {
  if (!isObject(thrown)) return { message: sanitize(formatValue(thrown), messageLengthMax) }
  seen.add(thrown)
  const describeInner = (value: unknown): ErrorDescription[] => {
    const isAtLimit = depth >= causesMax || seen.size >= errorsMax
    if (value === undefined || seen.has(value) || isAtLimit) return []
    return [describeTree(value, seen, depth + 1)]
  }

  const name = readField(thrown, 'name')
  const stack = readField(thrown, 'stack')
  const code = readField(thrown, 'code')
  const inner = readField(thrown, 'cause')
  // Not `instanceof Error`: errors also come from other realms, such as Jest's.
  const isError = typeof stack === 'string' || tryGet(() => thrown instanceof Error) === true
  const text = isError ? messageOf(thrown, inner) : formatValue(thrown)
  const frames = typeof stack === 'string' ? parseFrames(stack) : ''
  // In a payload, a text named `cause` is data.
  const [cause] = isError || isObject(inner) ? describeInner(inner) : []
  const members = isError ? firstItems(readField(thrown, 'errors'), membersMax) : []
  const errors = members.flatMap(describeInner)
  const shownName = typeof name === 'string' ? sanitize(name, 100) : 'Error'
  const hasCode = typeof code === 'string' || typeof code === 'number'
  return {
    ...(isError && { name: shownName }),
    message: sanitize(text, messageLengthMax),
    ...(hasCode && { code: sanitize(String(code), 100) }),
    ...(frames !== '' && { stack: frames }),
    ...(cause && { cause }),
    ...(errors.length > 0 && { errors }),
  }
}

function parseFrames(stack: string): string {
  const frames = stack
    .slice(-16_000)
    .split('\n')
    .filter((line) => /^\s+at /.test(line))
  // What drained the microtask queue says nothing about the error, and differs between two runs of a simulation.
  const drain = frames.findIndex((line) => line.includes('node:internal/process/task_queues'))
  const relevant = frames.filter(
    (line, at) => drain < 1 || at < drain || line.includes(' at async '),
  )
  return sanitize(relevant.slice(0, framesMax).join('\n'), reportLengthMax)
}

/** `TypeError: message (code)`. The class of a Holdfast error already stands for its lower-case code. */
function formatHeading({ name, message, code }: ErrorDescription): string {
  let head = message
  if (name !== undefined) head = message === '' ? name : `${name}: ${message}`
  const isShown = code === undefined || head.includes(code) || /^[a-z-]+$/.test(code)
  return isShown ? head : `${head} (${code})`
}

/** `errorText` of an error that was stored as its description. */
export function formatErrorText(description: ErrorDescription): string {
  let text = formatLine(description)
  for (let cause = description.cause; cause !== undefined; cause = cause.cause) {
    // A wrapper often quotes the message of its cause.
    const isQuoted = cause.message !== '' && text.includes(cause.message)
    if (text === '') text = formatLine(cause)
    else if (!isQuoted) text += `; caused by: ${formatLine(cause)}`
  }
  return shorten(text, textLengthMax)
}

/** The heading, and the members of an `AggregateError` in brackets. */
function formatLine(error: ErrorDescription): string {
  if (error.errors === undefined) return formatHeading(error)
  return `${formatHeading(error)} [${error.errors.map(formatErrorText).join('; ')}]`
}

/** Drops stack frames before it shortens any message, so that a long stack cannot hide the root cause. */
export function formatErrorReport(description: ErrorDescription): string {
  const parts: { readonly head: string; readonly frames: readonly string[] }[] = []
  const add = (error: ErrorDescription, label: string): void => {
    parts.push({ head: label + formatHeading(error), frames: error.stack?.split('\n') ?? [] })
    for (const member of error.errors ?? []) add(member, 'Contains: ')
    if (error.cause !== undefined) add(error.cause, 'Caused by: ')
  }
  add(description, '')
  for (let frames = framesMax; ; frames -= 1) {
    const report = parts.flatMap((part) => [part.head, ...part.frames.slice(0, frames)]).join('\n')
    if (report.length <= reportLengthMax) return report
    if (frames === 0) {
      const share = Math.floor(reportLengthMax / parts.length) - 1
      return parts.map(({ head }) => shorten(head, share)).join('\n')
    }
  }
}

function messageOf(error: object, cause: unknown): string {
  const message =
    tryGet(() => schemaErrorMessage(error)) ?? formatValue(readField(error, 'message') ?? '')
  if (!isObject(cause)) return message
  // A wrapper often repeats the message of its cause.
  const shown = tryGet(() => schemaErrorMessage(cause))
  if (shown === undefined) return message
  const quoted = readField(cause, 'message')
  return typeof quoted === 'string' && quoted !== '' ? message.split(quoted).join(shown) : message
}

/** A primitive as it is. Of an object, its type, its keys and the values of `shownFields`. */
function formatValue(value: unknown): string {
  if (typeof value === 'function') return '[function]'
  if (!isObject(value)) return String(value)
  const described = readField(value, describedAs)
  if (typeof described === 'string') return described
  const type = tryGet(() => String(Object.getPrototypeOf(value).constructor.name)) ?? 'Object'
  const length = tryGet(() => (Array.isArray(value) ? Number(value.length) : undefined))
  if (length !== undefined) return `${type}(${length})`
  const fields = keysOf(value).map((key) => `${key}: ${formatField(value, key) ?? '…'}`)
  const text = fields.length === 0 ? '{}' : `{ ${fields.join(', ')} }`
  return type === 'Object' ? text : `${type} ${text}`
}

/** Includes the shown fields that are getters of a class, such as `status` of a `Response`. */
function keysOf(value: object): string[] {
  const isIndexed = tryGet(() => ArrayBuffer.isView(value) || value instanceof String)
  const own = tryGet(() => (isIndexed ? [] : Object.keys(value).slice(0, fieldsMax))) ?? []
  const shown = [...shownFields].filter((key) => formatField(value, key) !== undefined)
  return [...new Set([...own, ...shown])]
}

function formatField(holder: object, key: string): string | undefined {
  const value = shownFields.has(key) ? readField(holder, key) : undefined
  if (typeof value === 'number') return String(value)
  return typeof value === 'string' ? JSON.stringify(value.slice(0, 2_000)) : undefined
}

function firstItems(value: unknown, lengthMax: number): readonly unknown[] {
  return tryGet(() => (Array.isArray(value) ? [...value.slice(0, lengthMax)] : [])) ?? []
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function readField(value: object, key: string | symbol): unknown {
  return tryGet(() => Reflect.get(value, key))
}

/** Returns `undefined` if a getter or a proxy throws. */
function tryGet<Value>(get: () => Value): Value | undefined {
  try {
    return get()
  } catch {
    return undefined
  }
}

/** Redacts before it cuts: half a URL would no longer be recognised. */
function sanitize(text: string, lengthMax: number): string {
  const shown = redact(withoutQuotedValues(text.slice(0, lengthMax + 4_000)))
  return shorten(shown, lengthMax)
}

/** The thrown value if it is an error, and otherwise an error that has it as its cause. Never throws. */
export function asError(thrown: unknown): Error {
  const isError = tryGet(() => thrown instanceof Error) === true
  return isError ? (thrown as Error) : new Error(errorMessage(thrown), { cause: thrown })
}

type Issue = Readonly<Record<string, unknown>>

/** Those of zod, valibot, arktype and `@standard-schema/utils`. */
const errorNames = /^(\$?ZodError|ValiError|TraversalError|SchemaError)$/
const issuesMax = 10

/**
 * Describes the error that a schema library throws in the application's own code. Its message quotes the value, and so can
 * the message of each issue, so only the paths and the schema's rules are shown.
 * @returns `undefined` for any other error. @throws what a getter throws.
 */
function schemaErrorMessage(error: object): string | undefined {
  const { name, issues, arkErrors } = error as Issue
  if (typeof name !== 'string' || !errorNames.test(name)) return undefined
  const list: unknown = issues ?? Object(arkErrors).issues
  if (!Array.isArray(list)) return undefined
  return Array.from(list).slice(0, issuesMax).map(describeIssue).join('; ')
}

function describeIssue(issue: Issue): string {
  const steps: unknown[] = Array.isArray(issue.path) ? issue.path : []
  const path = Array.from(steps, (step) => String(Object(step).key ?? step)).join('.')
  return path === '' ? describeRule(issue) : `${path}: ${describeRule(issue)}`
}

function describeRule(issue: Issue): string {
  const { kind, type, code, expected } = issue
  // The application's code writes the expectation of a predicate, and has the value.
  const isArktypeRule = 'actual' in issue && !/predicate|union|intersection/.test(String(code))
  const isFromSchema = kind === 'schema' || code === 'invalid_type' || isArktypeRule
  if (isFromSchema && typeof expected === 'string') return `expected ${expected}`
  const rule = code ?? type
  return typeof rule === 'string' ? `fails the rule ${rule}` : 'is not valid'
}
