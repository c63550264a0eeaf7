/** Rebuilds from the stored documents, versions of rows, and drops. */
import { expect, it } from 'vitest'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { searchEngines } from '../../../../src/features/search/search-engines.ts'
import { unreliableEngine } from '../../../scenarios/search/unreliable-engine.sim.ts'
import { documentsOf, first, inShop, second } from './fixture.ts'

const soap = (price: number) => ({ name: 'soap', brand: 'Zest', price })
const fill = (index, length: number) =>
  Promise.all(Array.from({ length }, (_, id) => index.set(id, soap(id))))
const byBrand = { where: { brand: 'Zest' } }

it(
  'a rebuild loses no write of the old or the new definition, survives a kill, and drops the old generation',
  inShop(async ({ start, pass, below, stored, named }) => {
    const old = await start(first, { skewMs: 3_600_000 })
    await fill(old.index, 300)
    const expected = await documentsOf(old.index)
    let next = await start(second, { latencyMs: 40 })
    await expect(next.index.find('soap', { ...byBrand, timeoutMs: 800 })).rejects.toMatchObject({
      outcome: 'not-applied',
      message: expect.stringContaining('"brand"'),
    })
    expect((await next.index.find('soap')).total).toBe(300)
    let step = 0
    async function edit() {
      const [{ index }, id] = [[old, next][++step % 2], below(320)]
      if (step % 3 === 0) delete expected[id]
      else expected[id] = soap(1_000 + step)
      await (id in expected ? index.set(id, expected[id]) : index.delete(id))
      await pass(20)
    }
    while (!(await next.index.status()).fill.done) await edit()
    await next.kill()
    next = await start(second, { latencyMs: 40 })
    const { serving, fill: progress } = await next.index.status()
    expect([serving, progress.done >= 250, progress.estimatedTotal > 250]).toEqual([1, true, true])
    while ((await next.index.status()).serving === 1) await edit()
    await pass(32_000)
    await edit()
    await edit()
    expect(await documentsOf(next.index, byBrand)).toEqual(expected)
    expect(await documentsOf(old.index, { where: { price: { min: 0 } } })).toEqual(expected)
    await old.node.stop()
    await pass(40_000)
    expect(await stored()).toEqual(['@2.1', '@state'])
    expect([named('searchRebuilt').length, named('searchGenerationDropped').length]).toEqual([1, 1])
  }),
)

it(
  'a slow write that began before the rebuild reaches the new generation',
  inShop(async ({ start, pass }) => {
    let delayMs = 0
    const search = unreliableEngine('/search.db', async (run, { statements }) => {
      if (JSON.stringify(statements).includes('late')) await pass(delayMs)
      return run()
    })
    const old = await start(first, { search })
    delayMs = 4_000
    const writing = old.index.set('late', soap(1))
    const next = await start(second)
    await next.index.ready()
    await writing
    expect(await documentsOf(next.index, byBrand)).toEqual({ late: soap(1) })
  }),
)

it(
  'a rollback works before the switch, and after the old generation was dropped',
  inShop(async ({ start, pass, stored }) => {
    const old = await start(first)
    await fill(old.index, 3)
    await (await start(second)).node.stop()
    await old.index.drop({ generation: 2 })
    expect([(await old.index.find('')).total, await stored()]).toEqual([3, ['', '@state']])
    await old.node.stop()
    const next = await start(second)
    await pass(40_000)
    await next.index.delete(0)
    await next.node.stop()
    expect(await stored()).toEqual(['@2.2', '@state'])
    const { index } = await start(first)
    await index.set(3, soap(3))
    expect((await index.find('soap')).total).toBe(3)
    await index.ready()
    expect(Object.keys(await documentsOf(index, { where: { price: { min: 2 } } }))).toEqual([
      '2',
      '3',
    ])
  }),
)

it(
  'two definitions that start together on an empty engine share their writes',
  inShop(async ({ start }) => {
    const [old, next] = await Promise.all([start(first), start(second)])
    await Promise.all([old.index.set(1, soap(1)), next.index.set(2, soap(2))])
    for (const { index } of [next, old]) {
      await index.ready()
      expect(await documentsOf(index)).toEqual({ 1: soap(1), 2: soap(2) })
    }
  }),
)

