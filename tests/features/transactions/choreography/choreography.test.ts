import { expect, it } from 'vitest'
import { topic } from '../../../../src/api/messaging.ts'
import { choreography, findTransactions } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

async function fixture(node: HoldfastNode, overdue: (id: string) => unknown) {
  const from = topic<{ order: string; type: string }>(node, 'orders', { partitions: 1 })
  const delivery = choreography(node, 'delivery', {
    from,
    id: ({ order }) => order,
    step: ({ type }) => type,
    end: ({ type }) => (type === 'delivered' ? 'committed' : undefined),
    timeoutMs: 60_000,
    overdue,
  })
  await node.start()
  const send = (order: string, type: string) =>
    from.send({ order, type }, { id: order + type, key: order })
  return { delivery, send }
}

it(
  'SG-8: events are correlated by id and count once; one that ends in time raises no alarm',
  withNode(async ({ node }) => {
    const overdue: string[] = []
    const { delivery, send } = await fixture(node, (id) => overdue.push(id))
    await send('2', 'placed')
    for (const type of ['placed', 'paid', 'paid', 'delivered']) await send('1', type)
    expect(await delivery.wait('1')).toEqual({ status: 'committed' })
    const [view] = await findTransactions(node, '1')
    expect(view?.steps.map(({ name }) => name)).toEqual(['placed', 'paid', 'delivered'])
    expect(await delivery.force('2', 'too early')).toBe(false)
    await sleep(node.runtime.timers, 120_000)
    expect(overdue).toEqual(['2'])
    expect(await delivery.force('2', 'lost')).toBe(true)
    expect(await delivery.wait('2')).toEqual({ status: 'mixed', reason: 'lost' })
  }),
)

it(
  'SG-8: what is overdue is parked, shows why `overdue` fails, and still ends by a late event',
  withNode(async ({ node }) => {
    const parked: unknown[] = []
    node.on('transactionParked', (event) => parked.push(event))
    const { delivery, send } = await fixture(node, () => Promise.reject(new Error('no broker')))
    await send('1', 'placed')
    await sleep(node.runtime.timers, 120_000)
    expect(parked).toEqual([{ name: 'delivery', id: '1', step: 'placed' }])
    expect(await delivery.find('1')).toMatchObject({
      status: 'parked',
      steps: [{}, { error: 'no broker' }],
    })
    await send('1', 'delivered')
    expect(await delivery.wait('1')).toEqual({ status: 'committed' })
  }),
)

it(
  'SG-8: a clock that was a day behind at the deadline delays the alarm by one timeout',
  withNode(async ({ node: { runtime }, another }) => {
    let behindMs = 0
    const wallMs = () => runtime.clock.wallMs() - behindMs
    await using node = another({ runtime: { ...runtime, clock: { ...runtime.clock, wallMs } } })
    const overdue: string[] = []
    const { send } = await fixture(node, (id) => overdue.push(id))
    await send('1', 'placed')
    await sleep(runtime.timers, 50_000)
    behindMs = 86_400_000
    await sleep(runtime.timers, 20_000)
    behindMs = 0
    await sleep(runtime.timers, 60_000)
    expect(overdue).toEqual(['1'])
  }),
)
