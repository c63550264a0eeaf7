/**
 * What a shop's search box and listing page find. The answers are the same on every engine.
 */
import { expect } from 'vitest'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import type { FindOptions, Found } from '../../../src/features/search/find.ts'
import { searchIndex } from '../../../src/features/search/search-index.ts'
import type { SearchIndex } from '../../../src/features/search/types.ts'

type Row = Record<string, unknown>

const slow = { timeoutMs: 60_000 }
const idsOf = ({ hits }: Found<unknown>): string[] => hits.map(({ id }) => id)

async function named(node: HoldfastNode, name: string, names: readonly string[], more = {}) {
  const index = searchIndex(node, name, {
    fields: { name: 'text' },
    language: 'english',
    match: 'all',
    ...more,
  })
  await Promise.all(names.map((one) => index.set(one, { name: one })))
  return async (text: string, options: FindOptions<Row> = {}) => {
    const found = await index.find(text, { ...slow, highlight: ['name'], ...options })
    const marked = found.hits.map(({ highlights }) =>
      highlights.name?.map(({ text, isMatch }) => (isMatch ? `[${text}]` : text)).join(''),
    )
    return options.match === 'best' ? marked : marked.sort()
  }
}

export async function expectJoinedAndSplitWords(node: HoldfastNode): Promise<void> {
  const find = await named(node, 'joined', [
    'Wi-Fi router',
    'wifi plug',
    'Card 128GB',
    'Disk 128 GB',
    '128 cards of 1 GB',
    '3.5 mm',
    'Sony WH-1000XM5',
    'Mens socks',
    'Men’s hats',
    'iPhone 15 Pro',
    '978-3-16-148410-0',
    '龙井绿茶',
    '上海特产',
    '海上日出',
    '女装连衣裙',
    '小米14手机壳',
    'ﾃﾞｼﾞﾀﾙカメラ',
    '서울특별시',
  ])
  for (const [text, expected] of Object.entries({
    wifi: ['[Wi-Fi] router', '[wifi] plug'],
    'wi-fi': ['[Wi-Fi] router', '[wifi] plug'],
    '"wi fi router"': ['[Wi]-[Fi] [router]'],
    '128gb': ['Card [128GB]', 'Disk [128] [GB]'],
    '"128 gb"': ['Card [128GB]', 'Disk [128] [GB]'],
    wh1000xm5: ['Sony [WH-1000XM5]'],
    'wh 1000xm5': ['Sony [WH]-[1000XM5]'],
    "men's": ['[Mens] socks', '[Men’s] hats'],
    iphone15pro: ['[iPhone] [15] [Pro]'],
    '9783161484100': ['[978-3-16-148410-0]'],
    '35': [],
    茶: ['龙井绿[茶]'],
    上海: ['[上海]特产'],
    连衣裙女: ['[女]装[连衣裙]'],
    '"连衣裙女"': [],
    '"装连衣"': ['女[装连衣]裙'],
    '小米 14 壳': ['[小米14]手机[壳]'],
    デジタル: ['[ﾃﾞｼﾞﾀﾙ]カメラ'],
    ['특별'.normalize('NFD')]: ['서울[특별]시'],
  }))
    expect(await find(text), text).toEqual(expected)
}

export async function expectNumbers(node: HoldfastNode): Promise<void> {
  const typed = ['2.5 inch SSD', '1,000,000 beads', 'Driver v1.10.2']
  const find = await named(node, 'numbers', [
    ...typed,
    '5.2 inch SSD',
    '25 inch screen',
    '1.5m cable',
    '5m cable, 1 pack',
    'Kabel 1,5 m',
    '1,000 piece puzzle',
    '1000pcs',
    '0,125 l',
    '1.125 in',
    'Sizes 38,39,40',
    '矿泉水1.5L',
    '矿泉水 5L 1桶',
  ])
  for (const [text, expected] of Object.entries({
    '2.5 inch': ['[2.5] [inch] SSD'],
    '"２．５ inch"': ['[2.5] [inch] SSD'],
    '1.5m': ['Kabel [1,5] [m]', '[1.5m] cable'],
    '5m cable': ['[5m] [cable], 1 pack'],
    '"1000 piece"': ['[1,000] [piece] puzzle'],
    '1,000': ['[1,000] piece puzzle', '[1000]pcs'],
    '0.125': ['[0,125] l'],
    '1125': [],
    '39': ['Sizes 38,[39],40'],
    '1.10.2': ['Driver v[1.10.2]'],
    '1.1.2': [],
    '矿泉水 1.5l': ['[矿泉水1.5L]'],
    矿泉水5L: ['[矿泉水] [5L] 1桶'],
  }))
    expect(await find(text), text).toEqual(expected)
  for (const name of typed) {
    for (let end = 1; end <= name.length; end += 1) {
      const found = await find(name.slice(0, end), { prefix: true, limit: 20 })
      const names = found.map((marked) => marked?.replace(/[[\]]/g, ''))
      expect(names, name.slice(0, end)).toContain(name)
    }
  }
  expect(await find('2.', { prefix: true })).toEqual(['[2.5] inch SSD'])

  const german = await named(node, 'zahlen', ['1.000 Teile', '1.299,50 Euro'], {
    language: 'german',
  })
  expect(await german('1000')).toEqual(['[1.000] Teile'])
  expect(await german('1299,50')).toEqual(['[1.299,50] Euro'])
}

