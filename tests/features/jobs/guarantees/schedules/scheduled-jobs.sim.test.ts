/** A due time begins one job with a known id, whose failure stays visible. */
import { job, schedules, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { readFailedJobIds } from '../../../../../src/features/jobs/schedules/failure-markers.ts'
import { all, dayMs, fail, idsOf, range, spy } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'
import { actAsFull, daily, define, space } from './helpers.ts'

test('the id of a job names its set, key and time, or a digest if that is long', async ({
  node,
  pass,
}) => {
  const to = job(node, 'j')
  const set = schedules(node, 'a/b', { to })
  const suffix = node.runtime.idSuffix ?? ''
  const keys = [164, 165].map((length) => 'k'.repeat(length - suffix.length))
  for (const key of keys) await set.set(key, { everyMs: 1_000 })
  await pass(1_500)
  const [short, long] = (await all(set.list())).map(({ lastId }) => lastId.split('@')[0])
  expect(short).toBe(`a%2Fb/${keys[0]}${suffix}`)
  expect(long).toEqual(expect.stringMatching(/^[\w-]{40,64}$/))
  expect(await idsOf(to.list())).toHaveLength(2)
})

describe('a pending due time', () => {
  const lastId = 's/a@2020-01-01T00:00:00.000Z'
  const now = { dueInMs: 0, wakes: true }

  test('is done if its job exists with an older input', async ({ node, pass, events }) => {
    const { set, to, change, read } = await define(node)
    await to.begin('old', { id: lastId })
    await set.set('a', { ...daily, input: 'new' })
    await change({ lastId, isPending: true }, now)
    await pass(1_000)
    expect((await read()).isPending).toBeUndefined()
    expect(events('scheduleSkipped')).toEqual([])
    expect(events('backgroundFailed')).toEqual([])
  })

  test('is skipped if the schema of the workflow refuses its input', async ({
    node,
    pass,
    events,
  }) => {
    const validate = (value) => (value === 1 ? { value } : { issues: [{ message: 'not 1' }] })
    const schema = { '~standard': { version: 1, vendor: 'test', validate } }
    const { set, to, change } = await define(
      node,
      {},
      workflow(node, 'w', { schema }, () => {}),
    )
    await set.set('a', { ...daily, input: 1 })
    await change({ lastId, isPending: true, input: '2' }, now)
    await pass(1_000)
    expect(events('scheduleSkipped')).toMatchObject([
      { name: 's', key: 'a', id: lastId, errorCode: 'schema-mismatch' },
    ])
    expect(await all(to.list())).toEqual([])
  })

  test('is followed at once by a requested run, also while paused', async ({
    node,
    pass,
    nowMs,
  }) => {
    const { set, to, change, read, records } = await define(node, { overlap: 'allow' })
    await set.set('a', { everyMs: 1_000 })
    const requestedAtMs = Math.floor(nowMs())
    await change({ lastId, isPending: true, isPaused: true, requestedAtMs }, now)
    actAsFull(records, space)
    await pass(500)
    const stored = await read()
    expect(await idsOf(to.list({ order: 'oldest' }))).toEqual([lastId, stored.lastId])
    expect(stored.lastId.split('@')[1]).toBe(new Date(requestedAtMs).toISOString())
    expect(stored.previousId).toEqual(lastId)
    expect(stored.requestedAtMs).toBeUndefined()
    const puts = spy(records, 'put')
    await pass(60_000)
    expect(puts, 'a paused schedule is left alone').toEqual([])
  })
})

describe('the marker of a failure', () => {
  const idAt = (day) => `s/a\n@2020-01-0${day}T00:00:00.000Z`
  for (const [options, isMarked] of [
    [{}, false],
    [{ retainFailedMs: 14 * dayMs - 1 }, true],
    [{ retainedMax: 5 }, false],
    [{ retainedFailedMax: 5 }, true],
  ]) {
    test(`is ${isMarked ? 'stored' : 'not needed'} with ${JSON.stringify(options)}`, async ({
      node,
      pass,
    }) => {
      const mail = job(node, 'j', options)
      mail.consume((isBad) => isBad && fail(), { attemptsMax: 1 })
      const records = await node.port('records')
      const puts = spy(records, 'put')
      for (const id of [idAt(2), idAt(1), idAt(3), `${idAt(4)}x`]) {
        await mail.run(true, { id })
        await pass(100)
      }
      await mail.run(false, { id: idAt(5) })
      await pass(100)
      const markers = puts.flat().filter((write) => write.space === 'schedule-failures')
      expect(markers).toMatchObject(
        (isMarked ? [2, 3] : []).map((day) => ({
          key: 's/a\n',
          value: JSON.stringify(idAt(day)),
          expiresInMs: 14 * dayMs,
        })),
      )
      expect([...(await readFailedJobIds(records))]).toEqual(isMarked ? [idAt(3)] : [])
    })
  }

  test('is read in pages, up to a limit', async () => {
    for (const [count, expected] of [
      [5_001, 5_001],
      [200_000, between(10_000, 100_000)],
    ]) {
      let reads = 0
      async function list(_, { after = 0, limit }) {
        reads += 1
        return range(Math.min(limit, count - after)).map((at) => ({
          key: after + at + 1,
          value: `${after + at}`,
        }))
      }
      expect((await readFailedJobIds({ list })).size).toEqual(expected)
      expect(reads).toEqual(between(2, 200))
    }
  })
})
