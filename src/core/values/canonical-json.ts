/**
 * Canonical JSON: members sorted by name, so that two texts are equal exactly when the values are.
 */

import { InvalidArgumentError } from '../errors/errors.ts'
import { requireLength } from '../options/arguments.ts'
import { isStackOverflow, requireDepth, requireJsonDepth } from './nesting.ts'

/** @throws {InvalidArgumentError} not JSON, nested too deeply, or longer than `lengthMax` characters. */
export function canonicalJson(subject: string, value: unknown, lengthMax: number): string {
  const text = storedCanonicalJson(subject, value)
  requireLength(subject, text, lengthMax)
  requireJsonDepth(subject, value, text)
  return text
}

/** For a value that was accepted before, perhaps by a release with other limits. @throws {InvalidArgumentError} not JSON. */
export function storedCanonicalJson(subject: string, value: unknown): string {
  try {
    return JSON.stringify(value ?? null, sortKeys) ?? 'null'
  } catch (cause) {
    // A cycle overflows too, because `sortKeys` copies each object.
    if (isStackOverflow(cause)) requireDepth(subject, value)
    throw new InvalidArgumentError(`${subject} is not JSON`, { cause })
  }
}

function sortKeys(_key: string, value: unknown): unknown {
  if (typeof value !== 'object' || value === null || Array.isArray(value)) return value
  return Object.fromEntries(Object.entries(value).sort(([a], [b]) => (a < b ? -1 : 1)))
}
