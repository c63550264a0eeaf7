/**
 * The stored format of an entry. Its key is `:` and the user's key, in which characters that an engine cannot store are
 * escaped. A long key is truncated and gets a digest. Its value is the JSON `[version, needsCodec, value, long key?]`.
 */
import { sha256 } from '@noble/hashes/sha2.js'
import { bytesToHex, utf8ToBytes } from '@noble/hashes/utils.js'
import { SchemaMismatchError } from '../../errors.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import { checkedEncoder, type EncodedValue } from '../../ports/values/checked-encoder.ts'
import {
  type VersionedOptions,
  versionedValues,
  type WriteVersionOptions,
} from '../../ports/versioned.ts'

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
  return isTruncated(escaped) ? headOf(escaped) + bytesToHex(sha256(utf8ToBytes(escaped))) : escaped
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

export interface EntryFormat<Value> {
  /** Copies the value within the call. */
  encode(key: string, storedKey: string, value: unknown): string | Promise<string>
  decode(text: string): Value | Promise<Value>
  keyOf(storedKey: string, text: string): string
}

export function createEntryFormat<Value>(
  node: HoldfastNode,
  subject: string,
  options: VersionedOptions<Value> & WriteVersionOptions<Value>,
): EntryFormat<Value> {
  const { schema, codec, version: currentVersion = 1, writeVersion = currentVersion } = options
  const values = versionedValues(node, subject, options)
  const encodeValue =
    writeVersion === currentVersion ? checkedEncoder(node, subject, options) : encodeOlder

  async function encodeOlder(value: unknown): Promise<EncodedValue> {
    const stored = await values.store(value as Value)
    return { text: JSON.stringify(stored.value), needsCodec: stored.codec === true }
  }

  function parse(text: string): [version: number, needsCodec: 0 | 1, value: unknown, key: string] {
    try {
      return JSON.parse(text)
    } catch (cause) {
      const message = `${subject} is not JSON; if it is encrypted, this process needs the option secrets`
      throw new SchemaMismatchError(message, { cause })
    }
  }

  return {
    encode(key, storedKey, value) {
      const tail = isTruncated(storedKey) ? `,${JSON.stringify(key)}]` : ']'
      const toText = ({ text, needsCodec }: EncodedValue): string =>
        `[${writeVersion},${needsCodec ? 1 : 0},${text}${tail}`
      const encoded = encodeValue(value)
      return encoded instanceof Promise ? encoded.then(toText) : toText(encoded)
    },
    decode(text) {
      const [version, needsCodec, value] = parse(text)
      if (version === currentVersion && !(needsCodec || schema || codec)) return value as Value
      return values.read({ version, value, ...(needsCodec === 1 && { codec: true }) })
    },
    keyOf: (storedKey, text) =>
      isTruncated(storedKey) ? parse(text)[3] : fromStoredKey(storedKey),
  }
}
