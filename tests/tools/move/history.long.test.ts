/** Every engine keeps the history of a stopped worker, and a move names it as left behind. */
import { job } from 'holdfast/jobs'
import { test } from 'vitest'
import { historyLeftover } from '../../../src/core/ports/transfer/transfer.ts'
import { kinds, move, storeFactory, suiteOn, withNode } from './stores.ts'

const newStore = storeFactory()
const completedIn = (store) =>
  withNode(store, async (node) => {
    const points = await job(node, 'mail').history({ period: 'week' })
    return points.reduce((sum, { completed }) => sum + completed, 0)
  })

for (const kind of kinds) {
  suiteOn([kind], `the history in ${kind}`, () => {
    test('outlasts its worker, and a move names it', async ({ expect }) => {
      const [from, to] = [await newStore(kind), await newStore('sqlite')]
      await withNode(from, async (node) => {
        const mail = job(node, 'mail')
        mail.consume(() => {})
        await node.start()
        await mail.run(0)
      })
      expect(await completedIn(from)).toBe(1)
      expect((await move(from, to)).leftovers).toEqual([{ ...historyLeftover, count: 2 }])
      expect(await completedIn(to)).toBe(0)
    })
  })
}
