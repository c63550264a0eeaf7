/** Handlers that take many messages in one call. */
import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const list = (length: number) => Array.from({ length }, (_, payload) => ({ payload }))

describe('consumeAll', () => {
  it(
    'takes what waits in one call, never more than it asked for, one call at a time',
    withNode(async ({ node }) => {
      const rows = queue<number>(node, 'rows')
      const sizes: number[] = []
      const seen = new Set<number>()
      let calls = 0
      rows.consumeAll(
        async (messages) => {
          calls += 1
          expect(calls).toBe(1)
          sizes.push(messages.length)
          for (const { payload } of messages) seen.add(payload)
          await sleep(node.runtime.timers, 50)
          calls -= 1
        },
        { batchMax: 40 },
      )
      await rows.sendAll(list(100))
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(seen.size).toBe(100)
      expect(Math.max(...sizes)).toBe(40)
      expect(sizes.length).toBeLessThan(8)
      expect(await rows.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 0 })
    }),
  )

  it(
    'QU-4: each message is judged by its own promise; what cannot be read costs no neighbour',
    withNode(async ({ node }) => {
      const rows = queue<number>(node, 'rows')
      const attempts: string[] = []
      rows.consumeAll(
        (messages) =>
          Promise.allSettled(
            messages.map(async ({ payload, attempt }) => {
              attempts.push(`${payload}:${attempt}`)
              if (payload === 1 && attempt === 1) throw new Error('not yet')
              return payload === 2 ? refuse('never') : payload
            }),
          ),
        { batchMax: 10 },
      )
      await (await node.port('queues')).publish('rows', { id: 'malformed', body: '{' })
      await rows.sendAll(list(4))
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(attempts.sort()).toEqual(['0:1', '1:1', '1:2', '2:1', '3:1'])
      const reasons: string[] = []
      for await (const { reason } of rows.deadLetters()) reasons.push(reason)
      expect(reasons).toEqual([expect.stringContaining('cannot be read'), 'never'])
    }),
  )

  it(
    'a throw fails the whole batch, and so does a list that does not fit',
    withNode(async ({ node }) => {
      const rows = queue<number>(node, 'rows')
      const results = [() => Promise.reject(new Error('no')), () => [] as const, () => undefined]
      const sizes: number[] = []
      rows.consumeAll(
        (messages) => {
          sizes.push(messages.length)
          return messages.every(({ attempt }) => attempt > 2) ? undefined : results.shift()?.()
        },
        { batchMax: 10, backoff: { baseMs: 1, capMs: 1 } },
      )
      await rows.sendAll(list(1))
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(sizes).toEqual([1, 1, 1])
      expect(await rows.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 0 })
    }),
  )

  it(
    'a handler that never returns has failed after holdMaxMs, and the next batch begins',
    withNode(async ({ node }) => {
      const rows = queue<number>(node, 'rows')
      const seen: number[] = []
      rows.consumeAll(
        async (messages) => {
          if (messages.some(({ payload }) => payload === 0)) await new Promise<never>(() => {})
          seen.push(...messages.map(({ payload }) => payload))
        },
        { batchMax: 2, holdMaxMs: 1_000, attemptsMax: 1 },
      )
      await rows.sendAll(list(6))
      await node.start()
      await sleep(node.runtime.timers, 5_000)
      expect(seen).toEqual([2, 3, 4, 5])
      expect(await rows.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 2 })
    }),
  )

  it(
    'QU-7: what waits for its batch is given back at once when the consumer stops',
    withNode(async ({ node }) => {
      const rows = queue<number>(node, 'rows')
      let release = (): void => {}
      const consumer = rows.consumeAll(() => new Promise<void>((resolve) => (release = resolve)), {
        batchMax: 10,
      })
      await node.start()
      await rows.send(0)
      await sleep(node.runtime.timers, 100)
      await rows.sendAll(list(5))
      await sleep(node.runtime.timers, 100)
      expect((await rows.stats()).inFlight).toBe(6)
      const stopped = consumer.stop()
      await sleep(node.runtime.timers, 100)
      expect(await rows.stats()).toMatchObject({ waiting: 5, inFlight: 1 })
      release()
      await stopped
      expect(await rows.stats()).toMatchObject({ waiting: 5, inFlight: 0 })
    }),
  )
})
