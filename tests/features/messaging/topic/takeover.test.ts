import { describe, expect, it } from 'vitest'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)

describe('a message that is backing off', () => {
  const backoff = { baseMs: 120_000, capMs: 120_000, jitter: 'none' } as const
  const cases = [
    { kind: 'without a key', sent: {}, followers: 'park' },
    { kind: 'whose followers continue', sent: { key: 'k' }, followers: 'continue' },
    { kind: 'that holds its key', sent: { key: 'k' }, followers: 'park' },
  ] as const

  for (const { kind, sent, followers } of cases) {
    it.each([0, 3_000])(`${kind} keeps its time through deploys (handler of %i ms)`, (handlerMs) =>
      withNode(async ({ node, another }) => {
        const attempts: { attempt: number; atMs: number }[] = []
        async function deploy(): Promise<HoldfastNode> {
          const next = another()
          const group = topic<string>(next, 'payments', { partitions: 1 }).group('ledger', {
            followers,
          })
          group.consume(
            async (payment, { attempt }) => {
              if (payment === 'good') return
              attempts.push({ attempt, atMs: node.runtime.clock.monotonicMs() })
              await passMs(node, handlerMs)
              throw new Error('the ledger is down')
            },
            { attemptsMax: 5, backoff },
          )
          await next.start()
          return next
        }
        let running = await deploy()
        const payments = topic<string>(node, 'payments', { partitions: 1 })
        await payments.sendAll([
          { payload: 'good' },
          { payload: 'good' },
          { payload: 'bad', ...sent },
        ])
        for (let deploys = 0; deploys < 4; deploys++) {
          await passMs(node, 1_000)
          const next = await deploy()
          await running.stop()
          running = next
        }
        await passMs(node, 130_000)
        await running.stop()
        expect(attempts.map(({ attempt }) => attempt)).toEqual([1, 2])
        const [first = 0, second = 0] = attempts.map(({ atMs }) => atMs)
        expect(second - first).toBeGreaterThanOrEqual(120_000)
      })(),
    )
  }
})

describe('a new member', () => {
  it(
    'gets the partitions that were only waiting for a free handler at once',
    withNode(async ({ node, another }) => {
      const late = another()
      const handledByLate: number[] = []
      const orders = topic<number>(node, 'orders')
      orders.group('billing').consume(() => passMs(node, 5_000))
      await orders.sendAll(Array.from({ length: 200 }, (_, payload) => ({ payload })))
      await node.start()
      await passMs(node, 1_000)
      topic(late, 'orders')
        .group('billing')
        .consume((order) => void handledByLate.push(Number(order)))
      await late.start()
      await passMs(node, 2_000)
      expect(handledByLate.length).toBeGreaterThan(50)
      await late.stop()
    }),
  )
})

describe('the next owner of a busy partition', () => {
  const payload = 'x'.repeat(100)
  const messages = (from: number, length: number) =>
    Array.from({ length }, (_, index) => ({ payload, id: `order-${from + index}` }))

  /** A member that counts the entries that it reads back. */
  async function member(node: HoldfastNode) {
    const store = await node.port('logs')
    const { read } = store
    const seen = { ids: [] as string[], readBack: 0 }
    store.read = async (...values) => {
      const page = await read(...values)
      seen.readBack += page.entries.length
      return page
    }
    const orders = topic<string>(node, 'orders', { partitions: 1 })
    orders.group('billing').consume((_, { id }) => void seen.ids.push(id))
    await node.start()
    return { node, orders, seen }
  }

  async function handleAndStop(node: HoldfastNode): Promise<void> {
    const { orders } = await member(node)
    for (let from = 0; from < 9_000; from += 1_000) await orders.sendAll(messages(from, 1_000))
    await passMs(node, 2_000)
    await node.stop()
  }

  it(
    'skips repeats without reading the handled messages again, deploy after deploy',
    withNode(async ({ node, another }) => {
      await handleAndStop(another())
      for (const from of [9_000, 9_001, 9_002]) {
        const next = await member(another())
        await next.orders.sendAll([...messages(from - 9_000, 1), ...messages(from - 1, 2)])
        await passMs(node, 1_000)
        await next.node.stop()
        expect(next.seen.ids).toEqual([`order-${from}`])
        expect(next.seen.readBack).toBeLessThan(10)
      }
    }),
  )

  it(
    'reads the ids from the log if a part of them is gone',
    withNode(async ({ node, another }) => {
      await handleAndStop(another())
      const records = await node.port('records')
      const space = 'topic-handled-ids'
      const part = (await records.list(space, { limit: 10 })).at(-1)
      await records.put({
        space,
        key: part?.key ?? '',
        expected: part?.version ?? 0n,
        expiresInMs: 0,
      })
      const { orders, seen } = await member(node)
      await orders.sendAll(messages(8_900, 101))
      await passMs(node, 2_000)
      expect(seen.ids).toEqual(['order-9000'])
      expect(seen.readBack).toBeGreaterThan(9_000)
    }),
  )
})
