import { expect, it } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { schedule } from '../../../../../src/features/jobs/schedule/schedule.ts'
import { schedules } from '../../../../../src/features/jobs/schedules/schedules.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { listWorkers } from '../../../../../src/tools/console/work/health/workers.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createScheduleSource } from '../../../../../src/tools/console/work/schedules/source.ts'

const pass = (node, ms) => sleep(node.runtime.timers, ms)
const test = (name, body) => it(name, withNode(body, { observe: [] }))
const first = async (source) => (await source.names())[0]
const fail = () => Promise.reject(new Error('bounced'))

async function take(node, lease) {
  const take = { lease, ttlMs: 10_000, pins: false, limit: 1, after: '' }
  return (await (await node.port('jobs')).exchange('mail', { writes: [], take })).taken[0]
}

test('shows the job of a dead worker as held without a heartbeat, and then as expired', async ({
  node,
}) => {
  await job(node, 'mail').beginAll([
    { input: 1, id: 'a' },
    { input: 2, id: 'b' },
  ])
  await take(node, 'w1.0@mailer-1')
  const source = createJobSource(node, 'job')
  expect(await listWorkers(node)).toEqual([
    { kind: 'job', name: 'mail', id: 'w1', process: 'mailer-1', inFlight: 1, jobIds: ['a'] },
  ])
  expect((await first(source)).health).toMatchObject({
    ready: 1,
    expired: 0,
    workers: { count: 0 },
  })
  await pass(node, 11_000)
  expect((await first(source)).health).toMatchObject({ expired: 1, backlog: [{ ready: 1 }] })
  expect(await source.show('mail', 'a')).toMatchObject({
    leaseExpiredAtMs: expect.any(Number),
    attemptList: [{ status: 'lease-expired', process: 'mailer-1' }],
  })
})

test('compares recent failures with the hour before, and sees a resize', async ({ node }) => {
  const mail = job(node, 'mail')
  const worker = mail.consume((isBad) => isBad && fail(), { attemptsMax: 1 })
  await node.start()
  await mail.run(false)
  await pass(node, 40 * 60_000)
  await mail.run(true)
  worker.resize(0)
  await pass(node, 11_000)
  expect((await first(createJobSource(node, 'job'))).health).toMatchObject({
    workers: { count: 1, concurrency: 0 },
    recent: { completed: 0, failed: 1, failedAttempts: 1 },
    earlier: { completed: 1, failed: 0 },
  })
})

for (const [title, retention, attemptsMax] of [
  ['are retained', {}, 1],
  ['are deleted at once', { retainMs: 0 }, 1],
  ['are retried until the next is due', {}, 8],
])
  test(`marks a schedule as failing until it recovers, if its jobs ${title}`, async ({ node }) => {
    let isBroken = true
    const to = job(node, 'digest', retention)
    const backoff = { baseMs: 20_000, capMs: 20_000 }
    to.consume((key) => key === 'bad' && isBroken && fail(), { attemptsMax, backoff })
    const digests = schedules(node, 'digest', { to })
    await node.start()
    for (const key of ['bad', 'good']) await digests.set(key, { everyMs: 60_000, input: key })
    const source = createScheduleSource(node)
    await pass(node, 305_000)
    expect((await first(source)).counts).toMatchObject({ active: 1, failing: 1 })
    const { entries } = await source.list('digest', { status: 'failing', limit: 10 })
    expect(entries).toMatchObject([{ id: 'bad', error: expect.stringMatching(/bounced|retained/) }])
    expect((await source.show('digest', 'bad')).status).toBe('failing')
    isBroken = false
    await pass(node, 120_000)
    expect((await first(source)).counts).toMatchObject({ active: 2, failing: 0 })
  })

test('counts all schedules of a large set', async ({ node }) => {
  const digests = schedules(node, 'digest', { to: job(node, 'digest') })
  const keys = Array.from({ length: 1_100 }, (_, at) => `user-${at}`)
  await Promise.all(keys.map((key) => digests.set(key, { everyMs: 86_400_000 })))
  await digests.set('zeta', { everyMs: 1_000 })
  await pass(node, 62_000)
  const source = createScheduleSource(node)
  let set = await first(source)
  while (set.isPartial) set = await first(source)
  expect(set.counts).toMatchObject({ active: 1_100, late: 1 })
  await source.act('digest', 'pause', { ids: ['zeta'] })
  expect((await first(source)).counts).toMatchObject({ late: 0, paused: 1 })
})

test('marks a schedule() that skips missed runs as late after two of them', async ({
  node,
  another,
}) => {
  const app = another()
  schedule(app, 'a', { cron: '0 * * * *', timeZone: 'UTC', missed: 'skip', run: () => {} })
  await app.start()
  await pass(node, 1_000)
  await app.stop()
  const source = createScheduleSource(node)
  const { dueAtMs } = await source.show('schedule()', 'a')
  await pass(node, dueAtMs - node.runtime.clock.wallMs() + 120_000)
  expect((await first(source)).counts.late).toBe(0)
  await pass(node, 3_600_000)
  expect((await first(source)).counts.late).toBe(1)
})
