/** Topics on Kafka's own groups while members join, stall, crash and stop. */
import { once } from 'node:events'
import { setTimeout as passMs } from 'node:timers/promises'
import { describe, expect, onTestFinished, test } from 'vitest'
import { engineSuiteWith } from '../../../../src/api/testing/engines.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { patience } from '../../../../tests/drivers/live-brokers.ts'
import { consumed, groupFixture, kafkaClients, numbers, sendAll, sorted } from '../groups.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })
const aborted = (signal: AbortSignal) => once(signal, 'abort')

engineSuite('kafka', "rebalances of Kafka's groups", () => {
  const fixture = groupFixture()

  describe.each(kafkaClients)('over %s', (client) => {
    test('KO-1: slow handlers finish before their partitions move, and nothing repeats', async () => {
      const name = fixture.unique()
      const busy = new Set<string | undefined>()
      const overlaps: number[] = []
      const got: number[] = []
      const handlers = new Set<number>()
      async function start(index: number) {
        const service = fixture.service(client, name)
        service.orders.group('billing').consume(
          async (value, { key }) => {
            if (busy.has(key)) overlaps.push(value)
            busy.add(key)
            handlers.add(index)
            await passMs(1_200)
            got.push(value)
            busy.delete(key)
          },
          { concurrency: 4, ttlMs: 10_000 },
        )
        await service.node.start()
        return service
      }
      const first = await start(0)
      const values = numbers(0, 48)
      // Apart from the members: a new broker makes its first sender wait, with a warning.
      const { orders } = fixture.service(client, name)
      await Promise.all(values.map((value) => orders.send(value, { key: `key-${value % 8}` })))
      await expect.poll(() => handlers.size, patience).toBe(1)
      const services = [first, await start(1), await start(2)]
      await expect.poll(() => handlers.size, patience).toBe(3)
      await first.node.stop()
      await expect.poll(() => got.length, patience).toBeGreaterThanOrEqual(48)
      expect(overlaps).toEqual([])
      const byKey = (one: number, other: number) => (one % 8) - (other % 8)
      expect(got.sort(byKey)).toEqual(values.sort(byKey))
      expect(services.flatMap(({ events }) => events).filter((one) => one.includes(':'))).toEqual(
        [],
      )
    })

    test('KO-1: a handler may outlast ttlMs, but in a rebalance it is aborted before its message moves', async () => {
      const name = fixture.unique()
      const steps: string[] = []
      async function start(): Promise<void> {
        const { node, orders } = fixture.service(client, name)
        orders.group('billing').consume(
          async (_, { signal, attempt }) => {
            steps.push(`begun ${attempt}`)
            if (attempt > 1) return
            signal.addEventListener('abort', () => steps.push('aborted'))
            await aborted(signal)
          },
          { concurrency: 4, ttlMs: 6_000 },
        )
        await node.start()
      }
      await start()
      await sendAll(fixture.service(client, name), [1])
      await expect.poll(() => steps, patience).toEqual(['begun 1'])
      await passMs(7_000)
      expect(steps).toEqual(['begun 1'])
      await start()
      await expect.poll(() => steps, patience).toEqual(['begun 1', 'aborted', 'begun 2'])
    })

    test('QU-7: the messages of a killed member go to the others', async () => {
      const name = fixture.unique()
      const heard: string[] = []
      const child = fixture.process({ client, name, workMs: 100 }, heard)
      await expect.poll(() => heard, patience).toContain('started')
      const service = fixture.service(client, name)
      await sendAll(service, numbers(0, 200))
      await expect.poll(() => heard.length, patience).toBeGreaterThan(40)
      child.kill('SIGKILL')
      await once(child, 'close')
      const done = heard.flatMap((line) => /^done (\d+)/.exec(line)?.[1] ?? []).map(Number)
      const got = await consumed(service)
      await expect.poll(() => sorted(new Set([...done, ...got])), patience).toEqual(numbers(0, 200))
      expect(got.filter((value) => done.includes(value)).length).toBeLessThan(done.length)
    })

    test('KO-2: a member that was frozen is told, commits nothing, and joins again', async () => {
      const name = fixture.unique()
      const heard: string[] = []
      const child = fixture.process({ client, name, workMs: 2_000 }, heard)
      await expect.poll(() => heard, patience).toContain('started')
      const service = fixture.service(client, name)
      const send = (value: number) => service.orders.send(value, { key: 'one' })
      await send(1)
      await expect.poll(() => heard, patience).toContain('begun 1')
      child.kill('SIGSTOP')
      await send(2)
      const got = await consumed(service)
      await expect.poll(() => got, patience).toEqual([1, 2])
      child.kill('SIGCONT')
      await expect.poll(() => heard, patience).toContain('aborted 1')
      const stats = () => service.orders.group('billing').stats()
      await expect.poll(stats, patience).toMatchObject({ members: 2, waiting: 0 })
      await service.node.stop()
      await sendAll(fixture.service(client, name), [3])
      await expect.poll(() => heard, patience).toContain('done 3')
      expect(heard).toEqual(['started', 'begun 1', 'aborted 1', 'begun 3', 'done 3'])
    })

    test('a graceful shutdown finishes the handler, commits, leaves, and lets the process exit', async () => {
      const name = fixture.unique()
      const heard: string[] = []
      const child = fixture.process({ client, name, workMs: 1_000 }, heard)
      await expect.poll(() => heard, patience).toContain('started')
      const service = fixture.service(client, name)
      await sendAll(service, [1])
      await expect.poll(() => heard, patience).toContain('begun 1')
      child.kill('SIGTERM')
      expect(await once(child, 'close')).toEqual([0, null])
      expect(heard).toContain('done 1')
      expect(await service.orders.group('billing').stats()).toMatchObject({
        waiting: 0,
        members: 0,
      })
    })

    test('retries, dead letters, redrive and deduplication work as on other engines', async () => {
      const { node, orders } = fixture.service(client, fixture.unique())
      const group = orders.group('billing')
      const got: number[] = []
      let isFixed = false
      group.consume(
        (value, { attempt }) => {
          if (value === 1 && attempt === 1) throw new Error('once')
          if (value === 2 && !isFixed) return refuse('not yet')
          return void got.push(value)
        },
        { concurrency: 4 },
      )
      await node.start()
      for (const value of [1, 2, 1, 3]) await orders.send(value, { id: `${value}`, key: 'one' })
      await expect.poll(() => group.stats(), patience).toMatchObject({ waiting: 0, dead: 2 })
      // The dead letter holds back the rest of its key.
      expect(got).toEqual([1])
      isFixed = true
      expect(await group.redrive('all')).toBe(2)
      await expect.poll(() => got, patience).toEqual([1, 2, 3])
    })

    test('a ttlMs below the least session timeout is refused at the start', async () => {
      const { node, orders } = fixture.service(client, fixture.unique())
      orders.group('billing').consume(() => {}, { concurrency: 1, ttlMs: 5_999 })
      await expect(node.start()).rejects.toThrow(/ttlMs .* 6_?000/)
    })

    test('a frozen broker is reported, calls and shutdown end, and the group resumes', async () => {
      const name = fixture.unique()
      const [staying, stopping] = [fixture.service(client, name), fixture.service(client, name)]
      const got = await consumed(staying)
      stopping.orders.group('audit').consume(() => {}, { concurrency: 1 })
      await stopping.node.start()
      const stats = () => staying.orders.group('billing').stats()
      await expect.poll(stats, patience).toMatchObject({ members: 1 })
      await fixture.server.pause()
      onTestFinished(() => fixture.server.resume())
      await Promise.all([
        expect(stats()).rejects.toMatchObject({ outcome: 'not-applied' }),
        stopping.node.stop(),
        expect
          .poll(() => staying.events.join(), patience)
          .toMatch(/not answered a heartbeat of the group/),
      ])
      fixture.server.resume()
      await expect.poll(stats, patience).toMatchObject({ members: 1 })
      await sendAll(staying, numbers(0, 8))
      await expect.poll(() => sorted(got), patience).toEqual(numbers(0, 8))
    })
  })
})
