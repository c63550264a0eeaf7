/** The options of one job, its events, its context, and what crashes cost. */
import { refuse } from 'holdfast'
import { job, schedules, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { OutcomeUnknownError } from '../../../../../src/core/errors/errors.ts'
import { aborted, dayMs, fail, quickly, range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const eventNames = ['started', 'completed', 'attemptFailed', 'failed', 'leaseLost'] as const

function heard(mail, log: string[] = []): string[] {
  for (const name of eventNames)
    mail.on(name, ({ input, attempt, error, result }) =>
      log.push([name, input, attempt, error?.code ?? error?.message ?? result].join(' ').trim()),
    )
  return log
}

const invalid = { code: 'invalid-argument' }

describe('the options of one job', () => {
  test('its backoff and timeout override those of the worker', async ({ node, nowMs }) => {
    const mail = job(node, 'mail')
    const starts = []
    mail.consume(() => starts.push(nowMs()) && hang(), { timeoutMs: dayMs, backoff: () => dayMs })
    const backoff = { baseMs: 7_000, capMs: 10_000, jitter: 'none' } as const
    const end = await mail.run(0, { attemptsMax: 3, timeoutMs: 500, backoff })
    expect(end.error.code).toBe('deadline-exceeded')
    expect((starts[1] - starts[0]) / 100).toBeCloseTo(75, 0)
    expect((starts[2] - starts[1]) / 100).toBeCloseTo(105, 0)
  })

  test('a short timeout fires although a longer one began first', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    mail.consume(hang, { concurrency: 2, attemptsMax: 1 })
    await mail.begin(0, { id: 'long', timeoutMs: 60_000 })
    await mail.begin(0, { id: 'short', timeoutMs: 100 })
    await pass(1_000)
    expect(await mail.stats()).toMatchObject({ running: 1, failed: 1 })
  })

  test('retry starts the count again, and runLater spends nothing', async ({ node }) => {
    const mail = job(node, 'mail')
    const attempts = []
    mail.consume(
      (_, { attempt, attemptsMax, runLater }) =>
        attempts.push(`${attempt}/${attemptsMax}`) === 2 ? runLater(5) : fail(),
      quickly,
    )
    await mail.run(0, { id: 'a', attemptsMax: 2 })
    await mail.retry('a')
    await mail.wait('a')
    expect(attempts).toEqual(['1/2', '2/2', '2/2', '1/2', '2/2'])
    expect((await mail.find('a')).attempts).toHaveLength(4)
  })

  test('its last attempt counts only if it has started', async ({ node, deploy }) => {
    const mail = job(node, 'mail')
    await mail.begin('lost', { id: 'lost', attemptsMax: 1 })
    const take = { lease: 'gone', ttlMs: 100, pins: false, limit: 1, after: '' }
    await (await node.port('jobs')).exchange('mail', { writes: [], take })
    await mail.begin('crashed', { id: 'crashed', attemptsMax: 1 })
    const calls = []
    const define = (own) =>
      job(own, 'mail').consume((input) => calls.push(input) && (input === 'lost' || hang()), {
        ttlMs: 1_000,
        concurrency: 2,
      })
    const first = await deploy(define)
    expect((await mail.wait('lost')).status).toBe('completed')
    first.kill()
    await deploy(define)
    expect((await mail.wait('crashed')).error.code).toBe('lease-lost')
    expect(calls.sort()).toEqual(['crashed', 'lost'])
    expect(await mail.find('crashed')).toMatchObject({
      attempt: 1,
      attempts: [{ process: 'deploy-1' }],
    })
  })

  test('wrong ones are refused', async ({ node }) => {
    const mail = job(node, 'mail')
    const debounce = { key: 'k', delayMs: 1 }
    const wrong = [
      { attemptsMax: 0 },
      { timeoutMs: 0 },
      { backoff: () => 1 },
      { backoff: { baseMs: 5, capMs: 1 } },
      { dueAtMs: new Date(0) },
      { dueAtMs: 1, delayMs: 1 },
      { dueAtMs: 1, debounce },
      { unique: 'k' },
      { unique: { key: 'k', until: 'never' } },
      { unique: { key: 'k' }, debounce },
    ]
    for (const options of wrong) await expect(mail.begin(0, options)).rejects.toMatchObject(invalid)
    const order = workflow(node, 'order', {}, () => 1)
    await expect(order.begin(0, { attemptsMax: 1 })).rejects.toMatchObject(invalid)
    expect(await mail.stats()).toMatchObject({ waiting: 0, delayed: 0 })
  })

  test('a schedule passes them on', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    const seen = []
    mail.consume((_, { tags, attemptsMax }) => void seen.push({ tags, attemptsMax }))
    const digests = schedules(node, 'digests', { to: mail })
    const options = { tags: { kind: 'digest' }, attemptsMax: 2 }
    await digests.set('daily', { everyMs: 1_000, ...options })
    await pass(1_500)
    expect(seen).toEqual([options])
    expect(await digests.find('daily')).toMatchObject(options)
  })
})

