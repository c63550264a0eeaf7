/** A Postgres failover under a running node: with a synchronous standby nothing that was accepted is lost, and tokens grow. */
import { describe, expect, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { postgres } from '../../../src/api/drivers/postgres.ts'
import { queue } from '../../../src/api/messaging.ts'
import { sleep } from '../../../src/api/runtime.ts'
import { cutter, engineSuiteWith, postgresReplicated } from '../../../src/api/testing/engines.ts'
import { holdfast, isHoldfastError } from '../../../src/index.ts'
import { postgresClients } from '../live-conformance.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

for (const [name, clientFor] of Object.entries(postgresClients)) {
  engineSuite('postgres', `a failover of Postgres over ${name}`, () => {
    test('each accepted message arrives, and tokens grow', async () => {
      await using group = await postgresReplicated({ synchronous: true })
      await using address = await cutter(group.primary.url)
      const { client, end } = clientFor(address.url)
      const node = holdfast({ namespace: 'shop', otherwise: postgres(client), observe: [] })
      const invoices = lock(node, 'invoice', { ttlMs: 2_000 })
      const orders = queue(node, 'orders')
      const arrived = new Map<number, number>()
      const count = (order: unknown): void => {
        arrived.set(Number(order), (arrived.get(Number(order)) ?? 0) + 1)
      }
      orders.consume(count, { concurrency: 10 })
      await node.start()
      const before = await invoices.acquire('42')

      const failures: unknown[] = []
      async function send(order: number): Promise<void> {
        for (;;) {
          try {
            await orders.send(order, { id: `order-${order}` })
            return
          } catch (error) {
            failures.push(error)
            await sleep(node.runtime.timers, 100)
          }
        }
      }
      async function sendAll(): Promise<void> {
        for (let order = 0; order < 300; order++) {
          await send(order)
          await sleep(node.runtime.timers, 5)
        }
      }
      const sending = sendAll()
      await expect.poll(() => arrived.size).toBeGreaterThan(20)
      await group.failOver()
      address.moveTo(group.standby.url)
      await sending

      await expect.poll(() => arrived.size, { timeout: 30_000 }).toBe(300)
      expect(failures.length).toBeGreaterThan(0)
      expect(failures.filter((error) => !isHoldfastError(error))).toEqual([])
      expect(
        failures.filter((error) => (error as { outcome: string }).outcome === 'invalid'),
      ).toEqual([])
      await before.release()
      const after = await invoices.acquire('42')
      expect(after.token).toBeGreaterThan(before.token)
      await after.release()
      await node.stop()
      await end()
    })
  })
}
