/** The defaults and guarantees of the guide on jobs that do not depend on the store. */

import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { z } from 'zod'
import { refuse, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { aborted, all, dayMs, fail, range } from '../helpers.ts'
import { gapsOf, hang, test } from '../virtual-time.ts'

/** A write to the store takes a little virtual time. */
const about = (ms: number) => expect.toSatisfy((real) => real >= ms - 1 && real < ms + 50, `${ms}`)

describe('defaults of consume:', () => {
  for (const [concurrency, limit] of [
    [undefined, 1],
    [7, 7],
  ]) {
    test(`with concurrency ${concurrency}, ${limit} run at once`, async ({ node, pass }) => {
      const mail = job(node, 'mail')
      let started = 0
      mail.consume(() => ++started && hang(), { concurrency })
      await mail.beginAll(range(20).map((input) => ({ input })))
      await pass(3_000)
      expect([started, (await mail.stats()).running]).toEqual([limit, limit])
    })
  }

  test('10 attempts, with a backoff that doubles from 200 ms', async ({ node, nowMs }) => {
    const starts = []
    job(node, 'mail').consume(() => starts.push(nowMs()) && fail())
    expect(await job(node, 'mail').run(0, { id: 'x' })).toMatchObject({ status: 'failed' })
    // Equal jitter: three quarters at a share of one half.
    expect(gapsOf(starts)).toEqual(range(9).map((n) => about(0.75 * 200 * 2 ** n)))
    const { attempt, attempts } = await job(node, 'mail').find('x')
    expect([attempt, attempts.length]).toEqual([10, 10])
  })

  test('the backoff is at most a minute', async ({ node, events }) => {
    job(node, 'mail').consume(fail, { attemptsMax: 12 })
    await job(node, 'mail').run(0)
    const delays = events('jobAttemptFailed').map(({ retryMs }) => retryMs)
    expect(delays.slice(-3)).toEqual([0.75 * 51_200, 0.75 * 60_000, 0.75 * 60_000])
  })

  test('a backoff of your own, which retryAfterMs extends', async ({ node, nowMs }) => {
    const starts = []
    function handle(_, { attempt }) {
      starts.push(nowMs())
      const details = { retryAfterMs: attempt === 4 ? 9_000 : 1 }
      throw new UnavailableError('busy', { details })
    }
    const backoff = { baseMs: 1_000, capMs: 3_000, jitter: 'full' }
    job(node, 'mail').consume(handle, { attemptsMax: 5, backoff })
    await job(node, 'mail').run(0)
    expect(gapsOf(starts)).toEqual([500, 1_000, 1_500, 9_000].map(about))
  })

  for (const [ttlMs, expectedMs] of [
    [undefined, 30_000],
    [5_000, 5_000],
  ]) {
    test(`with ttlMs ${ttlMs}, a crashed worker keeps job and permit for ${expectedMs} ms`, async (fixture) => {
      const { node, deploy, pass } = fixture
      const define = (on) => job(on, 'mail', { permits: 1 })
      await define(node).beginAll([{ id: 'first' }, { id: 'second' }])
      const crashing = await deploy((on) => define(on).consume(hang, { ttlMs }))
      await pass(100)
      crashing.kill()
      const started = []
      define(node).consume((_, { id, attempt }) => started.push(`${id} ${attempt}`))
      await pass(expectedMs - 200)
      expect(started).toEqual([])
      await pass(1_400)
      expect(started.sort()).toEqual(['first 2', 'second 1'])
    })
  }

  test('an attempt has no timeout', async ({ node, pass }) => {
    job(node, 'mail').consume((_, { attempt }) => pass(700_000).then(() => attempt), {
      ttlMs: dayMs,
    })
    expect(await job(node, 'mail').run(0)).toMatchObject({ result: 1 })
  })
})

describe('attempts:', () => {
  test('timeoutMs aborts the signal on time, and frees the permit', async ({ node, nowMs }) => {
    const mail = job(node, 'mail', { permits: 1 })
    const times = []
    const handle = (input, { signal }) =>
      times.push(nowMs()) && input && aborted(signal).then(() => times.push(nowMs()) && hang())
    mail.consume(handle, { timeoutMs: 4_000, attemptsMax: 1 })
    const ends = await Promise.all([mail.run(true), mail.run(false)])
    expect(ends).toMatchObject([
      { error: { code: 'deadline-exceeded', outcome: 'unknown' } },
      { status: 'completed' },
    ])
    expect(gapsOf(times)[0]).toEqual(about(4_000))
  })

  test('runLater, returned or thrown, waits for its delay', async ({ node, nowMs }) => {
    const starts = []
    function handle(_, { runLater }) {
      if (starts.push(nowMs()) === 1) return runLater(3_000)
      if (starts.length === 2) throw runLater(7_000)
    }
    job(node, 'mail').consume(handle, { attemptsMax: 1 })
    expect(await job(node, 'mail').run(0)).toMatchObject({ status: 'completed' })
    expect(gapsOf(starts)).toEqual([3_000, 7_000].map(about))
  })

  test('the outcome is not-applied only for a refusal on the first attempt', async ({ node }) => {
    const handlers = {
      returned: () => refuse('no'),
      thrown: () => Promise.reject(refuse('no')),
      late: (attempt) => (attempt === 1 ? fail() : refuse('no')),
      broken: fail,
    }
    const [mail, failed, ends] = [job(node, 'mail'), [], {}]
    node.on('jobFailed', (event) => failed.push(event))
    mail.consume((id, { attempt }) => handlers[id](attempt), { attemptsMax: 3 })
    for (const id of Object.keys(handlers)) {
      const { error } = await mail.run(id, { id })
      ends[id] = `${error.outcome} after ${(await mail.find(id)).attempt}`
    }
    expect(ends).toEqual({
      returned: 'not-applied after 1',
      thrown: 'not-applied after 1',
      late: 'unknown after 2',
      broken: 'unknown after 3',
    })
    expect(failed).toMatchObject(Object.keys(handlers).map((id) => ({ name: 'mail', id })))
  })

  test('a worker that has lost its lease cannot overwrite the result', async (fixture) => {
    const { node, deploy, pass, events } = fixture
    const mail = job(node, 'mail')
    await mail.begin(0, { id: 'x' })
    const handle = (_, { signal }) => aborted(signal).then(() => 'stale')
    const stalled = await deploy((on) => job(on, 'mail').consume(handle, { ttlMs: 1_000 }))
    await pass(100)
    stalled.pause(4_000)
    mail.consume(() => pass(6_000).then(() => 'current'))
    expect(await mail.wait('x')).toEqual({ status: 'completed', result: 'current' })
    expect(events('jobLeaseLost')).toMatchObject([{ id: 'x' }])
  })

  test('stats count the job of a crashed worker as ready', async ({ node, deploy, pass }) => {
    const mail = job(node, 'mail')
    await mail.begin(0)
    const { kill } = await deploy((on) => job(on, 'mail').consume(hang, { ttlMs: 2_000 }))
    await pass(100)
    kill()
    expect(await mail.stats()).toMatchObject({ ready: 0, inFlight: 1 })
    await pass(5_000)
    expect(await mail.stats()).toMatchObject({ ready: 1, inFlight: 0 })
  })

  test('the log has 1,000 lines of 2,000 characters at most', async ({ node }) => {
    const mail = job(node, 'mail')
    const lines = ['a b '.repeat(501), ...range(1_100).map(String)]
    mail.consume((_, { log }) => Promise.all(lines.map(log)).then(() => 0))
    await mail.run(0, { id: 'x' })
    expect((await mail.find('x')).logs.map(({ line }) => line)).toEqual([
      'a b '.repeat(500),
      ...lines.slice(1, 999),
      expect.stringContaining('the log is full'),
    ])
  })

  test('a shutdown waits for drainMs, and then aborts the signal', async ({
    node,
    deploy,
    pass,
    nowMs,
  }) => {
    await job(node, 'mail').begin(0)
    let abortedAtMs = 0
    const handle = (_, { signal }) => aborted(signal).then(() => (abortedAtMs = nowMs()))
    const worker = await deploy((on) => job(on, 'mail').consume(handle))
    await pass(100)
    const fromMs = nowMs()
    await worker.node.stop({ drainMs: 3_000 })
    expect(abortedAtMs - fromMs).toEqual(about(3_000))
  })

  test('a pause lets the running job finish', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    mail.consume(() => pass(1_000))
    await mail.beginAll([{ input: 1 }, { input: 2 }])
    await pass(500)
    await mail.pause()
    await pass(5_000)
    expect(await mail.stats()).toMatchObject({ completed: 1, waiting: 1 })
  })
})

