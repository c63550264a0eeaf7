import { describe, expect, it } from 'vitest'
import { sleep } from '../../../../src/api/runtime.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const list = (length, more = {}) => Array.from({ length }, (_, payload) => ({ payload, ...more }))
const pass = (node, ms) => sleep(node.runtime.timers, ms)

/** Starts the node, and leaves messages that are ready for their second attempt. */
async function failOnce(node, rows, count) {
  const backoff = { baseMs: 4_000, capMs: 4_000 }
  const failing = rows.consume(() => Promise.reject(new Error('busy')), {
    concurrency: count,
    backoff,
  })
  await rows.sendAll(list(count))
  await node.start()
  await pass(node, 1_000)
  await failing.stop()
  await pass(node, 5_000)
}

describe('prefetch', () => {
  it(
    'holds more messages than it handles at once, and gives them back uncounted when it stops',
    withNode(async ({ node }) => {
      const rows = queue(node, 'rows')
      const attempts = new Map()
      let [running, peak] = [0, 0]
      async function handle(payload, { attempt }) {
        attempts.set(payload, [...(attempts.get(payload) ?? []), attempt])
        peak = Math.max(peak, ++running)
        await pass(node, 2_000)
        running -= 1
      }
      const first = rows.consume(handle, { concurrency: 2, prefetch: 10, holdMaxMs: 3_000 })
      await rows.sendAll(list(30))
      await node.start()
      await pass(node, 5_000)
      expect(await rows.stats()).toMatchObject({ inFlight: 12, waiting: 14 })
      await first.stop()
      expect(await rows.stats()).toMatchObject({ inFlight: 0, waiting: 24 })
      rows.consume(handle, { concurrency: 2 })
      await pass(node, 30_000)
      expect([...attempts.values()]).toEqual(Array(30).fill([1]))
      expect(peak).toBe(2)
    }),
  )

  it(
    'keeps the order of a key',
    withNode(async ({ node }) => {
      const rows = queue(node, 'rows')
      const order = []
      async function handle(payload) {
        await pass(node, 20 - payload)
        order.push(payload)
      }
      rows.consume(handle, { concurrency: 4, prefetch: 50 })
      await rows.sendAll(list(20, { key: 'one' }))
      await node.start()
      await pass(node, 5_000)
      expect(order).toEqual(list(20).map(({ payload }) => payload))
    }),
  )

  it.each(['with', 'without'])(
    'does not hold last attempts behind a handler, on an engine %s a variable limit',
    (kind) =>
      withNode(async ({ node }) => {
        const store = await node.port('queues')
        const { receive } = store
        if (kind === 'without')
          store.receive = (...given) => ({ ...receive(...given), limit: undefined })
        const rows = queue(node, 'rows')
        await failOnce(node, rows, 30)
        const held = []
        async function handle() {
          held.push((await rows.stats()).inFlight)
          await pass(node, 100)
        }
        rows.consume(handle, { concurrency: 1, prefetch: 100, attemptsMax: 2 })
        await pass(node, 60_000)
        expect(held[0]).toBe(1)
        expect(held).toHaveLength(30)
        expect(await rows.stats()).toMatchObject({ waiting: 0, inFlight: 0, dead: 0 })
      })(),
  )

  describe.each([{}, { secrets: ['a secret of more than thirty-two characters'] }])(
    'with %j',
    (options) => {
      it(
        'leaves last attempts in the queue while all handlers are busy, and then prefetches again',
        withNode(async ({ node }) => {
          const rows = queue(node, 'rows')
          await failOnce(node, rows, 6)
          await rows.sendAll(list(40))
          const attempts = []
          async function handle(_, { attempt }) {
            attempts.push(attempt)
            await pass(node, 10_000)
          }
          rows.consume(handle, { concurrency: 2, prefetch: 10, attemptsMax: 2 })
          const prefetched = 6 // first attempts
          for (let poll = 0; poll < 8; poll++) {
            await pass(node, 1_001)
            expect(await rows.stats()).toMatchObject({ inFlight: 2 + prefetched, delayed: 0 })
          }
          await pass(node, 77_000)
          expect(attempts.filter((attempt) => attempt === 2)).toHaveLength(6)
          expect(await rows.stats()).toMatchObject({ inFlight: 12 })
        }, options),
      )
    },
  )

  it.each([
    { concurrency: 1, prefetch: 50 },
    { concurrency: 50, count: 1, everyMs: 500 },
  ])('gives waiting messages back when an operator pauses the queue: %j', (options) =>
    withNode(async ({ node }) => {
      const rows = queue(node, 'rows')
      const { admin } = await node.port('queues')
      const attempts = []
      async function handle(_, { attempt }) {
        attempts.push(attempt)
        await pass(node, 400)
      }
      rows.consume(handle, options)
      await rows.sendAll(list(60))
      await node.start()
      await pass(node, 2_200)
      await admin.pause('rows', true)
      await pass(node, 2_000)
      const started = attempts.length
      await pass(node, 10_000)
      expect(attempts).toHaveLength(started)
      expect(await rows.stats()).toMatchObject({ inFlight: 0, waiting: 60 - started })
      await admin.pause('rows', false)
      await pass(node, 60_000)
      expect(attempts).toEqual(Array(60).fill(1))
    })(),
  )

  it.each([{ prefetch: -1 }, { prefetch: 10_000 }, { prefetch: 5, attemptsMax: 1 }])(
    'refuses %j',
    (options) =>
      withNode(async ({ node }) => {
        const consume = () => queue(node, 'rows').consume(() => {}, { concurrency: 1, ...options })
        expect(consume).toThrow(/prefetch/)
      })(),
  )
})
