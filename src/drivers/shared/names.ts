/**
 * Names that are stored: SQLite ends a text at a NUL character, and Postgres refuses it, so a name with one
 * cannot come back as it was. It is refused before anything is sent.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { requireText } from '../../ports/arguments.ts'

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

/** One text for a namespace and a name in it, which no other two give. */
export function scopeOf(namespace: string, name: string): string {
  return `${namespace.length}:${namespace}:${name}`
}

/** For brokers that take few characters in a name: each other byte becomes `_` and two digits. This is a format. */
export function escapedName(name: string): string {
  const escaped = (byte: number): string => `_${byte.toString(16).padStart(2, '0')}`
  return name.replace(/[^A-Za-z0-9-]+/g, (text) =>
    Array.from(new TextEncoder().encode(text), escaped).join(''),
  )
}
