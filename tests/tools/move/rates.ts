/** A namespace that has only rate limits and a cache moves through some stores, and back to the first. */
import { cache } from 'holdfast/data'
import type { ExpectStatic } from 'vitest'
import { move, type TestStore, withNode } from './stores.ts'

const everyMs = 2_592_000_000
const ask = (key: string, algorithm = 'bucket') => ({
  key,
  algorithm,
  everyMs,
  count: 10,
  burst: 10,
  cost: 1,
})

export async function expectLimitsMove(expect: ExpectStatic, stores: readonly TestStore[]) {
  for (const [at, store] of [...stores, stores[0]].entries()) {
    if (at > 0) {
      const { summaries } = await move(stores[at - 1], store, { replace: at === stores.length })
      expect(summaries.at(-1)).toMatchObject({ kind: 'rates', names: 6 })
    }
    await withNode(store, async (node) => {
      const rates = await node.port('rates')
      const hit = (key, penalty?) => rates.count({ kind: 'hit', key, windowMs: everyMs, penalty })
      if (at === 0) {
        for (const key of ['banned', 'pardoned'])
          await rates.change({ kind: 'block', key, forMs: everyMs })
        await hit('frozen', { kind: 'freeze', limit: 0, forMs: everyMs })
      }
      if (at === 1) await rates.change({ kind: 'reset', key: 'pardoned' })
      expect((await rates.take([ask('banned')])).allowed).toBe(false)
      expect((await rates.take([ask('pardoned')])).allowed).toBe(at > 0)
      const { limits } = await rates.take([ask('bucket'), ask('window', 'sliding-window')])
      expect(limits.map(({ remaining }) => remaining)).toEqual([9 - at, 9 - at])
      expect([(await hit('plain')).hits, (await hit('frozen')).hits]).toEqual([at + 1, 1])
      const prices = cache(node, 'prices', { freshMs: 3_600_000, timeoutMs: 300_000 })
      expect(await prices.get('soap')).toBeUndefined()
      await prices.set('soap', at)
    })
  }
}
