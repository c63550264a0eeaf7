/**
 * The rows of Spark's Arrow batches. The user's `apache-arrow` reads the IPC format. Values are taken from its buffers, because
 * its getters round timestamps to floats and leave decimals unscaled.
 */
import { ConfigurationError, CorruptDataError } from '../../../core/errors/errors.ts'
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

/** The part of `apache-arrow` that is used. */
interface Arrow {
  tableFromIPC(bytes: Uint8Array): { readonly batches: readonly { readonly data: ArrowData }[] }
}

export interface ArrowData {
  readonly length: number
  readonly type: {
    readonly typeId: number
    readonly unit: number
    readonly scale: number
    readonly children: readonly { readonly name: string }[]
  }
  readonly values: Uint8Array
  readonly valueOffsets: ArrayLike<number | bigint>
  readonly children: readonly ArrowData[]
  getValid(index: number): boolean
}

type Read = (index: number) => SqlValue

/** `Type` of Arrow's `Schema.fbs`. */
const types = {
  null: 1,
  int: 2,
  float: 3,
  binary: 4,
  utf8: 5,
  bool: 6,
  decimal: 7,
  date: 8,
  time: 9,
  timestamp: 10,
  interval: 11,
  list: 12,
  struct: 13,
  map: 17,
  duration: 18,
  largeBinary: 19,
  largeUtf8: 20,
} as const
/** The `unit` of an interval that has only months. */
const yearMonth = 0
const batchRows = 2_048

/** The import is inside `try`, so that bundlers treat the package as optional. */
async function loadArrow(): Promise<Arrow> {
  try {
    return await import('apache-arrow' as string)
  } catch (cause) {
    throw new ConfigurationError(
      'spark() needs apache-arrow: npm install apache-arrow (version 21 or later)',
      { cause },
    )
  }
}

export async function loadArrowReader(): Promise<
  (stream: Uint8Array, rowCount: number) => Generator<SqlRow[]>
> {
  const { tableFromIPC } = await loadArrow()
  return function* readRows(stream, rowCount) {
    // The copy is aligned, as the typed arrays over it must be.
    const { batches } = tableFromIPC(new Uint8Array(stream))
    const actualCount = batches.reduce((sum, { data }) => sum + data.length, 0)
    if (actualCount !== rowCount)
      throw new CorruptDataError(
        `Spark sent a batch of ${actualCount} rows, and announced ${rowCount}`,
      )
    for (const { data } of batches) {
      const read = structReader(undefined, data)
      for (let first = 0; first < data.length; first += batchRows) {
        const length = Math.min(batchRows, data.length - first)
        yield Array.from({ length }, (_, at) => read(first + at))
      }
    }
  }
}

function structReader(column: string | undefined, data: ArrowData): (index: number) => SqlRow {
  const names = data.type.children.map(({ name }) => name)
  const build = createRowBuilder(names)
  const readers = data.children.map((child, at) => createReader(column ?? `${names[at]}`, child))
  return (index) => build((field) => (readers[field] as Read)(index))
}

function createReader(column: string, data: ArrowData): Read {
  if (data.type.typeId === types.null) return () => null
  const read = fixedReader(column, data) ?? variableReader(column, data)
  return (index) => (data.getValid(index) ? read(index) : null)
}

/**
 * Reads a type whose values all have one size, from their little-endian bytes.
 * @returns `undefined` for any other type.
 */
function fixedReader(column: string, { type, values }: ArrowData): Read | undefined {
  const view = values && new DataView(values.buffer, values.byteOffset, values.byteLength)
  const int32 = (offset: number) => view.getInt32(offset, true)
  const int64 = (offset: number) => view.getBigInt64(offset, true)
  // The units 0 to 3 are seconds, milliseconds, microseconds and nanoseconds.
  const ticksPerSecond = 1_000n ** BigInt(type.unit ?? 0)
  switch (type.typeId) {
    case types.int:
    case types.float:
      return (index) => values[index] as number
    case types.bool:
      return (index) => (view.getUint8(index >> 3) & (1 << (index & 7))) !== 0
    case types.decimal:
      // A signed integer of 128 bits, with the low half first.
      return (index) =>
        formatDecimal(
          (int64(index * 16 + 8) << 64n) + view.getBigUint64(index * 16, true),
          type.scale,
        )
    case types.date:
      return (index) => formatDate(column, int32(index * 4))
    case types.time:
      return (index) => formatTime((BigInt(values[index] as number) * 10n ** 9n) / ticksPerSecond)
    case types.timestamp:
      return (index) => toTimestamp(column, int64(index * 8), ticksPerSecond)
    case types.duration:
      return (index) => toInterval(0, 0, (int64(index * 8) * 10n ** 6n) / ticksPerSecond)
    case types.interval:
      if (type.unit === yearMonth) return (index) => toInterval(int32(index * 4), 0, 0n)
      // 16 bytes: months, days and nanoseconds.
      return (index) =>
        toInterval(int32(index * 16), int32(index * 16 + 4), int64(index * 16 + 8) / 1_000n)
  }
  return undefined
}

/** Reads text, bytes and nested types. Except in a struct, value `i` reaches from offset `i` to offset `i + 1`. */
function variableReader(column: string, data: ArrowData): Read {
  const { type, values, valueOffsets, children } = data
  const start = (index: number) => Number(valueOffsets[index])
  function readItems<Item>(index: number, read: (index: number) => Item): Item[] {
    const first = start(index)
    return Array.from({ length: start(index + 1) - first }, (_, at) => read(first + at))
  }
  switch (type.typeId) {
    case types.utf8:
    case types.largeUtf8: {
      const bytes = Buffer.from(values.buffer, values.byteOffset, values.byteLength)
      return (index) => bytes.toString('utf8', start(index), start(index + 1))
    }
    case types.binary:
    case types.largeBinary:
      return (index) => values.slice(start(index), start(index + 1))
    case types.struct:
      return structReader(column, data)
    case types.list: {
      const read = createReader(column, children[0] as ArrowData)
      return (index) => readItems(index, read)
    }
    case types.map: {
      const entries = children[0]?.children.map((child) => createReader(column, child))
      const [readKey, read] = entries as [Read, Read]
      return (index) => new Map(readItems(index, (at) => [readKey(at), read(at)] as const))
    }
  }
  throw unsupportedError(column, `has the type ${type}`)
}
