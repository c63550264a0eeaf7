import { expect, it } from 'vitest'
import { aggregation, sessionWindow, sum, tumbling } from '../../../src/api/compute.ts'
import { topic } from '../../../src/api/messaging.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { lineOf } from '../../scenarios/windows/batch-result.sim.ts'
import { entriesOf } from '../../scenarios/windows/windows.sim.ts'

const passMs = (node: HoldfastNode, ms: number) => sleep(node.runtime.timers, ms)
const logged = async (node: HoldfastNode, log: string): Promise<string[]> =>
  (await entriesOf(await node.port('logs'), log)).map(({ body }) => lineOf(JSON.parse(body)).trim())

/** Starts a service that sums the values of the topic `from`, and does not know who writes it. */
async function stage(node: HoldfastNode, from: string, name: string, options: object) {
  await (await node.port('logs')).declare(name, { partitions: 1 })
  aggregation(node, name, {
    from: topic<{ start: number; value: number }>(node, from),
    at: ({ start }) => start,
    value: ({ value }) => value,
    summary: sum(),
    window: tumbling({ sizeMs: 1_000 }),
    lateMaxMs: 0,
    quietMs: 1_000,
    ...options,
  })
  await node.start()
  return node
}

const sell = (node: HoldfastNode, start: number, value = 1, key = '') =>
  topic(node, 'sales', { partitions: 1 }).send({ start, value, key })

it(
  'SW-1: later stages wait for a first stage that is down, and close when it is idle',
  withNode(async ({ node, another }) => {
    await sell(node, 0, 1)
    await sell(node, 1_000, 2)
    await using _middle = await stage(another(), 'fine', 'middle', {
      window: tumbling({ sizeMs: 5_000 }),
    })
    await using _coarse = await stage(another(), 'middle', 'coarse', {
      window: tumbling({ sizeMs: 15_000 }),
    })
    const first = await stage(another(), 'sales', 'fine', {})
    await passMs(node, 500)
    await first.stop()
    await sell(node, 2_000, 4)
    await passMs(node, 20_000)
    expect([await logged(node, 'fine'), await logged(node, 'middle')]).toEqual([['0 1000 1'], []])
    await using _next = await stage(another(), 'sales', 'fine', {})
    await passMs(node, 40_000)
    expect(await logged(node, 'coarse')).toEqual(['0 15000 7'])
  }),
)

it(
  'SW-1: an open session holds a stage that goes by starts, but not one that goes by ends',
  withNode(async ({ node, another }) => {
    for (const start of [0, 400, 800, 1_200, 1_600]) await sell(node, start, 1, 'long')
    await sell(node, 100, 10, 'short')
    const window = sessionWindow({ gapMs: 500 })
    await using _visits = await stage(another(), 'sales', 'visits', {
      window,
      key: ({ key }) => key,
      quietMs: Infinity,
    })
    await using _begun = await stage(another(), 'visits', 'begun', {})
    await using _ended = await stage(another(), 'visits', 'ended', { at: ({ end }) => end })
    await passMs(node, 8_000)
    expect([await logged(node, 'begun'), await logged(node, 'ended')]).toEqual([[], ['0 1000 10']])
    await sell(node, 9_000)
    await passMs(node, 4_000)
    expect(await logged(node, 'begun')).toEqual(['0 1000 15'])
  }),
)

it(
  'SW-6: a stage that replays many results closes windows on the way',
  withNode(async ({ node, another }) => {
    const sales = topic(node, 'sales', { partitions: 1 })
    for (let from = 0; from < 5_000; from += 1_000) {
      const payloads = Array.from({ length: 1_000 }, (_, ms) => ({ start: from + ms, value: 1 }))
      await sales.sendAll(payloads.map((payload) => ({ payload })))
    }
    await using _fine = await stage(another(), 'sales', 'fine', { window: tumbling({ sizeMs: 1 }) })
    await passMs(node, 4_000)
    await using _coarse = await stage(another(), 'fine', 'coarse', { windowsMax: 3 })
    await passMs(node, 4_000)
    expect((await logged(node, 'coarse')).map((line) => line.split(' ')[2])).toEqual(
      Array(5).fill('1000'),
    )
  }),
)
