import { Registry } from 'prom-client'
import { expect, it } from 'vitest'
import { aggregation, count, fold, sum, tumbling } from '../../../src/api/compute.ts'
import { type Group, topic } from '../../../src/api/messaging.ts'
import { OutcomeUnknownError } from '../../../src/core/errors/errors.ts'
import { metricsObserver } from '../../../src/core/observability/metrics/prometheus.ts'
import type { LogStore } from '../../../src/core/ports/log-store.ts'
import type { HoldfastNode } from '../../../src/core/ports/node.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { partitionOf } from '../../../src/drivers/shared/logs/log-arguments.ts'
import { withNode } from '../../../src/testing/with-node.ts'
import { lineOf, ofSales, type Sale } from '../../scenarios/windows/batch-result.sim.ts'
import { entriesOf } from '../../scenarios/windows/windows.sim.ts'

const passMs = (node: HoldfastNode, ms = 2_000) => sleep(node.runtime.timers, ms)

function shop(node: HoldfastNode, options: object = {}, version = 1) {
  const from = topic<Sale>(node, 'sales', { partitions: 3, version })
  const window = tumbling({ sizeMs: 1_000 })
  return {
    revenue: aggregation(node, 'revenue', {
      from,
      ...ofSales,
      summary: sum(),
      window,
      lateMaxMs: 100,
      quietMs: Infinity,
      ...options,
    }),
    sell: (at: unknown, cents: unknown, key: unknown = 'a', id = `${key}-${at}`) =>
      from.send({ at, cents, key } as Sale, { id, key: String(key) }),
  }
}

function received<Payload>(group: Group<Payload>): Payload[] {
  const all: Payload[] = []
  group.consume((payload) => void all.push(payload), { concurrency: 1 })
  return all
}

async function logged(node: HoldfastNode, log = 'revenue'): Promise<string[]> {
  return (await entriesOf(await node.port('logs'), log))
    .map(({ body }) => lineOf(JSON.parse(body)))
    .sort()
}

it(
  'SW-1: idle partitions hold nothing back, late events are set aside, and silence closes the last window',
  withNode(async ({ node }) => {
    const { revenue, sell } = shop(node, { quietMs: 4_000 })
    const [results, late] = [received(revenue.group('test')), received(revenue.late)]
    await node.start()
    for (const [at, cents] of [
      [new Date(5), 1],
      [1_099, 2],
      [999, 4],
      [1_100, 8],
      [998, 16],
    ]) {
      await sell(at, cents)
      await passMs(node)
    }
    expect(results).toEqual([{ key: 'a', start: new Date(0), end: new Date(1_000), value: 5 }])
    expect(late).toEqual([{ key: 'a', at: 998, cents: 16 }])
    await passMs(node, 12_000)
    expect(results.map(({ value }) => value)).toEqual([5, 10])
    expect((await node.publications.read())['aggregations/revenue']).toMatchObject({
      open: 0,
      counted: 4,
      late: 1,
      results: 2,
    })
  }),
)

it(
  'SW-1: in a replay the watermark waits for the partition that is furthest behind',
  withNode(async ({ node }) => {
    const { sell } = shop(node)
    await Promise.all(Array.from({ length: 1_010 }, (_, index) => sell(1, 1, 'a', `id-${index}`)))
    for (const key of 'bcd') await sell(5_000, 1, key)
    await node.start()
    await passMs(node)
    expect(await logged(node)).toEqual(['a 0 1000 1010'])
  }),
)

