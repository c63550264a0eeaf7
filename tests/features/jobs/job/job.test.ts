import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { refuse } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../src/features/jobs/job/job.ts'
import { eventRecorder } from '../../../../src/testing/event-recorder.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const pass = (node, ms, signal) => sleep(node.runtime.timers, ms, { signal })
const all = async (iterable) => {
  const items = []
  for await (const item of iterable) items.push(item)
  return items
}
const test = (name, body, options) => it(name, withNode(body, { observe: [], ...options }))
const rich = {
  at: new Date(7),
  big: 2n ** 70n,
  map: new Map([[1, new Set(['a'])]]),
  bytes: new Uint8Array([1]),
  none: undefined,
}

describe('results', () => {
  for (const secrets of [undefined, ['s'.repeat(32)]]) {
    test(
      `keeps the types of input, progress and result, ${secrets ? 'with' : 'without'} encryption`,
      async ({ node, another }) => {
        job(node, 'export').consume(async (input, { progress, log }) => {
          log('began')
          await progress(input)
          return input
        })
        await node.start()
        await using web = another()
        const { id } = await job(web, 'export').begin(rich)
        expect(await job(web, 'export').wait(id)).toStrictEqual({
          status: 'completed',
          result: rich,
        })
        expect(await job(web, 'export').find(id)).toMatchObject({
          input: rich,
          progress: rich,
          attempt: 1,
          attempts: [],
          logs: [{ line: 'began' }],
        })
        const stored = JSON.stringify(await (await node.port('jobs')).get('export', [id]))
        expect(stored.includes('devalue')).toBe(secrets === undefined)
      },
      { secrets },
    )
  }

  test('refuses an input that cannot be stored or does not match', async ({ node }) => {
    const exporting = job(node, 'export', { schema: z.object({ month: z.number() }) })
    await expect(exporting.begin({ month: 1, at: () => {} })).rejects.toThrow(
      /cannot be stored.*at/,
    )
    await expect(exporting.begin({ month: 'x'.repeat(2_000_000) })).rejects.toThrow(
      'at most 1048576',
    )
    await expect(
      exporting.beginAll([{ input: { month: 1 } }, { input: {} }]),
    ).rejects.toMatchObject({ code: 'schema-mismatch' })
    await expect(exporting.begin({ month: 1 }, { priority: -1 })).rejects.toThrow('priority')
    expect(await all(exporting.list())).toEqual([])
  })

  test('fails a job whose result cannot be stored, without running it again', async ({ node }) => {
    let runs = 0
    job(node, 'export').consume(() => ({ runs: ++runs, file: new WeakMap() }))
    await node.start()
    expect(await job(node, 'export').run(1)).toMatchObject({
      status: 'failed',
      error: { outcome: 'unknown', message: expect.stringContaining('file') },
    })
    expect(runs).toBe(1)
  })

  test('joins a repeat of an id until the job expires, whatever the order of properties', async ({
    node,
  }) => {
    let runs = 0
    const exporting = job(node, 'export', { retainMs: 60_000 })
    exporting.consume(() => ++runs)
    await node.start()
    const ends = await Promise.all([
      exporting.run({ a: 1, b: new Date(1) }, { id: 'x' }),
      exporting.run({ b: new Date(1), a: 1 }, { id: 'x' }),
    ])
    expect(ends.map(({ result }) => result)).toEqual([1, 1])
    await expect(exporting.begin({ a: 1, b: new Date(2) }, { id: 'x' })).rejects.toMatchObject({
      code: 'id-reused',
      outcome: 'invalid',
    })
    await pass(node, 61_000)
    await expect(exporting.wait('x')).rejects.toThrow('no longer retained')
    expect(await exporting.run({}, { id: 'x' })).toMatchObject({ result: 2 })
  })

  test('says that the job is stored when the wait of run is aborted', async ({ node }) => {
    const abort = new AbortController()
    node.runtime.timers.schedule(1_000, () => abort.abort())
    await expect(job(node, 'export').run(1, { signal: abort.signal })).rejects.toMatchObject({
      code: 'cancelled',
      outcome: 'unknown',
    })
  })

  test('watches status and progress from another process', async ({ node, another }) => {
    job(node, 'export').consume(async (_, { progress }) => {
      for (const percent of [10, 90]) await pass(node, 1_000).then(() => progress(percent))
      await pass(node, 1_000)
      return 'url'
    })
    await node.start()
    await using web = another()
    const { id } = await job(web, 'export').begin(1, { delayMs: 1_000 })
    const seen = (await all(job(web, 'export').watch(id))).map(({ status, progress, result }) =>
      [status, progress, result].join(),
    )
    expect(seen).toEqual([
      'delayed,,',
      'running,,',
      'running,10,',
      'running,90,',
      'completed,90,url',
    ])
  })
})

