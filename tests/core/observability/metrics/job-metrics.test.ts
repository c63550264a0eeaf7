/** The values of the metrics that the alerting rules for jobs and schedules read. */
import { Registry } from 'prom-client'
import { expect, it } from 'vitest'
import { job, schedules, workflow } from '../../../../src/api/jobs.ts'
import { prometheus } from '../../../../src/api/observability.ts'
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
