/**
 * Detects whether a message quotes a value. It ignores case and punctuation, because the writer of the message may have
 * trimmed, escaped or shortened the value.
 */

/** A longer text is searched only at its ends, from which a shortened quotation is taken. */
const endLength = 200
const totalLengthMax = 20_000
const partsMax = 2_000
/** A shorter text occurs in many messages by chance. */
const distinctLength = 4

/** The strings and numbers within a value. */
export interface ValueTexts {
  /** The distinct texts, normalized and separated by spaces. */
  readonly joined: string
  readonly distinct: readonly string[]
  /** As they are. */
  readonly short: readonly string[]
  /** The value is too large to be searched whole. */
  readonly isPartial: boolean
}

const normalize = (text: string): string =>
  text.toLowerCase().replace(/\\[nrt]|[^\p{L}\p{N}]/gu, '')

export function textsOf(root: unknown): ValueTexts {
  const distinct: string[] = []
  const short: string[] = []
  // A set visits what is added during the loop, and each shared or circular part once.
  const parts = new Set([root])
  let length = 0
  let isPartial = false
  for (const part of parts) {
    isPartial ||= length > totalLengthMax
    if (length > totalLengthMax) break
    const text = leafText(part)
    if (text === undefined) {
      for (const member of membersOf(part)) {
        isPartial ||= parts.size >= partsMax
        if (parts.size >= partsMax) break
        parts.add(member)
      }
      continue
    }
    const isLong = text.length > 2 * endLength
    const normal = normalize(isLong ? text.slice(0, endLength) + text.slice(-endLength) : text)
    length += normal.length
    if (normal.length >= distinctLength) distinct.push(normal)
    else if (text.trim() !== '') short.push(text.trim())
  }
  return { joined: distinct.join(' '), distinct, short, isPartial }
}

function leafText(value: unknown): string | undefined {
  if (value instanceof Date) return `${value.toJSON()} ${value}`
  if (value instanceof URL) return value.href
  if (value instanceof Uint8Array) {
    const start = value.subarray(0, 32)
    return `${new TextDecoder().decode(start)} ${start.join()}`
  }
  return ['string', 'number', 'bigint'].includes(typeof value) ? String(value) : undefined
}

function membersOf(value: unknown): Iterable<unknown> {
  if (typeof value !== 'object' || value === null || ArrayBuffer.isView(value)) return []
  if (Array.isArray(value) || value instanceof Map || value instanceof Set) return value
  const hiddenMembers = value instanceof Error ? [value.message, value.cause] : []
  return [...hiddenMembers, ...Object.values(value)]
}

/** Whether the message has one of the distinct texts whole, or `pieceLength` characters of one. */
export function hasPieceOf(message: string, texts: ValueTexts, pieceLength: number): boolean {
  const normal = normalize(message)
  if (texts.distinct.some((text) => normal.includes(text))) return true
  for (let at = 0; at + pieceLength <= normal.length; at++)
    if (texts.joined.includes(normal.slice(at, at + pieceLength))) return true
  return false
}

/** Whether the message has this text, and not only as a part of a word or number. */
export function hasWord(message: string, word: string): boolean {
  for (let at = message.indexOf(word); at >= 0; at = message.indexOf(word, at + 1)) {
    const neighbours = (message[at - 1] ?? '') + (message[at + word.length] ?? '')
    if (!/[A-Za-z\d]/.test(neighbours)) return true
  }
  return false
}
