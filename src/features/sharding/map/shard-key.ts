/**
 * Shard keys in canonical form. The type of the column decides it, so values that the database takes for equal go to
 * one shard: `7`, `'007'` and `7n` in an integer column, and both cases of a UUID.
 */
import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import { shownValue } from '../../../core/options/arguments.ts'

export type ShardKey = string | number | bigint | readonly (string | number | bigint)[]
/** `lowercase` is text in a collation that ignores case and accents, limited to characters that it tells apart. */
export type KeyKind = 'integer' | 'text' | 'lowercase' | 'uuid' | 'date'
/** One part for each column. Integers are bigints. */
export type CanonicalKey = readonly (string | bigint)[]

/** Stands between the parts of a stored key. */
export const keySeparator = '\t'
const lengthMax = 255
export const lowercaseCharacters = 'a-z0-9_.@:-'

const forms: Record<KeyKind, readonly [RegExp, expected: string]> = {
  integer: [/^-?\d{1,20}$/, 'a whole number'],
  // MariaDB ignores spaces at the end when it compares.
  text: [/^[^\0\t]+(?<! )$/, 'a non-empty string without tabs or a trailing space'],
  lowercase: [
    new RegExp(`^[${lowercaseCharacters}]+$`),
    'only a-z, 0-9 and - _ . @ : because the collation of its column ignores case; for other keys, give the key columns a binary collation, such as utf8mb4_bin, and restart',
  ],
  uuid: [/^[\da-f]{8}(-[\da-f]{4}){3}-[\da-f]{12}$/i, 'a UUID with hyphens'],
  date: [/^\d{4}-\d\d-\d\d$/, 'a day as YYYY-MM-DD'],
}

export const typeOfKind = (kind: KeyKind): Exclude<KeyKind, 'lowercase'> =>
  kind === 'lowercase' ? 'text' : kind

/** Whether only the collation can tell which stored key equals this one, as `'abc'` equals `'ÁBC'`. */
export const dependsOnCollation = (key: readonly unknown[], kinds: readonly KeyKind[]): boolean =>
  key.some(
    (part, at) =>
      kinds[at] === 'lowercase' && (typeof part !== 'string' || !forms.lowercase[0].test(part)),
  )

/** @throws {InvalidArgumentError} */
export function canonicalKey(
  key: unknown,
  kinds: readonly KeyKind[],
  subject = 'shard key',
): CanonicalKey {
  const parts: readonly unknown[] = Array.isArray(key) ? key : [key]
  if (parts.length !== kinds.length) {
    throw new InvalidArgumentError(`${subject} has ${parts.length} parts; expected ${kinds.length}`)
  }
  // Of the stored text, which has one separator fewer than parts.
  let length = -1
  return kinds.map((kind, index) => {
    const part = parts[index]
    const isPlain =
      typeof part === 'string' || typeof part === 'bigint' || Number.isSafeInteger(part)
    const text = isPlain ? String(part) : ''
    const [form, description] = forms[kind]
    length += text.length + 1
    if (length > lengthMax || !form.test(text) || !text.isWellFormed()) {
      const expected = length > lengthMax ? `at most ${lengthMax} characters` : description
      throw new InvalidArgumentError(`${subject} is ${shownValue(part)}; expected ${expected}`)
    }
    if (kind === 'integer') return BigInt(text)
    return kind === 'uuid' ? text.toLowerCase() : text
  })
}

export const keyText = (key: CanonicalKey): string => key.join(keySeparator)