describe('attempts', () => {
  test('records each error with stack and cause, and can be retried by an operator', async ({
    node,
  }) => {
    const exporting = job(node, 'export')
    let isBroken = true
    exporting.consume(
      () => {
        if (isBroken) throw new TypeError('fetch failed', { cause: new Error('ENOTFOUND') })
      },
      { attemptsMax: 2 },
    )
    const failed = []
    node.on('jobFailed', (event) => failed.push(event.id))
    await node.start()
    const error = {
      name: 'TypeError',
      stack: expect.stringContaining('job.test'),
      cause: { message: 'ENOTFOUND' },
      outcome: 'unknown',
    }
    expect(await exporting.run(1, { id: 'x' })).toMatchObject({ status: 'failed', error })
    isBroken = false
    expect([await exporting.retry('x'), await exporting.wait('x'), failed]).toEqual([
      true,
      { status: 'completed', result: undefined },
      ['x'],
    ])
    expect((await exporting.find('x')).attempts).toMatchObject([
      { attempt: 1, error },
      { attempt: 2, error },
    ])
    expect([
      await exporting.retry('x'),
      await exporting.discard('x'),
      await exporting.find('x'),
    ]).toEqual([false, true, undefined])
  })

  test('fails at once on a refusal, and spends no attempt on runLater', async ({ node }) => {
    const attempts = []
    job(node, 'export').consume(
      (_, { attempt, runLater }) =>
        attempts.push(attempt) < 4 ? runLater(5_000) : refuse('too large', { rows: 9 }),
      { attemptsMax: 2 },
    )
    await node.start()
    const error = {
      code: 'refused',
      message: 'too large',
      outcome: 'unknown',
      details: { rows: 9 },
    }
    expect(await job(node, 'export').run(1)).toMatchObject({ status: 'failed', error })
    expect(attempts).toEqual([1, 1, 1, 1])
  })

  test('times an attempt out, and drops what it returns later', async ({ node }) => {
    const signals = []
    job(node, 'export').consume(
      async (_, { attempt, signal }) => {
        signals.push(signal)
        await pass(node, attempt === 1 ? 2_000 : 900)
        return attempt
      },
      { timeoutMs: 1_000 },
    )
    await node.start()
    expect(await job(node, 'export').run(1)).toMatchObject({ result: 2 })
    expect(signals.map(({ reason }) => reason?.code)).toEqual(['deadline-exceeded', undefined])
  })

  test('keeps the lease of a handler that runs far longer than ttlMs', async ({
    node,
    another,
  }) => {
    let runs = 0
    await using other = another()
    for (const one of [node, other])
      job(one, 'export').consume(() => pass(node, 10_000).then(() => ++runs), { ttlMs: 1_000 })
    await Promise.all([node.start(), other.start()])
    expect(await job(node, 'export').run(1)).toMatchObject({ result: 1 })
  })

  test('counts crashes as attempts, and shows them', async ({ node }) => {
    const exporting = job(node, 'export')
    await exporting.begin(1, { id: 'x' })
    const store = await node.port('jobs')
    for (const lease of ['a', 'b']) {
      await store.exchange('export', {
        writes: [],
        tends: true,
        take: { lease, ttlMs: 100, pins: false, limit: 1, after: '' },
      })
      await pass(node, 200)
    }
    exporting.consume(() => expect.unreachable(), { attemptsMax: 2 })
    await node.start()
    expect(await exporting.wait('x')).toMatchObject({
      status: 'failed',
      error: { code: 'lease-lost' },
    })
    expect((await exporting.find('x')).attempts.map(({ attempt }) => attempt)).toEqual([1, 2])
  })

  test('runs the jobs of a take whose answer was lost, without spending an attempt', async ({
    node,
  }) => {
    const store = await node.port('jobs')
    const { exchange } = store.batch
    const lost = new Set()
    store.batch.exchange = async (requests, options) => {
      const results = await exchange(requests, options)
      const [result, request] = [results[0], requests[0].exchange]
      const kind = result.taken.length > 0 ? 'take' : request.writes[0]?.receipt
      if (kind !== undefined && lost.size < lost.add(kind).size) throw new Error('connection reset')
      return results
    }
    job(node, 'export').consume((_, { attempt, log }) => log('once').then(() => attempt), {
      attemptsMax: 1,
    })
    await node.start()
    expect(await job(node, 'export').run(1, { id: 'x' })).toMatchObject({ result: 1 })
    expect([lost.size, (await job(node, 'export').find('x')).logs.length]).toEqual([4, 1])
  })

  test('leaves a job of an unknown version to a process that knows it', async ({
    node,
    another,
  }) => {
    const { events, observer } = eventRecorder()
    await using old = another({ observe: [observer] })
    job(old, 'export').consume(() => 'old', { attemptsMax: 1 })
    await old.start()
    const exporting = job(node, 'export', { version: 2, upgrade: { 1: (month) => ({ month }) } })
    await exporting.begin({ month: 2 }, { id: 'new' })
    await pass(node, 5_000)
    expect(events.map(({ name }) => name)).toContain('jobUnreadable')
    await old.stop()
    await using sender = another()
    await job(sender, 'export').begin(1, { id: 'old' })
    exporting.consume(({ month }) => month, { attemptsMax: 1 })
    await node.start()
    expect([(await exporting.wait('new')).result, (await exporting.wait('old')).result]).toEqual([
      2, 1,
    ])
  })
})

