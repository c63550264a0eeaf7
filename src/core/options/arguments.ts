/**
 * Argument validation. Every check throws an `InvalidArgumentError` that names the option, its value and what was expected,
 * also for values that the types forbid.
 */

import { InvalidArgumentError } from '../errors/errors.ts'
import { shorten } from '../errors/shorten.ts'
import type { HoldfastNode, Page, StopOptions } from '../ports/node.ts'
import type { Runtime } from '../runtime/runtime.ts'

/**
 * Checks that a feature's first argument is a node.
 * @throws {InvalidArgumentError}
 */
export function requireNode(node: Pick<HoldfastNode, 'observer'>): void {
  if (typeof node?.observer?.event === 'function') return
  throw invalidArgument('node', node, 'what holdfast() returns')
}

/**
 * Checks the first argument of a function that takes a runtime instead of a node.
 * @throws {InvalidArgumentError}
 */
export function requireRuntime(runtime: Pick<Runtime, 'clock'>): void {
  if (typeof runtime?.clock?.monotonicMs === 'function') return
  throw invalidArgument('runtime', runtime, 'what nodeRuntime() returns')
}

/**
 * Checks that the options are an object or absent, and that any `signal` is an AbortSignal.
 * @throws {InvalidArgumentError}
 */
export function requireOptions(subject: string, options: object | undefined): void {
  if (options === undefined) return
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    throw invalidArgument(subject, options, 'an object')
  }
  const { signal } = options as { readonly signal?: unknown }
  if (signal === undefined || signal instanceof AbortSignal) return
  throw invalidArgument('signal', signal, 'an AbortSignal')
}

/**
 * Like `requireOptions`, but the object must be present.
 * @param required the names of its required properties, for the message.
 * @throws {InvalidArgumentError}
 */
export function requireObject<Options extends object>(
  subject: string,
  options: Options,
  required?: readonly NoInfer<keyof Options & string>[],
): void {
  if (typeof options !== 'object' || options === null || Array.isArray(options)) {
    const expected = required ? `an object with { ${required.join(', ')} }` : 'an object'
    throw invalidArgument(subject, options, expected)
  }
  requireOptions(subject, options)
}

/** @throws {InvalidArgumentError} */
export function requireFunction(subject: string, value: unknown): void {
  if (typeof value !== 'function') throw invalidArgument(subject, value, 'a function')
}

/**
 * Checks a function whose return marks its work as done. It rejects generator functions, which return before their body has
 * run.
 * @throws {InvalidArgumentError}
 */
export function requireHandler(subject: string, value: unknown): void {
  requireFunction(subject, value)
  const kind = (value as { [Symbol.toStringTag]?: unknown })[Symbol.toStringTag]
  if (kind !== 'GeneratorFunction' && kind !== 'AsyncGeneratorFunction') return
  throw new InvalidArgumentError(
    `${subject} is a generator function, whose body would never run; expected a plain or async function`,
  )
}

/** @throws {InvalidArgumentError} */
export function requireBoolean(subject: string, value: unknown): void {
  if (typeof value !== 'boolean') throw invalidArgument(subject, value, 'true or false')
}

/** @throws {InvalidArgumentError} the value is not an array of 1 to `lengthMax` items. */
export function requireList(subject: string, value: unknown, lengthMax: number): void {
  const expected = `a list of 1 to ${lengthMax}`
  if (!Array.isArray(value)) throw invalidArgument(subject, value, expected)
  if (value.length < 1 || value.length > lengthMax) {
    throw invalidArgument(`length of the ${subject}`, value.length, expected)
  }
}

/**
 * Checks the pagination options `after` and `limit`.
 * @throws {InvalidArgumentError}
 */
export function requirePage(page: Page | undefined): void {
  requireOptions('options of the list', page)
  const { after, limit } = page ?? {}
  if (after !== undefined) requireText('after', after, 200)
  if (limit !== undefined) requireInteger('limit', limit, 1, 1_000)
}

/**
 * Validates the options of `stop`, and returns the grace period for work in flight.
 * @throws {InvalidArgumentError}
 */
export function drainMsOf(options: StopOptions | undefined): number {
  requireOptions('options of stop', options)
  const { drainMs = 10_000 } = options ?? {}
  requireInteger('drainMs', drainMs, 0, 86_400_000)
  return drainMs
}

/**
 * Checks for a safe integer from `min` to `max`.
 * @throws {InvalidArgumentError}
 */
export function requireInteger(subject: string, value: number, min: number, max: number): void {
  if (Number.isSafeInteger(value) && value >= min && value <= max) return
  throw invalidArgument(subject, value, `a whole number from ${min} to ${max}`, { min, max })
}

