import { expect, it } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { schedule } from '../../../../../src/features/jobs/schedule/schedule.ts'
import { schedules } from '../../../../../src/features/jobs/schedules/schedules.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createScheduleSource } from '../../../../../src/tools/console/work/schedules/source.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

/** Not the default sources: loading a module takes real time. */
const workOf = (node) =>
  createStoredWork(node, { schedule: async (one) => createScheduleSource(one) })
const pass = (node, ms) => sleep(node.runtime.timers, ms)
const test = (name, body) => it(name, withNode(body, { observe: [] }))
const timing = { cron: '* * * * *', timeZone: 'UTC' }

const definitions = {
  async digest(node, run) {
    const to = job(node, 'digest')
    to.consume(run)
    await schedules(node, 'digest', { to, missed: 'all' }).set('a', { ...timing, input: 1 })
  },
  'schedule()': (node, run) => schedule(node, 'a', { ...timing, missed: 'all', run }),
}

for (const [name, define] of Object.entries(definitions)) {
  test(`pauses, runs and resumes a schedule of ${name} from another node`, async ({
    node,
    another,
  }) => {
    let runs = 0
    await define(node, () => void runs++)
    await node.start()
    await using other = another()
    const work = workOf(other)
    const act = async (action) =>
      (await work.act({ kind: 'schedule', name, action, ids: ['a'] })).applied
    await pass(node, 100)
    const { dueAtMs, ...shown } = await work.show('schedule', name, 'a')
    expect(shown).toMatchObject({ status: 'active', summary: '* * * * * in UTC' })
    await pass(node, dueAtMs - node.runtime.clock.wallMs() + 5_000)
    expect([runs, await act('pause'), await act('pause')]).toEqual([1, 1, 0])
    await pass(node, 180_000)
    expect((await work.names('schedule')).names).toMatchObject([{ name, counts: { paused: 1 } }])

    expect([runs, await act('run-now')]).toEqual([1, 1])
    await pass(node, 2_000)
    expect(runs).toBe(2)
    await pass(node, 118_000)
    expect([runs, await act('resume')]).toEqual([2, 1])
    await pass(node, 60_000)
    expect(runs).toBe(3)
  })
}

test('keeps a pause when the schedule is set again, and pages by key', async ({ node }) => {
  const digests = schedules(node, 'digest', { to: job(node, 'digest') })
  for (const key of ['a', 'b', 'c']) await digests.set(key, { everyMs: 60_000 })
  const work = workOf(node)
  await work.act({ kind: 'schedule', name: 'digest', action: 'pause', ids: ['b'] })
  await digests.set('b', { everyMs: 1_000 })
  expect(await digests.find('b')).toMatchObject({ isPaused: true, next: undefined })
  await pass(node, 130_000)
  const first = await work.list('schedule', 'digest', { status: 'late', limit: 1 })
  const second = await work.list('schedule', 'digest', {
    status: 'late',
    limit: 1,
    after: first.next,
  })
  expect([first, second]).toMatchObject([{ entries: [{ id: 'a' }] }, { entries: [{ id: 'c' }] }])
})

test('shows the last runs of schedule(), and the stack of the latest failure', async ({ node }) => {
  schedule(node, 'a', { ...timing, run: () => Promise.reject(new Error('disk full')) })
  await node.start()
  await pass(node, 12 * 60_000 + 1_000)
  const { status, attemptList } = await workOf(node).show('schedule', 'schedule()', 'a')
  expect([status, attemptList.length]).toEqual(['failing', 10])
  expect(attemptList.filter(({ stack }) => stack)).toEqual([attemptList[9]])
  expect(attemptList[9].stack).toMatch(/^Error: disk full\n +at /)
})

it(
  'acts only on the schedules that were counted, and marks one that is failing and overdue',
  withNode(
    async ({ node, another }) => {
      const reporting = job(node, 'report')
      reporting.consume(() => Promise.reject(new Error('down')), { attemptsMax: 1 })
      const reports = schedules(node, 'reports', { to: reporting })
      await node.start()
      await reports.set('b', { everyMs: 60_000 })
      await sleep(node.runtime.timers, 65_000)
      await using operator = another()
      const work = createStoredWork(operator, {
        schedule: async (one) => createScheduleSource(one),
      })
      const filter = { status: 'failing' }
      const query = { ...filter, limit: 1, tally: 'count', hasDigests: true } as const
      const { tally } = await work.list('schedule', 'reports', query)
      await reports.set('a', { everyMs: 60_000 })
      await sleep(node.runtime.timers, 65_000)
      await node.stop()
      const confirmed = { filter, countMax: tally.count, digests: tally.digests }
      await work.act({ kind: 'schedule', name: 'reports', action: 'discard', ...confirmed })
      await sleep(operator.runtime.timers, 180_000)
      const { entries } = await work.list('schedule', 'reports', { ...filter, limit: 9 })
      expect(entries).toMatchObject([{ id: 'a', flags: ['overdue'] }])
      const { facts } = await work.show('schedule', 'reports', 'a')
      expect(facts.map(({ label }) => label)).not.toContain('Next run')
    },
    { observe: [] },
  ),
)
