/** Parked transactions go on trying, and operators act between the attempts. */
import { expect, it, vi } from 'vitest'
import { tcc } from '../../../../src/api/transactions.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

async function parked(node: HoldfastNode, ids = ['x'], options = {}) {
  const pass = (ms: number) => sleep(node.runtime.timers, ms)
  const service = { isDown: true, calls: 0, running: 0, alerts: 0 }
  node.on('transactionParked', () => void service.alerts++)
  const order = tcc(node, 'order', { version: 1, ...options }).step('pay', {
    try() {},
    cancel() {},
    async confirm() {
      service.calls += 1
      service.running += 1
      await pass(2_000)
      service.running -= 1
      if (service.isDown) throw new Error('down')
    },
  })
  await node.start()
  for (const id of ids) await order.begin(null, { id })
  while (service.alerts < ids.length) await pass(1_000)
  service.calls = 0
  return { order, service, pass }
}

it.each([
  [{}, 2],
  [{ parkedRetryMs: 200_000 }, 3],
])('a parked transaction with %o goes on trying, and alerts once', (options, calls) =>
  withNode(async ({ node }) => {
    const { order, service, pass } = await parked(node, ['x'], options)
    await pass(650_000)
    expect(service).toMatchObject({ calls, alerts: 1 })
    expect(await order.find('x')).toMatchObject({ status: 'parked' })
    service.isDown = false
    await pass(310_000)
    expect(await order.find('x')).toMatchObject({ end: { status: 'committed' } })
    expect(await order.force('x', 'late')).toBe(false)
  })(),
)

it.each([
  ['skip', true, 'committed'],
  ['skip', false, 'committed'],
  ['force', true, 'mixed'],
  ['force', false, 'committed'],
] as const)('%s waits for a running attempt (which fails: %s)', (action, fails, status) =>
  withNode(async ({ node }) => {
    const { order, service, pass } = await parked(node)
    while (service.running === 0) await pass(500)
    service.isDown = fails
    expect(await order[action]('x', 'pay')).toBe(fails)
    expect(service.running).toBe(0)
    expect(await order.wait('x')).toMatchObject({ status })
    expect(service.calls).toBe(1)
  })(),
)

it(
  'retryAll retries every parked transaction at once',
  withNode(async ({ node }) => {
    const { order, service, pass } = await parked(node, ['x', 'y', 'z'])
    service.isDown = false
    expect(await order.retryAll()).toBe(3)
    await pass(10_000)
    expect(service.calls).toBe(3)
    expect(await order.retryAll()).toBe(0)
  }),
)

it(
  'a transaction that 0.4 has parked without a due time resumes, and no later process searches again',
  withNode(async ({ node, another }) => {
    const { pass } = await parked(node)
    await pass(5_000)
    await node.stop()
    const [first, later] = [another(), another()]
    const records = await first.port('records')
    const key = 'commit/order/x'
    const { value, version: expected } = await records.get('decision', key)
    const without = JSON.stringify(JSON.parse(value), (name, member) =>
      name === 'retryAtMs' ? undefined : member,
    )
    await records.put({ space: 'decision', key, expected, value: without, dueInMs: 'never' })
    const space = 'decision-parked-resumed'
    for (const marker of await records.list(space, { limit: 9 }))
      await records.put({ space, key: marker.key, expected: marker.version, expiresInMs: 0 })

    async function searchesOf(one: HoldfastNode): Promise<number> {
      const list = vi.spyOn(await one.port('records'), 'list')
      const order = tcc(one, 'order', { version: 1 }).step('pay', {
        try() {},
        cancel() {},
        confirm() {},
      })
      await one.start()
      await pass(400_000)
      expect(await order.find('x')).toMatchObject({ status: 'ended' })
      await one.stop()
      return list.mock.calls.filter(([, { after }]) => after?.endsWith('/parked/')).length
    }
    expect(await searchesOf(first)).toBeGreaterThan(await searchesOf(later))
  }),
)

it(
  'after a skip, the next item that keeps failing can be skipped at once',
  withNode(async ({ node }) => {
    const order = tcc(node, 'order', { version: 1 }).each('stock', {
      items: () => [1, 2, 3],
      try() {},
      cancel() {},
      confirm: () => Promise.reject(new Error('down')),
    })
    await order.begin(null, { id: 'x' })
    await sleep(node.runtime.timers, 900_000)
    for (const index of [0, 1, 2]) {
      expect(await order.skip('x', `stock/${index}`)).toBe(true)
      await sleep(node.runtime.timers, 10_000)
    }
    expect(await order.find('x')).toMatchObject({ end: { status: 'committed' } })
  }),
)
