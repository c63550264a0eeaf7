/** Old and new consumers side by side, on the engines that wake one consumer for each message. */
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { queue } from 'holdfast/messaging'
import { engineSuiteWith, postgresServer, redisServer } from 'holdfast/testing/engines'
import { describe, expect, test } from 'vitest'

for (const [engine, serve, driver] of [
  ['redis', redisServer, redis],
  ['postgres', postgresServer, postgres],
] as const) {
  engineSuiteWith(describe)(engine, `a new payload version on ${engine}`, () => {
    test('reaches the one consumer that knows it, past three that do not', async () => {
      await using server = await serve()
      const nodes = []
      const handled = []
      let refusals = 0
      const event = (name) => void (name === 'messageVersionUnknown' && refusals++)
      async function deploy(version, consumes = true) {
        const node = holdfast({
          namespace: 'shop',
          otherwise: driver(server.url),
          observe: [{ event }],
        })
        nodes.push(node)
        const orders = queue(node, 'orders', { version })
        if (consumes)
          orders.consume((_, { attempt }) => void handled.push([version, attempt]), {
            concurrency: 2,
          })
        await node.start()
        return orders
      }
      try {
        const [old] = [await deploy(1), await deploy(1), await deploy(1)]
        await (await deploy(2, false)).send('new')
        await expect.poll(() => refusals).toBeGreaterThan(0)
        await expect.poll(async () => (await old.stats()).delayed).toBe(1)
        await old.send('old')
        await expect.poll(() => handled).toEqual([[1, 1]])
        const upgraded = await deploy(2)
        for (let sent = 0; sent < 8; sent++) await upgraded.send('new')
        await expect.poll(() => handled.slice(1)).toEqual(Array(9).fill([2, 1]))
      } finally {
        await Promise.all(nodes.map((node) => node.stop()))
      }
    })
  })
}