describe('a backoff function', () => {
  test('gets the failure and decides the delay', async ({ node }) => {
    const mail = job(node, 'mail')
    const delays = []
    mail.on('attemptFailed', ({ retryMs }) => delays.push(retryMs))
    mail.consume(fail, {
      attemptsMax: 3,
      backoff: ({ attempt, error, input }) => attempt * input * error.message.length,
    })
    await mail.run(1_000)
    expect(delays).toEqual([4_000, 8_000, undefined])
  })

  const wrong = { throws: fail, 'gives NaN': () => Number.NaN, 'is async': async () => fail() }
  for (const [what, backoff] of Object.entries(wrong))
    test(`is reported and replaced if it ${what}`, async ({ node, events }) => {
      const mail = job(node, 'mail')
      mail.consume((_, { attempt }) => (attempt === 1 ? fail() : 'sent'), { backoff })
      expect((await mail.run(0)).result).toBe('sent')
      expect(events('jobBackoffFailed')).toHaveLength(1)
    })
})

describe('events', () => {
  test('follow each attempt, and a failing listener changes nothing', async ({
    node,
    events,
    pass,
  }) => {
    const mail = job(node, 'mail')
    mail.on('completed', async () => fail())
    mail.on('started', fail)()
    const log = heard(mail)
    mail.consume(
      (input, { attempt }) => (input === 'no' ? refuse('no') : attempt === 1 ? fail() : 'sent'),
      quickly,
    )
    await mail.run('yes')
    await mail.run('no')
    await pass(1)
    expect(log).toEqual([
      'started yes 1',
      'attemptFailed yes 1 down',
      'started yes 2',
      'completed yes 2 sent',
      'started no 1',
      'attemptFailed no 1 refused',
      'failed no 1 refused',
    ])
    expect(events('listenerFailed')).toHaveLength(1)
  })

  test('tell both workers of a lost lease', async ({ node, deploy, pass }) => {
    const [frozen, other] = [[], []]
    const define = (log, handler) => (own) => {
      heard(job(own, 'mail'), log)
      job(own, 'mail').consume(handler, { ttlMs: 1_000 })
    }
    const first = await deploy(define(frozen, hang))
    const mail = job(node, 'mail')
    await mail.begin('x', { id: 'a' })
    await pass(100)
    first.pause(5_000)
    await deploy(define(other, () => 'sent'))
    await pass(6_000)
    expect(frozen).toEqual(['started x 1', 'leaseLost x 1 lease-lost'])
    expect(other).toEqual(['attemptFailed x 1 lease-lost', 'started x 2', 'completed x 2 sent'])
    expect(await mail.find('a')).toMatchObject({
      process: 'deploy-2',
      attempts: [{ attempt: 1, process: 'deploy-1' }],
    })
  })

  test('a graceful stop waits for a listener', async ({ node, pass }) => {
    const mail = job(node, 'mail')
    let isDone = false
    mail.on('completed', () => pass(500).then(() => (isDone = true)))
    mail.consume(() => 1)
    await mail.run(0)
    await node.stop()
    expect(isDone).toBe(true)
  })

  test('an unknown name is reported', async ({ node, events }) => {
    expect(() => job(node, 'mail').on('active', fail)).toThrow('did you mean "started"')
    node.on('completed', fail)
    expect(events('listenerUnused')).toMatchObject([
      { message: expect.stringContaining('on() of that job') },
    ])
  })
})

test('the context has the times and the last progress', async ({ node, nowMs }) => {
  const mail = job(node, 'mail')
  const seen = []
  mail.consume(
    async ({ beganMs }, { createdAtMs, dueAtMs, lastProgress, progress, attempt }) => {
      seen.push([
        Math.round((createdAtMs - beganMs) / 100),
        Math.round((dueAtMs - createdAtMs) / 100),
        lastProgress,
      ])
      await progress({ row: attempt })
      fail()
    },
    { attemptsMax: 2, backoff: () => 3_000 },
  )
  await mail.run({ beganMs: nowMs() }, { delayMs: 2_000 })
  expect(seen).toEqual([
    [0, 20, undefined],
    [0, 50, { row: 1 }],
  ])
})

