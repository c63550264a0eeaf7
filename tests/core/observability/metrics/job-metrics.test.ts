/** The values of the metrics that the alerting rules for jobs, schedules, limiters and policies read. */
import { Registry } from 'prom-client'
import { expect, it } from 'vitest'
import { dynamicRules } from '../../../../'
import { job, schedules, workflow } from '../../../../src/api/jobs.ts'
import { prometheus } from '../../../../src/api/observability.ts'
import {
  bulkhead,
  circuitBreaker,
  limiter,
  policy,
  takeAll,
  timeout,
  tokenBucket,
} from '../../../../src/api/resilience.ts'
import { testNode } from '../../../../src/api/testing.ts'

function scraped() {
  const registry = new Registry()
  const node = testNode({ observe: [prometheus(registry)] })
  async function valueOfSeries(series: string): Promise<number | undefined> {
    const lines = (await registry.metrics()).split('\n')
    const line = lines.find((one) => one.startsWith(`holdfast_${series} `))
    return line === undefined ? undefined : Number(line.split(' ').at(-1))
  }
  return { node, valueOfSeries }
}

it('ME-4: counts each job and run that is taken over after its lease expired, and no retry', async () => {
  const { node, valueOfSeries } = scraped()
  await using _ = node
  const exporting = job(node, 'export')
  const refund = workflow(node, 'refund', {}, (_, flow) => flow.sleep('cooling-off', 1_000))
  await Promise.all([exporting.begin(1, { id: 'a' }), refund.begin(1, { id: 'a' })])
  // A worker takes both, and crashes.
  const store = await node.port('jobs')
  const take = { lease: 'worker.0@gone', ttlMs: 1_000, limit: 1, after: '', pins: false }
  for (const name of ['export', 'refund']) await store.exchange(name, { writes: [], take })
  exporting.consume(() => Promise.reject(new Error('planted')), { attemptsMax: 4 })
  await node.start()
  await Promise.all([exporting.wait('a'), refund.wait('a')])
  for (const name of ['export', 'refund'])
    expect(await valueOfSeries(`job_leases_expired_total{name="${name}"}`)).toBe(1)
})

it('ME-4: reports a pause, the slots of live workers, and how late a schedule was', async () => {
  const { node, valueOfSeries } = scraped()
  await using _ = node
  const exporting = job(node, 'export')
  const worker = exporting.consume(() => {}, { concurrency: 3 })
  await schedules(node, 'hourly', { to: exporting }).set('all', { everyMs: 3_600_000 })
  await node.advance(3_690_000)
  await node.start()
  await node.advance(5_000)
  expect(await valueOfSeries('schedule_lag_seconds_sum{name="hourly"}')).toBeCloseTo(90, -1)
  expect(await valueOfSeries('jobs_ended_total{name="export",status="failed"}')).toBe(0)
  expect(await valueOfSeries('job_worker_concurrency{name="export"}')).toBe(3)
  await Promise.all([worker.stop(), exporting.pause()])
  expect(await valueOfSeries('job_worker_concurrency{name="export"}')).toBeUndefined()
  expect(await valueOfSeries('job_paused{name="export"}')).toBe(1)
})

it('ME-4: counts what each limiter rejects, but not a call that only waits', async () => {
  const { node, valueOfSeries } = scraped()
  await using _ = node
  const define = (name, count) =>
    limiter(node, name, { rate: tokenBucket({ count, everyMs: 60_000 }), outage: 'refuse' })
  const [buying, site] = [define('buying', 2), define('site', 100)]
  await node.start()
  for (let call = 0; call < 5; call += 1) await buying.take('ann')
  await takeAll([
    [buying, 'ann'],
    [site, 'all'],
  ])
  await node.until(buying.wait('ann'))
  await expect(buying.wait('ann', { waitMs: 10 })).rejects.toMatchObject({ code: 'limit-exceeded' })
  expect(await valueOfSeries('limiter_allowed_total{limiter="buying"}')).toBe(3)
  expect(await valueOfSeries('limiter_rejected_total{limiter="buying"}')).toBe(5)
  expect(await valueOfSeries('limiter_rejected_total{limiter="site"}')).toBe(0)
})

it('ME-4: counts what each rule of a policy rejects, and reports its circuit', async () => {
  const { node, valueOfSeries } = scraped()
  await using _ = node
  const bank = policy(node, 'bank', [
    circuitBreaker({ failureShareMax: 0.5, callsMin: 1, openMs: 60_000 }),
    bulkhead({ concurrency: 1 }),
    timeout({ timeoutMs: 1_000 }),
  ])
  const rules = dynamicRules(node)
  await node.start()
  const rejected = (rule) => valueOfSeries(`policy_rejected_total{policy="bank",rule="${rule}"}`)
  const call = () => bank.run(() => new Promise(() => {})).catch(() => {})
  expect(await valueOfSeries('circuit_state{policy="bank",state="closed"}')).toBe(1)
  expect(await rejected('circuitBreaker')).toBe(0)
  await node.until(Promise.all([call(), call(), call()]))
  await call()
  expect([await rejected('bulkhead'), await rejected('circuitBreaker')]).toEqual([2, 1])
  expect(await valueOfSeries('policy_timeouts_total{policy="bank"}')).toBe(1)
  expect(await valueOfSeries('circuit_state{policy="bank",state="open"}')).toBe(1)
  expect(await valueOfSeries('circuit_forced{policy="bank"}')).toBe(0)

  await rules.set('policy/bank', { circuit: 'open' })
  await node.advance(1_000)
  await call()
  expect(await rejected('forcedOpen')).toBe(1)
  expect(await valueOfSeries('circuit_forced{policy="bank"}')).toBe(1)
})
