/** A cluster whose three servers are restarted in turn, under load. */
import { describe, expect, onTestFinished, test } from 'vitest'
import { queue, topic } from '../../../src/api/messaging.ts'
import { engineSuiteWith, natsCluster } from '../../../src/api/testing/engines.ts'
import { nats } from '../../../src/drivers/nats/driver.ts'
import { patience } from '../../../tests/drivers/live-brokers.ts'
import { otherProgram, shopNodes } from '../../../tests/drivers/live-nats.ts'

const pause = (ms: number) => new Promise((resolve) => setTimeout(resolve, ms))

engineSuiteWith(describe, { controlled: true })('nats', 'a rolling restart of NATS', () => {
  test('QU-1, KO-1: loses nothing, keeps the order of topics, and gives senders the right outcome', async () => {
    const servers = await natsCluster()
    onTestFinished(async () => void (await Promise.all(servers.map((one) => one.stop()))))
    const { api } = await otherProgram(servers[0]?.url ?? '')
    for (const name of ['WORK', 'EVENTS']) {
      await expect
        .poll(() => api.streams.add({ name, subjects: [name], num_replicas: 3 }), patience)
        .toBeDefined()
    }
    const existing = {
      work: { stream: 'WORK', subject: 'WORK' },
      events: { stream: 'EVENTS', subject: 'EVENTS' },
    }
    const url = `nats://${servers.map(({ host, port }) => `${host}:${port}`)}`
    const { node } = shopNodes()(nats(url, { existing }))
    const options = { concurrency: 8, ttlMs: 4_000, attemptsMax: 100 }
    const lanes = ['orders', 'work', 'placed', 'events'].map((name, index) => {
      const got = new Set<number>()
      const one =
        index < 2 ? queue<number>(node, name) : topic<number>(node, name, { partitions: 1 })
      const reader = 'group' in one ? one.group('ledger') : one
      reader.consume((number) => void got.add(number), options)
      return { one, got, isOrdered: index >= 2, confirmed: [] as number[], refused: [] as number[] }
    })
    await node.start()

    let isOver = false
    const sending = lanes.map(async ({ one, confirmed, refused }) => {
      for (let number = 0; !isOver; number++) {
        const outcome = await one.send(number).then(
          () => 'sent',
          (error) => error.outcome,
        )
        expect(outcome).toBeOneOf(['sent', 'not-applied', 'unknown'])
        if (outcome !== 'unknown') (outcome === 'sent' ? confirmed : refused).push(number)
        await pause(outcome === 'sent' ? 10 : 100)
      }
    })
    async function progress(): Promise<void> {
      const before = lanes.map(({ got }) => got.size)
      await expect
        .poll(
          () => lanes.every(({ got }, index) => got.size > (before[index] ?? 0) + 100),
          patience,
        )
        .toBe(true)
    }
    try {
      await progress()
      for (const server of servers) await server.restart().then(progress)
    } finally {
      isOver = true
      await Promise.all(sending)
    }

    for (const { got, confirmed, refused, isOrdered } of lanes) {
      await expect.poll(() => confirmed.filter((number) => !got.has(number)), patience).toEqual([])
      expect(refused.filter((number) => got.has(number))).toEqual([])
      if (isOrdered)
        expect([...got].filter((number) => confirmed.includes(number))).toEqual(confirmed)
    }
  })
})
