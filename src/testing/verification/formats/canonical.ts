/**
 * The built-in models hold scalars, so a structured value is converted to canonical text. Equal values give equal text,
 * regardless of the order of a map or set.
 */
import type { Value } from '../history.ts'
import type { EdnValue } from './edn.ts'

export function toScalar(value: EdnValue): Value {
  return typeof value === 'object' || typeof value === 'symbol'
    ? value === null
      ? null
      : canonical(value)
    : value
}

/** Returns the text of a value, for use as a key. Strings are not quoted, so `"1"` equals `1`. */
export function canonical(value: EdnValue): string {
  return typeof value === 'string' ? value : serialize(value)
}

function serialize(value: EdnValue): string {
  if (value === null) return 'nil'
  if (typeof value === 'symbol') return `:${Symbol.keyFor(value) ?? ''}`
  if (typeof value === 'string') return JSON.stringify(value)
  if (typeof value !== 'object') return String(value)
  if (Array.isArray(value)) return `[${value.map(serialize).join(' ')}]`
  if (value instanceof Set) return `#{${Array.from(value, serialize).sort().join(' ')}}`
  const pairs =
    value instanceof Map ? Array.from(value, ([a, b]) => `${serialize(a)} ${serialize(b)}`) : []
  return `{${pairs.sort().join(', ')}}`
}
