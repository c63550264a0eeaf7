import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { sleep } from '../../../../src/api/runtime.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

interface Numbered {
  readonly number: number
}

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)

describe('consuming', () => {
  it(
    'returning acknowledges, throwing tries again, the attempt is counted and told',
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      const node = another({ observe: [observer] })
      const orders = queue<Numbered>(node, 'orders')
      const attempts: number[] = []
      orders.consume(
        (_, { attempt }) => {
          attempts.push(attempt)
          if (attempt < 3) throw new Error('not yet')
        },
        { concurrency: 1 },
      )
      await orders.send({ number: 1 }, { id: 'one' })
      await passMs(node, 2_000)
      expect(attempts).toEqual([])
      await node.start()
      await passMs(node, 5_000)
      expect(attempts).toEqual([1, 2, 3])
      expect(await orders.stats()).toMatchObject({ waiting: 0, inFlight: 0 })
      const failures = events.filter(({ name }) => name === 'messageFailed')
      expect(failures).toHaveLength(2)
      expect(failures[0]).toEqual({
        name: 'messageFailed',
        queue: 'orders',
        id: 'one',
        attempt: 1,
        attemptsMax: 10,
        error: 'Error: not yet',
        errorStack: expect.stringContaining('queue.test.ts'),
        next: 'retry',
        retryMs: expect.any(Number),
      })
      await node.stop()
    }),
  )

  it(
    'a consumer made after the start begins at once, and ends when it is stopped',
    withNode(async ({ node }) => {
      await node.start()
      const orders = queue<Numbered>(node, 'orders')
      const seen: number[] = []
      const consumer = orders.consume(({ number }) => void seen.push(number), { concurrency: 1 })
      await orders.send({ number: 1 })
      await passMs(node, 1_000)
      expect(seen).toEqual([1])
      await consumer.stop()
      expect(consumer.signal.aborted).toBe(true)
      await orders.send({ number: 2 })
      await passMs(node, 1_000)
      expect(seen).toEqual([1])
      orders.consume(({ number }) => void seen.push(-number), { concurrency: 1 })
      await passMs(node, 1_000)
      expect(seen).toEqual([1, -2])
    }),
  )

  it(
    'QU-4: never more in hand than concurrency allows',
    withNode(async ({ node }) => {
      const orders = queue<Numbered>(node, 'orders')
      let now = 0
      let peak = 0
      const handler = async (): Promise<void> => {
        peak = Math.max(peak, ++now)
        await passMs(node, 50)
        now -= 1
      }
      orders.consume(handler, { concurrency: 5 })
      await node.start()
      await orders.sendAll(Array.from({ length: 60 }, (_, number) => ({ payload: { number } })))
      await passMs(node, 3_000)
      expect(peak).toBe(5)
      expect((await orders.stats()).waiting).toBe(0)
    }),
  )

  it(
    'several consumers of one node share the messages, each with a limit and a pace of its own',
    withNode(async ({ node }) => {
      const orders = queue<Numbered>(node, 'orders')
      const seen: string[] = []
      const slow = orders.consume(() => passMs(node, 100).then(() => void seen.push('slow')), {
        concurrency: 1,
      })
      orders.consume(() => passMs(node, 10).then(() => void seen.push('quick')), { concurrency: 2 })
      await node.start()
      await orders.sendAll(Array.from({ length: 50 }, (_, number) => ({ payload: { number } })))
      await passMs(node, 3_000)
      expect(seen).toHaveLength(50)
      const slowOnes = seen.filter((who) => who === 'slow').length
      expect(slowOnes).toBeGreaterThan(0)
      expect(slowOnes).toBeLessThan(15)
      await slow.stop()
      await orders.send({ number: 51 })
      await passMs(node, 1_000)
      expect(seen.slice(50)).toEqual(['quick'])
    }),
  )

  it(
    'a pace holds in every span of time, and waiting for it is no attempt',
    withNode(async ({ node }) => {
      const orders = queue<Numbered>(node, 'orders')
      const atMs: number[] = []
      const attempts = new Set<number>()
      orders.consume(
        (_, { attempt }) => {
          attempts.add(attempt)
          atMs.push(node.runtime.clock.monotonicMs())
        },
        { concurrency: 8, count: 5, everyMs: 1_000 },
      )
      await node.start()
      await orders.sendAll(Array.from({ length: 30 }, (_, number) => ({ payload: { number } })))
      await passMs(node, 2_600)
      await node.stop()
      const spans = atMs.slice(5).map((one, index) => one - (atMs[index] ?? 0))
      expect(atMs.length).toBe(15)
      expect(Math.min(...spans)).toBeGreaterThanOrEqual(1_000)
      expect([...attempts]).toEqual([1])
    }),
  )

  it(
    'QU-7: a node with nothing in hand stops at once, also just after a message',
    withNode(async ({ node, world }) => {
      const orders = queue<Numbered>(node, 'orders')
      orders.consume(() => {}, { concurrency: 1 })
      await node.start()
      await orders.send({ number: 1 })
      await passMs(node, 500)
      const startMs = world.nowMs()
      await node.stop()
      expect(world.nowMs() - startMs).toBeLessThan(500)
    }),
  )

  it(
    'QU-7: stop waits for handlers, then gives the rest back without counting the attempt',
    withNode(async ({ node, another }) => {
      const first = another()
      const slow = queue<Numbered>(first, 'orders')
      slow.consume(() => passMs(node, 60_000), { concurrency: 1 })
      await first.start()
      await slow.send({ number: 1 })
      await passMs(node, 500)
      expect((await slow.stats()).inFlight).toBe(1)
      await first.stop({ drainMs: 1_000 })
      const attempts: number[] = []
      queue(node, 'orders').consume((_, { attempt }) => void attempts.push(attempt), {
        concurrency: 1,
      })
      await node.start()
      await passMs(node, 1_000)
      expect(attempts).toEqual([1])
    }),
  )

  it(
    'a rolling deploy: no handler sees a version that it does not know, and no attempt is lost by that',
    withNode(async ({ node, another }) => {
      const before = another()
      const old = queue<Numbered>(before, 'orders')
      const schema = z.object({ count: z.number() })
      const upgrade = { 1: (before: unknown) => ({ count: (before as Numbered).number }) }
      const renewed = queue(node, 'orders', { schema, version: 2, upgrade })
      const seen: string[] = []
      const consumer = old.consume(({ number }) => void seen.push(`old ${number}`), {
        concurrency: 1,
      })
      await before.start()
      await renewed.send({ count: 2 })
      await passMs(node, 2_000)
      expect(seen).toEqual([])
      await consumer.stop()
      await old.send({ number: 1 })
      const handler = ({ count }: { count: number }, { attempt }: { attempt: number }): void =>
        void seen.push(`new ${count}, attempt ${attempt}`)
      renewed.consume(handler, { concurrency: 1 })
      await node.start()
      await passMs(node, 5_000)
      expect(seen.sort()).toEqual(['new 1, attempt 1', 'new 2, attempt 1'])
      await before.stop()
    }),
  )

  it(
    'the span of a consumer hangs on that of the sender',
    withNode(async ({ another }) => {
      const spans: string[] = []
      const node = another({
        observe: [
          {
            span(name, { kind, parent }, work) {
              spans.push(`${kind} ${name} after ${parent}`)
              return work({ traceparent: `trace of ${name}`, set() {} })
            },
          },
        ],
      })
      const orders = queue<number>(node, 'orders')
      orders.consume(() => {}, { concurrency: 1 })
      await node.start()
      await orders.send(1)
      await passMs(node, 1_000)
      expect(spans).toEqual([
        'producer send orders after undefined',
        'consumer process orders after trace of send orders',
      ])
      await node.stop()
    }),
  )
})