it.each([
  { quietMs: Infinity, keys: ['hot'] },
  { quietMs: Infinity, keys: ['hot', ...'abcde'] },
  { quietMs: 2_000, keys: ['hot', 'a'] },
])('SW-6: a replay of $keys needs no more open windows than a live run', ({ quietMs, keys }) =>
  withNode(async ({ node }) => {
    const { sell } = shop(node, { quietMs, windowsMax: 2 * keys.length + 3 })
    const expected: string[] = []
    for (let atMs = 0; atMs < 30_000; atMs += 1_000) {
      for (const key of keys) {
        const length = key === 'hot' ? 40 : 1
        await Promise.all(Array.from({ length }, (_, index) => sell(atMs + index, 1, key)))
        expected.push(`${key} ${atMs} ${atMs + 1_000} ${length}`)
      }
    }
    if (quietMs === Infinity) await sell(1e7, 0, 'hot')
    await node.start()
    await passMs(node, 8_000)
    expect(await entriesOf(await node.port('logs'), 'revenue.rejected')).toHaveLength(0)
    expect(await logged(node)).toEqual(expected.sort())
  })(),
)

it(
  'SW-6: events that a live run has no room for are rejected, and the rest goes on',
  withNode(async ({ node }) => {
    const { revenue, sell } = shop(node, { quietMs: 2_000, windowsMax: 4 })
    const rejected = received(revenue.rejected)
    for (const [index, key] of [...'abcdefg'].entries()) await sell(index, 1, key)
    await node.start()
    await passMs(node, 20_000)
    expect([(await logged(node)).length, rejected.length]).toEqual([4, 3])
  }),
)

it.each([
  { traffic: 'one partition is busy', isBusy: true },
  { traffic: 'all are silent', isBusy: false },
])(
  'SW-1: observed silence adds up over restarts if $traffic, and downtime does not',
  ({ isBusy }) =>
    withNode(async ({ node, another }) => {
      const sales = topic<Sale>(node, 'sales', { partitions: 3 })
      const counts: number[] = []
      for (let run = 0; run < 4; run++) {
        const worker = another()
        shop(worker, { quietMs: 12_000 })
        if (isBusy || run === 0)
          await sales.send({ id: '', key: 'a', at: run * 2_000, cents: 1 }, { key: 'a' })
        await worker.start()
        await passMs(node, 5_000)
        await worker.stop()
        counts.push((await logged(node)).length)
        await passMs(node, 60_000)
      }
      expect(counts.slice(0, 2)).toEqual([0, 0])
      expect(counts[3]).toBe(isBusy ? 3 : 1)
    })(),
)

it(
  'SW-1: observed silence adds up over takeovers without a last commit',
  withNode(async ({ node, another }) => {
    const inner = await node.port('records')
    await topic(node, 'sales', { partitions: 3 }).send({ key: 'a', at: 900, cents: 1 })
    for (let run = 0; run < 4; run++) {
      let isCut = false
      const put: typeof inner.put = (write) =>
        isCut ? Promise.reject(new OutcomeUnknownError('the connection broke')) : inner.put(write)
      const open = async () => ({ records: { ...inner, put }, close: async () => {} })
      const worker = another({ records: { name: 'cut', offers: { records: true }, open } })
      shop(worker, { quietMs: 20_000 })
      await worker.start()
      await passMs(node, 13_000)
      isCut = true
      await worker.stop()
    }
    expect(await logged(node)).toEqual(['a 0 1000 1'])
  }),
)

it(
  'SW-1: a partition that got events while no process ran holds the watermark again',
  withNode(async ({ node, another }) => {
    const options = { quietMs: 5_000, window: tumbling({ sizeMs: 60_000 }) }
    const placeOf = (key: string) => partitionOf({ key, id: key, body: '' }, 3)
    const ahead = [...'bcdef'].find((key) => placeOf(key) !== placeOf('a'))
    const first = another()
    shop(first, options)
    const { sell } = shop(node, options)
    await first.start()
    await passMs(node, 8_000)
    await first.stop()
    await Promise.all([sell(1, 1), sell(70_000, 1, ahead)])
    await node.start()
    await passMs(node)
    await sell(2, 1)
    await passMs(node, 8_000)
    expect(await logged(node)).toEqual(['a 0 60000 2'])
  }),
)

