/**
 * JSON that users supply. `JSON.parse` rounds integers past 2^53, which makes two ids one, and accepts nesting that
 * overflows the stack of whatever walks the value next.
 */

import { InvalidArgumentError } from '../../errors/errors.ts'

export interface JsonOptions {
  /** What an integer past 2^53 becomes. `number` rounds it. @defaultValue `'bigint'` */
  readonly bigIntegers?: 'bigint' | 'string' | 'number' | undefined
  /** @defaultValue 512 */
  readonly depthMax?: number | undefined
}

export const jsonDepthMax = 512
/** `BigInt` takes more than linear time. */
const digitsMax = 1_000
const longNumber = /(?:^|[\s:,[-])\d{16}/
const quote = 34
const backslash = 92

/** The strings and numbers of valid JSON. A property's name includes its colon. */
const tokenPattern = /"[^"\\]*(?:\\.[^"\\]*)*"(?:\s*:)?|-?\d[\d.e+-]*/gi

/** @param text valid JSON. */
export const jsonTokens = (text: string): readonly string[] => text.match(tokenPattern) ?? []

export const isUnsafeInteger = (token: string): boolean =>
  /^-?[1-9]\d{15,}$/.test(token) && !Number.isSafeInteger(Number(token))

/** Whether the text may hold an integer past 2^53. One test of a block of lines saves the test of each. */
export const mayHaveBigInteger = (text: string): boolean => longNumber.test(text)

/** @throws {SyntaxError} as `JSON.parse` does. {InvalidArgumentError} it is nested too deeply, or a number is too long. */
export function parseJson(text: string, options: JsonOptions = {}): unknown {
  const { bigIntegers = 'bigint', depthMax = jsonDepthMax } = options
  if (text.length > depthMax) requireDepth(text, depthMax)
  if (bigIntegers === 'number' || !longNumber.test(text)) return JSON.parse(text)
  // Big integers pass through `JSON.parse` as strings behind a marker of NULs. A string holds NUL only as this escape, so a
  // run that is longer than any in the text starts no string of the user's.
  let run = 1
  for (const [match] of text.matchAll(/(?:\\u0000)+/g)) run = Math.max(run, match.length / 6 + 1)
  const quoted = withQuotedIntegers(text, bigIntegers === 'bigint' ? '\\u0000'.repeat(run) : '')
  let value: unknown
  try {
    value = JSON.parse(quoted)
  } catch {
    return JSON.parse(text) // throws with the positions of the original
  }
  return bigIntegers === 'bigint' && quoted !== text
    ? reviveBigIntegers(value, '\0'.repeat(run))
    : value
}

/**
 * For messages and log lines: an integer past 2^53 becomes the string of its digits, and nesting has no limit.
 * @param isFromJavaScript then one that a `number` reproduces was a `number`, and stays one.
 */
export function parseExactJson(text: string, isFromJavaScript = false): unknown {
  const value: unknown = JSON.parse(text)
  if (!mayHaveBigInteger(text)) return value
  const wasNumber = (token: string) => isFromJavaScript && String(Number(token)) === token
  return JSON.parse(withQuotedIntegers(text, '', wasNumber))
}

/** The position of the quote that closes the string which opens at `from`, or the length of the text. */
export function stringEnd(text: string, from: number): number {
  for (let at = text.indexOf('"', from + 1); at >= 0; at = text.indexOf('"', at + 1)) {
    let before = at - 1
    while (text.charCodeAt(before) === backslash) before -= 1
    if ((at - before) % 2 === 1) return at
  }
  return text.length
}

function requireDepth(text: string, depthMax: number): void {
  let depth = 0
  for (let at = 0; at < text.length; at++) {
    const code = text.charCodeAt(at)
    if (code === quote) at = stringEnd(text, at)
    else if (code === 93 || code === 125) depth -= 1
    else if (code === 91 || code === 123) depth += 1
    if (depth > depthMax) {
      throw new InvalidArgumentError(
        `the JSON is nested more than ${depthMax} levels deep; expected at most that many`,
      )
    }
  }
}

/** @param marker begins each such string, if it is to become a `bigint`. */
function withQuotedIntegers(
  text: string,
  marker: string,
  isKept?: (token: string) => boolean,
): string {
  const tokens = /"|-?\d[\d.eE+-]*(?:\s*:)?/g
  let result = ''
  let copied = 0
  for (let match = tokens.exec(text); match !== null; match = tokens.exec(text)) {
    const [token] = match
    if (token === '"') tokens.lastIndex = stringEnd(text, match.index) + 1
    if (!isUnsafeInteger(token) || isKept?.(token)) continue
    if (marker !== '' && token.length > digitsMax)
      throw new InvalidArgumentError(`a number has more than ${digitsMax} digits; expected fewer`)
    result += `${text.slice(copied, match.index)}"${marker}${token}"`
    copied = tokens.lastIndex
  }
  return result + text.slice(copied)
}

function reviveBigIntegers(value: unknown, marker: string): unknown {
  if (typeof value === 'string')
    return value.startsWith(marker) ? BigInt(value.slice(marker.length)) : value
  if (typeof value !== 'object' || value === null) return value
  const members = value as Record<string, unknown>
  for (const name of Object.keys(members)) members[name] = reviveBigIntegers(members[name], marker)
  return value
}
