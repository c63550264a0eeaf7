/** CSV as spreadsheets, databases and people write it. */
import { gzipSync } from 'node:zlib'
import { parse } from 'csv-parse/sync'
import * as fc from 'fast-check'
import { describe, expect, it } from 'vitest'
import { type CsvOptions, csv } from '../../../../src/api/compute.ts'
import { toStoredInput } from '../../../../src/features/batch/input/input.ts'
import { type Content, read, rowsOf } from './reading.ts'

const clean = 'sku,city,quantity\ntea,Köln,2\nsoap,"Paris, Nord",3\ntea,Oslo,5\n'
const rows = parse(clean, { columns: true })
const separated = (delimiter: string) => clean.replace(/,(?! )/g, delimiter)
const cellsOf = async (text: string, options: CsvOptions) =>
  rowsOf(csv('a', options), text, { convert: (row) => row.x })

describe('MR-4: the records equal those of the clean file', () => {
  it.each(
    Object.entries<Content>({
      semicolons: separated(';'),
      tabs: separated('\t'),
      bars: separated('|'),
      'a space after each comma': separated(', '),
      'a sep= line': `sep=^\r\n${separated('^')}`,
      'CR line ends': clean.replaceAll('\n', '\r'),
      'CRLF and a quoted header after a mark': `\uFEFF"sku"${clean.slice(3).replaceAll('\n', '\r\n')}`,
      'UTF-16 with tabs': Buffer.from(`\uFEFF${separated('\t')}`, 'utf16le'),
      'gzip under another name': gzipSync(clean),
      'a title': `Sales in March\n\n${clean}`,
      'a title without an empty line': `Sales, March\n${separated(';')}`,
      'a padded title': `Sales in March,,\n,,\n${clean}`,
      'more notes than rows': `${'Exported by:,Ann\n'.repeat(6)}\n${clean}`,
      comments: `# made by a tool, version 2\n${clean}`,
      'group names above the header': `Product,,Sales\n${clean}`,
      'empty rows': `\n${clean.replace('\nsoap', '\n,,\n  \n\nsoap')},,\n`,
      'empty columns at the end': clean.replaceAll('\n', ',,\n'),
      'a separator after each row but the header': clean.replace(/(\d)\n/g, '$1,\n'),
      'a padded header': clean.replace('sku,city,quantity', ' sku ,city ,quantity '),
      'the header again': clean.replace('soap', '\uFEFFsku,city,quantity\nsoap'),
      'a row of totals': `${clean}Total,,10\n,,\n`,
      'a row of totals in Polish': `${clean}Razem,,10\n`,
      'a row of totals in Hungarian': `${clean}Összesen,,10\n`,
      'comments as wide as the table': `${'# made by a tool, version 2, today\n'.repeat(9)}${clean}`,
      'more comments with commas than rows': `${'# a tool, version 2\n'.repeat(9)}${separated(';')}`,
      'a code fence': `\`\`\`csv\n${clean}\`\`\`\n`,
    }),
  )('%s', async (_name, content) => {
    for (const splitBytes of [7, 1_000])
      expect(await rowsOf(csv('a', { splitBytes }), content)).toEqual(rows)
  })
})

describe('MR-4: quotes that are escaped with a backslash', () => {
  const text = 'id,x\n1,"12\\" pizza"\n2,"say \\"hi\\", Ann"\n3,"a,\\\\"\n4,C:\\new\n5,""\n'

  it('are read as Spark and MySQL write them, wherever the splits end', async () => {
    const cells = ['12" pizza', 'say "hi", Ann', 'a,\\', 'C:\\new', '', '"\n7,"', 'a"b\\d']
    const all = `${text}6,"\\"\\\n7,\\""\n8,"a""b\\d"\n`
    for (const splitBytes of [1, 7, 1_000])
      expect(await cellsOf(all, { escape: '\\', splitBytes })).toEqual(cells)
  })

  it.each([text, 'id,x\n1,"12\\""\n', 'id,"x\\" y"\n1,2\n'])(
    'fail without the option, and the error names it: %j',
    (content) => expect(rowsOf(csv('a'), content)).rejects.toThrow("set escape: '\\\\'"),
  )
})

