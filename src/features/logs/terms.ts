/**
 * Feature hashing: the index of logs holds hashes of words, not words. Logs are full of ids that occur once; hashed, the
 * dictionary has a fixed size. A collision costs one chunk that is read in vain. The hashes are a format.
 */
import { tokenize } from '../search/analyzer.ts'

const termsMax = 36 ** 4
/** As the analyzer cuts them. */
export const wordLengthMax = 64

/** FNV-1a. Setting bit 5 turns ASCII letters into lower case and leaves digits alone. */
function hashOf(text: string, start = 0, end = text.length): number {
  let hash = 0x811c9dc5 | 0
  for (let at = start, last = Math.min(end, start + wordLengthMax); at < last; at++) {
    hash = Math.imul(hash ^ (text.charCodeAt(at) | 32), 0x01000193)
  }
  return (hash >>> 1) % termsMax
}

export const hashTerm = (word: string): string => hashOf(word).toString(36)

/** In JSON, `\ntimeout` has the word "timeout", as it has behind an escaped colour code. */
export function unescapeJson(raw: string): string {
  if (!raw.includes('\\') || !/^(?:\S+ std\w+ F )?\{/.test(raw)) return raw
  // Docker escapes the program's own JSON once more.
  const once = raw.startsWith('{"log":"{') ? raw.replaceAll('\\\\', '\\') : raw
  return once.replace(/\\(?:u001[bB]\[[\d;]*m|u([\da-fA-F]{4})|.)/g, (_, code) =>
    code ? String.fromCharCode(Number.parseInt(code, 16)) : ' ',
  )
}

const isAlphanumeric = Uint8Array.from({ length: 128 }, (_, code) =>
  Number(/[a-z\d]/i.test(String.fromCharCode(code))),
)

/** The terms of all words. Only what is not ASCII goes through the analyzer, which makes a string of each word. */
export function extractTerms(lines: readonly string[]): string[] {
  const hashes = new Set<number>()
  for (const text of lines.map(unescapeJson)) {
    for (let at = 0; at < text.length; at++) {
      const start = at
      let bits = 0
      for (; at < text.length; at++) {
        const code = text.charCodeAt(at)
        if (code < 128 && isAlphanumeric[code] === 0) break
        bits |= code
      }
      if (bits >= 128) for (const word of tokenize(text.slice(start, at))) hashes.add(hashOf(word))
      else if (at > start) hashes.add(hashOf(text, start, at))
    }
  }
  return Array.from(hashes, (hash) => hash.toString(36))
}
