/** An aggregation on a NATS server that is restored from a copy of its data. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { aggregation, sum, tumbling } from '../../../src/api/compute.ts'
import { topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, natsServer } from '../../../src/api/testing/engines.ts'
import { nats } from '../../../src/drivers/nats/driver.ts'
import { until } from '../../../src/testing/engines/until.ts'
import { backUp, brokerNodes, natsConnection, patience } from '../../drivers/live-brokers.ts'

const nodeOn = brokerNodes('test')

engineSuiteWith(describe, { controlled: true })('nats', 'an aggregation on NATS', () => {
  test('counts the events that replace lost ones, and no event twice', async () => {
    const server = await natsServer()
    onTestFinished(() => server.stop())
    const [, folder = ''] = /Store Directory: +"(.+)"/.exec(server.log()) ?? []
    const events: string[] = []
    const node = nodeOn({ logs: nats(await natsConnection(server.url)) }, events)
    const sales = topic<{ atMs: number; cents: number }>(node, 'sales', { partitions: 1 })
    const revenue = aggregation(node, 'revenue', {
      from: sales,
      at: ({ atMs }) => new Date(atMs),
      value: ({ cents }) => cents,
      summary: sum(),
      window: tumbling({ sizeMs: 1_000 }),
      lateMaxMs: 1_000,
      quietMs: Infinity,
    })
    const results = new Map<number, number>()
    revenue
      .group('test')
      .consume(({ start, value }) => void results.set(start.getTime(), value), { concurrency: 1 })
    const sell = (atMs: number, cents: number) =>
      until('the sale is sent', 90_000, () =>
        sales.send({ atMs, cents }, { id: `${atMs}-${cents}` }).then(() => true),
      )
    await node.start()
    await sell(0, 7)
    await sell(1_000, 1)
    await expect.poll(() => revenue.group('test').stats(), patience).toMatchObject({ members: 1 })
    const restore = await backUp(server, folder)
    await sell(1_000, 10)
    // It closes the first window, whose result shows that the lost sales are in the checkpoint.
    await sell(2_000, 0)
    await expect.poll(() => results.get(0), patience).toBe(7)

    await restore()
    for (const cents of [100, 1_000, 10_000]) await sell(1_000, cents)
    await sell(9_000, 0)
    await expect.poll(() => results.has(1_000), patience).toBe(true)
    expect(results.get(1_000)).toBe(11_111)
    expect(events).not.toContain('eventsMaybeSkipped')
  })
})
