/**
 * The one limit of nesting for values that we encode, fingerprint, copy or compare. It is checked where a value enters, and
 * never where a stored value is read, because releases up to 0.6 stored deeper ones.
 */
import { InvalidArgumentError, isHoldfastError } from '../errors/errors.ts'

/** `[]` has one level. On Node's default stack, the recursive functions that we use overflow at 1,250 to 4,250 levels. */
export const depthMax = 1_000

/** Each level takes two brackets. */
const deepLengthMin = 2 * depthMax
/** Most values end above this level, and are walked without remembering their objects. */
const ordinaryDepthMax = 32
const quote = 34
const backslash = 92
const openBracket = 91
const closeBracket = 93
const openBrace = 123
const closeBrace = 125

export function nestingError(subject: string): InvalidArgumentError {
  return new InvalidArgumentError(
    `${subject} is nested more than ${depthMax} levels deep, and was not accepted; flatten it, or pass it as a string`,
    { details: { depthMax } },
  )
}

export const isNestingError = (error: unknown): boolean =>
  isHoldfastError(error) && error.details?.depthMax === depthMax

/** Not `instanceof`: errors also come from other realms, such as Jest's. */
export function isStackOverflow(error: unknown): boolean {
  try {
    const { name, message } = Object(error)
    return name === 'RangeError' && /call stack/.test(message)
  } catch {
    return false // a getter that throws, or a revoked proxy
  }
}

/** For a value that is not JSON, or whose text is not at hand. A cycle is not too deep. @throws {InvalidArgumentError} */
export function requireDepth(subject: string, value: unknown): void {
  if (isTooDeep(value)) throw nestingError(subject)
}

/**
 * @param encoded what a codec has made of the value. If it is short, the value is not walked.
 * @throws {InvalidArgumentError}
 */
export function requireEncodedDepth(
  subject: string,
  value: unknown,
  encoded: string | Uint8Array,
): void {
  if (encoded.length > depthMax) requireDepth(subject, value)
}

/**
 * @param text the value as JSON. It is scanned only if neither its length nor a quick walk of the value decides.
 * @param envelopeDepth the levels that one of our formats puts around the user's value.
 * @throws {InvalidArgumentError}
 */
export function requireJsonDepth(
  subject: string,
  value: unknown,
  text: string,
  envelopeDepth: number = 0,
): void {
  if (text.length <= deepLengthMin || !hasManyBrackets(text)) return
  if (!isObject(value) || isShallow(value, ordinaryDepthMax)) return
  if (textExceeds(text, depthMax + envelopeDepth)) throw nestingError(subject)
}

/** `JSON.stringify` within the limit. @throws {InvalidArgumentError} too deep. Other errors pass unchanged. */
export function stringifyJson(
  subject: string,
  value: unknown,
  replacer?: (key: string, member: unknown) => unknown,
): string | undefined {
  let text: string | undefined
  try {
    text = JSON.stringify(value, replacer)
  } catch (error) {
    throw isStackOverflow(error) ? nestingError(subject) : error
  }
  if (text !== undefined) requireJsonDepth(subject, value, text)
  return text
}

export function isTooDeep(value: unknown): boolean {
  try {
    if (!isObject(value) || isShallow(value, ordinaryDepthMax)) return false
    return valueExceeds(value, depthMax, new Set())
  } catch {
    return false // a getter has thrown, which the encoder reports
  }
}

const isObject = (value: unknown): value is object => typeof value === 'object' && value !== null

/** It allocates nothing, and gives `false` where it cannot see the members. */
function isShallow(value: object, levels: number): boolean {
  if (levels === 0) return false
  if (Array.isArray(value)) {
    for (const member of value) if (isObject(member) && !isShallow(member, levels - 1)) return false
    return true
  }
  if (value.constructor !== Object) return value instanceof Date || ArrayBuffer.isView(value)
  for (const key in value) {
    const member = (value as Record<string, unknown>)[key]
    if (isObject(member) ? !isShallow(member, levels - 1) : key === 'toJSON') return false
  }
  return true
}

function valueExceeds(value: unknown, levels: number, seen: Set<object>): boolean {
  if (!isObject(value) || seen.has(value)) return false
  if (levels === 0) return true
  seen.add(value)
  for (const member of membersOf(value)) {
    if (valueExceeds(member, levels - 1, seen)) return true
  }
  return false
}

function membersOf(value: object): readonly unknown[] {
  if (Array.isArray(value)) return value
  if (value instanceof Map) return [...value.keys(), ...value.values()]
  if (value instanceof Set) return [...value]
  return ArrayBuffer.isView(value) ? [] : Object.values(value)
}

/** `indexOf` is many times as fast as a loop over the characters. */
function hasManyBrackets(text: string): boolean {
  let count = 0
  for (const bracket of ['[', '{']) {
    for (let at = text.indexOf(bracket); at >= 0; at = text.indexOf(bracket, at + 1)) {
      count += 1
      if (count > depthMax) return true
    }
  }
  return false
}

function textExceeds(text: string, levels: number): boolean {
  let depth = 0
  let isInString = false
  for (let at = 0; at < text.length && depth <= levels; at += 1) {
    const code = text.charCodeAt(at)
    if (code === quote) isInString = !isInString
    else if (code === backslash) at += 1
    else if (isInString) continue
    else if (code === openBracket || code === openBrace) depth += 1
    else if (code === closeBracket || code === closeBrace) depth -= 1
  }
  return depth > levels
}
