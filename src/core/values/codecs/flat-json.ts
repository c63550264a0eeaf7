/**
 * Writes devalue's text for the commonest value that needs it: plain data with dates. It is several times as fast, because the
 * text comes from `JSON.stringify`.
 *
 * That text is a list of all distinct parts, in which a member is the index of its value.
 */

const undefinedIndex = -1
/** devalue escapes these, so that its text is safe in HTML. */
const unsafeInHtml = /[<\u2028\u2029]/g
const escapeOf = (character: string): string =>
  `\\u${character.charCodeAt(0).toString(16).toUpperCase().padStart(4, '0')}`

/** @returns `undefined` if the value has any other part. */
export function stringifyFlat(value: unknown): string | undefined {
  if (value === undefined) return undefined
  const parts: unknown[] = []
  const indexes = new Map<unknown, number>()
  let isSupported = true

  function indexOf(part: unknown): number {
    if (part === undefined) return undefinedIndex
    // A map takes -0 for 0.
    if (Object.is(part, -0)) isSupported = false
    if (!isSupported) return undefinedIndex
    const known = indexes.get(part)
    if (known !== undefined) return known
    const index = parts.push(null) - 1
    indexes.set(part, index)
    const flat = typeof part === 'object' && part !== null ? flatten(part) : primitive(part)
    if (flat === undefined) isSupported = false
    parts[index] = flat
    return index
  }

  function flatten(part: object): unknown {
    const prototype: unknown = Object.getPrototypeOf(part)
    if (prototype === Date.prototype) {
      const date = part as Date
      return Number.isNaN(date.getTime()) ? undefined : ['Date', date.toISOString()]
    }
    if (prototype === Array.prototype) {
      const list = part as unknown[]
      // `includes` also finds holes.
      return list.includes(undefined) ? undefined : list.map(indexOf)
    }
    const isPlain =
      prototype === Object.prototype && Object.getOwnPropertySymbols(part).length === 0
    if (!isPlain || Object.hasOwn(part, '__proto__')) return undefined
    const members: Record<string, number> = {}
    for (const key of Object.keys(part)) members[key] = indexOf(Reflect.get(part, key))
    return members
  }

  indexOf(value)
  return isSupported ? JSON.stringify(parts).replace(unsafeInHtml, escapeOf) : undefined
}

function primitive(part: unknown): unknown {
  const isJson = typeof part === 'string' || typeof part === 'boolean' || part === null
  return isJson || Number.isFinite(part) ? part : undefined
}
