import { AggregatorRegistry, Registry } from 'prom-client'
import { describe, expect, it } from 'vitest'
import type { PrometheusOptions } from '../../../../src/core/observability/metrics/instruments.ts'
import {
  type MetricsObserver,
  metricsObserver,
} from '../../../../src/core/observability/metrics/prometheus.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

interface Fixture extends MetricsObserver {
  readonly registry: Registry
  /** The lines of a scrape that begin so, without the prefix. */
  scrape(name: string): Promise<string[]>
  pass(ms: number): Promise<void>
}

const linesOf = async (registry: Registry, name: string): Promise<string[]> =>
  (await registry.metrics())
    .split('\n')
    .map((line) => line.replace(/^holdfast_/, ''))
    .filter((line) => line.startsWith(name))

const withMetrics = (options: PrometheusOptions, body: (fixture: Fixture) => Promise<void>) => () =>
  inVirtualTime(async (_, { clock, timers }) => {
    const registry = new Registry()
    await body({
      ...metricsObserver({ seriesMax: 1_000, ...options, registry, clock, timers }),
      registry,
      scrape: (name) => linesOf(registry, name),
      pass: (ms) => sleep(timers, ms),
    })
  })

describe('metrics', () => {
  it(
    'ME-1: counters never fall, and every reader sees the same',
    withMetrics({}, async ({ count, measure, scrape }) => {
      count('ordersPlaced', { shop: 'a', payBy: 'card' })
      count('ordersPlaced', { payBy: 'card', shop: 'a', coupon: '' }, 2)
      for (const by of [-1, NaN, Infinity]) count('ordersPlaced', { shop: 'a', payBy: 'card' }, by)
      measure('ordersPlaced', 1)
      for (const _reader of [1, 2]) {
        expect(await scrape('orders')).toEqual(['orders_placed_total{pay_by="card",shop="a"} 3'])
      }
      expect(await scrape('metric_values')).toEqual(['metric_values_dropped_total 4'])
    }),
  )

  it(
    'ME-1: histograms are in seconds, include their bounds, and merge across workers',
    withMetrics({ buckets: { payMs: [50, 300] } }, async ({ measure, registry }) => {
      for (const ms of [50, 51, 899]) measure('payMs', ms, { by: 'card' })
      const worker = await registry.getMetricsAsJSON()
      expect(await linesOf(AggregatorRegistry.aggregate([worker, worker]), 'pay')).toEqual([
        'pay_seconds_bucket{le="0.05",by="card"} 2',
        'pay_seconds_bucket{le="0.3",by="card"} 4',
        'pay_seconds_bucket{le="+Inf",by="card"} 6',
        'pay_seconds_sum{by="card"} 2',
        'pay_seconds_count{by="card"} 6',
      ])
    }),
  )

  it(
    'ME-2: further label sets share an overflow series, until stale ones expire',
    withMetrics({ seriesMax: 2 }, async ({ count, scrape, pass }) => {
      for (let user = 0; user < 100; user++) count('seen', { user: String(user) })
      expect(await scrape('seen')).toEqual([
        'seen_total{user="0"} 1',
        'seen_total{user="1"} 1',
        'seen_total{overflow="true"} 98',
      ])
      await pass(3_601_000)
      count('seen', { user: '1' })
      expect(await scrape('seen')).toEqual(['seen_total{user="1"} 2'])
      count('seen', { user: '0' })
      expect(await scrape('seen')).toContain('seen_total{user="0"} 1')
      expect(await scrape('leases_lost')).toEqual(['leases_lost_total 0'])
      for (let name = 0; name < 600; name++) count(`user${name}`)
      expect((await scrape('user')).length).toBeLessThan(500)
    }),
  )

  it(
    'ME-3: OpenMetrics has one _total, and an exemplar on its bucket',
    withMetrics({ traceId: () => 'abc' }, async ({ count, measure, registry, scrape }) => {
      registry.setContentType(Registry.OPENMETRICS_CONTENT_TYPE as never)
      count('paid')
      measure('payMs', 3)
      expect(await scrape('paid')).toEqual(['paid_total 1'])
      expect((await scrape('pay')).filter((line) => line.includes('#'))).toEqual([
        expect.stringContaining('pay_seconds_bucket{le="0.004"} 1 # {trace_id="abc"} 0.003 '),
      ])
    }),
  )

  it(
    'ME-3: timers run between the large metrics of one scrape',
    withMetrics({}, async ({ measure, registry, pass }) => {
      for (let index = 0; index < 100; index++) measure(`step${index % 10}`, 1, { id: `${index}` })
      const scraped = registry.metrics().then(() => 'scrape')
      expect(await Promise.race([scraped, pass(1).then(() => 'timer')])).toBe('timer')
      await scraped
    }),
  )

  it(
    'ME-2, ME-3: a gauge is absent while its engine hangs or fails, and after its feature has stopped',
    withMetrics({}, async ({ snapshot, scrape }) => {
      let hanging = 0
      const nodes = [1_000, 1_500].map((oldestMs) => snapshot('queues/a/b', () => ({ oldestMs })))
      snapshot('queues/hangs', () => new Promise(() => hanging++))
      snapshot('queues/fails', () => Promise.reject(new Error('down')))
      expect(await scrape('queue')).toEqual(['queue_oldest_seconds{queue="a/b"} 1.5'])
      expect(await scrape('metric_reads')).toEqual(['metric_reads_failed_total 2'])
      for (const withdraw of nodes) withdraw()
      expect([await scrape('queue'), hanging]).toEqual([[], 1])
    }),
  )
})
