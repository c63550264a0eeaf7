/**
 * SQL values as JSON, for results and parameters. Whatever JSON lacks is a list that begins with a tag, and so is every list.
 * The codec `lossless` is not used: it refuses a field named `__proto__`, and its text depends on which objects are shared.
 */

import { CorruptDataError } from '../../../core/errors/errors.ts'
import type { SqlValue } from './sql-engine.ts'
import { classOf } from './statement.ts'

export function encodeValue(value: SqlValue): unknown {
  if (typeof value === 'bigint') return ['bigint', `${value}`]
  if (typeof value === 'number') {
    if (Object.is(value, -0)) return ['number', '-0']
    return Number.isFinite(value) ? value : ['number', `${value}`]
  }
  if (typeof value !== 'object' || value === null) return value
  if (Array.isArray(value)) return ['list', value.map(encodeValue)]
  switch (classOf(value)) {
    case 'Date':
      return ['date', (value as Date).getTime()]
    case 'Uint8Array':
      return ['bytes', (value as Uint8Array).toBase64()]
    case 'Map':
      return ['map', [...(value as Map<SqlValue, SqlValue>)].map((pair) => pair.map(encodeValue))]
  }
  const fields: Record<string, unknown> = { ...value }
  for (const name in fields) fields[name] = encodeValue(fields[name] as SqlValue)
  return fields
}

export function decodeValue(stored: unknown): SqlValue {
  if (typeof stored !== 'object' || stored === null) return stored as SqlValue
  if (!Array.isArray(stored)) {
    const fields: Record<string, SqlValue> = { ...stored }
    for (const name in fields) fields[name] = decodeValue(fields[name])
    return fields
  }
  const [tag, content] = stored
  switch (tag) {
    case 'bigint':
      return BigInt(content)
    case 'number':
      return Number(content)
    case 'list':
      return content.map(decodeValue)
    case 'date':
      return new Date(content)
    case 'bytes':
      return Uint8Array.fromBase64(content)
    case 'map':
      return new Map(content.map((pair: unknown[]) => pair.map(decodeValue)))
  }
  throw new CorruptDataError(`a stored value has the unknown type "${tag}"; upgrade this process`)
}