describe('schemas:', () => {
  test('the input is stored as passed, and parsed again before each attempt', async ({ node }) => {
    let parses = 0
    const schema = z.string().transform((text) => `${text} ${++parses}`)
    const [mail, got] = [job(node, 'mail', { schema }), []]
    mail.consume((payload) => got.push(payload) && fail(), { attemptsMax: 2 })
    await mail.run('to', { id: 'x' })
    expect([got, (await mail.find('x')).input]).toEqual([['to 2', 'to 3'], 'to'])
  })

  test("an input that the worker's schema refuses fails at once as invalid", async ({
    node,
    deploy,
  }) => {
    await deploy((on) => job(on, 'mail', { schema: z.number() }).consume(() => 'ran'))
    await job(node, 'mail').run('text', { id: 'x' })
    expect(await job(node, 'mail').find('x')).toMatchObject({
      attempt: 1,
      error: { code: 'schema-mismatch', outcome: 'invalid' },
    })
  })

  test('resultSchema gives the result, and a mismatch fails without a retry', async ({ node }) => {
    const mail = job(node, 'mail', { resultSchema: z.string().trim() })
    mail.consume((input) => input)
    expect(await mail.run(' sent ')).toEqual({ status: 'completed', result: 'sent' })
    await mail.run(7, { id: 'x' })
    expect(await mail.find('x')).toMatchObject({
      attempt: 1,
      error: { code: 'schema-mismatch', outcome: 'unknown' },
    })
  })

  test('a worker without the secret leaves the job, and spends no attempt', async (fixture) => {
    const { deploy, pass, events } = fixture
    const secrets = ['s'.repeat(32)]
    const { app: mail } = await deploy((on) => job(on, 'mail'), { secrets })
    await mail.begin(0, { id: 'x' })
    const consume = (on) => job(on, 'mail').consume((_, { attempt }) => attempt, { attemptsMax: 1 })
    const lacking = await deploy(consume, { secrets: ['t'.repeat(32)] })
    await pass(3_000)
    await lacking.node.stop()
    expect(events('jobUnreadable')[0]).toMatchObject({ id: 'x' })
    await deploy(consume, { secrets })
    expect(await mail.wait('x')).toEqual({ status: 'completed', result: 1 })
  })
})