it(
  'an index in format 1 is rebuilt, and dropped after its last process has stopped',
  inShop(async ({ define, start, pass, stored }) => {
    const layout = 'format 1; shards 1; copies 1; name: text, price: number'
    const definition = { index: 'products', layout, shards: 1, copies: 1, shard: 0, copy: 0 }
    const released = await (await define().node.port('search')).open(definition)
    const write = (id, version, value?) =>
      released.apply({
        id,
        version,
        body: value ? JSON.stringify({ version: 1, value }) : '',
        words: [],
        values: {},
      })
    await write('a', 1, soap(1))
    const upgraded = await start(first)
    expect(await documentsOf(upgraded.index)).toEqual({ a: soap(1) })
    const { index } = await start(second)
    await index.ready()
    await pass(35_000)
    await index.set('b', soap(2))
    const both = { a: soap(1), b: soap(2) }
    expect(await documentsOf(upgraded.index)).toEqual(both)
    await upgraded.node.stop()
    await pass(35_000)
    expect(await documentsOf(index, byBrand)).toEqual(both)
    expect([await stored(), (await index.find('soap')).total]).toEqual([['@2.1', '@state'], 2])
  }),
)

it(
  'a document that does not fit a new field is kept without it, and reported',
  inShop(async ({ start, named }) => {
    const old = await start(first)
    const odd = { name: 'soap', brand: { id: 1 } }
    await old.index.set('before', odd)
    const { index } = await start(second)
    expect((await index.find('soap', byBrand)).total).toBe(0)
    await old.index.set('after', odd)
    await expect(index.set('own', odd)).rejects.toMatchObject({ outcome: 'invalid' })
    expect((await index.find('soap')).hits.map(({ id }) => id)).toEqual(['after', 'before'])
    expect(named('searchDocumentIncomplete').map(({ id }) => id)).toEqual(['before', 'after'])
  }),
)

it(
  'another layout under the same generation says to raise it, and can be dropped',
  inShop(async ({ start, stored, pass }) => {
    await fill((await start(first)).index, 2)
    await expect(start({ ...second, generation: 1 })).rejects.toThrow('raise `generation`')
    const { index, node } = await start(second)
    await expect(start({ ...first, generation: 2 })).rejects.toThrow('raise `generation`')
    await expect(index.drop({ generation: 1 })).rejects.toMatchObject({ outcome: 'not-applied' })
    for (const generation of [2, undefined])
      await expect(index.drop({ generation })).rejects.toMatchObject({ outcome: 'invalid' })
    await index.drop()
    await pass(20_000)
    expect(await stored()).toEqual([])
    expect((await index.find('soap', byBrand)).total).toBe(0)
    await node.stop()
  }),
)

it(
  'a rebuild needs every engine, and searches and writes go on while one is down',
  inShop(async ({ start, pass }) => {
    let down = ''
    const engines = () =>
      searchEngines(
        [...'abc'].map((file) =>
          unreliableEngine(`/${file}.db`, (run) =>
            file === down ? Promise.reject(new UnavailableError('down')) : run(),
          ),
        ),
      )
    const replicas = { copies: 3, confirmedBy: 2 }
    const old = await start({ ...first, ...replicas }, { search: engines() })
    await fill(old.index, 2)
    down = 'a'
    const { index } = await start({ ...second, ...replicas }, { search: engines() })
    await pass(8_000)
    await index.set(2, soap(2))
    down = ''
    await index.ready()
    await pass(6_000)
    down = 'a'
    await pass(8_000)
    await old.index.set(3, soap(3))
    expect((await index.find('soap', byBrand)).total).toBe(4)
  }),
)

it(
  'a write with a lower version is ignored, in every form and beside writes without one',
  inShop(async ({ start }) => {
    const { index } = await start(first)
    const forms = [Number, BigInt, String, (n) => new Date(1.8e12 + n), (n) => 1.8e15 + n]
    // The price to set, or 0 to delete; the version; the price that is then found.
    const steps = [
      [9, undefined, 9],
      [8, 2, 8],
      [7, 1, 8],
      [0, 1, 8],
      [0, 2, 0],
      [6, 2, 0],
      [5, 3, 5],
      [0, undefined, 0],
      [4, 3, 0],
      [3, 4, 3],
      [2, undefined, 2],
      [1, 3, 2],
      [1, 6, 1],
    ]
    for (const [id, form] of forms.entries()) {
      for (const [price, row, found] of steps) {
        const options = { version: row && form(row) }
        await (price ? index.set(id, soap(price), options) : index.delete(BigInt(id), options))
        expect([id, price, (await documentsOf(index))[id]?.price ?? 0]).toEqual([id, price, found])
      }
    }
    for (const price of [5, 9, 1]) await index.set('same', soap(price), { version: 7 })
    await index.delete('gone', { version: 7 })
    await index.set('other', soap(1), { version: new Date(1.8e12) })
    const next = await start(second)
    await next.index.ready()
    for (const id of ['same', 'gone']) await next.index.set(id, soap(2), { version: 6 })
    const { same, gone } = await documentsOf(next.index)
    expect([same, gone]).toEqual([soap(1), undefined])
    for (const version of [-1, 1.5, '1e3', '', null, 2n ** 60n, new Date(Number.NaN)])
      await expect(index.delete('a', { version })).rejects.toThrow('version of "a" is')
  }),
)
