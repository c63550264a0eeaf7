/**
 * The keys under which a cache stores entries and tag versions. A key that every engine accepts is stored as it is, and any
 * other as its digest. These are stored formats.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { requireLength } from '../../../core/options/arguments.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'

export const reservedPrefix = '\u001fholdfast:'
export const tagPrefix: string = `${reservedPrefix}tag:`
/** See `invalidation/spellings.ts`. A load reads such a tag first, so its deletion needs no log. */
export const spellingTagPrefix: string = `${tagPrefix}key:`
export const keyLengthMax = 16_384
const tagsMax = 100
const digestKey = new Uint8Array(32)

/** JSON keeps lone surrogates distinct, which UTF-8 does not. */
const digest = ({ cryptography }: Runtime, text: string): string =>
  cryptography.hmac(digestKey, JSON.stringify(text)).slice(0, 40)

/** A key of a cache. An integer stands for its decimal digits, so `42`, `42n` and `'42'` are one key. */
export type CacheKey = string | number | bigint

/**
 * Returns a key as `load` and `save` get it.
 * @param subject for messages: `key of the cache "products"`.
 * @throws {InvalidArgumentError}
 */
export function toKeyText(subject: string, key: CacheKey): string {
  if (typeof key === 'number' && !Number.isSafeInteger(key)) {
    throw new InvalidArgumentError(
      `${subject} is ${key}; expected a string, a safe integer or a bigint`,
    )
  }
  const text = typeof key === 'number' || typeof key === 'bigint' ? String(key) : key
  requireLength(subject, text, keyLengthMax)
  return text
}

export function toStoredKey(runtime: Runtime, key: string): string {
  const isPlain =
    key.length <= 512 &&
    key.trim() !== '' &&
    key.isWellFormed() &&
    !key.includes('\0') &&
    !key.startsWith(reservedPrefix)
  return isPlain ? key : `${reservedPrefix}key:${digest(runtime, key)}`
}

export const toNoticeKey = (runtime: Runtime, storedKey: string): string =>
  `${reservedPrefix}failed:${digest(runtime, storedKey)}`

export const toSpellingTagKey = (runtime: Runtime, foldedKey: string): string =>
  spellingTagPrefix + digest(runtime, foldedKey)

export function toTagKey(runtime: Runtime, name: string, tag: string): string {
  requireLength(`tag of the cache "${name}"`, tag, keyLengthMax)
  return tagPrefix + digest(runtime, tag)
}

/** Returns the distinct keys of `tags` and of those given `earlier`. @throws {InvalidArgumentError} */
export function toTagKeys(
  runtime: Runtime,
  name: string,
  tags: readonly string[],
  earlier: readonly string[] = [],
): readonly string[] {
  const refusal = () =>
    new InvalidArgumentError(
      `tags of the cache "${name}" are invalid; expected a list of strings, at most ${tagsMax} for an entry`,
    )
  if (!Array.isArray(tags)) throw refusal()
  const keys = new Set(earlier)
  for (const tag of tags) if (keys.add(toTagKey(runtime, name, tag)).size > tagsMax) throw refusal()
  return [...keys]
}
