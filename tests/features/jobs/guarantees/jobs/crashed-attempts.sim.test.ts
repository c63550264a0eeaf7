/** How attempts are counted and reported when a process crashes, loses a lease or misses a response. */

import { job, schedules } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import {
  OutcomeUnknownError,
  refuse,
  UnavailableError,
} from '../../../../../src/core/errors/errors.ts'
import { aborted, fail, onExchange, quickly, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { hang, test } from '../virtual-time.ts'

const message =
  'the attempt ended without an answer: its process crashed, blocked its event loop or lost its connection'
const crash = { name: 'LeaseLostError', code: 'lease-lost', outcome: 'unknown', message }
const short = { ttlMs: 300, ...quickly }

/** Runs `handler` in a process that is then killed. @returns the name of that process. */
async function crashOnce({ deploy, pass }, options, handler = hang) {
  const worker = await deploy((own) => job(own, 'a').consume(handler, { ...short, ...options }))
  await pass(150)
  worker.kill()
  await pass(350)
  return worker.node.runtime.identity.process
}

function listen(work) {
  const heard = []
  for (const name of ['attemptFailed', 'failed', 'leaseLost'])
    work.on(name, (event) => void heard.push([name, event]))
  return heard
}

describe('a crash', () => {
  for (const options of [{ attemptsMax: 1 }, { crashesMax: 0 }]) {
    test(`fails the job with ${JSON.stringify(options)}, and is reported once`, async (fixture) => {
      const { node, pass, events } = fixture
      const work = job(node, 'a')
      const [heard, failures] = [listen(work), []]
      node.on('jobFailed', (event) => void failures.push(event))
      await work.begin('input', { id: 'x' })
      const process = await crashOnce(fixture, options)
      work.consume(() => 'ran', { ...short, ...options })
      expect(await work.wait('x')).toEqual({ status: 'failed', error: crash })
      await pass(10)
      const { attempt, attempts } = await work.find('x')
      expect(attempt).toBe(1)
      expect(attempts).toEqual([{ attempt: 1, process, error: crash }])
      const event = { id: 'x', input: 'input', attempt: 1, error: crash }
      expect(heard).toMatchObject([
        ['attemptFailed', event],
        ['failed', { ...event, outcome: 'unknown' }],
      ])
      expect(events('jobGivenUp')).toMatchObject([
        { name: 'a', id: 'x', attempt: 1, error: message },
      ])
      expect(failures).toMatchObject([{ name: 'a', id: 'x', reason: message }])
      expect((await work.history()).reduce((sum, point) => sum + point.failedAttempts, 0)).toBe(1)
    })
  }

  for (const [crashesMax, numbers] of [
    [undefined, [1, 2, 3]],
    [1, [1, 1, 2]],
  ]) {
    test(`and two errors are attempts ${numbers} with crashesMax ${crashesMax}`, async (fixture) => {
      const work = job(fixture.node, 'a')
      await work.begin(1, { id: 'x' })
      await crashOnce(fixture, { crashesMax })
      work.consume(fail, { ...short, crashesMax, attemptsMax: numbers[2] })
      await work.wait('x')
      expect(
        (await work.find('x')).attempts.map(({ attempt, error }) => [attempt, error.message]),
      ).toEqual(numbers.map((attempt, at) => [attempt, at === 0 ? message : 'down']))
    })
  }

  test('is free again after a retry by an operator', async (fixture) => {
    const work = job(fixture.node, 'a')
    await work.begin(1, { id: 'x' })
    for (const _ of range(3)) await crashOnce(fixture, { crashesMax: 1 })
    expect(await work.retry('x')).toBe(true)
    await crashOnce(fixture, { crashesMax: 1 })
    work.consume((_, { attempt }) => attempt, { ...short, crashesMax: 1 })
    expect(await work.wait('x')).toEqual({ status: 'completed', result: 1 })
    expect((await work.find('x')).attempts).toMatchObject(
      range(3).map(() => ({ attempt: 1, error: crash })),
    )
  })

  for (const [title, options, crashes, together] of [
    ['one crash', {}, 1, 2],
    ['two crashes', {}, 2, 1],
    ['one crash before the last attempt', { attemptsMax: 2 }, 1, 1],
    ['the only free crash', { crashesMax: 1 }, 1, 2],
    ['two of three free crashes', { crashesMax: 3 }, 2, 1],
  ]) {
    test(`lets ${together} of two jobs run after ${title}`, async (fixture) => {
      const work = job(fixture.node, 'a')
      await work.beginAll([{ input: 1 }, { input: 2 }])
      for (const _ of range(crashes)) await crashOnce(fixture, { ...options, concurrency: 2 })
      let started = 0
      work.consume(() => hang(++started), { ...short, ...options, concurrency: 2 })
      await fixture.pass(400)
      expect(started).toBe(together)
    })
  }

  test('is not assumed for attempts that have thrown', async ({ node, pass }) => {
    const work = job(node, 'a')
    let started = 0
    const handler = (_, { attempt }) => (attempt < 4 ? fail() : hang(++started))
    work.consume(handler, { ...quickly, attemptsMax: 4, concurrency: 2 })
    await work.beginAll([{ input: 1 }, { input: 2 }])
    await pass(300)
    expect(started).toBe(2)
  })

  test('is tried again after a pause if it cannot be recorded', async (fixture) => {
    const { node, pass, events } = fixture
    const work = job(node, 'a')
    await work.begin(1, { id: 'x' })
    await crashOnce(fixture, {})
    const store = await node.port('jobs')
    const { journal } = store
    store.journal = () => Promise.reject(new UnavailableError('down'))
    work.consume((_, { attempt }) => attempt)
    await pass(900)
    store.journal = journal
    expect(events('jobInterrupted')).toMatchObject([
      {
        kind: 'job',
        name: 'a',
        id: 'x',
        retryMs: between(1_000, 30_000),
        errorCode: 'unavailable',
      },
    ])
    expect(await work.find('x')).toMatchObject({
      status: 'delayed',
      attempts: [{ attempt: 1, error: crash }],
    })
    expect(await work.wait('x')).toEqual({ status: 'completed', result: 2 })
  })
})

test('a job past a lowered attemptsMax fails with its last error', async (fixture) => {
  const { node, deploy, pass } = fixture
  const work = job(node, 'a')
  const heard = listen(work)
  const first = await deploy((own) => job(own, 'a').consume((_, { log }) => log('line').then(fail)))
  await work.begin(1, { id: 'x' })
  await pass(50)
  await first.node.stop()
  work.consume(() => 'ran', { attemptsMax: 1 })
  const error = { name: 'Error', message: 'down', outcome: 'unknown' }
  expect(await work.wait('x')).toMatchObject({ status: 'failed', error })
  await pass(10)
  expect(heard).toMatchObject([['failed', { attempt: 1, attemptsMax: 1, error }]])
  expect(heard[0][1].error).toBeInstanceOf(Error)
  expect(await work.find('x')).toMatchObject({ attempt: 1, attempts: [{ attempt: 1, error }] })
})

for (const [title, crashesMax, end, expected] of [
  [
    'an error counts as an attempt',
    undefined,
    fail,
    { result: 'again', attempt: 2, attempts: [{ error: { message: 'down' } }] },
  ],
  [
    'an error counts as a free crash',
    1,
    fail,
    { result: 'again', attempt: 1, attempts: [{ error: crash }] },
  ],
  ['a refusal fails the job', 1, () => refuse('no'), { status: 'failed', attempt: 1 }],
  ['a result is stored', 1, () => 'first', { result: 'first', attempt: 1, attempts: [] }],
]) {
  test(`after a missed heartbeat with crashesMax ${crashesMax}, ${title}`, async (fixture) => {
    const { node, events } = fixture
    await onExchange(node, async (_requests, { isHeartbeat }, send) =>
      isHeartbeat ? fail() : send(),
    )
    const work = job(node, 'a')
    const heard = listen(work)
    let calls = 0
    const handler = (_, { signal }) => (++calls > 1 ? 'again' : aborted(signal).then(end))
    work.consume(handler, { ...quickly, ttlMs: 1_200, crashesMax })
    await work.run(1, { id: 'x' })
    expect(await work.find('x')).toMatchObject(expected)
    expect(events('jobLeaseLost')).toMatchObject([{ kind: 'job', name: 'a', id: 'x' }])
    const lost =
      'lost the lease on "x" of job "a": the worker missed its heartbeat or lost its connection'
    expect(heard.filter(([name]) => name === 'leaseLost')).toMatchObject([
      ['leaseLost', { id: 'x', attempt: 1, error: { message: lost } }],
    ])
  })
}

describe('a take whose response is lost', () => {
  async function loseTake(node, number) {
    let takes = 0
    await onExchange(node, async (_requests, _options, send) => {
      const results = await send()
      if (results[0].taken.length > 0 && ++takes === number) throw new OutcomeUnknownError('lost')
      return results
    })
  }

  for (const [attemptsMax, lost] of [
    [1, 1],
    [2, 1],
    [2, 2],
    [4, 2],
    [4, 3],
    [4, 4],
  ]) {
    test(`costs nothing in attempt ${lost} of ${attemptsMax}`, async ({ node, nowMs }) => {
      await loseTake(node, lost)
      const work = job(node, 'a')
      const [attempts, beganMs] = [[], nowMs()]
      work.consume((_, { attempt }) => fail(attempts.push(attempt)), { attemptsMax, ...quickly })
      await work.run(1)
      expect(attempts).toEqual(range(attemptsMax).map((at) => at + 1))
      expect(nowMs() - beganMs).toBeLessThan(1_000)
    })
  }

  test("is found on several pages, without another worker's jobs", async (fixture) => {
    const { node, deploy, pass } = fixture
    const work = job(node, 'a')
    await work.beginAll(range(41).map((input) => ({ input })))
    await deploy((own) => job(own, 'a').consume(hang))
    await pass(50)
    await loseTake(node, 1)
    const attempts = []
    work.consume((_, { attempt }) => void attempts.push(attempt), { concurrency: 50 })
    await pass(300)
    expect(attempts).toEqual(Array(40).fill(1))
  })

  test('is given up when its lease has expired', async ({ node }) => {
    await loseTake(node, 1)
    const store = await node.port('jobs')
    store.list = () => Promise.reject(new UnavailableError('down'))
    const work = job(node, 'a')
    work.consume((_, { attempt }) => attempt, short)
    expect(await work.run(1)).toEqual({ status: 'completed', result: 2 })
  })
})

test('a job that its schedule replaces is cancelled, although a read fails', async (fixture) => {
  const { node, pass, events } = fixture
  const to = job(node, 'a')
  const store = await node.port('jobs')
  const { journal } = store
  const stopped = []
  let reads = 0
  store.journal = (...values) =>
    ++reads === 1 ? Promise.reject(new UnavailableError('down')) : journal(...values)
  to.consume(async (_, { id, log, signal }) => {
    await log('line')
    await aborted(signal)
    stopped.push({ id, reads, reason: signal.reason })
  })
  await schedules(node, 's', { to, overlap: 'replace' }).set('k', { everyMs: 2_000 })
  while (stopped.length === 0) await pass(250)
  const [{ id }] = stopped
  const replaced = `"${id}" of job "a" was replaced by the next job of its schedule`
  expect(stopped[0]).toMatchObject({
    reads: 2,
    reason: { name: 'CancelledError', message: replaced, details: { id } },
  })
  expect(await to.wait(id)).toMatchObject({ status: 'cancelled' })
  expect(events('backgroundFailed')).toMatchObject([
    { task: 'the worker of job "a"', kind: 'job', name: 'a', id },
  ])
})
