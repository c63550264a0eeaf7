/**
 * The stored format of an entry. Its key is `:` and the user's key, in which characters that an engine cannot store are
 * escaped. A long key is truncated and gets a digest. Its value is the JSON `[version, needsCodec, value, long key?, annotations?]`.
 */

import { SchemaMismatchError } from '../../../core/errors/errors.ts'
import { sha256Hex } from '../../../core/runtime/sha256.ts'
import { checkedEncoder } from '../../../core/values/checked-encoder.ts'
import { type EncodedValue, restoreValue } from '../../../core/values/serializer.ts'
import {
  type StoredValue,
  toEncoded,
  type VersionedOptions,
  versionedValues,
  type WriteVersionOptions,
} from '../../../core/values/versioned.ts'

const headLength = 440
/** U+0001 starts an escape, and U+10FFFF ends a range. */
// biome-ignore lint/suspicious/noControlCharactersInRegex: these are the characters to escape
const reserved = /[\0\x01\p{Surrogate}\u{10FFFF}]/gu

const escapeCharacter = (character: string): string =>
  `\x01${character.codePointAt(0)?.toString(16)};`
const escapeKey = (key: string): string => `:${key.replace(reserved, escapeCharacter)}`
const withoutHalfPair = (text: string): string => text.replace(/[\uD800-\uDBFF]$/, '')
const headOf = (escaped: string): string => withoutHalfPair(escaped.slice(0, headLength))

export const isTruncated = (storedKey: string): boolean => storedKey.length > headLength

export function toStoredKey(key: string): string {
  const escaped = escapeKey(key)
  return isTruncated(escaped) ? headOf(escaped) + sha256Hex(escaped) : escaped
}

/** The stored key must not be truncated. */
export const fromStoredKey = (storedKey: string): string =>
  storedKey
    .slice(1)
    // biome-ignore lint/suspicious/noControlCharactersInRegex: it starts an escape
    .replace(/\x01(\w+);/g, (_, hex) => String.fromCodePoint(Number.parseInt(hex, 16)))

/** The stored keys of a prefix. Unless `isExact`, the range also has others. */
export function rangeOf(prefix: string): { from: string; before: string; isExact: boolean } {
  const from = headOf(escapeKey(withoutHalfPair(prefix)))
  const isExact = from === escapeKey(prefix) && from.length < headLength
  return { from, before: `${from}\u{10FFFF}`, isExact }
}

type StoredEntry = [version: number, needsCodec: 0 | 1, value: unknown, key: string, types?: string]

export interface EntryFormat<Value> {
  /** Copies the value within the call. */
  encode(key: string, storedKey: string, value: unknown): string | Promise<string>
  decode(text: string): Value | Promise<Value>
  /** @param text the entry's, if there is one. */
  beginUpdate(key: string, storedKey: string, text: string | undefined): Promise<EntryUpdate<Value>>
  keyOf(storedKey: string, text: string): string
}

export interface EntryUpdate<Value> {
  readonly value: Value | undefined
  /** @returns the entry's next text, and its value as readers get it. */
  write(result: unknown): Promise<{ readonly text: string; readonly value: Value }>
}

export function createEntryFormat<Value>(
  subject: string,
  options: VersionedOptions<Value> & WriteVersionOptions<Value>,
): EntryFormat<Value> {
  const { schema, codec, version: currentVersion = 1, writeVersion = currentVersion } = options
  const values = versionedValues(subject, options)
  const encodeValue =
    writeVersion === currentVersion
      ? checkedEncoder(subject, options)
      : async (value: unknown) => toEncoded(await values.store(value as Value))

  function parse(text: string): StoredEntry {
    try {
      return JSON.parse(text)
    } catch (cause) {
      const message = `${subject} is not JSON; if it is encrypted, this process needs the option secrets`
      throw new SchemaMismatchError(message, { cause })
    }
  }

  function toText(key: string, storedKey: string, encoded: EncodedValue): string {
    const { text, types, needsCodec } = encoded
    const longKey = isTruncated(storedKey) ? JSON.stringify(key) : undefined
    let tail = longKey === undefined ? ']' : `,${longKey}]`
    if (types !== undefined) tail = `,${longKey ?? null},${JSON.stringify(types)}]`
    return `[${writeVersion},${needsCodec ? 1 : 0},${text}${tail}`
  }

  function encode(key: string, storedKey: string, value: unknown): string | Promise<string> {
    const encoded = encodeValue(value)
    if (encoded instanceof Promise) return encoded.then((later) => toText(key, storedKey, later))
    return toText(key, storedKey, encoded)
  }

  function toStored(text: string): StoredValue {
    const [version, needsCodec, value, , types] = parse(text)
    if (types !== undefined) return { version, value, types }
    return needsCodec === 1 ? { version, value, codec: true } : { version, value }
  }

  function decode(text: string): Value | Promise<Value> {
    const stored = toStored(text)
    const isPlain = stored.version === currentVersion && !(stored.codec || schema || codec)
    return isPlain
      ? (restoreValue(subject, stored.value, stored.types) as Value)
      : values.read(stored)
  }

  async function beginUpdate(
    key: string,
    storedKey: string,
    old: string | undefined,
  ): Promise<EntryUpdate<Value>> {
    // Without a schema nothing is converted, and this saves three copies of the value.
    if (schema === undefined) {
      return {
        value: old === undefined ? undefined : await decode(old),
        async write(result) {
          const text = await encode(key, storedKey, result)
          return { text, value: await decode(text) }
        },
      }
    }
    const pending = await values.beginUpdate(old === undefined ? [] : [toStored(old)])
    return {
      value: pending.value,
      async write(result) {
        const { stored, value } = await pending.write(result as Value)
        return { text: toText(key, storedKey, toEncoded(stored)), value }
      },
    }
  }

  return {
    encode,
    decode,
    beginUpdate,
    keyOf: (storedKey, text) =>
      isTruncated(storedKey) ? parse(text)[3] : fromStoredKey(storedKey),
  }
}
