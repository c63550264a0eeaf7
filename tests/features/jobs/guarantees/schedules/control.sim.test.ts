import { schedule } from 'holdfast/compute'
import { job, schedules } from 'holdfast/jobs'
import { expect } from 'vitest'
import { test } from '../virtual-time.ts'

const timing = { cron: '* * * * *', timeZone: 'UTC' }
const minuteMs = 60_000

/** Each records the due times that run, and returns a function that calls a method of the schedule. */
const kinds = {
  async schedules(node, runs, options) {
    const check = job(node, 'check')
    check.consume((_, { id }) => void runs.push(Date.parse(id.split('@')[1])))
    const checks = schedules(node, 'checks', { to: check, missed: 'all' })
    await checks.set('a', options)
    return (method) => checks[method]('a')
  },
  async schedule(node, runs, options) {
    const run = ({ due }) => runs.push(due.getTime())
    const one = schedule(node, 'a', { ...options, missed: 'all', run })
    return (method) => one[method]()
  },
}

for (const [kind, define] of Object.entries(kinds)) {
  test(`${kind} stays paused after a deploy, and can be triggered`, async ({ deploy, pass }) => {
    const runs = []
    const first = await deploy((node) => define(node, runs, timing))
    await (await first.app)('pause')
    first.kill()
    const call = await (await deploy((node) => define(node, runs, timing))).app
    await pass(3.5 * minuteMs)
    expect(runs).toHaveLength(0)
    await call('trigger')
    await pass(minuteMs)
    expect(runs).toHaveLength(1)
    await call('resume')
    await pass(minuteMs)
    expect(runs).toHaveLength(2)
  })

  test(`${kind} warns of an end in seconds`, async ({ node, nowMs }) => {
    let warnings = 0
    node.publications.onEvent('scheduleNeverDue', () => warnings++)
    await define(node, [], { ...timing, endAtMs: Math.floor(nowMs() / 1_000) + 3_600 })
    expect(warnings).toBe(1)
  })

  test(`${kind} catches up only within its bounds`, async ({ deploy, pass, nowMs }) => {
    const runs = []
    const zeroMs = Math.ceil(nowMs() / minuteMs) * minuteMs
    const at = (minute) => zeroMs + minute * minuteMs
    for (const [from, to, start, end] of [
      [0.5, 2.5, 5, 6],
      [2.6, 3.5, 1, 6], // an earlier start does not backfill
      [8.5, 9.5, 1, 6], // downtime until after the end
      [11.5, 15.5, 1, 13], // nor does a later end
    ]) {
      await pass(at(from) - nowMs())
      const options = { ...timing, startAtMs: at(start), endAtMs: at(end) }
      const { kill } = await deploy((node) => define(node, runs, options))
      await pass(at(to) - nowMs())
      kill()
    }
    expect(runs).toEqual([3, 4, 5, 6, 12, 13].map(at))
  })
}

test('an interval is counted from startAtMs', async ({ node, nowMs, pass }) => {
  const check = job(node, 'check')
  const checks = schedules(node, 'checks', { to: check, overlap: 'allow' })
  const startAtMs = Math.ceil(nowMs()) + 12_345
  const entry = { everyMs: 1_000, startAtMs, endAtMs: startAtMs + 2_000 }
  await checks.set('a', { everyMs: 1_000 })
  await checks.set('a', entry)
  expect(await checks.find('a')).toMatchObject({ ...entry, next: new Date(startAtMs) })
  await pass(minuteMs)
  expect([await check.count(), (await checks.find('a')).next]).toEqual([3, undefined])
  expect(await checks.trigger('unknown')).toBe(false)
  await expect(checks.set('a', { ...entry, endAtMs: 5 })).rejects.toThrow('endAtMs')
  await expect(checks.pause('a', { forMs: 5 })).rejects.toThrow('forMs')
})

test('a repeated pause withdraws a waiting trigger', async ({ node, pass }) => {
  const check = job(node, 'check')
  check.consume(() => pass(minuteMs))
  const checks = schedules(node, 'checks', { to: check })
  await checks.set('a', timing)
  for (const method of ['pause', 'trigger', 'trigger', 'pause']) {
    await checks[method]('a')
    await pass(5_000)
  }
  await pass(3 * minuteMs)
  expect(await check.count()).toBe(1)
})
