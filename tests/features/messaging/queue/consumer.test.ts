/**
 * What can go wrong with a message in hand: slow, hanging and deadly handlers, deliveries that are lost, and a store
 * that does not help.
 */
import { describe, expect, it } from 'vitest'
import { sleep, type Timers } from '../../../../src/api/runtime.ts'
import { LimitExceededError, StoreBusyError } from '../../../../src/core/errors/errors.ts'
import type {
  Delivery as Delivered,
  QueueStore,
  Receiver,
} from '../../../../src/core/ports/queue-store.ts'
import type { DeadLetter } from '../../../../src/features/messaging/queue/dead-letters.ts'
import type { Delivery } from '../../../../src/features/messaging/queue/handler.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { changedQueues } from '../../../../src/testing/changed-queues.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const ttlMs = 1_000

/** Each first delivery is lost after half a second: the engine gives its message to the next. */
function losing({ timers }: { timers: Timers }, store: QueueStore): Partial<QueueStore> {
  return {
    receive(name, options, receiver) {
      const lost = new Set<string>()
      const delivered = (delivery: Delivered): void => {
        receiver.delivered(delivery)
        if (delivery.attempt > 1) return
        timers.schedule(500, () => {
          lost.add(delivery.receipt)
          receiver.lost(delivery.receipt)
        })
      }
      const changed: Receiver = { delivered, lost: receiver.lost }
      const messageSource = store.receive(name, options, changed)
      return {
        ...messageSource,
        async settle(receipt, how) {
          if (!lost.has(receipt)) return messageSource.settle(receipt, how)
          await messageSource.settle(receipt, { outcome: 'retry', delayMs: 0 })
          return 'lost'
        },
      }
    },
  }
}

describe('a message in hand', () => {
  it(
    'QU-2: a slow handler keeps its message far beyond ttlMs, and nobody else gets it',
    withNode(async ({ node, another }) => {
      const { events, observer } = eventRecorder()
      const nodes = [another({ observe: [observer] }), another({ observe: [observer] })]
      const runs: number[] = []
      for (const one of nodes) {
        const handler = async (number: number): Promise<void> => {
          runs.push(number)
          await sleep(node.runtime.timers, 5_000)
        }
        queue<number>(one, 'orders').consume(handler, { concurrency: 1, ttlMs })
        await one.start()
      }
      await queue<number>(node, 'orders').send(1)
      await sleep(node.runtime.timers, 8_000)
      expect(runs).toEqual([1])
      expect(events).toEqual([])
      await Promise.all(nodes.map((one) => one.stop()))
    }),
  )

  it.each(['finishes all the same', 'stops when it is told'] as const)(
    'QU-2: a handler whose message is lost is told; it %s, and the message comes again',
    async (end) => {
      await withNode(async ({ node: { runtime }, another }) => {
        const { events, observer } = eventRecorder()
        const queues = changedQueues('/test.db', (store) => losing(runtime, store))
        const node = another({ queues, observe: [observer] })
        const aborted: boolean[] = []
        const orders = queue<number>(node, 'orders')
        const handler = async (_: number, delivery: Delivery): Promise<void> => {
          const isNotified = end === 'stops when it is told'
          if (delivery.attempt === 1) {
            const signalOptions = isNotified ? { signal: delivery.signal } : {}
            await sleep(runtime.timers, 3_000, signalOptions).finally(() => {
              aborted.push(delivery.signal.aborted)
            })
          } else aborted.push(delivery.signal.aborted)
        }
        orders.consume(handler, { concurrency: 1, ttlMs })
        await node.start()
        await orders.send(1)
        await sleep(runtime.timers, 6_000)
        expect(aborted).toEqual([true, false])
        expect(events.map(({ name }) => name)).toEqual(['deliveryLost', 'settlementLost'])
        expect(await orders.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 0 })
        await node.stop()
      })()
    },
  )

  it(
    'QU-4: 3,000 in hand at once stay ours',
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      const node = another({ observe: [observer] })
      const orders = queue<number>(node, 'orders')
      const seen: number[] = []
      orders.consume(
        async (number) => {
          seen.push(number)
          await sleep(node.runtime.timers, 5_000)
        },
        { concurrency: 3_000, ttlMs },
      )
      await node.start()
      const numbers = Array.from({ length: 1_000 }, (_, payload) => ({ payload }))
      for (let part = 0; part < 3; part++) await orders.sendAll(numbers)
      await sleep(node.runtime.timers, 10_000)
      expect(seen).toHaveLength(3_000)
      expect(events).toEqual([])
      await node.stop()
    }),
  )
})

