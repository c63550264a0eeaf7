import { expect, it } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { queue } from '../../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../../src/features/messaging/topic/topic.ts'
import { changedQueues } from '../../../../../src/testing/changed-queues.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { openMessageSource } from '../../../../../src/tools/console/work/messages/source.ts'

const secrets = ['s'.repeat(40)]
const dead = { status: 'dead' }

function fail(): never {
  throw new Error('the printer is offline')
}

it(
  'another process shows the body and stack of an encrypted dead letter, and says so without the secret',
  withNode(
    async ({ node, another }) => {
      const labels = queue(node, 'labels')
      labels.consume(fail, { concurrency: 1, attemptsMax: 1 })
      await node.start()
      await labels.send({ order: 42 }, { id: 'l-42' })
      await sleep(node.runtime.timers, 100)
      await node.stop()
      const source = await openMessageSource(another())
      expect(await source.find('l-42')).toMatchObject([
        { name: 'labels', status: 'dead', error: 'Error: the printer is offline' },
      ])
      const detail = await source.show('labels', 'l-42')
      expect(detail?.values[0]).toEqual({ label: 'Body', value: { json: { order: 42 } } })
      expect(detail?.attemptList?.[0]?.stack).toContain('source.test.ts')
      const stranger = await openMessageSource(another({ secrets: ['t'.repeat(40)], observe: [] }))
      expect((await stranger.show('labels', 'l-42'))?.values[0]?.value).toHaveProperty('hidden')
    },
    { secrets },
  ),
)

it(
  'a bulk retry keeps the order of a key across batches, and ends although letters die again',
  withNode(
    async ({ node }) => {
      const labels = queue<number>(node, 'labels', { followers: 'continue' })
      const seen: number[] = []
      labels.consume((number) => void (seen.push(number) && fail()), {
        concurrency: 50,
        attemptsMax: 1,
      })
      await node.start()
      const keyed = [0, 100, 205]
      await labels.sendAll(
        Array.from({ length: 210 }, (_, payload) => ({
          payload,
          ...(keyed.includes(payload) && { key: 'k' }),
        })),
      )
      await sleep(node.runtime.timers, 1_000)
      seen.length = 0
      const source = await openMessageSource(node)
      expect(await source.act('labels', 'retry', { filter: dead })).toEqual({
        applied: 210,
        skipped: 0,
      })
      await sleep(node.runtime.timers, 1_000)
      expect(seen.filter((number) => keyed.includes(number))).toEqual(keyed)
      expect(seen).toHaveLength(210)
      expect(await source.act('labels', 'discard', { filter: dead })).toMatchObject({
        applied: 210,
      })
      expect((await labels.stats()).dead).toBe(0)
    },
    { observe: [] },
  ),
)

it(
  'a pause outlives the processes, a waiting message is cancelled, and a mistyped queue is not created',
  withNode(async ({ node, another }) => {
    await queue(node, 'labels').sendAll([
      { payload: 1, id: 'a' },
      { payload: 2, id: 'b' },
    ])
    const source = await openMessageSource(node)
    await source.act('labels', 'pause', {})
    expect(await source.act('lables', 'pause', {})).toEqual({ applied: 0, skipped: 0 })
    const worker = another()
    const handled: unknown[] = []
    queue(worker, 'labels').consume((payload) => void handled.push(payload), { concurrency: 1 })
    await worker.start()
    await sleep(node.runtime.timers, 20_000)
    expect(await source.names()).toMatchObject([
      { isPaused: true, counts: { waiting: 2 }, actions: ['resume'] },
    ])
    await expect(
      source.act('labels', 'discard', { filter: { status: 'waiting' } }),
    ).rejects.toThrow('expected')
    await source.act('labels', 'cancel', { ids: ['a'] })
    await source.act('labels', 'resume', {})
    await sleep(node.runtime.timers, 100)
    expect(handled).toEqual([2])
    await worker.stop()
  }),
)

it(
  "DL-3: a retried dead letter of a topic's group reaches the handler",
  withNode(
    async ({ node, another }) => {
      let calls = 0
      const events = topic(node, 'events')
      events
        .group('ledger')
        .consume(() => void (++calls === 1 && fail()), { concurrency: 1, attemptsMax: 1 })
      await node.start()
      await events.send(1, { id: 'e-1' })
      await sleep(node.runtime.timers, 5_000)
      const source = await openMessageSource(another())
      const [{ name = '' } = {}] = await source.find('e-1')
      await source.act(name, 'retry', { ids: ['e-1'] })
      await sleep(node.runtime.timers, 1_000)
      expect([calls, await source.find('e-1')]).toEqual([2, []])
    },
    { observe: [] },
  ),
)

it(
  'without an admin it lists and retries dead letters, and says why it cannot do more',
  withNode(
    async ({ node }) => {
      const labels = queue(node, 'labels')
      const consumer = labels.consume(fail, { concurrency: 1, attemptsMax: 1 })
      await node.start()
      await labels.send(1, { id: 'a' })
      await sleep(node.runtime.timers, 100)
      await consumer.stop()
      const source = await openMessageSource(node)
      expect((await source.show('labels', 'a'))?.actions).toEqual(['retry'])
      await expect(source.list('labels', { status: 'waiting', limit: 5 })).rejects.toThrow(
        'only by delivering',
      )
      expect(await source.act('labels', 'retry', { filter: dead })).toMatchObject({ applied: 1 })
    },
    { observe: [], queues: changedQueues('/test.db', () => ({ admin: undefined }) as never) },
  ),
)

it(
  'a consumer reports the message that hangs in its handler',
  withNode(async ({ node }) => {
    const { timers } = node.runtime
    const labels = queue<number>(node, 'labels')
    labels.consume((ms) => sleep(timers, ms), { concurrency: 2 })
    await node.start()
    await labels.sendAll([
      { payload: 9_000, id: 'hangs' },
      { payload: 1, id: 'quick' },
    ])
    await sleep(timers, 5_000)
    const { slowest } = Object((await node.publications.read())['consumers/labels'])
    expect(slowest).toEqual([{ id: 'hangs', runningMs: expect.closeTo(5_000, -3) }])
  }),
)
