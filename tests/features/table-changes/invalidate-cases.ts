/** `invalidate` on each engine. It shares the servers of this folder. */
import { expect, it, onTestFinished } from 'vitest'
import { cache, lru } from '../../../src/api/data.ts'
import { holdfast } from '../../../src/index.ts'
import { createTable, eventually, type Place } from './fixture.ts'

export function invalidateCases(place: Place, connect = () => place.connect()): void {
  const keys = Array.from({ length: 120 }, (_, index) => 120 - index)

  it.for([
    ['keys', { keys }],
    ['tags', { tags: ['soap'] }],
  ])(
    'reads its own commit after invalidate with %s, and caches again after any end',
    async ([, selection]) => {
      const table = await createTable(place)
      await place.run(`INSERT INTO ${table} VALUES (1, 1)`)
      const node = holdfast({ namespace: table, singleton: false, observe: [], ...place.engines })
      onTestFinished(() => node.stop())
      const prices = cache(node, 'prices', {
        freshMs: 3_600_000,
        near: lru({ entriesMax: 10 }),
        async load(_, { addTags }) {
          addTags(['soap'])
          return (await place.run(`SELECT cents FROM ${table}`))[0].cents
        },
      })
      await node.start()
      async function read() {
        const { loads } = prices.stats()
        return [await prices.get(1), prices.stats().loads > loads ? 'loaded' : 'cached']
      }
      await read()
      const tx = await connect()
      onTestFinished(() => (tx.release ? tx.release() : tx.close()))
      const run = (text: string) => (tx.query ? tx.query(text) : tx.exec(text))
      for (const [end, cents] of [
        ['ROLLBACK', 1],
        ['COMMIT', 2],
      ]) {
        await run('BEGIN')
        await run(`UPDATE ${table} SET cents = 2`)
        await prices.invalidate(tx, selection)
        // Meanwhile the relay asks whether the transaction has ended.
        await new Promise((resolve) => setTimeout(resolve, 200))
        expect([await read(), await read()]).toEqual([
          [1, 'loaded'],
          [1, 'loaded'],
        ])
        await run(end)
        expect(await Promise.all([prices.get(1), prices.getAll([1])])).toEqual([cents, [cents]])
        await eventually(read).toEqual([cents, 'cached'])
      }
      for (const wrong of [[1], { key: 1 }, { keys: 'ab' }, { tags: [1] }])
        expect(() => prices.invalidate(tx, wrong)).toThrow('expected')
    },
  )
}
