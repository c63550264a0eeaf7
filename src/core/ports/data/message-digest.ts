/**
 * The digest of a message, which tells a repeat from another message with the same id. It is a stored format: a positive integer
 * with 20 bits for the scheme and 32 for the content. The scheme names what changes the text of an equal payload, such as its
 * version, so only digests of one scheme can be compared.
 *
 * The hash is not cryptographic. A sender who makes two collide only loses a message of their own.
 */

/** Must agree with the SQL and Lua of the queue drivers. */
const schemeUnit = 2 ** 32
const schemesMax = 2 ** 20 - 1

const quote = 0x22
const comma = 0x2c
const backslash = 0x5c
const openBracket = 0x5b
const closeBracket = 0x5d
const openBrace = 0x7b
const closeBrace = 0x7d
const seed = 0x811c9dc5 | 0

/** @param texts JSON or any other text. */
export function messageDigest(scheme: string, texts: readonly string[]): number {
  let content = seed
  for (const text of texts) content = mix(content, hashJson(text))
  return (1 + (hashJson(scheme) % schemesMax)) * schemeUnit + (content >>> 0)
}

/** Whether the digests prove that their messages differ. An id that was stored without one matches any message. */
export function isOtherMessage(first: number | undefined, second: number | undefined): boolean {
  if (first === undefined || second === undefined) return false
  return first !== second && schemeOf(first) === schemeOf(second)
}

export const schemeOf = (digest: number): number => Math.floor(digest / schemeUnit)

function mix(hash: number, value: number): number {
  const product = Math.imul(Math.imul(hash, 31) + value, 0x85ebca6b)
  return product ^ (product >>> 15)
}

/** Hashes a text in one pass. The hashes of an object's members are added, so their order does not matter. */
function hashJson(text: string): number {
  /** The open objects and arrays: the hash of what precedes each, and the sum of its finished members. */
  const open: { readonly isObject: boolean; readonly before: number; sum: number }[] = []
  let hash = seed
  let isInString = false
  for (let index = 0; index < text.length; index++) {
    const code = text.charCodeAt(index)
    if (isInString) {
      hash = mix(hash, code)
      isInString = code !== quote
      if (code !== backslash) continue
      index += 1
      hash = mix(hash, text.charCodeAt(index))
      continue
    }
    const inner = open[open.length - 1]
    if (code === openBrace || code === openBracket) {
      open.push({ isObject: code === openBrace, before: mix(hash, code), sum: 0 })
      hash = seed
    } else if (code === comma && inner?.isObject) {
      inner.sum = (inner.sum + mix(hash, 0)) | 0
      hash = seed
    } else if ((code === closeBrace || code === closeBracket) && inner !== undefined) {
      open.pop()
      hash = mix(mix(inner.before, inner.sum + mix(hash, 0)), code)
    } else {
      hash = mix(hash, code)
      isInString = code === quote
    }
  }
  // Text that is not JSON can end inside brackets.
  for (const { before, sum } of open) hash = mix(mix(hash, before), sum)
  return hash >>> 0
}
