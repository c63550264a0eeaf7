import { expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { choreography } from '../../../../src/features/transactions/choreography/choreography.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

it(
  'after downtime, only a transaction without an ending event in the backlog is overdue',
  withNode(async ({ node, another }) => {
    const overdue = []
    async function watchFor(ms: number): Promise<void> {
      const own = another()
      choreography(own, 'delivery', {
        from: topic(own, 'events', { partitions: 1 }),
        id: ({ order }) => order,
        end: ({ type }) => (type === 'delivered' ? 'committed' : undefined),
        timeoutMs: 10_000,
        overdue: (order) => void overdue.push(order),
      })
      await own.start()
      await sleep(node.runtime.timers, ms)
      await own.stop()
    }
    const send = (type, orders) =>
      topic(node, 'events', { partitions: 1 }).sendAll(
        orders.map((order) => ({ payload: { order, type } })),
      )
    await send('paid', ['a', 'b', 'c', 'lost'])
    await watchFor(2_000)
    await send('delivered', ['a', 'b', 'c'])
    await sleep(node.runtime.timers, 60_000)
    await watchFor(10_000)
    expect(overdue).toEqual(['lost'])
  }),
)
