/**
 * The text of values in the shuffle and in results: JSON in which a bigint is written as `12n`. No JSON has that form, so
 * plain JSON keeps its meaning.
 */
import { stringEnd } from '../../../core/runtime/text/exact-json.ts'

function hasBigint(value: unknown): boolean {
  if (typeof value !== 'object' || value === null) return typeof value === 'bigint'
  if (Array.isArray(value)) return value.some(hasBigint)
  for (const name in value) if (hasBigint(value[name as keyof object])) return true
  return false
}

/** @param value has passed `sizeOf`. */
export function stringifyValue(value: unknown): string {
  if (!hasBigint(value)) return JSON.stringify(value)
  if (typeof value === 'bigint') return `${value}n`
  if (Array.isArray(value)) return `[${value.map(stringifyValue)}]`
  const fields = Object.entries(value as object).filter(([, field]) => field !== undefined)
  return `{${fields.map(([name, field]) => `${JSON.stringify(name)}:${stringifyValue(field)}`)}}`
}

const mayHaveBigint = /\dn(?:[,\]}]|$)/

export function parseValue<Value>(text: string): Value {
  if (!text.includes('n') || !mayHaveBigint.test(text)) return JSON.parse(text)
  // Strings and bigints become strings whose last letter tells them apart. Names stay as they are.
  const tokens = /"|-?\d+n/g
  let json = ''
  let copied = 0
  for (let match = tokens.exec(text); match !== null; match = tokens.exec(text)) {
    if (match[0] === '"') {
      const end = stringEnd(text, match.index)
      tokens.lastIndex = end + 1
      if (text[end + 1] === ':') continue
      json += `${text.slice(copied, end)}s`
      copied = end
    } else {
      json += `${text.slice(copied, match.index)}"${match[0]}"`
      copied = tokens.lastIndex
    }
  }
  json += text.slice(copied)
  return JSON.parse(json, (_, value: unknown) => {
    if (typeof value !== 'string') return value
    return value.endsWith('n') ? BigInt(value.slice(0, -1)) : value.slice(0, -1)
  })
}
