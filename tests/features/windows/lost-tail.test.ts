/** Aggregations on a broker that loses the tail of a partition, in virtual time. */
import { describe, expect, test } from 'vitest'
import { aggregation, fold, tumbling } from '../../../src/api/compute.ts'
import { topic } from '../../../src/api/messaging.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import type { OffsetEntry } from '../../../src/drivers/shared/logs/offset-log.ts'
import { positionOf } from '../../../src/drivers/shared/logs/offsets.ts'
import type { State } from '../../../src/features/windows/state.ts'
import { claimState } from '../../../src/features/windows/storage/segments.ts'
import { getAccumulator } from '../../../src/features/windows/summaries/summary.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { lossyBroker } from '../../drivers/shared/logs/lossy-broker.ts'

const window = tumbling({ sizeMs: 1_000 })
/** The result lists the events that were counted. */
const summary = fold<string, string[], string>({
  name: 'letters',
  empty: () => [],
  add: (letters, letter) => [...letters, letter],
  merge: (letters, others) => [...letters, ...others],
  result: (letters) => letters.toSorted().join(''),
})

interface Scene {
  /** The aggregation has counted and committed `a`, `b`, `c` and `d`, which were appended in one millisecond. */
  readonly stored: OffsetEntry[]
  storedIn(log: string, partition: number): OffsetEntry[]
  /** The fields of the events with this name. */
  reported(name: string): unknown[]
  /** Sends an event for each letter, which is also its id. */
  send(letters: string): Promise<void>
  wait(ms?: number): Promise<void>
  start(): Promise<void>
  stop(): Promise<void>
  /** Changes the checkpoint of the stopped aggregation. */
  edit(change: (state: State) => void): Promise<void>
  /** Closes the window, and returns its result. */
  close(): Promise<string>
}

const withAggregation = (body: (scene: Scene) => Promise<void>, partitions = 1) =>
  withNode(async ({ node, another }) => {
    const logs = new Map<string, OffsetEntry[]>()
    const storedIn = (log: string, partition: number) => logs.getOrInsert(`${log}/${partition}`, [])
    const events: [string, unknown][] = []
    const observe = [{ event: (name: string, fields: unknown) => void events.push([name, fields]) }]
    const newNode = () => another({ logs: lossyBroker(storedIn, partitions), observe })
    const sender = newNode()
    const letters = topic<string>(sender, 'letters')
    const send = (letter: string) => letters.send(letter, { id: letter, key: 'one partition' })
    let worker = sender
    await Promise.all([...'abcd'].map(send))
    const scene: Scene = {
      stored: [...logs.values()].find(({ length }) => length > 0) ?? [],
      storedIn,
      reported: (wanted) => events.flatMap(([name, fields]) => (name === wanted ? [fields] : [])),
      async send(text) {
        for (const letter of text) await send(letter)
      },
      wait: (ms = 30_000) => sleep(node.runtime.timers, ms),
      async start() {
        worker = newNode()
        aggregation(worker, 'words', {
          from: topic<string>(worker, 'letters'),
          at: (letter) => new Date(letter === '.' ? 5_000 : 0),
          value: (letter) => letter,
          summary,
          window,
          lateMaxMs: 0,
          quietMs: Infinity,
        })
        await worker.start()
      },
      stop: () => worker.stop(),
      async edit(change) {
        const options = { window, accumulator: getAccumulator('', summary), windowsMax: 10 }
        const store = await claimState(await node.port('records'), 'words', 'test', options)
        change(store.state)
        await store.commit()
      },
      async close() {
        await scene.wait()
        await send('.')
        await scene.wait()
        const results = [...logs].flatMap(([key, all]) => (key.startsWith('words/') ? all : []))
        return results.map(({ entry }) => JSON.parse(entry.body).value).join(' ')
      },
    }
    await scene.start()
    await scene.wait()
    try {
      await body(scene)
    } finally {
      await Promise.all([worker.stop(), sender.stop()])
    }
  })

const removeMarks = ({ cursors }: State): void => {
  for (const [index, { after, olderAfter, newerAfter }] of cursors.entries())
    cursors[index] = { after, olderAfter, newerAfter }
}