describe('crashesMax', () => {
  async function crashing({ node, deploy, pass }, crashes: number, options = {}) {
    const mail = job(node, 'mail')
    await mail.begin(0, { id: 'a', ...options })
    const attempts = []
    const define = (own) =>
      job(own, 'mail').consume(
        (_, { attempt }) => (attempts.push(attempt) <= crashes ? hang() : refuse('no')),
        { attemptsMax: 1, crashesMax: 2, ttlMs: 1_000 },
      )
    for (const _ of range(crashes)) {
      const { kill } = await deploy(define)
      await pass(2_000)
      kill()
    }
    await deploy(define)
    await mail.wait('a')
    return { attempts, found: await mail.find('a') }
  }

  test('a crash is free also if a worker of another version meets the job first', async ({
    node,
    deploy,
    pass,
  }) => {
    const options = { attemptsMax: 1, crashesMax: 2, ttlMs: 1_000 }
    const define = (version, handler) => (own) =>
      job(own, 'mail', { version }).consume(handler, options)
    const mail = job(node, 'mail', { version: 2 })
    const { id } = await mail.begin(0)
    for (const version of [2, 1]) {
      const { kill } = await deploy(define(version, hang))
      await pass(2_500)
      kill()
    }
    await deploy(define(2, () => 'sent'))
    expect(await mail.wait(id)).toEqual({ status: 'completed', result: 'sent' })
  })

  test('a handler that obeys its signal after a lost lease spends no attempt', async ({
    node,
    deploy,
    pass,
  }) => {
    let calls = 0
    const handler = (_, { signal }) => (++calls === 1 ? aborted(signal).then(fail) : 'sent')
    const { pause } = await deploy((own) =>
      job(own, 'mail').consume(handler, { attemptsMax: 1, crashesMax: 2, ttlMs: 1_000 }),
    )
    const mail = job(node, 'mail')
    const { id } = await mail.begin(0)
    await pass(100)
    pause(3_000)
    expect(await mail.wait(id)).toEqual({ status: 'completed', result: 'sent' })
  })

  test('after one crash, the jobs run again together', async ({ node, deploy, pass }) => {
    const mail = job(node, 'mail')
    await mail.beginAll(range(6).map((input) => ({ input })))
    let starts = 0
    const options = { attemptsMax: 1, crashesMax: 1, concurrency: 6, ttlMs: 1_000 }
    const define = (own) => job(own, 'mail').consume(() => ++starts && hang(), options)
    const { kill } = await deploy(define)
    await pass(100)
    kill()
    await deploy(define)
    await pass(2_500)
    expect(starts).toBe(12)
  })

  for (const options of [{}, { attemptsMax: 1 }, { attemptsMax: 5 }]) {
    test(`so many crashes cost no attempt, with ${JSON.stringify(options)}`, async (fixture) => {
      const { attempts, found } = await crashing(fixture, 2, options)
      expect(attempts).toEqual([1, 1, 1])
      expect(found.attempts.map(({ error }) => error.code)).toEqual([
        'lease-lost',
        'lease-lost',
        'refused',
      ])
      expect(found.error.outcome).toBe('unknown')
    })

    test(`the next fails the job, with ${JSON.stringify(options)}`, async (fixture) => {
      const { attempts, found } = await crashing(fixture, 3, options)
      expect(attempts).toEqual([1, 1, 1])
      expect(found).toMatchObject({ status: 'failed', attempt: 1, error: { code: 'lease-lost' } })
      expect(found.attempts.map(({ process }) => process)).toEqual([
        'deploy-1',
        'deploy-2',
        'deploy-3',
      ])
    })
  }
})

for (const options of [{}, { crashesMax: 0 }]) {
  for (const lostAttempt of [1, 2, 3, 4]) {
    test(`a lost take of attempt ${lostAttempt} is no crash, with ${JSON.stringify(options)}`, async ({
      node,
    }) => {
      const { batch } = await node.port('jobs')
      const { exchange } = batch
      batch.exchange = async (...parameters) => {
        const results = await exchange(...parameters)
        if (results[0].taken[0]?.attempt !== lostAttempt) return results
        batch.exchange = exchange
        throw new OutcomeUnknownError('the response was lost')
      }
      const mail = job(node, 'mail')
      mail.consume((_, { attempt }) => Promise.reject(new Error(`try ${attempt}`)), {
        ...quickly,
        ...options,
        attemptsMax: 4,
      })
      await mail.run(null, { id: 'a' })
      expect(batch.exchange).toBe(exchange)
      const { attempts } = await mail.find('a')
      expect(attempts.map(({ error }) => error.message)).toEqual(
        [1, 2, 3, 4].map((n) => `try ${n}`),
      )
    })
  }
}
