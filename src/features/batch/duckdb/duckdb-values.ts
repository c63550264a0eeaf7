/**
 * Converts the values of DuckDB's client to those of the port, by the type of their column.
 */
import {
  createRowBuilder,
  formatDate,
  formatDecimal,
  formatTime,
  toInterval,
  toTimestamp,
  unsupportedError,
} from '../sql/result-values.ts'
import type { SqlRow, SqlValue } from '../sql/sql-engine.ts'
import type { DuckdbChunk, DuckdbResult, DuckdbType } from './duckdb-client.ts'

/** The fields of all of the client's type classes. Each has only some. */
interface NestedType extends DuckdbType {
  readonly keyType: DuckdbType
  readonly valueType: DuckdbType
  readonly entryNames: readonly string[]
  readonly entryTypes: readonly DuckdbType[]
  readonly isTuple?: boolean
}

/** The fields of all of the client's value classes. */
interface ClientValue {
  readonly value: bigint
  readonly scale: number
  readonly bytes: Uint8Array
  readonly months: number
  readonly days: number
  readonly seconds: bigint
  readonly millis: bigint
  readonly micros: bigint
  readonly nanos: bigint
  readonly items: readonly unknown[]
  readonly entries: Record<string, unknown> & readonly { key: unknown; value: unknown }[]
}

type Convert = (value: unknown) => SqlValue

/** `duckdb_type` of the C API. */
const types = {
  timestamp: 12,
  date: 13,
  time: 14,
  interval: 15,
  blob: 18,
  decimal: 19,
  timestampS: 20,
  timestampMs: 21,
  timestampNs: 22,
  list: 24,
  struct: 25,
  map: 26,
  uuid: 27,
  bit: 29,
  timeTz: 30,
  timestampTz: 31,
  array: 33,
  timeNs: 39,
  timestampTzNs: 42,
} as const
/** Booleans, integers, floats, strings, enums and the type of `null`. */
const primitives = new Set([1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 16, 17, 23, 32, 35, 36])
const infiniteNanos = 2n ** 63n - 1n

export function createChunkReader(result: DuckdbResult): (chunk: DuckdbChunk) => SqlRow[] {
  const names = result.columnNames()
  const build = createRowBuilder(names)
  const converters = result
    .columnTypes()
    .map((type, at) => createConverter(names[at] as string, type))
  return (chunk) => {
    const columns = converters.map((convert, at) => chunk.getColumnValues(at).map(convert))
    return Array.from({ length: chunk.rowCount }, (_, row) =>
      build((column) => columns[column]?.[row] as SqlValue),
    )
  }
}

function createConverter(column: string, type: DuckdbType): Convert {
  if (primitives.has(type.typeId)) return (value) => value as SqlValue
  const convert = scalarConverter(column, type) ?? nestedConverter(column, type as NestedType)
  return (value) => (value === null ? null : convert(value as ClientValue))
}

function scalarConverter(
  column: string,
  type: DuckdbType,
): ((value: ClientValue) => SqlValue) | undefined {
  switch (type.typeId) {
    case types.decimal:
      return ({ value, scale }) => formatDecimal(value, scale)
    case types.blob:
      return ({ bytes }) => new Uint8Array(bytes)
    case types.date:
      return ({ days }) => formatDate(column, days)
    case types.time:
      return ({ micros }) => formatTime(micros * 1_000n)
    case types.timeNs:
      return ({ nanos }) => formatTime(nanos)
    case types.timestampS:
      return ({ seconds }) => toTimestamp(column, seconds, 1n)
    case types.timestampMs:
      return ({ millis }) => toTimestamp(column, millis, 1_000n)
    case types.timestamp:
    case types.timestampTz:
      return ({ micros }) => toTimestamp(column, micros, 1_000_000n)
    case types.timestampNs:
    case types.timestampTzNs:
      return ({ nanos }) => {
        if (nanos === infiniteNanos || nanos === -infiniteNanos)
          throw unsupportedError(column, 'has a time that no Date can hold')
        return toTimestamp(column, nanos, 1_000_000_000n)
      }
    case types.interval:
      return ({ months, days, micros }) => toInterval(months, days, micros)
    case types.uuid:
    case types.bit:
    case types.timeTz:
      return String
  }
  return undefined
}

function nestedConverter(column: string, type: NestedType): (value: ClientValue) => SqlValue {
  if (type.typeId === types.list || type.typeId === types.array) {
    const convert = createConverter(column, type.valueType)
    return ({ items }) => items.map(convert)
  }
  if (type.typeId === types.map) {
    const keyOf = createConverter(column, type.keyType)
    const convert = createConverter(column, type.valueType)
    return ({ entries }) => new Map(entries.map(({ key, value }) => [keyOf(key), convert(value)]))
  }
  if (type.typeId !== types.struct) throw unsupportedError(column, `has the type ${type}`)
  const { entryNames, entryTypes, isTuple } = type
  const converters = entryTypes.map((entryType) => createConverter(column, entryType))
  if (isTuple) return ({ items }) => converters.map((convert, at) => convert(items[at]))
  // The client assigns fields to a plain object, which loses this one.
  if (entryNames.includes('__proto__'))
    throw unsupportedError(column, 'has a field named __proto__')
  const build = createRowBuilder(entryNames)
  return ({ entries }) =>
    build((at) => (converters[at] as Convert)(entries[entryNames[at] as string]))
}
