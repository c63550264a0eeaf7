/** Parquet files of pyarrow and DuckDB; parquet/write.py wrote them. */
import { readdirSync, readFileSync } from 'node:fs'
import { parquetWriteBuffer } from 'hyparquet-writer'
import { expect, it } from 'vitest'
import { type ParquetOptions, parquet } from '../../../../src/api/compute.ts'
import { rowsOf } from './reading.ts'

const folder = `${import.meta.dirname}/parquet`
const files = Object.fromEntries(
  readdirSync(folder, { recursive: true, encoding: 'utf8' })
    .filter((path) => path.endsWith('.parquet'))
    .map((path) => [path, readFileSync(`${folder}/${path}`)]),
)
const rows = (name: string, options?: ParquetOptions) => rowsOf(parquet(name, options), files)

it.each([
  ...['snappy', 'gzip', 'brotli', 'zstd', 'lz4'].map((codec) => `pyarrow-${codec}`),
  ...['zstd', 'lz4_raw'].map((codec) => `duckdb-${codec}`),
])('MR-4: reads %s', async (name) => {
  const sales = [...Array(300).keys()].map((quantity) => ({
    sku: ['tea', 'soap', null][quantity % 3],
    quantity,
  }))
  expect(await rows(`${name}.parquet`, { splitBytes: 900 })).toEqual(sales)
})

it.each(['1.0', '2.0'])(
  'MR-4: reads every encoding across ranges, in pages of version %s',
  async (version) => {
    const expected = Array.from({ length: 17_000 }, (_, row) => {
      const [number, text] = [row % 50, `茶${row % 30}`]
      const values = {
        plain: number,
        delta: new Date(number),
        split: number,
        fixed: number,
        text,
        lengths: text,
        prefixes: text,
        bits: row % 3 === 0,
        runs: row % 40 < 25,
        dictionary: text,
        nothing: null,
        lists: row === 8_191 ? [Array(20_000).fill(1)] : [[row % 5, null], []].slice(0, row % 3),
        struct: { id: row % 9, tags: ['a', 'b'].slice(0, row % 3) },
      }
      const isNull = row % 7 === 3 || (row > 9_000 && row < 11_000)
      return Object.values(values).map((value) => (isNull ? null : value))
    })
    // Text is compared many times faster than objects are.
    const asText = (values: unknown) =>
      JSON.stringify(values, (_, value) => (typeof value === 'bigint' ? Number(value) : value))
    const input = parquet(`pyarrow-encodings-${version}.parquet`)
    const actual = await rowsOf(input, files, { convert: (row) => asText(Object.values(row)) })
    expect(actual).toHaveLength(expected.length)
    expect(actual.findIndex((text, row) => text !== asText(expected[row]))).toBe(-1)
  },
)

it('MR-4: decodes neither later ranges nor other columns, and reports damage when it gets there', async () => {
  const data = Array.from({ length: 20_000 }, (_, row) => `row ${row}`)
  const columnData = [
    { name: 'id', data: data.map((_, row) => row) },
    { name: 'text', data, encoding: 'PLAIN' as const },
  ]
  const options = {
    columnData,
    codec: 'UNCOMPRESSED',
    rowGroupSize: 20_000,
    statistics: false,
  } as const
  const file = Buffer.from(parquetWriteBuffer(options))
  file.writeUInt32LE(2 ** 30, file.indexOf('row 19999') - 4)
  expect(await rowsOf(parquet('a', { columns: ['id'] }), file)).toHaveLength(20_000)
  let seen = 0
  await expect(rowsOf(parquet('a'), file, { convert: () => seen++ })).rejects.toThrow(
    'a cannot be read',
  )
  expect(seen).toBeGreaterThan(0)
})

it('keeps wide decimals and binary ids distinct, also inside lists', async () => {
  const ids = [10n ** 20n + 1n, -(10n ** 20n) - 2n, 7, null]
  const bytes = [Uint8Array.of(255, 1), Uint8Array.of(254, 1), 'text', null]
  const same = {
    price: 19.99,
    at: new Date('2026-03-01T12:00Z'),
    order: { ids, day: new Date('2026-03-01') },
  }
  expect(await rows('pyarrow-types.parquet')).toEqual(
    ids.map((id, row) => ({ id, scaled: id, bytes: bytes[row], ...same })),
  )
  const [first] = await rows('pyarrow-types.parquet', { columns: ['id'], bigIntegers: 'string' })
  expect(first).toEqual({ id: '100000000000000000001' })
})

it('reads the logical types of DuckDB', async () => {
  expect(await rows('duckdb-types.parquet')).toEqual([
    {
      id: 123456789012345679n,
      price: 1.5,
      span: { months: 1, days: 2, milliseconds: 3_000 },
      uuid: '0198c0de-0000-7000-8000-000000000001',
      json: { id: 9007199254740993n },
      day: new Date('2026-03-01'),
      at: new Date('2026-03-01T11:00Z'),
      unsigned: 2n ** 64n - 1n,
      counts: { a: 1 },
      status: 'paid',
    },
  ])
})

it.each(['pyarrow-parts', 'duckdb-parts'])('gives the partition columns of %s', async (name) => {
  expect(await rows(name)).toEqual([
    { year: 2025, city: null, quantity: 2 },
    { year: 2026, city: 'New York', quantity: 1 },
  ])
  expect(await rows(name, { columns: ['year'] })).toEqual([{ year: 2025 }, { year: 2026 }])
})

it('names a column that is not there, and a file of another format', async () => {
  await expect(rows('duckdb-zstd.parquet', { columns: ['cents'] })).rejects.toThrow(
    'no column "cents"; it has "sku", "quantity"',
  )
  await expect(rowsOf(parquet('a'), 'sku,quantity\ntea,2\n')).rejects.toThrow(
    'expected a Parquet file',
  )
})

it('keeps every entry of a map whose keys cannot be property names', async () => {
  expect(await rows('duckdb-map-keys.parquet')).toEqual([
    {
      days: { key_value: [{ key: new Date('2026-03-01'), value: 1 }] },
      pairs: { key_value: [1, 2].map((a) => ({ key: { a }, value: a })) },
    },
  ])
})
