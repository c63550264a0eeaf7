import { describe, expect, it } from 'vitest'
import { lock, readWriteLock, semaphore } from '../../../../src/api/coordination.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const codeOf = ({ code }) => code
const done = () => 'done'

describe('a task that requests its own key', () => {
  it(
    'fails with deadlock through every method, and frees the key',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order')
      const { read, write } = readWriteLock(node, 'prices')
      const slots = semaphore(node, 'slots', { permits: 2 })
      const pairs = [
        [orders, () => orders.run('a', done)],
        [orders, async () => orders.acquire('a')],
        [orders, () => orders.runAll(['0', 'a'], done).finally(done)],
        [orders, () => lock(node, 'other').run('a', () => orders.run('a', done))],
        [read, () => write.run('a', done)],
        [write, () => read.run('a', done)],
        [slots, () => slots.run('a', done, { count: 2 })],
      ]
      for (const [outer, inner] of pairs) {
        expect(await outer.run('a', () => inner().catch(codeOf))).toBe('deadlock')
        expect(await outer.run('a', done, { waitMs: 100 })).toBe('done')
      }
      await expect(orders.runAll(['a', 'b'], () => orders.run('b', done))).rejects.toThrow(
        /reenter\(\)/,
      )
    }),
  )

  it(
    'just waits if the run around it does not await it',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order')
      const later = await orders.run('a', async () => {
        const calls = [
          orders.run('a', done),
          orders.run('a', done).catch(codeOf).finally(done),
          lock(node, 'other').run('a', () => orders.run('a', done)),
        ]
        await pass(node, 20_000)
        return calls
      })
      expect(await Promise.all(later)).toEqual(['done', 'done', 'done'])
    }),
  )

  it(
    'just waits if the run has released the key',
    withNode(async ({ node, another }) => {
      const orders = lock(node, 'order')
      const result = await orders.run('a', async (held) => {
        await held.release()
        const other = await lock(another(), 'order').acquire('a')
        void pass(node, 20_000).then(other.release)
        return orders.run('a', done)
      })
      expect(result).toBe('done')
    }),
  )

  it(
    'fails under a nested acquire, but not beside one',
    withNode(async ({ node }) => {
      const orders = lock(node, 'order', { reentrant: true })
      async function hold(work) {
        await using _ = await orders.acquire('a')
        return await work()
      }
      const slow = () => pass(node, 20_000).then(done)
      await orders.run('a', async () => {
        expect(await hold(() => orders.run('a', done).catch(codeOf))).toBe('deadlock')
        expect(await Promise.all([hold(slow), hold(slow)])).toEqual(['done', 'done'])
      })
    }),
  )
})

it(
  'gives the key of a deadlock victim to the survivor, not to the next in the queue',
  withNode(async ({ node, another }) => {
    const locks = [node, another(), another()].map((one) => lock(one, 'account'))
    const ends = []
    async function transfer(caller) {
      const accounts = locks[caller % 3]
      for (let end = ''; end !== 'done'; ends.push(end)) {
        end = await accounts
          .run(caller % 2, () => pass(node, 300).then(() => accounts.run(1 - (caller % 2), done)))
          .catch(codeOf)
      }
    }
    await Promise.all(Array.from({ length: 12 }, (_, caller) => transfer(caller)))
    expect(ends.join()).not.toContain('deadlock,deadlock')
  }),
)
