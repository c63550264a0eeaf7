/**
 * Parses JSON that an operator has typed. `JSON.parse` alone would silently round a 64-bit id.
 */
import { isUnsafeInteger, jsonTokens } from '../../../../core/runtime/text/exact-json.ts'

/** @throws {SyntaxError} it is not JSON. @throws {RangeError} an integer would change. */
export function parseExactJson(text: string): unknown {
  const value: unknown = JSON.parse(text)
  for (const token of jsonTokens(text)) {
    if (isUnsafeInteger(token) && isRounded(token))
      throw new RangeError(`${token} would be rounded to ${Number(token)}; put it in quotes`)
  }
  return value
}

/** A large number is accepted in the form in which the console prints it. */
function isRounded(digits: string): boolean {
  const number = Number(digits)
  return (
    String(number) !== digits && !(Number.isFinite(number) && BigInt(number) === BigInt(digits))
  )
}
