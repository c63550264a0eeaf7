/**
 * What a search finds for the texts that people type. The answers are the same on every engine.
 */
import { expect } from 'vitest'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { tokenize } from '../../../src/features/search/analyzer.ts'
import type { Found } from '../../../src/features/search/find.ts'
import { searchIndex } from '../../../src/features/search/search-index.ts'

const slow = { timeoutMs: 60_000 }
const idsOf = ({ hits }: Found<unknown>): string =>
  hits
    .map(({ id }) => id)
    .sort()
    .join()

/** As it is written, and as it is typed. */
const spellings = [
  ['Wrocław', 'wroclaw'],
  ['København', 'KOBENHAVN'],
  ['Đồng Hới', 'dong hoi'],
  ['Iğdır', 'IGDIR'],
  ['İzmir', 'izmir'],
  ['Þórshöfn', 'thorshofn'],
  ['Ħamrun', 'hamrun'],
  ['cœur Ærø', 'coeur aero'],
  ['Hawaiʻi', 'hawaii'],
  ['Gəncə', 'gence'],
  ['Kühl\u00adschrank', 'kuhlschrank'],
  ['Auf\u200clage', 'auflage'],
  ['ΟΔΟΣ', 'οδοσ'],
  ['Пётр', 'петр'],
  ['молоко\u0301', 'молоко'],
  ['مَدْرَسَة', 'مدرسه'],
  ['أحـــمد', 'احمد'],
  ['שָׁלוֹם', 'שלום'],
  ['۱۴۰۳', '1403'],
] as const

export async function expectWordsAsTyped(node: HoldfastNode): Promise<void> {
  const index = searchIndex(node, 'typed', { fields: { name: 'text' }, shards: 2, match: 'all' })
  const names = [...spellings.flat(), 'мой', 'мои', 'काम', 'कम']
  await Promise.all(names.map((name) => index.set(name, { name })))
  for (const pair of spellings) {
    for (const text of [...pair, `"${pair[1]}"`])
      expect(idsOf(await index.find(text, slow)), text).toBe(pair.toSorted().join())
  }
  for (const text of ['мой', 'काम']) expect(idsOf(await index.find(text, slow))).toBe(text)
  for (const text of ['€€€', '*', '""', '🍕'])
    expect(await index.find(text, slow)).toMatchObject({ total: 0, hits: [], next: undefined })
  expect((await index.find(' ', slow)).total).toBe(names.length)
}

export async function expectPhrases(node: HoldfastNode): Promise<void> {
  const fields = { name: 'text', notes: 'text', kind: 'keyword' } as const
  const index = searchIndex(node, 'phrases', {
    fields,
    language: 'english',
    shards: 2,
    match: 'all',
  })
  const documents = {
    glass: { name: 'Red wine glasses', kind: 'glass' },
    bottle: { name: 'A bottle of red, wine-like juice', kind: 'drink' },
    reversed: { name: 'Wine, red', kind: 'drink' },
    apart: { name: 'Red table wines', kind: 'drink' },
    fields: { name: 'Red', notes: 'Wine' },
    items: { name: 'List', notes: ['red', 'wine'] },
    inside: { name: 'Bored wine, red winery' },
    twice: { name: 'Very very dry 27" and 24" screens' },
  }
  await Promise.all(Object.entries(documents).map(([id, one]) => index.set(id, one)))
  for (const [text, expected] of Object.entries({
    'red wines': 'apart,bottle,fields,glass,inside,items,reversed',
    '"red wine"': 'bottle,glass',
    '“RED WINES” glass': 'glass',
    '"red wine" "wine glass"': 'glass',
    '"wine red"': 'inside,reversed',
    '"red wine': 'apart,bottle,fields,glass,inside,items,reversed',
    '"very very"': 'twice',
    '"very very very"': '',
    '27" screen 24"': 'twice',
  }))
    expect(idsOf(await index.find(text, slow)), text).toBe(expected)
  const options = { ...slow, facets: ['kind'], highlight: ['name'], limit: 1 }
  const page = await index.find('"red wine" ', options)
  expect(page).toMatchObject({ total: 2, facets: { kind: { glass: 1, drink: 1 } } })
  const rest = await index.find('"red wine" ', { ...options, after: page.next })
  expect([idsOf(page), idsOf(rest), rest.next]).toEqual(['glass', 'bottle', undefined])
  const [hit] = (await index.find('glass', options)).hits
  expect(hit?.highlights.name?.at(-1)).toEqual({ text: 'glasses', isMatch: true })

  const spanish = searchIndex(node, 'frases', { fields, language: 'spanish', match: 'all' })
  await spanish.set('with', { name: 'Información útil' })
  await spanish.set('without', { name: 'informacion util' })
  for (const text of ['información', 'informacion', '"informacion util"', '"información útil"'])
    expect(idsOf(await spanish.find(text, slow)), text).toBe('with,without')
  expect(idsOf(await spanish.find('"informaciones útiles"', slow))).toBe('with')
}

/** 0.2 is played by its analyzer, on the port. */
export async function expectDocumentsOfEarlierRelease(node: HoldfastNode): Promise<void> {
  const layout = 'format 1; shards 1; copies 1; name: text'
  const definition = { index: 'earlier', layout, shards: 1, copies: 1, shard: 0, copy: 0 }
  const shard = await (await node.port('search')).open(definition)
  const name = 'Łódź Wasch\u00admaschine'
  const body = JSON.stringify({ version: 1, value: { name } })
  await shard.apply({ id: 'old', version: 1, body, words: tokenize(name), values: {} })
  const index = searchIndex(node, 'earlier', { fields: { name: 'text' }, match: 'all' })
  await index.set('new', { name })
  for (const text of ['Łódź', name, `"${name}"`, 'maschine'])
    expect(idsOf(await index.find(text, slow)), text).toBe('new,old')
  expect(idsOf(await index.find('lodz waschmaschine', slow))).toBe('new')
  const ranking = { weights: [1, 1, 1], base: 1, slope: 1 }
  const rest = { equal: [], ranges: [], facets: [], facetValuesMax: 1, limit: 9, ranking }
  expect((await shard.query({ words: tokenize(name), ...rest })).total).toBe(2)
}