it('MR-4: arbitrary cells, line ends and splits give the records that csv-parse gives', async () => {
  const cell = fc.string({ unit: fc.constantFrom(...'a1é",; \n\r'), maxLength: 5 })
  const table = fc.array(fc.tuple(cell, cell), { minLength: 1, maxLength: 6 })
  const quoted = (text: string) =>
    /[",\r\n]/.test(text) ? `"${text.replaceAll('"', '""')}"` : text
  const property = fc.property(
    table,
    fc.constantFrom('\n', '\r\n', '\r'),
    fc.integer({ min: 1, max: 30 }),
    async (cells, end, splitBytes) => {
      const text = [['a', 'b'], ...cells]
        .map((row, id) => [id || 'id', ...row.map(quoted)] + end)
        .join('')
      const expected = parse(text, { columns: true, record_delimiter: end })
      expect(await rowsOf(csv('a', { splitBytes }), text)).toEqual(expected)
    },
  )
  await fc.assert(property, { seed: 1, numRuns: Number(process.env.HOLDFAST_SEEDS ?? 40) })
})

it('MR-4: a border far into the file falls between records, or the job names multiline', async () => {
  const note = `${'7,looks like a row\n'.repeat(50)}`
  const text = `id,note\n${Array.from({ length: 700 }, (_, id) => `${id},"${note}"\n`).join('')}`
  const ids = await rowsOf(csv('a', { splitBytes: 150_001 }), text, {
    convert: (row) => Number(row.id),
  })
  expect(ids).toEqual([...Array(700).keys()])
  const long = `id,note\n1,"${note.repeat(400)}"\n2,b\n`
  await expect(read(csv('a', { splitBytes: 300_000, skipMax: 1e6 }), long)).rejects.toThrow(
    /a:2: .*multiline: true/,
  )
  expect((await read(csv('a', { splitBytes: 300_000, multiline: true }), long)).records).toBe(2)
})

it('MR-4: wrong quotes spoil one line, whatever the splits are', async () => {
  const text = 'a,b\n"two\nlines",1\n5" disk,2\n"x"y,3\nshort\n"open,4\nlast,5'
  for (const splitBytes of [1, 9, 1_000]) {
    const found = await read(csv('a', { splitBytes, skipMax: 3 }), text, {
      convert: (row) => row.a,
    })
    expect(found.rows).toEqual(['two\nlines', '5" disk', 'last'])
    expect(found.badRecords.map(({ line }) => line)).toEqual([5, 6, 7])
  }
})

it('keeps what only looks like a title, another separator or a total', async () => {
  for (const text of [
    'tags\na;b\nc;d\n',
    ',2020,2021\nFrance,1,2\n\nSpain,3,4\n',
    'company,stations\nShell,5\nAral,3\nTotal,4\n',
    'a,b\n x ,1;2;3\nNA,\n',
    'name,note,\ntea,hot,1\n',
    '# sku,quantity\ntea,NA\nsoap,1\nmug,2\n',
  ]) {
    const expected = parse(text, { columns: true, skip_empty_lines: true })
    expect(await rowsOf(csv('a'), text)).toEqual(expected)
  }
  expect(await rowsOf(csv('a'), 'a,a,a_2\n1,2,3')).toEqual([{ a: '1', a_3: '2', a_2: '3' }])
})

it.each([
  ['rounded cells', 'x,y\na,0.33\nb,0.33\nc,0.33\nTotal,1.00\n', ['a', 'b', 'c']],
  ['currency signs', 'x;y\na;1,50 €\nb;2,00 €\nSumme;3,50 €\n', ['a', 'b']],
  ['a note below it', 'x,y\na,1\nb,3\nTotal,4\n,\nBy the shop,\n', ['a', 'b', 'By the shop']],
])('leaves out a row of totals with %s', async (_name, text, expected) => {
  for (const splitBytes of [5, 1_000]) expect(await cellsOf(text, { splitBytes })).toEqual(expected)
})

it('finds a header of years below a title, and one with units after commas', async () => {
  expect(await rowsOf(csv('a'), 'Sales,,\nRegion,2024,2025\nNorth,1,2\nSouth,3,4\n')).toEqual([
    { Region: 'North', 2024: '1', 2025: '2' },
    { Region: 'South', 2024: '3', 2025: '4' },
  ])
  expect(await rowsOf(csv('a'), 'Price, EUR;Weight, kg\n1,5;2,5\n')).toEqual([
    { 'Price, EUR': '1,5', 'Weight, kg': '2,5' },
  ])
})

it('reads a file without a header by the option header, and asks for it', async () => {
  const text = '\uFEFF"01/15/2026";-20.50\n"01/16/2026";3\n'
  await expect(read(csv('a'), text)).rejects.toThrow(/a:1 looks like data.*option header/)
  const options = { header: ['day', 'x'], types: { x: 'number' } } as const
  for (const splitBytes of [1, 9, 1_000])
    expect(await rowsOf(csv('a', { ...options, splitBytes }), text)).toEqual([
      { day: '01/15/2026', x: -20.5 },
      { day: '01/16/2026', x: 3 },
    ])
  expect(await cellsOf(text, { ...options, headerLine: 1 })).toEqual([3])
  await expect(read(csv('a', { header: ['x'] }), text)).rejects.toThrow('the option header')
  expect(await cellsOf('x,2026-01-31\ntea,5\n', {})).toEqual(['tea'])
})

const many = `sku,quantity\n${'tea,2\n'.repeat(12_000)}Total,24000\n`

it.each<[string, CsvOptions, string, CsvOptions, unknown]>([
  ['a;b,c\n1;2,3\n', {}, 'a:1: the separator', { delimiter: ';' }, { a: '1', 'b,c': '2,3' }],
  ['My list\na;b\nc;d\n', {}, 'a:1 can be a title', { headerLine: 2 }, { a: 'c', b: 'd' }],
  [
    'x;y\n1.500;a\n',
    { types: { x: 'number' } },
    'a:2: the column "x" has the form "9.999"',
    { decimal: ',' },
    { x: 1_500, y: 'a' },
  ],
  [
    'x\n01/02/2026\n',
    { types: { x: 'date' } },
    'a:2: the column "x"',
    { dateOrder: 'mdy' },
    { x: new Date('2026-01-02') },
  ],
  [many, {}, 'a:12002: the last row', { totalRow: 'skip' }, { sku: 'tea', quantity: '2' }],
])(
  'names the line and the option for an ambiguous file, in spite of skipMax (%#)',
  async (text, options, cause, settling, last) => {
    const error = await read(csv('a', { ...options, skipMax: 9 }), text).catch((thrown) => thrown)
    expect(error).toMatchObject({ code: 'schema-mismatch', outcome: 'invalid' })
    expect(error.message).toContain(cause)
    expect(error.message).toContain(Object.keys(settling)[0])
    expect((await rowsOf(csv('a', { ...options, ...settling }), text)).at(-1)).toEqual(last)
  },
)

describe('no guess drops or relabels a row', () => {
  const words = 'Lyon,Rhone,east\nNice,Paillon,south\nLille,Deule,north\n'
  const amounts = 'Nice,5,south\nLille,7,north\n'

  it.each([
    ['unnamed columns above words', `city,,\n${words}`, 3],
    ['unnamed columns and an empty line', `city,,\n\n${words}`, 3],
    ['unnamed columns and doubled line ends', `big city,,\n${words}`.replaceAll('\n', '\r\r\n'), 3],
    ['one unnamed column', 'city,\nLyon,Rhone\nNice,Paillon\n', 2],
    ['a missing number in the first record', `city,,\nLyon,n/a,east\n${amounts}`, 3],
    ['a word above numbers', `city,,\nLyon,unknown,east\n${amounts}`, 3],
    ['an empty line above numbers', `city,,\n\n${amounts}`, 2],
    ['a number above numbers', `Lyon,3,east\n${amounts}`, 2],
    ['a second header', `Place,Stock,Area\ncity,count,side\n${amounts}`, 3],
    ['a row of units', `city,weight,side\n,kg,\n${amounts}`, 3],
    ['notes as wide as the table', 'List,Stock\nBy,Bo\n\ncity,n\nLyon,3\n', 3],
    ['Chinese notes', '报表,库存\n年份,2026\n,\n城市,数量\n北京,3\n', 3],
    ['notes above words', 'List,Rivers\nBy,Bo\n\nCity,River\nLyon,Rhone\n', 3],
    ['notes without an empty line', 'List,Stock\nBy,Bo\ncity,n\nLyon,3\nNice,5\n', 4],
    ['a title with a comma', 'Rivers, by city\ncity,river\nLyon,Rhone\n', 2],
    ['years above years', 'Lyon,1990,2001\nNice,1985,2020\n', 1],
  ])('asks for headerLine: %s', async (_name, text, records) => {
    await expect(read(csv('a', { skipMax: 9 }), text)).rejects.toThrow(/^a:[12] .*headerLine/)
    expect((await read(csv('a', { headerLine: 1 }), text)).records).toBe(records)
  })

  it.each([
    ['unnamed columns above numbers', `city,,\n${amounts}`, 'city', 2],
    ['unnamed columns above years', 'city,,\nLyon,1990,2001\nNice,1985,2020\n', 'city', 2],
    ['a Chinese title above words', `法国城市,,\n,,\ncity,river,side\n${words}`, 'city', 3],
    ['a title above a typo', `Stock\ncity,n,side\n${amounts}Lyon,3x,east\n`, 'city', 3],
    ['some unnamed columns', `city,,side\n${words}`, 'city', 3],
    ['a padded title above words', `Cities of France,,\n,,\ncity,river,side\n${words}`, 'city', 3],
    ['dated notes above two columns', 'Exported,2026-03-01\n\ncity,n\nLyon,3\nNice,5\n', 'city', 2],
    ['notes with colons', '报表：,库存\nBy:,Bo\n\ncity,n\nLyon,3\n', 'city', 1],
    ['a header again after an empty line', 'City,N\nLyon,3\n\nCity,N\nNice,5\n', 'City', 2],
    ['an empty line among words', 'city,river\nLyon,Rhone\n\nNice,Var\nPau,Gave\n', 'city', 3],
    ['doubled line ends', 'City,N\n\nLyon,3\n\nNice,many\n\nPau,5\n', 'City', 3],
    ['numbers beside an empty corner', ',36,38\nred,1,2\n', '', 1],
    ['the numbered columns of pandas', '0,1\n5,6\n', '0', 1],
  ])('reads %s', async (_name, text, column, records) => {
    const found = await rowsOf(csv('a'), text)
    expect(found).toHaveLength(records)
    expect(found[0]).toHaveProperty([column])
  })

  it.each([
    ['one column of two sums', 'brand,pumps,staff\nAral,4,9\nEsso,2,8\nTotal,6,7\n'],
    ['a year beside the sum', 'brand,year,pumps\nAral,2020,4\nEsso,2020,2\nTotal,2020,6\n'],
    ['text beside the sum', 'brand,land,pumps\nAral,DE,4\nEsso,US,2\nTotal,FR,6\n'],
    ['a sum of subtotals', 'brand,pumps\nAral,4\nEsso,2\nSubtotal,6\nTotal,6\n'],
    ['a rank that is also the sum', 'x,n\nAral,1\nEsso,2\nTotal,3\n'],
    ['a sum beside what may be a name', 'x,n\nAral,4\nEsso,2\nTotal Energies,6\n'],
    ['a formula', 'x,n\nAral,4\nEsso,2\nTotal pumps,=SUM(B2:B3)\n'],
    ['more than many rows together', `x,n\n${'Aral,4\n'.repeat(9)}Total pumps,90\n`],
    ['a longer label below subtotals', 'x,n\na,4\nb,2\nEast total,6\nc,3\nTotal pumps,9\n'],
    ['yearly totals', 'x,n\nTotal 2024,4\nTotal 2025,2\nTotal 2026,6\n'],
    ['a label after a row number', '序号,x,n\n1,a,4\n2,b,2\n3,合计,6\n'],
    ['a gap and no number', 'brand,land,note\nAral,DE,a\nEsso,US,b\nTotal,,c\n'],
    ['a gap in a large file', `brand,land,pumps\n${'Aral,DE,4\n'.repeat(9_000)}Total,,5\n`],
  ])('asks for totalRow: %s', async (_name, text) => {
    await expect(read(csv('a', { skipMax: 9 }), text)).rejects.toThrow(/^a:\d+: .*totalRow/)
  })

  it.each([
    ['keeps a rank', 'x,place\nAral,1\nEsso,2\nEni,3\nTotal,4\n', 'Total'],
    ['keeps a rank beside a small number', 'x,place,n\nAral,1,9\nEsso,2,7\nTotal,3,5\n', 'Total'],
    ['skips a total below a company', 'x,n\nTotal Energies,4\nEsso,2\nTotal,6\n', 'Esso'],
    ['skips a longer label with a gap', 'x,y,n\na,DE,4\nb,US,2\n本月合计,,6\n', 'b'],
    [
      'skips sums beside a mean',
      'x,n,price,share\na,1,2.00,25%\nb,3,3.00,75%\nTotal,4,2.50,100%\n',
      'b',
    ],
    ['skips the total of a large file', `x,y,n\n${'a,DE,4\n'.repeat(12_000)}Total,,48000\n`, 'a'],
  ])('%s', async (_name, text, last) => expect((await cellsOf(text, {})).at(-1)).toBe(last))

  it.each([
    ['above footers', 'x,y,n\na,4,9\nb,1,8\n合计：,5,17\nby A,for B,\ntoday,,\n', 'a,b,by A,today'],
    ['of sections', 'x,n\na,40\nb,2\n小计,42\nc,1\nd,4\n小计,5\ne,7\n', 'a,b,c,d,e'],
  ])('leaves out totals %s', async (_name, text, expected) => {
    for (const splitBytes of [5, 1_000])
      expect((await cellsOf(text, { splitBytes })).join()).toBe(expected)
  })

  it.each([
    ['that is no sum', 'x,n\na,40\nb,2\n小计,7\nc,1\n'],
    ['beside its group', 'x,y,n\nEast,a,4\nEast,b,2\nEast,Subtotal,6\nWest,c,1\n'],
    ['with a longer label', 'x,n\na,4\nb,2\nEast total,6\nc,3\n'],
    ['far into a large file', `x,n\n${'a,40\n'.repeat(15_000)}小计,7\nc,1\n`],
  ])('lets totalRow decide about a subtotal %s', async (_name, text) => {
    await expect(cellsOf(text, {})).rejects.toThrow('totalRow')
    const kept = await cellsOf(text, { totalRow: 'keep' })
    expect(await cellsOf(text, { totalRow: 'skip' })).toHaveLength(kept.length - 1)
  })

  it('asks about the later subtotals of a large file', async () => {
    const text = `x,n\na,4\nb,2\nTotal,6\n${'a,40\n'.repeat(15_000)}Total,7\nc,1\n`
    await expect(cellsOf(text, {})).rejects.toThrow(/^a:15005: .*totalRow/)
  })

  it('keeps a company among the rows, also under totalRow', async () => {
    const text = 'x,n\nShell,5\nAral,3\nTotal,4\nEni,9\n'
    for (const options of [{}, { totalRow: 'skip' }] as const)
      expect(await cellsOf(text, options)).toHaveLength(4)
  })

  const endingIn = (label: string, amount: number) => `x,n\na,14\nb,21\n${label},${amount}\n`

  it.each([
    '合计：',
    '总计：',
    '合 计',
    '合\u3000计',
    '【合计】',
    '合计（元）',
    '2026年合计',
    '小计',
    'TOTAL (USD)',
    'Total 2025',
    'Ｔｏｔａｌ',
    ' Grand  Total : ',
    '**Total**',
  ])('leaves out the total %j', async (label) => {
    for (const splitBytes of [5, 1_000])
      expect(await cellsOf(endingIn(label, 35), { splitBytes })).toEqual(['a', 'b'])
    expect(await cellsOf(endingIn(label, 20), { totalRow: 'skip' })).toEqual(['a', 'b'])
  })

  it.each(['Total sales', 'Sales total', '合计金额', '本月合计'])(
    'lets totalRow decide about a sum labelled %j',
    async (label) => {
      const text = endingIn(label, 35)
      await expect(cellsOf(text, {})).rejects.toThrow('totalRow')
      expect(await cellsOf(text, { totalRow: 'skip' })).toEqual(['a', 'b'])
      expect(await cellsOf(text, { totalRow: 'keep' })).toEqual(['a', 'b', label])
    },
  )

  it.each<[string, number]>([
    ['Total Energies', 9],
    ['Total Energies', 30],
    ['Total Energies', 80],
    ['Summer', 35],
  ])('keeps the record %s,%d', async (label, amount) => {
    for (const options of [{}, { totalRow: 'skip' }] as const)
      expect(await cellsOf(endingIn(label, amount), options)).toEqual(['a', 'b', label])
  })
})

it('shows no cell in the error for a missing column, except a near spelling', async () => {
  const text = 'email@shop.test,opensesame\nbo@shop.test,x\n'
  const error = await read(csv('a', { columns: ['email'] }), text).catch((thrown) => thrown)
  expect(error.message).toMatch(/no column "email".* 2 columns.*headerLine.*option header/)
  expect(error.message).not.toMatch(/shop|sesame/)
  await expect(read(csv('a', { columns: ['price'] }), 'sku,Prices\na,1\n')).rejects.toThrow(
    'did you mean "Prices"?',
  )
  await expect(read(csv('a', { header: ['a', 'b'], columns: ['email'] }), text)).rejects.toThrow(
    'the option header has no column "email"',
  )
})

describe('typed columns', () => {
  const column = (...cells: string[]) => `x;y\n${cells.map((cell) => `${cell};a\n`).join('')}`

  it('read numbers in the convention that the column shows', async () => {
    const types = { x: 'number' } as const
    expect(
      await cellsOf(column('1.500', '2,5', '1\u00a0234,5', '(3)', '4-', '−5', '', 'n/a'), {
        types,
      }),
    ).toEqual([1_500, 2.5, 1_234.5, -3, -4, -5, null, null])
    expect(
      await cellsOf(column('1.500', '1,234.5', "1'000", '1E3', '12,34,567', '１２'), { types }),
    ).toEqual([1.5, 1_234.5, 1_000, 1_000, 1_234_567, 12])
    for (const cell of ['12 kg', '#DIV/0!', '0x10', '1e999', '1,2,3', '9007199254740993'])
      await expect(cellsOf(column(cell), { types })).rejects.toThrow(
        'a:2: the column "x" has the form',
      )
    await expect(cellsOf(column('1.5'), { types: { x: 'integer' } })).rejects.toThrow('an integer')
    expect(await cellsOf(column('9007199254740993'), { types: { x: 'bigint' } })).toEqual([
      2n ** 53n + 1n,
    ])
  })

  it('read dates, booleans, text and missing values', async () => {
    const dates = ['01/02/2026', '13/02/2026 2:05 PM', '1 Feb 2026', '2026-02-01T01:00:00.5+01:00']
    expect(await cellsOf(column(...dates), { types: { x: 'date' } })).toEqual(
      ['2026-02-01', '2026-02-13T14:05Z', '2026-02-01', '2026-02-01T00:00:00.5Z'].map(
        (text) => new Date(text),
      ),
    )
    await expect(cellsOf(column('2026-02-30'), { types: { x: 'date' } })).rejects.toThrow(
      'expected a date',
    )
    expect(await cellsOf(column('TRUE', 'no'), { types: { x: 'boolean' } })).toEqual([true, false])
    expect(await cellsOf(column(' e\u0301 ', 'NA', ''), { types: { x: 'string' } })).toEqual([
      'é',
      'NA',
      null,
    ])
    expect(await cellsOf(column('-999', '1'), { missing: ['-999'] })).toEqual([null, '1'])
  })

  it('read the dates of other locales, and years of two digits from yearMin on', async () => {
    const types = { x: 'date' } as const
    const day = new Date('2026-01-15')
    for (const cell of ['15. 1. 2026', '2026. 01. 15.', '2026年1月15日', '15.1.2026 г.'])
      expect(await cellsOf(column(cell), { types })).toEqual([day])
    expect(await cellsOf(column('1/15/2026 12:00 a.m.'), { types })).toEqual([day])
    const short = column('15.01.26', '15-Jan-26 0:00', '02.01.50')
    await expect(cellsOf(short, { types, skipMax: 9 })).rejects.toThrow('set yearMin')
    expect(await cellsOf(short, { types, yearMin: 1950 })).toEqual([
      day,
      day,
      new Date('1950-01-02'),
    ])
  })

  it('refuse an integer that a spreadsheet has rounded', async () => {
    const types = { x: 'integer' } as const
    await expect(cellsOf(column('4.00638E+12'), { types })).rejects.toThrow('all its digits')
    expect(await cellsOf(column('1E3'), { types })).toEqual([1_000])
  })

  it('match the header in any letter case, and a name that does not match is an error', async () => {
    const text = 'SKU,Unit Price\ntea,2\n'
    expect(
      await rowsOf(csv('a', { columns: ['unitPrice'], types: { unitPrice: 'number' } }), text),
    ).toEqual([{ unitPrice: 2 }])
    await expect(read(csv('a', { columns: ['cents'] }), text)).rejects.toThrow('no column "cents"')
    await expect(read(csv('a'), text, { convert: (row) => row.sku })).rejects.toThrow(
      'the header spells "SKU"',
    )
    expect(await rowsOf(csv('a'), text, { convert: (row) => row.sku ?? row.SKU })).toEqual(['tea'])
  })
})

it('stores an input without what it detects, so that an id names the same job', () => {
  expect(JSON.stringify(toStoredInput(csv('a')).input)).toBe(
    '{"format":"csv","files":"a","skipMax":0,"splitBytes":16777216,"delimiter":",","multiline":false}',
  )
})
