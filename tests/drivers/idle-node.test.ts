/** What a node with nothing to do asks its engine, while another node is busy with other names. */
import { expect, it } from 'vitest'
import { queue } from '../../src/api/messaging.ts'
import { type Runtime, sleep } from '../../src/api/runtime.ts'
import { saga } from '../../src/api/transactions.ts'
import type { HoldfastNode } from '../../src/index.ts'
import { withNode } from '../../src/testing/with-node.ts'

function counting(runtime: Runtime, requested: () => void): Runtime {
  const open: Runtime['sql']['open'] = async (options) => {
    const file = await runtime.sql.open(options)
    return {
      ...file,
      run(batch) {
        requested()
        return file.run(batch)
      },
    }
  }
  return { ...runtime, sql: { open } }
}

const orderSaga = (node: HoldfastNode) =>
  saga(node, 'order', { version: 1 }).step('pay', { run: () => 1 })

it.each<[string, (node: HoldfastNode) => unknown]>([
  ['a consumer', (node) => queue(node, 'letters').consume(() => {}, { concurrency: 8 })],
  ['a saga', orderSaga],
])('QU-8: an idle node with %s looks once in five seconds at most', (_, define) =>
  withNode(async ({ node: busy, another }) => {
    const { timers, clock } = busy.runtime
    let polls = 0
    const idle = another({ runtime: counting(busy.runtime, () => polls++) })
    define(idle)
    const orders = orderSaga(busy)
    await Promise.all([idle.start(), busy.start()])
    await sleep(timers, 1_000)
    expect(polls).toBeGreaterThan(0)

    polls = 0
    const beganMs = clock.monotonicMs()
    for (let order = 0; order < 60; order++) {
      await orders.run(order, { id: `order-${order}` })
      await queue(busy, 'parcels').send(order)
      await sleep(timers, 1_000)
    }
    expect(polls).toBeLessThanOrEqual(Math.ceil((clock.monotonicMs() - beganMs) / 5_000))
    await idle.stop()
  })(),
)
