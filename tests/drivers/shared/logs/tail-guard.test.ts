/**
 * Groups on a broker that loses the tail of a partition, in virtual time. The long tests of NATS and Kafka do so to real servers.
 */
import { expect, test } from 'vitest'
import { topic } from '../../../../src/api/messaging.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { spaceOf } from '../../../../src/drivers/shared/logs/group-records.ts'
import type { OffsetEntry } from '../../../../src/drivers/shared/logs/offset-log.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { lossyBroker } from './lossy-broker.ts'

interface Scene {
  /** `old` is an hour older than `a`, `b` and `c`. The group has handled all four. */
  readonly stored: OffsetEntry[]
  /** What the group has handled since. */
  readonly handled: string[]
  readonly rewinds: unknown[]
  readonly sender: HoldfastNode
  send(...texts: string[]): Promise<void>
  wait(ms?: number): Promise<void>
  start(): Promise<void>
  stop(): Promise<void>
}

const withGroup = (body: (scene: Scene) => Promise<void>) =>
  withNode(async ({ node, another }) => {
    const stored: OffsetEntry[] = []
    const handled: string[] = []
    const rewinds: unknown[] = []
    const event = (name: string, fields: unknown) => {
      if (name === 'groupRewound') rewinds.push(fields)
    }
    const newNode = () => another({ logs: lossyBroker(() => stored), observe: [{ event }] })
    const sender = newNode()
    const orders = topic<string>(sender, 'orders')
    let consumer = sender
    const scene: Scene = {
      stored,
      handled,
      rewinds,
      sender,
      async send(...texts) {
        for (const text of texts) await orders.send(text)
      },
      wait: (ms = 60_000) => sleep(node.runtime.timers, ms),
      async start() {
        consumer = newNode()
        const ledger = topic<string>(consumer, 'orders').group('ledger')
        ledger.consume((text) => void handled.push(text), { concurrency: 1 })
        await consumer.start()
      },
      stop: () => consumer.stop(),
    }
    await scene.send('old')
    await scene.wait(3_600_000)
    await scene.send('a', 'b', 'c')
    await scene.start()
    await scene.wait()
    expect(handled.splice(0)).toEqual(['old', 'a', 'b', 'c'])
    await body(scene)
    await Promise.all([consumer.stop(), sender.stop()])
  })

test.each([
  ['is shorter', ['x']],
  ['has refilled', ['x', 'y']],
  ['has grown beyond it', ['x', 'y', 'z']],
])('a group goes back to before a lost tail if the partition %s', async (_, sent) => {
  for (const isRunning of [true, false]) {
    await withGroup(async ({ stored, handled, rewinds, send, wait, start, stop }) => {
      if (!isRunning) await stop()
      stored.length = 2
      await send(...sent)
      if (!isRunning) await start()
      await wait()
      await send('later')
      await wait()
      expect(handled).toEqual(['a', ...sent, 'later'])
      expect(rewinds).toMatchObject([{ group: 'orders.ledger', partition: 0, offset: 1 }])

      await stop()
      await start()
      await wait()
      expect(handled).toEqual(['a', ...sent, 'later'])
    })()
  }
})

test(
  'a group waits for a replica that lags',
  withGroup(async ({ stored, handled, rewinds, send, wait, start, stop }) => {
    await stop()
    const tail = stored.splice(2)
    await start()
    await wait(3_000)
    stored.push(...tail)
    await send('x')
    await wait()
    expect(handled).toEqual(['x'])
    expect(rewinds).toEqual([])
  }),
)

test(
  'a group reads all that is there if the clock was set back too',
  withGroup(async ({ stored, handled, send, wait }) => {
    stored.length = 1
    await send('x', 'y', 'z')
    for (const entry of stored) Object.assign(entry, { appendedAtMs: stored[0]?.appendedAtMs })
    await wait()
    expect(handled).toEqual(['old', 'x', 'y', 'z'])
  }),
)

test(
  'a group reads all that is there if its checkpoint has no mark, as in release 0.6',
  withGroup(async ({ stored, handled, sender, send, wait, start, stop }) => {
    await stop()
    const records = await sender.port('records')
    const place = { space: spaceOf('orders'), key: '6:orders:6:ledger:checkpoint/0' }
    const record = await records.get(place.space, place.key)
    const value = JSON.stringify({ ...JSON.parse(record?.value ?? ''), mark: undefined })
    await records.put({ ...place, value, expected: record?.version ?? 'absent' })
    stored.length = 2
    await send('x')
    await start()
    await wait()
    expect(handled).toEqual(['old', 'a', 'x'])
  }),
)