export async function expectPrefixes(node: HoldfastNode): Promise<void> {
  const name = 'Wireless running headphones'
  const find = await named(node, 'typing', [name, 'Wired head', 'iPhone 15', 'Wi-Fi'], {
    shards: 2,
  })
  const prefix = true
  for (let end = 6; end <= name.length; end += 1)
    expect(await find(name.slice(0, end), { prefix }), name.slice(0, end)).toHaveLength(1)
  expect(await find('runni', { prefix })).toEqual(['Wireless [running] headphones'])
  expect(await find('head', { prefix })).toHaveLength(2)
  expect(await find('head ', { prefix })).toEqual(['Wired [head]'])
  expect(await find('wire head', { prefix })).toEqual(['[Wired] [head]'])
  expect(await find('iphone1', { prefix })).toEqual(['[iPhone] [15]'])
  expect(await find('wif', { prefix })).toEqual(['[Wi-Fi]'])
  expect(await find('headph')).toEqual([])
  expect(await find('head*')).toEqual(['Wired [head]'])
  expect(await find('cheap headph', { prefix, match: 'best' })).toHaveLength(1)
}

export async function expectBestMatches(node: HoldfastNode): Promise<void> {
  const long = `A case for an iPhone${' and so on'.repeat(9)}`
  const others = Array.from({ length: 12 }, (_, at) => `Soap for hands ${at}`)
  const find = await named(node, 'best', ['iPhone case', long, 'Pencil case', ...others])
  const match = 'best'
  const found = await find('case for iphone', { match, limit: 3 })
  expect(found.map((text) => text?.slice(0, 15))).toEqual([
    'A [case] [for] ',
    '[iPhone] [case]',
    'Pencil [case]',
  ])
  expect(await find('"pencil case" for iphone', { match })).toEqual(['[Pencil] [case]'])
  expect(await find('soap hands iphone'.repeat(50), { match })).toHaveLength(10)
  expect(await find('nothing here', { match })).toEqual([])

  const fields = { name: { kind: 'text', weight: 3 }, about: 'text' } as const
  const index = searchIndex(node, 'weights', { fields, match })
  await index.set('a', { name: 'Dish', about: 'For soap' })
  await index.set('b', { name: 'Soap', about: 'For dishes' })
  expect(await index.find('soap', slow)).toMatchObject({
    hits: [{ id: 'b' }, { id: 'a' }],
    isRelaxed: false,
  })
  expect(await index.find('green soap', slow)).toMatchObject({ total: 2, isRelaxed: true })
}

export async function expectFiltersToNarrow(node: HoldfastNode): Promise<void> {
  const fields = { name: 'text', brand: 'keyword' } as const
  const index = searchIndex(node, 'narrowed', { fields, shards: 2 })
  const stock = [
    [12, 'red shoe', 'Kelp'],
    [2, 'red shoe', 'Zest'],
    [3, 'red hat', 'Zest'],
    [4, 'blue shoe', 'Moss'],
  ] as const
  await Promise.all(
    stock.flatMap(([count, name, brand]) =>
      Array.from({ length: count }, (_, at) => index.set(name + brand + at, { name, brand })),
    ),
  )
  for (const [text, isRelaxed, brands] of [
    ['red shoe', false, { Kelp: 12, Zest: 2 }],
    ['red hat', true, { Kelp: 12, Zest: 5 }],
  ] as const) {
    for (const limit of [1, 50]) {
      const found = await index.find(text, { ...slow, limit, facets: ['brand'] })
      expect([found.isRelaxed, found.facets.brand]).toEqual([isRelaxed, brands])
      for (const [brand, total] of Object.entries(brands))
        expect((await index.find(text, { ...slow, limit, where: { brand } })).total).toBe(total)
    }
  }
  const withoutFullMatch = await index.find('red shoe', { ...slow, where: { brand: 'Moss' } })
  expect(withoutFullMatch).toMatchObject({ total: 4, isRelaxed: true })
}

