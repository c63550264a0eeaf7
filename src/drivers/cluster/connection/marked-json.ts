/**
 * JSON with bigints. A `bigint` becomes a string with a prefix, and a string that starts with the prefix is escaped. As in
 * JSON, `undefined` properties are omitted.
 *
 * The code walks values itself, because a replacer or reviver function is several times slower.
 */

const mark = '~'

/** The value must be plain data. */
export function toMarkedJson(value: unknown): string {
  return JSON.stringify(addMarks(value))
}

/** @throws {SyntaxError} The text is malformed. */
export function parseMarkedJson(text: string): unknown {
  const value: unknown = JSON.parse(text)
  return text.includes(`"${mark}`) ? removeMarks(value) : value
}

function addMarks(part: unknown): unknown {
  if (typeof part === 'string') return part.startsWith(mark) ? `${mark}s${part}` : part
  if (typeof part === 'bigint') return `${mark}n${part}`
  return mapChildren(part, addMarks)
}

function removeMarks(part: unknown): unknown {
  if (typeof part !== 'string') return mapChildren(part, removeMarks)
  if (!part.startsWith(mark)) return part
  return part[1] === 'n' ? BigInt(part.slice(2)) : part.slice(2)
}

/** Maps the elements or properties of a value, and copies it only if one of them changes. */
function mapChildren(parent: unknown, change: (part: unknown) => unknown): unknown {
  if (typeof parent !== 'object' || parent === null) return parent
  if (Array.isArray(parent)) {
    let copy: unknown[] | undefined
    for (let at = 0; at < parent.length; at++) {
      const part = change(parent[at])
      if (part === parent[at]) continue
      copy ??= [...parent]
      copy[at] = part
    }
    return copy ?? parent
  }
  let copy: Record<string, unknown> | undefined
  for (const [key, before] of Object.entries(parent)) {
    const part = change(before)
    if (part === before) continue
    copy ??= { ...parent }
    // Even `__proto__` is a key like any other.
    Object.defineProperty(copy, key, { value: part, enumerable: true })
  }
  return copy ?? parent
}
