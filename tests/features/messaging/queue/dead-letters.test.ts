import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { DeadLetter } from '../../../../src/features/messaging/queue/dead-letters.ts'
import { type Queue, queue } from '../../../../src/features/messaging/queue/queue.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

interface Numbered {
  readonly number: number
}

const passMs = (node: HoldfastNode, ms: number): Promise<void> => sleep(node.runtime.timers, ms)

async function lettersOf<Payload>(orders: Queue<Payload>): Promise<DeadLetter[]> {
  const letters: DeadLetter[] = []
  for await (const letter of orders.deadLetters()) letters.push(letter)
  return letters
}

describe('dead letters', () => {
  it(
    'DL-1, DL-2: after attemptsMax a message is a dead letter with all that is known of it, and comes back by redrive',
    withNode(async ({ node }) => {
      const events: object[] = []
      node.on('messageDeadLettered', (event) => void events.push(event))
      const orders = queue<Numbered>(node, 'orders')
      let isBroken = true
      const handled: string[] = []
      orders.consume(
        ({ number }, { id, headers, attempt }) => {
          if (isBroken) throw new Error('the ledger is closed')
          handled.push(`${number} ${id} ${headers.tenant} ${attempt}`)
        },
        { concurrency: 1, attemptsMax: 3 },
      )
      await node.start()
      const headers = { tenant: 'acme' }
      await orders.send({ number: 7 }, { id: 'seven', key: 'k', headers })
      await passMs(node, 5_000)
      const reason = expect.stringContaining('the ledger is closed')
      const payload = { number: 7 }
      expect(await lettersOf(orders)).toEqual([
        {
          id: 'seven',
          key: 'k',
          attempts: 3,
          reason,
          headers,
          payload,
          diedAt: expect.any(Date),
          position: expect.any(String),
        },
      ])
      expect(events).toEqual([{ queue: 'orders', id: 'seven', reason }])
      isBroken = false
      expect(await orders.redrive(['seven'])).toBe(1)
      await passMs(node, 2_000)
      expect(handled).toEqual(['7 seven acme 1'])
    }),
  )

  it(
    'DL-2: what does not match the schema, and what a handler refuses, is dead at once',
    withNode(async ({ node }) => {
      const schema = z.object({ number: z.number() })
      const orders = queue(node, 'orders', { schema })
      const seen: number[] = []
      orders.consume(
        ({ number }) => {
          seen.push(number)
          return refuse('sold out')
        },
        { concurrency: 1 },
      )
      await node.start()
      await expect(orders.send({ number: 'x' } as never)).rejects.toThrow('does not match')
      const store = await node.port('queues')
      const bodies = {
        malformed: '{"number":',
        mismatch: '{"number":"x"}',
        refused: '{"number":3}',
      }
      for (const [id, body] of Object.entries(bodies)) await store.publish('orders', { id, body })
      await passMs(node, 2_000)
      const letters = await lettersOf(orders)
      expect(letters.map(({ id, attempts }) => [id, attempts])).toEqual([
        ['malformed', 1],
        ['mismatch', 1],
        ['refused', 1],
      ])
      expect(letters[0]?.payload).toBe('{"number":')
      expect(letters[2]?.reason).toBe('sold out')
      expect(seen).toEqual([3])
    }),
  )

  it(
    'DL-3: are listed over many pages, even while they are put back; chosen ones, at the pace asked for',
    withNode(async ({ node }) => {
      const numbers = queue<number>(node, 'numbers')
      const consumer = numbers.consume((number) => refuse(number % 2 === 0 ? 'even' : 'odd'), {
        concurrency: 100,
      })
      await node.start()
      await numbers.sendAll(Array.from({ length: 250 }, (_, payload) => ({ payload })))
      await passMs(node, 5_000)
      await consumer.stop()
      const [first] = await lettersOf(numbers)
      const after = first?.position ?? ''
      for await (const { id } of numbers.deadLetters({ after, limit: 1 })) {
        expect(id).not.toBe(first?.id)
      }
      let listed = 0
      for await (const { id } of numbers.deadLetters()) {
        listed += 1
        if (listed > 50) expect(await numbers.redrive([id])).toBe(1)
      }
      expect(listed).toBe(250)
      const startMs = node.runtime.clock.monotonicMs()
      const even = ({ reason }: DeadLetter): boolean => reason === 'even'
      const left = (await lettersOf(numbers)).filter(even).length
      expect(await numbers.redrive(even, { count: 5, everyMs: 1_000 })).toBe(left)
      const pauses = Math.ceil(left / 5) - 1
      expect(node.runtime.clock.monotonicMs() - startMs).toBeGreaterThanOrEqual(pauses * 1_000)
      expect(await numbers.redrive('all')).toBe(50 - left)
      expect(await numbers.stats()).toMatchObject({ waiting: 250, dead: 0 })
    }),
  )

  it(
    'DL-3: one that dies again while the others are put back does not go round',
    withNode(async ({ node }) => {
      const numbers = queue<number>(node, 'numbers')
      let handled = 0
      numbers.consume(
        () => {
          handled += 1
          return refuse('never')
        },
        { concurrency: 10 },
      )
      await node.start()
      await numbers.sendAll(Array.from({ length: 10 }, (_, payload) => ({ payload })))
      await passMs(node, 1_000)
      expect(await numbers.redrive('all', { count: 1, everyMs: 1_000 })).toBe(10)
      await passMs(node, 1_000)
      expect(handled).toBe(20)
    }),
  )
})