describe('operators', () => {
  test('cancels a running job in another process, and drops its result', async ({
    node,
    another,
  }) => {
    let abortedAtMs = Number.NaN
    job(node, 'export').consume(async (_, { signal }) => {
      await pass(node, 60_000, signal).catch(() => (abortedAtMs = node.runtime.clock.monotonicMs()))
      return 'late'
    })
    await node.start()
    await using web = another()
    const running = job(node, 'export').run(1, { id: 'x' })
    await pass(node, 1_100)
    expect([
      await job(web, 'export').cancel('x'),
      await job(web, 'export').cancel('x'),
      await job(web, 'export').cancel('y'),
    ]).toEqual([true, true, false])
    const cancelledAtMs = node.runtime.clock.monotonicMs()
    expect(await running).toEqual({ status: 'cancelled' })
    await pass(node, 1_000)
    expect(abortedAtMs - cancelledAtMs).toBeLessThan(200)
    expect(await job(web, 'export').find('x')).toMatchObject({ status: 'cancelled', attempts: [] })
  })

  test('pauses all processes, also those that start later', async ({ node, another }) => {
    await job(node, 'export').pause()
    await job(node, 'export').begin(1, { id: 'x' })
    await using worker = another()
    job(worker, 'export').consume(() => 1)
    await worker.start()
    await pass(node, 20_000)
    expect(await job(node, 'export').stats()).toMatchObject({
      waiting: 1,
      ready: 1,
      inFlight: 0,
      isPaused: true,
    })
    await job(node, 'export').resume()
    expect(await job(node, 'export').wait('x')).toMatchObject({ status: 'completed' })
  })

  test('lists all statuses in one order, and goes on from a cursor', async ({ node }) => {
    const exporting = job(node, 'export')
    for (let id = 0; id < 6; id += 1)
      await pass(node, 5).then(() =>
        exporting.begin(id, { id: `${id}`, delayMs: (id % 2) * 60_000, group: `${id % 3}` }),
      )
    const first = await all(exporting.list({ limit: 2 }))
    const rest = await all(exporting.list({ after: first[1].cursor }))
    expect([...first, ...rest].map(({ input }) => input)).toEqual([5, 4, 3, 2, 1, 0])
    expect(
      (await all(exporting.list({ status: 'delayed', order: 'oldest' }))).map(({ id }) => id),
    ).toEqual(['1', '3', '5'])
    expect((await all(exporting.list({ group: '0' }))).map(({ id }) => id)).toEqual(['3', '0'])
    await expect(all(exporting.list({ status: 'active' }))).rejects.toThrow('running')
  })

  test('finishes what it can in a shutdown, and gives the rest back without spending an attempt', async ({
    node,
    another,
  }) => {
    const worker = another()
    job(worker, 'export').consume((ms, { signal }) => pass(node, ms, signal), {
      concurrency: 2,
      attemptsMax: 1,
    })
    await job(node, 'export').beginAll(
      [1_500, 60_000, 1].map((input) => ({ input, id: `${input}` })),
    )
    await worker.start()
    await pass(node, 1_000)
    await worker.stop({ drainMs: 2_000 })
    const jobs = await Promise.all(['1500', '60000', '1'].map((id) => job(node, 'export').find(id)))
    expect(jobs.map(({ status, attempt }) => [status, attempt])).toEqual([
      ['completed', 1],
      ['waiting', 0],
      ['waiting', 0],
    ])
  })

  test(
    'runs a debounced job once, with the last input',
    async ({ node }) => {
      const runs = []
      job(node, 'index').consume((input) => void runs.push(input))
      await node.start()
      const ids = new Set()
      for (let edit = 0; edit < 8; edit += 1) {
        ids.add(
          (
            await job(node, 'index').begin(edit, {
              debounce: { key: 'page', delayMs: 1_500, delayMaxMs: 4_600 },
            })
          ).id,
        )
        await pass(node, 1_000)
      }
      await pass(node, 1_000)
      expect([runs, ids.size]).toEqual([[4, 7], 2])
    },
    { secrets: ['s'.repeat(32)] },
  )
})
