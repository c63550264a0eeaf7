/** JSON in its usual layouts, and folders of files. */
import { gzipSync } from 'node:zlib'
import { expect, it } from 'vitest'
import { csv, jsonLines } from '../../../../src/api/compute.ts'
import { computeSplits } from '../../../../src/features/batch/input/splits.ts'
import { type Content, type Row, read, rowsOf } from './reading.ts'

const rows = [
  { sku: 'téa "]}\\', tags: [1] },
  { sku: 'soap', tags: [] },
  { sku: ',', tags: [{}] },
]
const lines = rows.map((row) => JSON.stringify(row))
const convert = ({ sku, tags }: Row) => ({ sku, tags })

it.each(
  Object.entries<Content>({
    'CR line ends': lines.join('\r'),
    'UTF-16': Buffer.from(`\uFEFF${lines.join('\r\n')}`, 'utf16le'),
    'an array in one line': JSON.stringify(rows),
    'a pretty-printed array': JSON.stringify(rows, null, 2),
    'an array with an element on each line': `[\n${lines.join(',\n')}\n]\n`,
    'an array of one line for each element': `[${lines.join(',\n')}]`,
    'pretty-printed objects': rows.map((row) => JSON.stringify(row, null, 2)).join('\n'),
    'objects without line ends': lines.join(''),
    'a compressed array in UTF-16': gzipSync(
      Buffer.from(`\uFEFF${JSON.stringify(rows, null, 1)}`, 'utf16le'),
    ),
  }),
)('MR-4: %s gives the records of JSON Lines', async (_name, content) => {
  for (const splitBytes of [20, 1_000])
    expect(await rowsOf(jsonLines('a', { splitBytes }), content, { convert })).toEqual(rows)
})

it('a line that is an array stays one record for a program that expects one', async () => {
  const skus = (list: Row) => (list as unknown as Row[]).map(({ sku }) => sku).length
  expect(await rowsOf(jsonLines('a'), JSON.stringify(rows), { convert: skus })).toEqual([3])
  expect((await read(jsonLines('a'), '[{"a":1}]\n[{"a":2},{"a":3}]')).records).toBe(2)
  expect((await read(jsonLines('a', { array: true }), '[1, "a,b", [2]]')).records).toBe(3)
})

it('a cut first line is one bad record, and a cut array is never skipped', async () => {
  expect(await read(jsonLines('a', { skipMax: 1 }), `{"sku":\n${lines.join('\n')}`)).toMatchObject({
    records: 3,
    skipped: 1,
  })
  const truncated = JSON.stringify(rows, null, 2).slice(0, -1)
  await expect(read(jsonLines('a', { skipMax: 9 }), truncated)).rejects.toThrow('cut off')
  await expect(read(jsonLines('a'), `1\n${'['.repeat(600)}`)).rejects.toThrow(
    'a:2: the JSON is nested',
  )
})

it('ids past 2^53 stay distinct, except in a job that 0.2 began', async () => {
  const text = '{"id":9007199254740993}\n{"id":7}\n'
  expect(await rowsOf(jsonLines('a'), text)).toEqual([{ id: 9007199254740993n }, { id: 7 }])
  expect(await rowsOf(jsonLines('a', { types: { id: 'string' } }), text)).toEqual([
    { id: '9007199254740993' },
    { id: '7' },
  ])
  const splits: typeof computeSplits = ({ input }, files) => computeSplits({ input }, files)
  expect(await rowsOf(jsonLines('a'), text, { splits })).toEqual([{ id: 2 ** 53 }, { id: 7 }])
})

it('a folder gives its data files, with the columns that its folders name', async () => {
  const files = {
    'sales/year=2026/zip=01234/part-0': '{"a":1}',
    'sales/year=__HIVE_DEFAULT_PARTITION__/zip=12345/part-0': '{"a":2}',
    'sales/year=2026/zip=01234/.part-0.crc': 'crc',
    'sales/_temporary/0/part-0': '{"a":1}',
    'sales/_SUCCESS': '{"committer":"magic"}',
  }
  for (const pattern of ['sales', 'sales/', 'sales/*/*/*']) {
    expect(await rowsOf(jsonLines(pattern), files)).toEqual([
      { a: 1, year: 2026, zip: '01234' },
      { a: 2, year: null, zip: '12345' },
    ])
  }
  expect(await rowsOf(jsonLines('sales', { partitions: false }), files)).toEqual([
    { a: 1 },
    { a: 2 },
  ])
  const table = { 't/city=New%20York/n=5/_2026.csv': 'a\n1' }
  expect(await rowsOf(csv('t', { types: { n: 'integer' } }), table)).toEqual([
    { a: '1', city: 'New York', n: 5 },
  ])
  await expect(read(jsonLines('t'), { ...table, 't/_delta_log/0.json': '{}' })).rejects.toThrow(
    'Delta Lake',
  )
})

it('takes the options that its errors name, and refuses a typed column in another spelling', async () => {
  const text = '{"day":"01/02/26","Price":"1.500,5","rate":1.125}\n'
  const types = { day: 'date', Price: 'number', rate: 'number' } as const
  const input = jsonLines('a', { types, dateOrder: 'dmy', decimal: ',', yearMin: 2000 })
  expect(await rowsOf(input, text)).toEqual([
    { day: new Date('2026-02-01'), Price: 1_500.5, rate: 1.125 },
  ])
  await expect(read(jsonLines('a', { types: { price: 'number' } }), text)).rejects.toThrow(
    'spells it "Price"',
  )
})
