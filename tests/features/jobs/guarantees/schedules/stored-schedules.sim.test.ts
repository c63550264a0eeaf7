/** What schedules store, and how they handle conflicts and damaged records. */

import { job, schedules } from 'holdfast/jobs'
import { expect } from 'vitest'
import { UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { all, dayMs, errorOf, nothing, range, spy } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'
import { actAsFull, daily, define } from './helpers.ts'

test('each option is stored in the oldest format that keeps it, and found again', async ({
  node,
  nowMs,
}) => {
  const { set, read } = await define(node)
  await set.set('a', daily)
  const { throughMs } = await read()
  expect(throughMs).toBeCloseTo(nowMs(), -3)
  for (const [format, options] of [
    [1, {}],
    [1, { group: 'g' }],
    [1, { priority: 0 }],
    [2, { group: 'g', tags: { a: 'b' } }],
    [2, { attemptsMax: 2 }],
    [2, { backoff: { baseMs: 1, capMs: 2 } }],
    [2, { timeoutMs: 3 }],
  ]) {
    await set.set('a', { ...daily, input: 1, ...options })
    expect(await read()).toEqual({
      format,
      timing: { ...daily, fromMs: throughMs },
      input: '1',
      throughMs,
      ...options,
    })
    expect(await set.find('a')).toStrictEqual({
      key: 'a',
      ...daily,
      input: 1,
      ...options,
      next: new Date(throughMs + dayMs),
    })
  }
  const cron = { cron: '0 8 * * *', timeZone: 'UTC' }
  await set.set('a', cron)
  expect(await set.find('a')).toEqual({ key: 'a', ...cron, next: expect.any(Date) })
  await set.set('a', daily)
  expect(await set.find('a')).toEqual({ key: 'a', ...daily, next: expect.any(Date) })
  await expect(set.set('a', { ...cron, timeZone: 'IST' })).rejects.toThrow(
    'a schedule of schedules "s" is refused: the time zone "IST" is ambiguous',
  )
  await expect(set.set('a', { ...cron, cron: '0 25 * * *' })).rejects.toThrow(
    'cron of schedules "s"',
  )
})

test('a set is registered when its definition changes, also in a full store', async ({
  deploy,
}) => {
  const versions = []
  for (const missed of ['all', 'all', 'skip']) {
    const { node } = await deploy(nothing)
    const records = await node.port('records')
    actAsFull(records, 'schedule-sets')
    await (await define(node, { missed })).set.set('a', daily)
    const { value, version } = await records.get('schedule-sets', 's')
    expect(JSON.parse(value)).toEqual({ to: { kind: 'job', name: 'j' }, missed, overlap: 'forbid' })
    versions.push(version)
    await node.stop()
  }
  expect(versions[1], 'an unchanged definition is not written again').toBe(versions[0])
})

test('set wakes the runners only for a time that their poll would miss', async ({ node }) => {
  const { set, records, change, read } = await define(node)
  await set.set('a', daily)
  spy(records, 'take', async () => ({ records: [] }))
  const puts = spy(records, 'put')
  async function dueOf(entry) {
    await set.set('a', entry)
    const [{ dueInMs, wakes }] = puts.at(-1)
    return [Math.round(dueInMs / 1_000), wakes]
  }
  expect(await dueOf({ everyMs: 30_000 })).toEqual([30, true])
  expect(await dueOf({ everyMs: 31_000 })).toEqual([31, false])
  const kept = { lastId: 'x', previousId: 'y', isPaused: true, stopping: { id: 'x', sinceMs: 1 } }
  for (const [input, state] of [
    { isPending: true },
    { isPending: undefined, requestedAtMs: 1 },
  ].entries()) {
    await change({ ...kept, ...state })
    expect(await dueOf({ ...daily, input })).toEqual([0, true])
    expect(await read()).toMatchObject(JSON.parse(JSON.stringify({ ...kept, ...state })))
  }
  expect(await set.find('a')).toMatchObject({ isPaused: true, next: undefined })
})

test('set and delete repeat after a conflict, but not for ever', async ({ node }) => {
  const { set, records } = await define(node)
  await set.set('a', daily)
  let conflicts = 0
  spy(records, 'put', async (send) => (conflicts-- > 0 ? undefined : send()))
  for (const call of [() => set.set('a', { everyMs: 2 * dayMs }), () => set.delete('a')]) {
    conflicts = 10_000
    expect(await errorOf(call())).toMatchObject({
      outcome: 'not-applied',
      message: '"a" of schedules "s" keeps being changed by other processes',
    })
    conflicts = 10
    await call()
    expect(conflicts).toBe(-1)
  }
  expect(await set.find('a')).toBeUndefined()
})

test('schedules need records that become due', async ({ deploy }) => {
  const { node } = await deploy(() => {})
  const records = await node.port('records')
  records.capabilities = { ...records.capabilities, due: false }
  await expect(schedules(node, 's', { to: job(node, 'j') }).find('a')).rejects.toThrow(
    'schedules "s" needs records that become due',
  )
})

test('a damaged record is told from a newer one, and both can be deleted', async ({ node }) => {
  const { set, write } = await define(node)
  const valid = { format: 2, timing: { ...daily, fromMs: 0 }, input: '1', throughMs: 0 }
  const changed = (changes) => JSON.stringify({ ...valid, ...changes })
  const corrupt = 'a schedule of schedules "s" cannot be read; delete it and set it again'
  for (const [value, message] of [
    ['{', corrupt],
    ['null', corrupt],
    ...[{ format: 0 }, { format: undefined }, { timing: null }, { throughMs: '0' }].map(
      (changes) => [changed(changes), corrupt],
    ),
    [
      changed({ format: 4 }),
      'a schedule of schedules "s" was written by a newer version of Holdfast; upgrade this process',
    ],
  ]) {
    await write('a', value)
    expect((await errorOf(set.find('a'))).message).toBe(message)
    expect(await set.delete('a')).toBe(true)
  }
})

test('list reads in pages, and does not count unreadable records', async ({ node, events }) => {
  const { set, records, write } = await define(node)
  const keys = range(600).map((at) => `${100 + at}`)
  await Promise.all(keys.map((key) => set.set(key, daily)))
  await write('100', '{')
  const reads = spy(records, 'list')
  const listed = async (page?) => (await all(set.list(page))).map(({ key }) => key)
  expect(await listed({ limit: 2 })).toEqual(['101', '102'])
  for (const [, { limit }] of reads.splice(0)) expect(limit).toBeLessThanOrEqual(2)
  expect(events('scheduleUnreadable')).toMatchObject([
    { name: 's', key: '100', errorCode: 'corrupt-data' },
  ])
  expect(await listed()).toEqual(keys.slice(1))
  expect(reads.length).toEqual(between(2, 20))
  expect((await errorOf(listed({ signal: AbortSignal.abort() }))).code).toBe('cancelled')
  expect((await errorOf(listed({ limit: -1 }))).code).toBe('invalid-argument')
})

test('a new schedule inherits the job of a deleted one only if it may be unfinished', async ({
  node,
}) => {
  const { set, to, records, change } = await define(node)
  await to.beginAll(['open', 'ended', 'unreadable'].map((id) => ({ id, input: 0 })))
  await to.cancel('ended')
  spy(records, 'take', async () => ({ records: [] }))
  spy(await node.port('jobs'), 'get', (send, _, [id]) =>
    id === 'unreadable' ? Promise.reject(new UnavailableError('down')) : send(),
  )
  actAsFull(records, 'deleted-schedules/s')
  const kept = []
  // The first write of each marker meets a conflict.
  spy(records, 'put', async (send, write) =>
    write.space === 'deleted-schedules/s' && write.value && kept.push(write) % 2
      ? undefined
      : send(),
  )
  await set.set('a', daily)
  for (const [state, inherited] of [
    [{ lastId: 'open' }, 'open'],
    [{ lastId: 'ended' }],
    [{ lastId: 'gone' }],
    [{ lastId: 7 }],
    [{ lastId: 'gone', isPending: true }, 'gone'],
    [{ lastId: 'unreadable' }, 'unreadable'],
  ]) {
    await change(state)
    await set.delete('a')
    await set.set('a', daily)
    expect((await set.find('a')).lastId).toBe(inherited)
    expect(await records.get('deleted-schedules/s', 'a')).toBeUndefined()
  }
  expect(kept.at(-1).expiresInMs).toEqual(between(30 * dayMs, 1_000 * dayMs))
})
