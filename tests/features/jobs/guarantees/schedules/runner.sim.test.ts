/** When the runner of schedules polls, waits, retries and gives up. */
import { job, schedules, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { aborted, dayMs, down, latch, range, spy } from '../helpers.ts'
import { between, expectBackoff } from '../matchers.ts'
import { gapsOf, hang, test } from '../virtual-time.ts'

const space = 'schedules/s'
const define = (own, options = {}) => schedules(own, 's', { to: job(own, 'j'), ...options })
const dueTimesOf = (puts) =>
  puts
    .flat()
    .filter((write) => write.space === space)
    .map(({ dueInMs }) => dueInMs)

async function change(node, changes): Promise<void> {
  const records = await node.port('records')
  const { value, version } = await records.get(space, 'a')
  const changed = JSON.stringify({ ...JSON.parse(value), ...changes })
  await records.put({ space, key: 'a', expected: version, value: changed, dueInMs: 0, wakes: true })
}

describe('the runner', () => {
  const soon = between(20, 1_000)
  const later = between(200, 10_000)
  const idle = expect.closeTo(30_000, -2)
  for (const [title, nextInMs, expected] of [
    ['rechecks once if nothing is nearly due', [dayMs], [soon, idle, idle]],
    ['rechecks with backoff if a record may be held', [5_000], [soon, later, later]],
    [
      'rechecks with backoff if a later poll sees a held record',
      [undefined, 5_000],
      [soon, later, later],
    ],
    [
      'polls at a due time, and then rechecks',
      [undefined, 100],
      [soon, expect.closeTo(100, -1), soon, later],
    ],
  ]) {
    test(title, async ({ node, pass, nowMs }) => {
      const times = []
      spy(await node.port('records'), 'take', async () => ({
        records: [],
        nextInMs: nextInMs[times.push(nowMs()) - 1],
      }))
      define(node)
      await node.start()
      await pass(120_000)
      const gaps = gapsOf(times)
      expect(gaps.slice(0, expected.length)).toEqual(expected)
      expect(gaps.at(-1)).toEqual(idle)
      expect(gaps.length).toBeLessThan(20)
    })
  }

  test('retries a failed begin with backoff, and recovers with the last key', async ({
    node,
    pass,
    events,
  }) => {
    const set = define(node)
    const broken = new Set(['a', 'b'])
    spy((await node.port('jobs')).batch, 'add', async (send, jobs) =>
      jobs.some(({ job }) => broken.has(job.id[2])) ? down() : send(),
    )
    await set.set('a', { everyMs: 100_000 })
    await set.set('b', { everyMs: 101_000 })
    const puts = spy(await node.port('records'), 'put')
    await pass(104_000)
    const retries = puts.flat().filter(({ key, value }) => key === 'a' && value === undefined)
    expectBackoff(
      retries.map(({ dueInMs }) => dueInMs),
      { firstMaxMs: 1_000, longestMs: [500, 30_000] },
    )
    expect(
      retries.filter(({ wakes }) => wakes),
      'a retry wakes no other process',
    ).toEqual([])
    const fields = { task: 'a due schedule of schedules "s"', name: 's' }
    expect(events('backgroundFailed')).toMatchObject([
      { ...fields, key: 'a', retryMs: retries[0].dueInMs },
    ])
    broken.delete('a')
    await pass(31_000)
    expect(events('backgroundRecovered')).toEqual([])
    broken.clear()
    await pass(31_000)
    expect(events('backgroundRecovered')).toMatchObject([fields])
  })

  test('reports a begin that outlasts its hold, and goes on when it returns', async ({
    node,
    pass,
    events,
  }) => {
    const { opened, open } = latch()
    const adds = spy((await node.port('jobs')).batch, 'add', (send) => opened.then(send))
    await define(node, { overlap: 'allow' }).set('a', { everyMs: 60_000 })
    await pass(95_000)
    expect(new Set(adds.map(([[{ job }]]) => job.id)).size).toBe(1)
    expect(events('backgroundFailed').slice(0, 1)).toMatchObject([
      {
        key: 'a',
        errorOutcome: 'unknown',
        error: expect.stringMatching(/the job of "a" was not begun within \d+ ms/),
      },
    ])
    open()
    await pass(45_000)
    expect(await job(node, 'j').stats()).toMatchObject({ waiting: 2 })
    expect(events('backgroundRecovered')).toHaveLength(1)
  })

  test('takes more records while earlier ones are stuck, but holds a bounded number', async ({
    node,
    pass,
  }) => {
    const records = await node.port('records')
    const value = JSON.stringify({
      format: 1,
      timing: { everyMs: 100, fromMs: 0 },
      input: '0',
      throughMs: 0,
    })
    spy(records, 'put', (send, write) => (write.space === space ? hang() : send()))
    const takes = spy(records, 'take', async (_, __, { limit }) => ({
      records: range(limit).map((at) => ({ key: `${takes.length}-${at}`, value, version: 1n })),
    }))
    define(node)
    await node.start()
    const held = () => takes.reduce((sum, [, { limit }]) => sum + limit, 0)
    await pass(8_000)
    expect(takes.length).toBeGreaterThan(1)
    expect(held()).toBeLessThanOrEqual(1_000)
  })

  test('begins nothing after a conflict', async ({ node, pass }) => {
    await define(node).set('a', { everyMs: 1_000 })
    const puts = spy(await node.port('records'), 'put', async () => undefined)
    await pass(2_000)
    expect(puts).not.toEqual([])
    expect((await job(node, 'j').stats()).waiting).toBe(0)
  })

  test('gives a blocked record to other processes when it stops without draining', async ({
    deploy,
    pass,
    nowMs,
  }) => {
    const { node, app } = await deploy(define)
    spy((await node.port('jobs')).batch, 'add', hang)
    await app.set('a', { everyMs: 1_000 })
    await pass(2_000)
    const other = await deploy(define)
    const fromMs = nowMs()
    await node.stop({ drainMs: 0 })
    expect(nowMs() - fromMs).toBeLessThan(3_000)
    await pass(100)
    expect((await job(other.node, 'j').stats()).waiting).toBe(1)
  })

  test('checks a record that is ahead of its clock again within a minute, unless it is paused', async ({
    node,
    pass,
    nowMs,
    events,
  }) => {
    await define(node).set('a', { everyMs: 60_000 })
    const throughMs = Math.floor(nowMs()) + dayMs
    const through = new Date(throughMs).toISOString()
    const puts = spy(await node.port('records'), 'put')
    for (const [changes, dueInMs] of [
      [{ throughMs, lastId: `s/a@${through}`, isPending: true }, between(1_000, 60_000)],
      [{ isPaused: true }, 'never'],
      [{ isPaused: undefined, lastId: undefined }, expect.closeTo(58_000, -3)],
    ]) {
      await change(node, changes)
      await pass(1_000)
      expect(dueTimesOf(puts).at(-1)).toEqual(dueInMs)
    }
    const fields = { name: 's', key: 'a', through }
    expect(events('scheduleAheadOfClock')[0]).toMatchObject(fields)
    expect(events('scheduleClockRecovered')).toMatchObject([fields])
  })

  test('begins nothing for a record that is taken before its time', async ({ node, pass }) => {
    await define(node).set('a', { everyMs: 60_000 })
    await pass(10_000)
    await change(node, {})
    await pass(49_500)
    expect((await job(node, 'j').stats()).waiting).toBe(0)
    await pass(1_000)
    expect((await job(node, 'j').stats()).waiting).toBe(1)
  })
})

describe('overlap', () => {
  test('forbid rechecks with backoff, and warns after a minute', async ({ node, pass, events }) => {
    const set = define(node)
    await set.set('a', { everyMs: 10_000 })
    await pass(11_000)
    const puts = spy(await node.port('records'), 'put')
    await pass(68_000)
    expect(events('scheduleBlocked')).toEqual([])
    await pass(70_000)
    expectBackoff(dueTimesOf(puts), { firstMaxMs: 500, longestMs: [5_000, 60_000] })
    expect(events('scheduleBlocked')[0]).toMatchObject({
      name: 's',
      key: 'a',
      id: (await set.find('a')).lastId,
    })
  })

  for (const [everyMs, graceMs] of [
    [1_000, 10_000],
    [20_000, 20_000],
    [310_000, 300_000],
  ]) {
    test(`replace gives a handler ${graceMs} ms to stop at an interval of ${everyMs} ms`, async ({
      node,
      pass,
      events,
    }) => {
      const set = define(node, { overlap: 'replace' })
      const ids = []
      job(node, 'j').consume((_, { id }) => ids.push(id) && hang(), { ttlMs: dayMs })
      await set.set('a', { everyMs })
      await pass(2 * everyMs + graceMs + 500)
      const fields = { name: 's', key: 'a', id: ids[0] }
      expect(events('scheduleReplaceTimedOut')).toMatchObject([
        { ...fields, waitedMs: expect.closeTo(graceMs, -2) },
      ])
      expect(events('scheduleBlocked').slice(0, 1)).toMatchObject(graceMs > 60_000 ? [fields] : [])
      expect((await set.find('a')).lastId).not.toBe(ids[0])
    })
  }

  for (const [lateMs, isStopped] of [
    [300, true],
    [3_000, false],
  ]) {
    test(`replace ${isStopped ? 'stops' : 'spares'} a job that started ${lateMs} ms late in an interval of ten seconds`, async ({
      node,
      pass,
    }) => {
      await define(node, { overlap: 'replace' }).set('a', { everyMs: 10_000 })
      await pass(10_000 + lateMs)
      const mail = job(node, 'j')
      mail.consume((_, { signal }) => aborted(signal).then(() => signal.throwIfAborted()))
      await pass(9_900)
      expect((await mail.stats()).cancelled).toBe(Number(isStopped))
      await pass(2_000)
      expect((await mail.stats()).cancelled).toBe(1)
    })
  }

  for (const [kind, defineTarget] of Object.entries({
    job: (node) => job(node, 'j'),
    workflow: (node) => workflow(node, 'w', { concurrency: 0 }, () => {}),
  })) {
    test(`replace cancels a ${kind} that has not started only for a requested run`, async ({
      node,
      pass,
      nowMs,
    }) => {
      const to = defineTarget(node)
      const set = schedules(node, 's', { to, overlap: 'replace' })
      await set.set('a', { everyMs: 1_000 })
      await pass(3_500)
      expect(await to.stats()).toMatchObject({ waiting: 1, cancelled: 0 })
      await change(node, { requestedAtMs: Math.floor(nowMs()) })
      await pass(300)
      expect(await to.stats()).toMatchObject({ waiting: 1, cancelled: 1 })
    })
  }
})
