/**
 * JSON with bigints. A `bigint` becomes a string with a prefix, and a string that starts with the prefix is escaped. As in
 * JSON, `undefined` properties are omitted.
 *
 * The code walks values itself, because a replacer or reviver function is several times slower.
 */

const mark = '~'

/** The value must be plain data. */
export function markedJson(value: unknown): string {
  return JSON.stringify(marked(value))
}

/** @throws {SyntaxError} The text is malformed. */
export function unmarkedJson(text: string): unknown {
  const value: unknown = JSON.parse(text)
  return text.includes(`"${mark}`) ? unmarked(value) : value
}

function marked(part: unknown): unknown {
  if (typeof part === 'string') return part.startsWith(mark) ? `${mark}s${part}` : part
  if (typeof part === 'bigint') return `${mark}n${part}`
  return withParts(part, marked)
}

function unmarked(part: unknown): unknown {
  if (typeof part !== 'string') return withParts(part, unmarked)
  if (!part.startsWith(mark)) return part
  return part[1] === 'n' ? BigInt(part.slice(2)) : part.slice(2)
}

/** Maps the elements or properties of a value, and copies it only if one of them changes. */
function withParts(whole: unknown, change: (part: unknown) => unknown): unknown {
  if (typeof whole !== 'object' || whole === null) return whole
  if (Array.isArray(whole)) {
    let copy: unknown[] | undefined
    for (let at = 0; at < whole.length; at++) {
      const part = change(whole[at])
      if (part === whole[at]) continue
      copy ??= [...whole]
      copy[at] = part
    }
    return copy ?? whole
  }
  let copy: Record<string, unknown> | undefined
  for (const [key, before] of Object.entries(whole)) {
    const part = change(before)
    if (part === before) continue
    copy ??= { ...whole }
    // Even `__proto__` is a key like any other.
    Object.defineProperty(copy, key, { value: part, enumerable: true })
  }
  return copy ?? whole
}
