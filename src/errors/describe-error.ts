/**
 * Describes any thrown value for logs, spans and stored records.
 *
 * JavaScript can throw anything: `null`, an object without a prototype, a proxy, an error whose getters throw or whose
 * cause is itself. No function here throws. Every result is bounded, free of credentials that `redact` recognises, and
 * valid in every store (no NUL, no unpaired surrogate).
 */
import { isHoldfastError, type Outcome } from '../errors.ts'
import { isSecretName, redact } from './redact.ts'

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
const fieldDepthMax = 3

/** Describes a thrown value with its code, stack and chain of causes. Never throws. */
export function describeError(thrown: unknown): ErrorDescription {
  return described(thrown, new Set(), 0)
}

/** The message alone, for a new error that has `thrown` as its `cause`. Never throws. */
export function errorMessage(thrown: unknown): string {
  const { message, name = '', errors = [], code } = describeError(thrown)
  return message || errors.map((member) => member.message).join('; ') || code || name
}

/** One line with the chain of causes: `TypeError: fetch failed; caused by: connect ECONNREFUSED`. Never throws. */
export function errorText(thrown: unknown): string {
  return textOf(describeError(thrown))
}

/** Several lines, as an uncaught error prints: the stack traces of the error and of its causes. Never throws. */
export function errorReport(thrown: unknown): string {
  return reportOf(describeError(thrown))
}

/** `observer.event('messageFailed', { id, ...errorFields(error) })`. Never throws. */
export function errorFields(thrown: unknown): ErrorFields {
  const description = describeError(thrown)
  const { code, stack, cause } = description
  return {
    error: textOf(description),
    ...(code === undefined ? {} : { errorCode: code }),
    ...(isHoldfastError(thrown) ? { errorOutcome: thrown.outcome } : {}),
    ...(stack === undefined && cause === undefined ? {} : { errorStack: reportOf(description) }),
  }
}

function described(thrown: unknown, seen: Set<unknown>, depth: number): ErrorDescription {
  if (!isObject(thrown)) return { message: clean(shown(thrown, 0, true), messageLengthMax) }
  seen.add(thrown)
  const next = (value: unknown): ErrorDescription[] =>
    value === undefined || seen.has(value) || depth >= causesMax || seen.size >= errorsMax
      ? []
      : [described(value, seen, depth + 1)]

  const [name, message, stack, code] = ['name', 'message', 'stack', 'code'].map((key) =>
    read(thrown, key),
  )
  // Not `instanceof Error`: errors also come from other realms, such as Jest's.
  const isError = typeof stack === 'string' || attempt(() => thrown instanceof Error) === true
  const text = isError ? shown(message ?? '', 0, true) : shown(thrown, 0, false)
  const frames = typeof stack === 'string' ? framesOf(stack) : ''
  const [cause] = next(read(thrown, 'cause'))
  const errors = isError ? listOf(read(thrown, 'errors'), membersMax).flatMap(next) : []
  const hasCode = typeof code === 'string' || typeof code === 'number'
  return {
    ...(isError ? { name: typeof name === 'string' ? clean(name, 100) : 'Error' } : {}),
    message: clean(text, messageLengthMax),
    ...(hasCode ? { code: clean(String(code), 100) } : {}),
    ...(frames === '' ? {} : { stack: frames }),
    ...(cause === undefined ? {} : { cause }),
    ...(errors.length === 0 ? {} : { errors }),
  }
}

function framesOf(stack: string): string {
  const frames = stack
    .slice(-16_000)
    .split('\n')
    .filter((line) => /^\s+at /.test(line))
  // What drained the microtask queue says nothing about the error, and differs between two runs of a simulation.
  const drain = frames.findIndex((line) => line.includes('node:internal/process/task_queues'))
  const own = frames.filter((line, at) => drain < 1 || at < drain || line.includes(' at async '))
  return clean(own.slice(0, framesMax).join('\n'), reportLengthMax)
}