describe('attemptsMax holds, whatever ends the attempts', () => {
  it(
    'does not blame a crash when attemptsMax was lowered',
    withNode(async ({ node }) => {
      const orders = queue<number>(node, 'orders')
      await orders.send(1, { id: 'a' })
      const fail = (_: number, { attempt }: Delivery) => {
        if (attempt === 2) void first.stop()
        throw new Error('no stock')
      }
      const first = orders.consume(fail, { concurrency: 1, attemptsMax: 5 })
      await node.start()
      await sleep(node.runtime.timers, 60_000)
      orders.consume(fail, { concurrency: 1, attemptsMax: 1 })
      await sleep(node.runtime.timers, 60_000)
      const letters: DeadLetter[] = []
      for await (const letter of orders.deadLetters()) letters.push(letter)
      expect(letters).toMatchObject([
        { reason: expect.stringContaining('2 deliveries have failed, and attemptsMax is now 1') },
      ])
    }),
  )

  it(
    'QU-3: a message whose attempts are used up is a dead letter without another try',
    withNode(async ({ node }) => {
      const orders = queue<number>(node, 'orders')
      await orders.send(1, { id: 'deadly' })
      // For the store, the same as three processes that died with it.
      const store = await node.port('queues')
      const retry = { outcome: 'retry', delayMs: 0 } as const
      let died = 0
      const victim = store.receive(
        'orders',
        { inFlightMax: 1, ttlMs },
        {
          delivered({ receipt }) {
            died += 1
            void victim.settle(receipt, retry)
            if (died === 3) void victim.stop()
          },
          lost() {},
        },
      )
      await sleep(node.runtime.timers, 1_000)
      expect(died).toBe(3)
      const attempts: number[] = []
      orders.consume((_, { attempt }) => void attempts.push(attempt), {
        concurrency: 1,
        attemptsMax: 3,
      })
      await node.start()
      await sleep(node.runtime.timers, 1_000)
      expect(attempts).toEqual([])
      const letters: DeadLetter[] = []
      for await (const letter of orders.deadLetters()) letters.push(letter)
      expect(letters).toMatchObject([
        { id: 'deadly', reason: expect.stringContaining('3 deliveries ended without an answer') },
      ])
    }),
  )

  it(
    'a handler that never returns fails after holdMaxMs, and its place is free for others',
    withNode(async ({ another }) => {
      const { events, observer } = eventRecorder()
      const node = another({ observe: [observer] })
      const orders = queue<string>(node, 'orders')
      const seen: string[] = []
      const signals: AbortSignal[] = []
      orders.consume(
        async (text, { attempt, signal }) => {
          seen.push(`${text} ${attempt}`)
          signals.push(signal)
          if (text === 'hangs') await new Promise<never>(() => {})
        },
        { concurrency: 1, attemptsMax: 2, ttlMs, holdMaxMs: 3_000 },
      )
      await node.start()
      await orders.send('hangs')
      await orders.send('works')
      await sleep(node.runtime.timers, 20_000)
      expect(seen).toEqual(['hangs 1', 'works 1', 'hangs 2'])
      expect(signals.map(({ aborted }) => aborted)).toEqual([true, false, true])
      const failures = events.filter(({ name }) => name === 'messageFailed')
      expect(failures.map(({ next }) => next)).toEqual(['retry', 'dead letter'])
      expect(await orders.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 1 })
      await node.stop()
    }),
  )

  it(
    'whatever is thrown, even what no store can keep, is a failed attempt',
    withNode(async ({ node }) => {
      const orders = queue<number>(node, 'orders')
      const thrown = [
        Object.create(null),
        undefined,
        Object.assign(new Error('odd'), { stack: 42 }),
        'half a letter \ud800 and \0',
      ]
      let tries = 0
      orders.consume(
        () => {
          throw thrown[tries++]
        },
        { concurrency: 1, attemptsMax: 4 },
      )
      await node.start()
      await orders.send(1)
      await sleep(node.runtime.timers, 5_000)
      expect(tries).toBe(4)
      for await (const { reason } of orders.deadLetters()) {
        expect(reason).toBe('half a letter \ufffd and ')
      }
      expect(await orders.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 1 })
    }),
  )

  it(
    'the pause grows as it was asked to, and is longer for an error that says so',
    withNode(async ({ node }) => {
      const orders = queue<number>(node, 'orders')
      const atMs: number[] = []
      orders.consume(
        (_, { attempt }) => {
          atMs.push(node.runtime.clock.monotonicMs())
          const details = attempt === 3 ? { retryAfterMs: 30_000 } : {}
          if (attempt < 5) throw new LimitExceededError('too many', { details })
        },
        { concurrency: 1, backoff: { baseMs: 1_000, capMs: 2_000 } },
      )
      await node.start()
      await orders.send(1)
      await sleep(node.runtime.timers, 60_000)
      const pauses = atMs.slice(1).map((one, index) => one - (atMs[index] ?? 0))
      const [first = 0, second = 0, third = 0, fourth = 0] = pauses
      expect(pauses).toHaveLength(4)
      expect(first).toBeGreaterThanOrEqual(500)
      expect(second).toBeGreaterThanOrEqual(1_000)
      expect(third).toBeGreaterThanOrEqual(30_000)
      expect(fourth).toBeLessThan(2_200)
    }),
  )
})

describe('start', () => {
  it(
    'a store that is busy when the node starts is asked again',
    withNode(async ({ another }) => {
      let refusals = 3
      const queues = changedQueues('/test.db', (store) => ({
        async declare(...declared) {
          if (refusals-- > 0) throw new StoreBusyError('another process writes')
          return store.declare(...declared)
        },
      }))
      const { events, observer } = eventRecorder()
      const node = another({ queues, observe: [observer] })
      const orders = queue<number>(node, 'orders')
      const seen: number[] = []
      orders.consume((number) => void seen.push(number), { concurrency: 1 })
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      await orders.send(1)
      await sleep(node.runtime.timers, 1_000)
      expect(seen).toEqual([1])
      expect(events.map(({ name }) => name)).toContain('consumerDelayed')
      await node.stop()
    }),
  )

  it.each([
    ['lengthMax', { lengthMax: 10 }],
    ['delay', {}],
    ['deadLetters', {}],
  ] as const)('says by name that the engine has no %s', async (property, options) => {
    await withNode(async ({ another }) => {
      const queues = changedQueues('/test.db', ({ capabilities }) => ({
        capabilities: { ...capabilities, [property]: 'refused' },
      }))
      const node = another({ queues })
      queue(node, 'orders', options).consume(() => {}, { concurrency: 1 })
      await expect(node.start()).rejects.toMatchObject({
        code: 'capability-missing',
        details: { queue: 'orders', capability: property },
      })
      await node.stop()
    })()
  })
})