it(
  'bad events are named with their place, one from the future closes nothing, and the rest goes on',
  withNode(async ({ node }) => {
    const { revenue, sell } = shop(node)
    const rejected = received(revenue.rejected)
    expect(() => shop(node, { value: async () => 1 })).toThrow('"revenue" is async')
    await Promise.all([sell('soon', 1), sell(1, '12'), sell(2, 1, 7), sell('9000-01-01', 1)])
    // Date.parse takes both: as the year 2001, and in the time zone of the process.
    await Promise.all([sell('order 1', 1), sell('1970-01-01T00:00:00', 1)])
    await sell('1970-01-01T08:00:00.5+08:00', 2)
    await node.start()
    await passMs(node)
    await Promise.all([sell(3, 5), sell(2_000, 1)])
    await passMs(node)
    expect(await logged(node)).toEqual(['a 0 1000 7'])
    expect(Object.fromEntries(rejected.map(({ id, reason }) => [id, reason]))).toEqual({
      'a-soon': expect.stringContaining('at is "soon"; expected'),
      'a-order 1': expect.stringContaining('at is "order 1"; expected'),
      'a-1970-01-01T00:00:00': expect.stringContaining('with a time zone'),
      'a-1': expect.stringContaining('value is a string; expected'),
      '7-2': expect.stringContaining('key is 7; expected'),
    })
  }),
)

it(
  'SW-5: after a failure amid sending, the log has each result once',
  withNode(async ({ node, another }) => {
    const logs = await node.port('logs')
    const append: LogStore['append'] = async (log, entry) => {
      if (entry.id !== '0/b') await logs.append(log, entry)
      throw new OutcomeUnknownError('the connection broke')
    }
    const open = async () => ({ logs: { ...logs, append }, close: async () => {} })
    const failing = another({ logs: { name: 'failing', offers: { logs: true }, open } })
    shop(failing)
    const { sell } = shop(node)
    await Promise.all([sell(1, 1), sell(1, 2, 'b'), sell(2_000, 1)])
    await failing.start()
    await passMs(node)
    await failing.stop()
    expect(await logged(node)).toEqual(['a 0 1000 1'])
    await node.start()
    await passMs(node)
    expect(await logged(node)).toEqual(['a 0 1000 1', 'b 0 1000 2'])
  }),
)

it(
  'an event of a newer version waits for a process that knows it, and another summary is refused',
  withNode(async ({ node, another }) => {
    shop(node)
    await node.start()
    await using newer = another()
    const { sell } = shop(newer, {}, 2)
    await Promise.all([sell(1, 1), sell(2_000, 1)])
    await passMs(node)
    expect(await logged(node)).toEqual([])
    await newer.start()
    await passMs(node)
    expect(await logged(node)).toEqual(['a 0 1000 1'])
    await using changed = another()
    shop(changed, { summary: count() })
    await expect(changed.start()).rejects.toMatchObject({ code: 'configuration' })
  }),
)

it(
  'results feed another aggregation, also under encryption',
  withNode(
    async ({ node }) => {
      const { revenue: from, sell } = shop(node)
      const window = tumbling({ sizeMs: 2_000 })
      aggregation(node, 'total', {
        from,
        at: ({ start }) => start,
        value: ({ value }) => value,
        summary: sum(),
        window,
        lateMaxMs: 0,
      })
      await Promise.all([1, 1_001, 2_001, 4_001].map((at) => sell(at, at)))
      await node.start()
      await passMs(node, 4_000)
      expect(await logged(node, 'total')).toEqual([' 0 2000 1002'])
    },
    { secrets: ['s'.repeat(32)] },
  ),
)

it(
  'SW-1: a partition that lags holds the watermark for as long as it sends',
  withNode(async ({ node }) => {
    const { sell } = shop(node, { quietMs: 2_000, window: tumbling({ sizeMs: 10_000 }) })
    const placeOf = (key: string) => partitionOf({ key, id: key, body: '' }, 3)
    const ahead = [...'bcdef'].find((key) => placeOf(key) !== placeOf('a'))
    await node.start()
    for (let second = 0; second < 6; second++) {
      await sell(second, 1, 'a')
      await sell(60_000 + second, 1, ahead)
      await passMs(node, 1_000)
    }
    expect(await logged(node)).toEqual([])
    await passMs(node, 4_000)
    expect(await logged(node)).toEqual(['a 0 10000 6'])
  }),
)

