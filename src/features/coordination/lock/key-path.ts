/**
 * A stored key is the feature's name followed by the user's key. Slashes in the name are escaped, so that no two pairs
 * collide.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireText } from '../../../core/options/arguments.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

/** A string of 1 to 16_384 characters, or an integer. `7`, `7n` and `'7'` are the same key. */
export type LockKey = string | number | bigint

const keyLengthMax = 16_384
const plainLengthMax = 200
const digestKey = new Uint8Array(32)
const shortenedKey = /^.{160}#[0-9a-f]{40}$/s

export function escapedKeyPrefix(name: string): string {
  return `${name.replaceAll('%', '%25').replaceAll('/', '%2F')}/`
}

/** @throws {InvalidArgumentError} */
export function toKeyText(name: string, key: LockKey): string {
  if (typeof key === 'number' && !Number.isSafeInteger(key)) {
    throw new InvalidArgumentError(
      `key of "${name}" is ${key}; expected a string, a safe integer or a bigint`,
    )
  }
  const text = typeof key === 'number' || typeof key === 'bigint' ? String(key) : key
  requireText(`key of "${name}"`, text, keyLengthMax)
  return text
}

export const digestOf = ({ cryptography }: Runtime, text: string): string =>
  cryptography.hmac(digestKey, text).slice(0, 40)

/**
 * Shortens a long key to 201 characters, which no plain key has. It is a stored format. A shortened key stays as it is, so
 * that `evict` accepts what `list` returns.
 */
export function toStoredKey(runtime: Runtime, key: string): string {
  if (key.length <= plainLengthMax || shortenedKey.test(key)) return key
  return `${key.slice(0, 160).toWellFormed()}#${digestOf(runtime, key)}`
}