/** `TypeError: message (code)`. The class of a Holdfast error already stands for its lower-case code. */
function headOf({ name, message, code }: ErrorDescription): string {
  const head = name === undefined ? message : message === '' ? name : `${name}: ${message}`
  const isShown = code === undefined || head.includes(code) || /^[a-z-]+$/.test(code)
  return isShown ? head : `${head} (${code})`
}

/** `errorText` of an error that was stored as its description. */
export function textOf(description: ErrorDescription): string {
  let text = ''
  for (let one: ErrorDescription | undefined = description; one !== undefined; one = one.cause) {
    const members = one.errors === undefined ? '' : ` [${one.errors.map(textOf).join('; ')}]`
    if (text === '') text = headOf(one) + members
    // A wrapper often quotes the message of its cause.
    else if (one.message === '' || !text.includes(one.message)) {
      text += `; caused by: ${headOf(one)}${members}`
    }
  }
  return cut(text, textLengthMax)
}

/** Drops stack frames before it shortens any message, so that a long stack cannot hide the root cause. */
export function reportOf(description: ErrorDescription): string {
  const parts: { readonly head: string; readonly frames: readonly string[] }[] = []
  const add = (one: ErrorDescription, label: string): void => {
    parts.push({ head: label + headOf(one), frames: one.stack?.split('\n') ?? [] })
    for (const member of one.errors ?? []) add(member, 'Contains: ')
    if (one.cause !== undefined) add(one.cause, 'Caused by: ')
  }
  add(description, '')
  for (let frames = framesMax; ; frames -= 1) {
    const report = parts.flatMap((part) => [part.head, ...part.frames.slice(0, frames)]).join('\n')
    if (report.length <= reportLengthMax) return report
    if (frames === 0) {
      const share = Math.floor(reportLengthMax / parts.length) - 1
      return parts.map(({ head }) => cut(head, share)).join('\n')
    }
  }
}

/** Any value as short text. Fields that are named like a secret are hidden. */
function shown(value: unknown, depth: number, isBare: boolean): string {
  if (typeof value === 'string') return isBare ? value : JSON.stringify(value.slice(0, 2_000))
  if (typeof value === 'function') return '[function]'
  if (!isObject(value)) return String(value)
  if (depth >= fieldDepthMax) return '…'
  if (attempt(() => Array.isArray(value))) {
    const items = listOf(value, fieldsMax).map((item) => shown(item, depth + 1, false))
    return `[${items.join(', ')}]`
  }
  const keys = attempt(() => (ArrayBuffer.isView(value) ? [] : Object.keys(value))) ?? []
  const fields = keys.slice(0, fieldsMax).map((key) => {
    return `${key}: ${isSecretName(key) ? '***' : shown(read(value, key), depth + 1, false)}`
  })
  if (fields.length > 0) return `{ ${fields.join(', ')} }`
  const own = attempt(() => (ArrayBuffer.isView(value) ? '[bytes]' : String(value)))
  return own === undefined || own === '[object Object]' ? '{}' : own
}

function listOf(value: unknown, lengthMax: number): readonly unknown[] {
  return attempt(() => (Array.isArray(value) ? [...value.slice(0, lengthMax)] : [])) ?? []
}

function isObject(value: unknown): value is object {
  return typeof value === 'object' && value !== null
}

function read(value: object, key: string): unknown {
  return attempt(() => (value as Record<string, unknown>)[key])
}

/** Returns `undefined` if a getter or a proxy throws. */
function attempt<Value>(get: () => Value): Value | undefined {
  try {
    return get()
  } catch {
    return undefined
  }
}

/** Redacts before it cuts: half a URL would no longer be recognised. */
function clean(text: string, lengthMax: number): string {
  return cut(redact(text.slice(0, lengthMax + 4_000)).replaceAll('\0', ''), lengthMax)
}

function cut(text: string, lengthMax: number): string {
  return (text.length > lengthMax ? `${text.slice(0, lengthMax - 1)}…` : text).toWellFormed()
}

/** The thrown value if it is an error, and otherwise an error that has it as its cause. Never throws. */
export function asError(thrown: unknown): Error {
  const isError = attempt(() => thrown instanceof Error) === true
  return isError ? (thrown as Error) : new Error(errorMessage(thrown), { cause: thrown })
}
