import { expect, it } from 'vitest'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { getTarget } from '../../../../src/features/jobs/core/targets.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { schedule } from '../../../../src/features/jobs/schedule/schedule.ts'
import { schedules } from '../../../../src/features/jobs/schedules/schedules.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const dayMs = 86_400_000
const timing = { cron: '*/2 * * * * *', timeZone: 'UTC' }

function test(name, body) {
  it(name, () => {
    const { events, observer } = eventRecorder()
    const run = ({ node, another }) => {
      const { runtime } = node
      const pass = (ms) => sleep(runtime.timers, ms)
      const named = (event) => events.filter((one) => one.name === event)
      /** A node whose wall clock is off by `skew.ms`. */
      function skewed(skew) {
        const wallMs = () => runtime.clock.wallMs() + skew.ms
        return another({ runtime: { ...runtime, clock: { ...runtime.clock, wallMs } } })
      }
      return body({ node, another, pass, named, skewed })
    }
    return withNode(run, { observe: [observer] })()
  })
}

function define(node, runs = []) {
  const check = job(node, 'check')
  check.consume((_, { id }) => void runs.push(id), { concurrency: 10 })
  return schedules(node, 'checks', { to: check })
}

/** Each records the due times that run. */
const kinds = {
  async schedules(node, runs) {
    const check = job(node, 'check', { retainMs: 0 })
    check.consume((_, { id }) => void runs.push(Date.parse(id.split('@')[1])))
    const checks = schedules(node, 'checks', { to: check })
    if ((await checks.find('a')) === undefined) await checks.set('a', timing)
  },
  schedule: (node, runs) =>
    schedule(node, 'a', { ...timing, run: ({ due }) => runs.push(due.getTime()) }),
}

for (const [kind, defined] of Object.entries(kinds)) {
  test(`${kind} goes on after a clock was a day ahead, also repeatedly`, async (given) => {
    const { node, pass, named, skewed } = given
    const [runs, skew] = [[], { ms: 0 }]
    await using one = skewed(skew)
    await defined(one, runs)
    await one.start()
    for (let jump = 0; jump < 6; jump += 1) {
      await pass(70_000)
      const ageMs = node.runtime.clock.wallMs() - runs.at(-1)
      expect(Math.abs(ageMs)).toBeLessThan(4_000)
      skew.ms = dayMs
      await pass(4_500)
      skew.ms = 0
    }
    expect(new Set(runs).size).toBe(runs.length)
    expect(named('scheduleClockRecovered')).toHaveLength(1)
  })

  test(`${kind} runs when it was created by a clock that was ahead`, async (given) => {
    const { node, pass, skewed } = given
    const runs = []
    const wrong = skewed({ ms: dayMs })
    await defined(wrong, runs)
    await wrong.start()
    await pass(10)
    await wrong.stop()
    await defined(node, runs)
    await node.start()
    await pass(10_000)
    expect(runs.filter((ms) => ms <= node.runtime.clock.wallMs()).length).toBeGreaterThan(2)
  })

  test(`${kind} repeats nothing for a clock that is behind, and says so`, async (given) => {
    const { pass, named, skewed } = given
    const [runs, skew] = [[], { ms: 0 }]
    await using one = skewed(skew)
    await defined(one, runs)
    await one.start()
    await pass(130_000)
    skew.ms = -100_000
    await pass(125_000)
    expect(new Set(runs).size).toBe(runs.length)
    expect(runs.length).toBeGreaterThan(66)
    expect(named('scheduleAheadOfClock')).not.toHaveLength(0)
  })
}

test('set repairs a record that an older release has moved into the future', async (given) => {
  const { node, pass } = given
  const runs = []
  const checks = define(node, runs)
  await checks.set('a', timing)
  const records = await node.port('records')
  const { value, version } = await records.get('schedules/checks', 'a')
  const throughMs = Math.floor(node.runtime.clock.wallMs()) + dayMs
  const lastId = `checks/a@${new Date(throughMs).toISOString()}`
  await records.put({
    space: 'schedules/checks',
    key: 'a',
    expected: version,
    dueInMs: dayMs,
    value: JSON.stringify({ ...JSON.parse(value), throughMs, lastId }),
  })
  await node.start()
  await checks.set('a', timing)
  await pass(7_000)
  expect(runs.length).toBeGreaterThanOrEqual(3)
})

for (const [seen, nextInMs] of Object.entries({ 'its hold': 15_000, 'no record': undefined })) {
  test(`a runner that lost a race and saw ${seen} takes over at once`, async ({ node, pass }) => {
    const runs = []
    const records = await node.port('records')
    const { take } = records
    await define(node, runs).set('a', timing)
    await node.start()
    await pass(4_500)
    // The answer to a take while another process, which then stops, has the record.
    records.take = async (space, options) => {
      const taken = await take(space, options)
      const [record] = taken.records
      if (record === undefined) return taken
      records.take = take
      await records.put({ space, key: 'a', expected: record.version, dueInMs: 2_000 })
      return { records: [], nextInMs }
    }
    const before = runs.length
    await pass(7_000)
    expect(runs.length - before).toBeGreaterThanOrEqual(2)
  })
}