describe.each([
  ['running', true],
  ['stopped', false],
])('an aggregation that is %s', (_, isRunning) => {
  test.each([
    ['has no new event', ''],
    ['is shorter', 'x'],
    ['has refilled', 'xy'],
    ['has grown beyond its position', 'xyz'],
  ])('counts each event once if the partition %s', (_, sent) =>
    withAggregation(async ({ stored, reported, send, wait, start, stop, close }) => {
      if (!isRunning) await stop()
      stored.length = 2
      await send(sent)
      if (!isRunning) await start()
      await wait()
      await stop()
      await start()
      expect(await close()).toBe(`abcd${sent}`)
      expect(reported('groupRewound')).toMatchObject([
        { group: 'letters.words', partition: 0, offset: 2 },
      ])
      expect(reported('eventsMaybeSkipped')).toEqual([])
    })(),
  )
})

test(
  'a short partition among others is read again',
  withAggregation(async ({ stored, send, close }) => {
    stored.length = 1
    await send('x')
    expect(await close()).toBe('abcdx')
  }, 3),
)

test(
  'a second loss is found too, and the ids that survived are remembered',
  withAggregation(async ({ stored, send, wait, close }) => {
    stored.length = 3
    await wait()
    stored.length = 1
    await send('waxy')
    expect(await close()).toBe('abcdwxy')
  }),
)

test(
  'a replica that lags is no loss',
  withAggregation(async ({ stored, reported, send, wait, start, stop, close }) => {
    await stop()
    const tail = stored.splice(2)
    await start()
    await wait(3_000)
    stored.push(...tail)
    await send('x')
    expect(await close()).toBe('abcdx')
    expect(reported('groupRewound')).toEqual([])
  }),
)

test(
  'an event that survived is not counted again because its time is later than that of the last one',
  withAggregation(async ({ stored, send, wait, start, stop, close }) => {
    await stop()
    await send('ef')
    Object.assign(stored[4] as OffsetEntry, { appendedAtMs: (stored[5]?.appendedAtMs ?? 0) + 500 })
    await start()
    await wait()
    stored.length = 5
    await send('xy')
    expect(await close()).toBe('abcdefxy')
  }),
)

test(
  'if the clock was set back, nothing counts twice and the doubt is reported',
  withAggregation(async ({ stored, reported, send, start, stop, close }) => {
    await stop()
    stored.length = 2
    await send('xyz')
    const appendedAtMs = (stored[0]?.appendedAtMs ?? 0) - 1
    for (const entry of stored.slice(2)) Object.assign(entry, { appendedAtMs })
    await start()
    expect(await close()).toBe('abcdyz')
    expect(reported('eventsMaybeSkipped')).toMatchObject([{ aggregation: 'words', partition: 0 }])
  }),
)

test(
  'a checkpoint of release 0.6 gets a mark without any new event',
  withAggregation(async ({ stored, send, wait, start, stop, edit, close }) => {
    await stop()
    await edit(removeMarks)
    await start()
    await wait()
    await stop()
    stored.length = 2
    await send('xyz')
    await start()
    expect(await close()).toBe('abcdxyz')
  }),
)

test(
  'without a mark, a short partition is read from its end and the doubt is reported',
  withAggregation(async ({ stored, reported, start, stop, edit, close }) => {
    await stop()
    await edit(removeMarks)
    stored.length = 1
    await start()
    expect(await close()).toBe('abcd')
    expect(reported('eventsMaybeSkipped')).toHaveLength(1)
  }),
)

test(
  'a mark that release 0.6 has carried along while it counted is ignored',
  withAggregation(async ({ reported, send, start, stop, edit, close }) => {
    await stop()
    await send('ef')
    await edit(({ cursors, windows }) => {
      for (const letter of 'ef') windows.add('', 0, getAccumulator('', summary).input(letter))
      Object.assign(cursors[0] ?? {}, { after: positionOf(0, 6) })
    })
    await start()
    expect(await close()).toBe('abcdef')
    expect(reported('groupRewound')).toEqual([])
  }),
)

test(
  'a committed result is sent although its topic has lost earlier ones',
  withAggregation(async ({ start, stop, edit, close }) => {
    await stop()
    await edit((state) => {
      state.outputs.push(['words', { id: 'unsent', body: '{"value":"unsent"}' }])
      state.ends = [['words', 0, positionOf(0, 3)]]
    })
    await start()
    expect(await close()).toBe('unsent abcd')
  }),
)
