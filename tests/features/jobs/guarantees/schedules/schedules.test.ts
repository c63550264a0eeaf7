/** What the guide on jobs says about schedules as data. */
import { job, schedules, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { ConfigurationError, InvalidArgumentError } from '../../../../../src/core/errors/errors.ts'
import { all, dayMs, idsOf } from '../helpers.ts'
import { test } from '../virtual-time.ts'

const targets = {
  job: (node) => job(node, 'digest'),
  workflow: (node) => workflow(node, 'digest', { concurrency: 0 }, () => {}),
}

for (const [kind, define] of Object.entries(targets)) {
  test(`a due time begins a ${kind} with the input, group and priority of the last set`, async ({
    node,
    pass,
  }) => {
    const digest = define(node)
    const digests = schedules(node, 'digest', { to: digest })
    await digests.set('a', { everyMs: 5_000, input: 1 })
    const entry = { input: new Date(2), group: 'free', priority: 3 }
    await digests.set('a', { everyMs: 5_000, ...entry })
    const { next } = await digests.find('a')
    await pass(4_800)
    expect(await all(digest.list())).toEqual([])
    await pass(400)
    const begun = await all(digest.list())
    expect(begun).toMatchObject([entry])
    expect(begun[0].id.split('@').at(-1)).toBe(next.toISOString())
    expect(await digests.find('a')).toMatchObject({ ...entry, lastId: begun[0].id })
  })
}

test('a cron line is read in its time zone, and a new zone or line moves the due time', async ({
  node,
}) => {
  const digests = schedules(node, 'digest', { to: job(node, 'digest') })
  const timeOf = (cron, timeZone) =>
    digests
      .set('a', { cron, timeZone })
      .then(async () => (await digests.find('a')).next.toISOString().slice(11, 16))
  expect(await timeOf('0 8 * * 1', 'UTC')).toBe('08:00')
  expect(await timeOf('0 8 * * 1', 'Asia/Kolkata')).toBe('02:30')
  expect(await timeOf('0 9 * * 1', 'Asia/Kolkata')).toBe('03:30')
})

test('by default the latest missed time runs once, after the previous job has ended', async (fixture) => {
  const { node, deploy, pass, events } = fixture
  const define = (on) => schedules(on, 'digest', { to: job(on, 'digest') })
  const first = await deploy(define)
  await first.app.set('a', { everyMs: 200_000 })
  const { next } = await first.app.find('a')
  await first.node.stop()
  const digest = job(node, 'digest')
  const periods = async () =>
    (await idsOf(digest.list({ status: 'waiting' }))).map(
      (id) => (Date.parse(id.split('@').at(-1)) - next) / 200_000,
    )
  await pass(700_000)
  await deploy(define)
  await pass(5_000)
  expect([await periods(), events('scheduleBlocked')]).toEqual([[2], []])
  await pass(350_000)
  expect(await periods()).toEqual([2])
  expect(events('scheduleBlocked')[0]).toMatchObject({ name: 'digest', key: 'a' })
  await digest.cancel((await idsOf(digest.list()))[0])
  await pass(31_000)
  expect(await periods()).toEqual([4])
})

const storeErrors = [
  ['keeps', 'a changed password', new ConfigurationError('cannot log in'), 3],
  [
    'keeps',
    'a missing privilege',
    new InvalidArgumentError('denied', { cause: { code: '42501' } }),
    3,
  ],
  ['skips', 'a refused value', new InvalidArgumentError('bad', { cause: { code: '22021' } }), 1],
] as const

for (const [verb, cause, error, begun] of storeErrors)
  test(`a schedule ${verb} a due time that fails with ${cause}`, async ({ node, pass, events }) => {
    const digest = job(node, 'digest')
    const digests = schedules(node, 'digest', { to: digest, missed: 'all', overlap: 'allow' })
    await digests.set('a', { everyMs: 100_000 })
    const { batch } = await node.port('jobs')
    const { add } = batch
    batch.add = () => Promise.reject(error)
    await pass(250_000)
    batch.add = add
    await pass(100_000)
    expect(await all(digest.list())).toHaveLength(begun)
    expect(events('scheduleSkipped')).toHaveLength(3 - begun)
  })

test('list goes by key, from after', async ({ node }) => {
  const digests = schedules(node, 'digest', { to: job(node, 'digest') })
  for (const key of 'cadb') await digests.set(key, { everyMs: dayMs })
  const keys = async (page) => (await all(digests.list(page))).map(({ key }) => key).join('')
  expect([await keys(), await keys({ after: 'a', limit: 2 })]).toEqual(['abcd', 'bc'])
  expect(await digests.find('e')).toBeUndefined()
})