it(
  'where excludes events of any shape, and a fold that throws for a value rejects its event in all summaries',
  withNode(async ({ node }) => {
    const plus = (one: number, other: number) => one + other
    const add = (total: number, cents: number) => total + Number(BigInt(cents))
    const whole = fold({ name: 'whole', empty: () => 0, add, merge: plus, result: String })
    const where = ({ cents }: Sale) => cents > 0
    const { revenue, sell } = shop(node, { where, summary: { count: count(), whole } })
    const [results, rejected] = [received(revenue.group('test')), received(revenue.rejected)]
    await Promise.all([sell(1, 2), sell(2, 0.5), sell(3, -1), sell('never', null), sell(5_000, 0)])
    await node.start()
    await passMs(node)
    expect(results.map(({ value }) => value)).toEqual([{ count: 1, whole: '2' }])
    expect(rejected).toMatchObject([
      { id: 'a-2', reason: expect.stringContaining('add of the fold "whole" failed') },
    ])
  }),
)

it(
  'SW-1: a steady flow of excluded events without a time keeps no window open',
  withNode(async ({ node }) => {
    const { sell } = shop(node, { where: ({ cents }: Sale) => cents > 0, quietMs: 300 })
    await sell(900, 2)
    await node.start()
    for (let index = 0; index < 100; index++) {
      await sell(undefined, 0, 'a', `view-${index}`)
      await passMs(node, 10)
    }
    expect(await logged(node)).toEqual(['a 0 1000 2'])
  }),
)

it(
  'the age of the watermark is a gauge',
  withNode(async ({ node: { runtime }, another }) => {
    const registry = new Registry()
    const metrics = metricsObserver({ seriesMax: 100, registry, ...runtime })
    await using node = another({ observe: [metrics] })
    await shop(node).sell(node.runtime.clock.wallMs() - 60_000, 1)
    await node.start()
    await passMs(node)
    const gauge = /holdfast_aggregation_watermark_age_seconds\{.*aggregation="revenue".*\} 62\./
    expect(await registry.metrics()).toMatch(gauge)
  }),
)

it(
  'a fold whose result throws loses nothing, and continues once it is corrected',
  withNode(async ({ node, another }) => {
    const plus = (one: number, other: number) => one + other
    const own = { name: 'own', empty: () => 0, add: plus, merge: plus }
    const broken = another()
    const { sell } = shop(broken, { summary: fold({ ...own, result: () => JSON.parse('{') }) })
    await Promise.all([sell(1, 2), sell(5_000, 1)])
    await broken.start()
    await passMs(node)
    await broken.stop()
    shop(node, { summary: fold({ ...own, result: Number }) })
    await node.start()
    await passMs(node)
    expect(await logged(node)).toEqual(['a 0 1000 2'])
  }),
)

it(
  'the time in which no process ran counts as idle, but only after quietMs',
  withNode(async ({ node, another }) => {
    const options = { window: tumbling({ sizeMs: 600_000 }), quietMs: 3_000 }
    const { sell } = shop(node, options)
    await node.start()
    const atMs = node.runtime.clock.wallMs()
    await sell(atMs, 5)
    await passMs(node, 1_000)
    await node.stop()
    const next = another()
    await passMs(next, 700_000)
    const again = shop(next, options)
    const results = received(again.revenue.group('test'))
    await next.start()
    await passMs(next)
    expect(results).toEqual([])
    await passMs(next, 4_000)
    expect(results).toMatchObject([{ value: 5 }])
  }),
)

it(
  'an event is rejected if a callback returns a promise for it',
  withNode(async ({ node }) => {
    const value = () => Promise.reject(new Error('no exchange rate'))
    const { revenue, sell } = shop(node, { value, summary: count() })
    const rejected = received(revenue.rejected)
    await node.start()
    await sell(5, 1)
    await passMs(node)
    expect(rejected).toMatchObject([
      { reason: expect.stringContaining('value returned a promise') },
    ])
  }),
)