/**
 * Checks for a number from `min` to `max`, which may be `Infinity`.
 * @throws {InvalidArgumentError}
 */
export function requireNumber(subject: string, value: number, min: number, max: number): void {
  if (typeof value === 'number' && value >= min && value <= max) return
  throw invalidArgument(subject, value, `a number from ${min} to ${max}`, { min, max })
}

/**
 * Like `requireNumber`, for a number in the application's data, which the error does not quote.
 * @throws {InvalidArgumentError}
 */
export function requireDataNumber(subject: string, value: unknown, magnitudeMax: number): void {
  if (typeof value === 'number' && Math.abs(value) <= magnitudeMax) return
  throw new InvalidArgumentError(
    `${subject} is ${shownType(value)}; expected a number from ${-magnitudeMax} to ${magnitudeMax}`,
  )
}

/**
 * Checks for a bigint from `min` to 2^63 − 1.
 * @throws {InvalidArgumentError}
 */
export function requireBigint(subject: string, value: bigint, min: bigint): void {
  if (typeof value === 'bigint' && value >= min && value < 2n ** 63n) return
  throw invalidArgument(subject, value, `a bigint from ${min} to 2^63 - 1`)
}

/**
 * Checks that the value is one of `choices`.
 * @throws {InvalidArgumentError}
 */
export function requireOneOf(subject: string, value: unknown, choices: readonly string[]): void {
  if (typeof value === 'string' && choices.includes(value)) return
  const quoted = choices.map((choice) => JSON.stringify(choice))
  throw invalidArgument(subject, value, quoted.join(' or '))
}

/**
 * Checks for a well-formed, non-blank string of at most `lengthMax` characters.
 * @throws {InvalidArgumentError}
 */
export function requireText(subject: string, value: string, lengthMax: number): void {
  if (typeof value !== 'string') throw invalidArgument(subject, value, 'a string', { lengthMax })
  if (value.length > lengthMax || value.trim() === '') {
    const expected = `1 to ${lengthMax} characters, not only white space`
    throw invalidArgument(subject, value, expected, { length: value.length, lengthMax })
  }
  requireWellFormed(subject, value)
}

/**
 * Checks for a non-blank string, and shortens it for storage. A long reason must not prevent the action that it explains.
 * @throws {InvalidArgumentError}
 */
export function toStoredReason(reason: string, lengthMax: number = 500): string {
  const stored = typeof reason === 'string' ? shorten(reason, lengthMax) : reason
  requireText('reason', stored, lengthMax)
  return stored
}

/**
 * Checks for a string of 0 to `lengthMax` characters.
 * @throws {InvalidArgumentError}
 */
export function requireLength(subject: string, value: string, lengthMax: number): void {
  if (typeof value !== 'string') throw invalidArgument(subject, value, 'a string', { lengthMax })
  if (value.length <= lengthMax) return
  const sizes = { length: value.length, lengthMax }
  throw invalidArgument(subject, value, `at most ${lengthMax} characters`, sizes)
}

/**
 * Rejects lone surrogates, which do not survive a round trip through UTF-8.
 * @throws {InvalidArgumentError}
 */
export function requireWellFormed(subject: string, value: string): void {
  if (value.isWellFormed()) return
  throw new InvalidArgumentError(`${subject} has half a surrogate pair; expected valid Unicode`)
}

function invalidArgument(
  subject: string,
  value: unknown,
  expected: string,
  limits: Readonly<Record<string, number>> = {},
): InvalidArgumentError {
  const shown = shownValue(value)
  return new InvalidArgumentError(`${subject} is ${shown}; expected ${expected}`, {
    details: { subject, value: shown, ...limits },
  })
}

const shownLengthMax = 60

/** Names the type of the application's data, such as a payload, a result or a column, which no error may quote. */
export function shownType(value: unknown): string {
  const isData = typeof value === 'string' || typeof value === 'bigint' || Number.isFinite(value)
  return isData || typeof value === 'boolean' ? `a ${typeof value}` : shownValue(value)
}

/** Formats an option or a name briefly for an error message. It never throws, and its cost does not depend on the value's size. */
export function shownValue(value: unknown): string {
  switch (typeof value) {
    case 'string':
      return value.length <= shownLengthMax
        ? JSON.stringify(value)
        : `${value.length} characters long`
    case 'bigint':
      return value < 2n ** 128n && value > -(2n ** 128n) ? `${value}n` : 'a bigint over 128 bits'
    case 'object':
      if (value === null) return 'null'
      return Array.isArray(value) ? 'a list' : 'an object'
    case 'function':
    case 'symbol':
      return `a ${typeof value}`
    default:
      return String(value)
  }
}
