/**
 * Looks for the values of an erasure in a stored text, through all its encodings.
 */
import { base64Runs, decompress, partsOfJson, unescapedForms } from './layers.ts'
import { TokenSet } from './tokens.ts'

export type Verdict = 'found' | 'absent' | 'unreadable'

interface Layer {
  readonly content: string | Uint8Array
  readonly depth: number
  /** It was decoded from what may be an id or a digest, in which a short value occurs by chance. */
  readonly mayBeNoise: boolean
}

const depthMax = 24
/** A shorter value is too likely in random bytes. */
const distinctiveBytes = 5
const hidden = '[hidden]'
const erasedText = '[erased]'

const encoder = new TextEncoder()
const decoder = new TextDecoder()

export class Matcher {
  readonly #all: TokenSet
  readonly #distinctive: TokenSet
  readonly #lowerCase: readonly string[]

  constructor(values: readonly string[]) {
    this.#all = new TokenSet(values)
    this.#distinctive = new TokenSet(
      values.filter((value) => encoder.encode(value).length >= distinctiveBytes),
    )
    this.#lowerCase = values.map((value) => value.toLowerCase())
  }

  search(text: string): Verdict {
    const mayBeBrotli = /content-encoding\W{1,12}br\b/i.test(text)
    const pending: Layer[] = [{ content: text, depth: 0, mayBeNoise: false }]
    let verdict: Verdict = 'absent'
    for (let layer = pending.pop(); layer !== undefined; layer = pending.pop()) {
      const { content, mayBeNoise } = layer
      const depth = layer.depth + 1
      if (depth > depthMax) {
        verdict = 'unreadable'
        continue
      }
      if (typeof content !== 'string') {
        const plain = decompress(content, mayBeBrotli)
        if (plain === 'unreadable') verdict = 'unreadable'
        else if (plain !== undefined) pending.push({ content: plain, depth, mayBeNoise: false })
        const decoded = decoder.decode(content)
        const isText = decoded.length >= 16 && !decoded.includes('\uFFFD')
        pending.push({ content: decoded, depth, mayBeNoise: mayBeNoise && !isText })
        continue
      }
      const parts = partsOfJson(content)
      if (parts !== undefined) {
        for (const part of parts) pending.push({ content: part, depth, mayBeNoise })
        continue
      }
      if ((mayBeNoise ? this.#distinctive : this.#all).occursIn(content)) return 'found'
      for (const form of unescapedForms(content)) pending.push({ content: form, depth, mayBeNoise })
      for (const bytes of base64Runs(content))
        pending.push({ content: bytes, depth, mayBeNoise: true })
    }
    return verdict
  }

  finds(text: string): boolean {
    return this.search(text) === 'found'
  }

  /** Whether a report must not show the text. A value within a longer token counts, too. */
  reveals(text: string): boolean {
    const lowerCase = text.toLowerCase()
    return this.#lowerCase.some((value) => lowerCase.includes(value)) || this.finds(text)
  }

  mask(text: string): string {
    return this.reveals(text) ? hidden : text
  }

  /** A copy of parsed JSON without the strings, numbers and members that hold a value. */
  redact(json: unknown): unknown {
    if (typeof json === 'string') return this.finds(json) ? erasedText : json
    if (typeof json === 'number') return this.finds(String(json)) ? 0 : json
    if (typeof json !== 'object' || json === null) return json
    if (Array.isArray(json)) return json.map((member) => this.redact(member))
    const members = Object.entries(json).filter(([name]) => !this.finds(name))
    return Object.fromEntries(members.map(([name, member]) => [name, this.redact(member)]))
  }
}
