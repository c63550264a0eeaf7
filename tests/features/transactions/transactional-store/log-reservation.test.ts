import { expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { mvcc } from '../../../../src/features/transactions/transactional-store/mvcc.ts'
import { transactionalStore } from '../../../../src/features/transactions/transactional-store/transactional-store.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'a slow transaction ends beside a busy writer in another process, which loses nothing',
  withNode(async ({ node, another }) => {
    const pass = (ms) => sleep(node.runtime.timers, ms)
    const second = another()
    const [busy, slow] = [node, second].map((one) =>
      transactionalStore(one, 'seats', { control: mvcc() }),
    )
    let [isOver, visits] = [false, 0]
    const writing = (async () => {
      for (; !isOver; await pass(20)) {
        await busy.run(async (tx) => tx.set('visits', ((await tx.get('visits')) ?? 0) + 1))
        visits += 1
      }
    })()
    try {
      await slow.run((tx) => pass(100).then(() => tx.set('12a', 'ada')))
      expect(await slow.run((tx) => pass(100).then(() => tx.get('12a')))).toBe('ada')
      const before = visits
      await pass(400)
      expect(visits).toBeGreaterThan(before)
    } finally {
      isOver = true
      await writing
    }
    expect(await slow.run((tx) => tx.get('visits'))).toBe(visits)
    await second.stop()
  }),
)
