/**
 * Validates and encodes stored names. A name must not contain NUL, because SQLite truncates text there and Postgres rejects
 * it.
 */
import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { requireText } from '../../core/options/arguments.ts'

/** @throws {InvalidArgumentError} blank, too long, half a surrogate pair, or a NUL character. */
export function requireName(subject: string, value: string, lengthMax: number): void {
  requireText(subject, value, lengthMax)
  requireNoNul(subject, value)
}

/** @throws {InvalidArgumentError} */
export function requireNoNul(subject: string, value: string): void {
  if (!value.includes('\0')) return
  throw new InvalidArgumentError(`${subject} has a NUL character; expected text without one`)
}

/** Joins a namespace and a name so that no other pair gives the same text. */
export function scopeOf(namespace: string, name: string): string {
  return `${namespace.length}:${namespace}:${name}`
}

/**
 * Escapes a name for brokers that allow few characters. Each other byte becomes `_` and two hexadecimal digits. This is a
 * stored format.
 */
export function escapeName(name: string): string {
  const escapeByte = (byte: number): string => `_${byte.toString(16).padStart(2, '0')}`
  return name.replace(/[^A-Za-z0-9-]+/g, (text) =>
    Array.from(new TextEncoder().encode(text), escapeByte).join(''),
  )
}