async function allPages(index: SearchIndex<Row>, text: string, options: FindOptions<Row>) {
  const pages = [await index.find(text, { ...slow, ...options })]
  for (let after = pages[0]?.next; after !== undefined; after = pages.at(-1)?.next)
    pages.push(await index.find(text, { ...slow, ...options, after }))
  expect(new Set(pages.map(({ total }) => total)).size).toBe(1)
  return pages.flatMap(idsOf)
}

/** Rows as a SQL client returns them, and what a plain filter and sort of those rows gives. */
export async function expectListings(node: HoldfastNode, shards: number): Promise<void> {
  const rows = Array.from({ length: 40 }, (_, at) => ({
    id: String(at).padStart(2, '0'),
    name: ['red soap', 'blue soap', 'red rope', 'big box'][at % 4] + (at % 9 ? '' : ' mini'),
    brand: ['Zest', 'ab', 'ab c', '茶', 7, null][at % 6],
    price: at % 7 ? `${(at * 37) % 11}.50` : null,
    sizes: [[40, 44], [42], [], [null, 38, 46]][at % 4] as (number | null)[],
    added: `2026-01-${10 + (at % 5)} 08:00:00`,
  }))
  const fields = {
    name: 'text',
    brand: 'keyword',
    price: 'number',
    sizes: 'number',
    added: 'date',
  } as const
  const index = searchIndex<Row>(node, `listing-${shards}`, { fields, shards, match: 'all' })
  await Promise.all(rows.map(({ id }) => index.set(id, { name: 'old', price: 3, sizes: [41] })))
  await Promise.all(rows.map((row) => index.set(row.id, row)))
  await index.set('gone', { name: 'red soap', price: 3 }).then(() => index.delete('gone'))

  type Listed = (typeof rows)[number]
  const within = (value: unknown, min: number, max: number) =>
    value !== null && Number(value) >= min && Number(value) <= max
  const filters: [NonNullable<FindOptions<Row>['where']>, (row: Listed) => boolean][] = [
    [{ brand: { any: ['ab', 7, 'none'] } }, ({ brand }) => brand === 'ab' || brand === 7],
    [{ brand: { any: [] } }, () => false],
    [{ price: { min: 3, max: '7.5' } }, ({ price }) => within(price, 3, 7.5)],
    [{ sizes: { min: 41, max: 44 } }, ({ sizes }) => sizes.some((size) => within(size, 41, 44))],
    [{ sizes: { min: 0 } }, ({ sizes }) => sizes.length > 0],
    [
      { sizes: { min: 43 }, added: { max: new Date('2026-01-11T08:00:00Z') } },
      ({ sizes, added }) => sizes.some((size) => within(size, 43, 99)) && added < '2026-01-12',
    ],
  ]
  for (const [where, keeps] of filters) {
    for (const text of ['', 'red']) {
      const expected = rows.filter((row) => keeps(row) && row.name.includes(text))
      const found = await index.find(text, { ...slow, where, limit: 50 })
      expect([found.total, idsOf(found).sort()]).toEqual([
        expected.length,
        expected.map(({ id }) => id),
      ])
    }
  }

  const last = Number.POSITIVE_INFINITY
  const brandRank = ({ brand }: Listed) =>
    [7, 'Zest', 'ab', 'ab c', '茶', null].indexOf(brand ?? null)
  const sorts: [NonNullable<FindOptions<Row>['sort']>, (row: Listed) => number][] = [
    [{ price: 'asc' }, ({ price }) => (price === null ? last : Number(price))],
    [{ sizes: 'desc' }, ({ sizes }) => -Math.max(...sizes.map(Number))],
    [{ brand: 'asc', price: 'desc' }, (row) => brandRank(row) * 100 - Number(row.price)],
  ]
  for (const [sort, keyOf] of sorts) {
    const expected = rows.toSorted((one, other) => keyOf(one) - keyOf(other) || 0)
    expect(await allPages(index, '', { sort, limit: 7 })).toEqual(expected.map(({ id }) => id))
  }

  const relaxed = { match: 'best', sort: { price: 'asc' } } as const
  const pages = await allPages(index, 'soap mini', { ...relaxed, limit: 2 })
  expect(pages).toEqual(idsOf(await index.find('soap mini', { ...slow, ...relaxed, limit: 50 })))
  expect([pages.slice(0, 3), pages.length]).toEqual([['36', '09', '00'], 22])
  const { facets } = await index.find('', { ...slow, facets: ['brand', 'sizes'], facetLimit: 2 })
  expect(facets).toEqual({ brand: { Zest: 7, ab: 7 }, sizes: { 38: 10, 40: 10 } })
}

export async function expectShopCases(node: HoldfastNode): Promise<void> {
  await expectJoinedAndSplitWords(node)
  await expectNumbers(node)
  await expectPrefixes(node)
  await expectBestMatches(node)
  await expectFiltersToNarrow(node)
  await expectListings(node, 1)
  await expectListings(node, 3)
}