for (const drainMs of [0, 10_000]) {
  test(`schedule goes on when its busy process stops with drainMs ${drainMs}`, async (given) => {
    const { node, another, pass } = given
    const old = another()
    let [isBusy, runs] = [false, 0]
    function run({ signal }) {
      isBusy = true
      return sleep(node.runtime.timers, 45_000, { signal })
    }
    schedule(old, 'a', { ...timing, run })
    await old.start()
    while (!isBusy) await pass(100)
    schedule(node, 'a', { ...timing, run: () => ++runs })
    await node.start()
    await pass(38_000)
    await old.stop({ drainMs })
    await pass(1_500)
    expect(runs).toBeGreaterThan(0)
  })
}

/** The job of the key `bad` cannot be begun. */
function troubled(node, trouble) {
  const client = getTarget('job', job(node, 'check')).client
  const { add } = client
  client.add = (one) => (one.id.includes('/bad@') ? trouble() : add(one))
  return () => {
    client.add = add
  }
}

for (const [name, trouble] of Object.entries({
  blocks: () => new Promise(() => {}),
  'is refused': () => Promise.reject(new Error('disk full')),
})) {
  test(`a begin that ${name} delays no other schedule`, async ({ node, pass, named }) => {
    const runs = []
    const checks = define(node, runs)
    troubled(node, trouble)
    await Promise.all(['bad', 'good'].map((key) => checks.set(key, { everyMs: 2_000 })))
    await node.start()
    await pass(41_000)
    expect(runs).toHaveLength(20)
    expect(JSON.stringify(named('backgroundFailed')[0])).toContain('"key":"bad"')
  })
}

test('a failed begin is retried before the hold of its record ends', async ({ node, pass }) => {
  const runs = []
  await define(node, runs).set('bad', { everyMs: 60_000 })
  const heal = troubled(node, () => Promise.reject(new Error('disk full')))
  await node.start()
  await pass(60_500)
  heal()
  await pass(3_000)
  expect(runs).toHaveLength(1)
})

test('a stop gives back the record whose begin blocks', async ({ node, another, pass }) => {
  const runs = []
  const old = another()
  await define(old).set('bad', { everyMs: 60_000 })
  troubled(old, () => new Promise(() => {}))
  await old.start()
  await pass(60_500)
  define(node, runs)
  await node.start()
  await old.stop({ drainMs: 0 })
  await pass(2_000)
  expect(runs).toHaveLength(1)
})

test('an unreadable record affects no other, and can be deleted', async (given) => {
  const { node, pass, named } = given
  const runs = []
  const checks = define(node, runs)
  const records = await node.port('records')
  const bad = { space: 'schedules/checks', expected: 'absent', dueInMs: 0 }
  await records.put({ ...bad, key: 'a', value: '{"format":2}' })
  await records.put({ ...bad, key: 'b', value: 'null' })
  await checks.set('good', { everyMs: 2_000 })
  await node.start()
  await pass(41_000)
  expect(runs).toHaveLength(20)
  const listed = []
  for await (const { key } of checks.list({ limit: 1 })) listed.push(key)
  expect([listed, named('scheduleUnreadable').length]).toEqual([['good'], 2])
  await expect(checks.find('b')).rejects.toMatchObject({ code: 'corrupt-data' })
  expect(await checks.delete('b')).toBe(true)
})

test('find and list give an input in the present version, or refuse to', async (given) => {
  const { node, another } = given
  await using next = another()
  const upgrade = [(euros) => euros * 100]
  const older = schedules(node, 'plans', { to: job(node, 'charge') })
  const newer = schedules(next, 'plans', { to: job(next, 'charge', { version: 2, upgrade }) })
  await older.set('a', { everyMs: 60_000, input: 12 })
  const listed = []
  for await (const { input } of newer.list()) listed.push(input)
  expect(listed).toEqual([1_200])
  await newer.set('a', { everyMs: 90_000, input: (await newer.find('a')).input })
  expect(await newer.find('a')).toMatchObject({ input: 1_200 })
  const found = await older.find('a')
  expect(found.everyMs).toBe(90_000)
  expect(() => found.input).toThrow('version 2')
})

test('a schedule runs soon after a clock that was half its interval behind is corrected', async (given) => {
  const skew = { ms: 0 }
  await using node = given.skewed(skew)
  const runs = []
  await define(node, runs).set('a', { everyMs: 1_800_000 })
  await node.start()
  await given.pass(70_000)
  for (const count of [0, 1]) {
    await given.pass(1_720_000)
    skew.ms = -900_000
    await given.pass(30_000)
    expect(runs).toHaveLength(count)
    skew.ms = 0
    await given.pass(50_000)
    expect(runs).toHaveLength(count + 1)
  }
})

test('a deploy that sets a schedule while the clock is behind does not delay its run', async (given) => {
  const skew = { ms: 0 }
  await using node = given.skewed(skew)
  const runs = []
  const checks = define(node, runs)
  await checks.set('a', { everyMs: 1_800_000 })
  await node.start()
  await given.pass(1_790_000)
  skew.ms = -900_000
  await given.pass(30_000)
  for (const priority of [undefined, 1, 2]) await checks.set('a', { everyMs: 1_800_000, priority })
  await given.pass(10_000)
  expect(runs).toHaveLength(0)
  skew.ms = 0
  await given.pass(70_000)
  expect(runs).toHaveLength(1)
})