describe('callers:', () => {
  test('a repeat with an input that differs in any way is id-reused', async ({ node }) => {
    const pairs = [
      [{ a: 1 }, { a: 1, b: 2 }],
      [[1], [1, 2]],
      [
        [1, 2],
        [2, 1],
      ],
      [[], {}],
      [null, undefined],
      [1, '1'],
      [new Set([1]), new Set([2])],
      [new Map([[1, 1]]), new Map([[1, 2]])],
      [new Uint8Array([1]), new Uint8Array([2])],
    ]
    for (const [first, second] of [...pairs, ...pairs.map((pair) => pair.toReversed())]) {
      const { id } = await job(node, 'mail').begin(first)
      await expect(job(node, 'mail').begin(second, { id })).rejects.toMatchObject({
        code: 'id-reused',
      })
    }
  })

  test('the signal of wait ends only the wait, and an unknown id is invalid', async ({
    node,
    pass,
  }) => {
    const mail = job(node, 'mail')
    mail.consume(() => pass(2_000).then(() => 'sent'))
    await mail.begin(0, { id: 'x' })
    const abort = new AbortController()
    void pass(500).then(() => abort.abort())
    await expect(mail.wait('x', { signal: abort.signal })).rejects.toMatchObject({
      code: 'cancelled',
    })
    expect(await mail.wait('x')).toEqual({ status: 'completed', result: 'sent' })
    await expect(mail.wait('y')).rejects.toMatchObject({ code: 'invalid-argument' })
  })

  test('a slow reader of watch skips states, and gets the end', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    await mail.begin(0, { id: 'x', delayMs: 100 })
    mail.consume(async (_, { progress }) => {
      for (const percent of range(10)) await pass(100).then(() => progress(percent))
    })
    const seen = []
    for await (const { status } of mail.watch('x')) await pass(5_000).then(() => seen.push(status))
    expect(seen).toEqual(['delayed', 'completed'])
    expect(await all(mail.watch('x'))).toMatchObject([{ status: 'completed', progress: 9 }])
  })

  test('wait lasts through an outage, and begin names the id that may be stored', async (fixture) => {
    const { world, deploy, pass } = fixture
    const { app: mail } = await deploy((on) => job(on, 'mail'), { otherwise: world.embedded() })
    await mail.begin(0, { id: 'x' })
    const waiting = mail.wait('x')
    await pass(1_000)
    world.embedded().process.pause(40_000)
    const error = await mail.begin(1).catch((thrown) => thrown)
    expect(error).toMatchObject({ code: 'outcome-unknown', details: { id: expect.any(String) } })
    await pass(45_000)
    await mail.begin(1, { id: error.details.id })
    expect(await mail.stats()).toMatchObject({ waiting: 2 })
    await mail.cancel('x')
    expect(await waiting).toEqual({ status: 'cancelled' })
  })
})
