/** What the guide on workflows says about errors, compensation, crashes and replays. */
import { isRefusal, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { aborted, dayMs, fail, quickly, range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const client = (node) => workflow(node, 'w', { concurrency: 0, ttlMs: 100 }, hang)
const running = (run) => (on) => workflow(on, 'w', { ttlMs: 100 }, run)

async function crash({ deploy, pass }, times: number, define): Promise<void> {
  for (const _ of range(times)) {
    const { kill } = await deploy(define)
    await pass(50)
    kill()
    await pass(200)
  }
}

describe('errors:', () => {
  test("a step's error is a copy with its name, numbers and booleans, and no other fields", async ({
    node,
  }) => {
    class ApiError extends Error {
      name = 'ApiError'
      statusCode = 429
      isFinal = true
      token = 'secret'
    }
    let caught: unknown
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const work = () => Promise.reject(new ApiError('slow down'))
      caught = await flow.step('a', work, { attemptsMax: 1 }).catch((error) => error)
    })
    await made.run(0)
    expect([caught.name, caught.message, { ...caught }]).toEqual([
      'ApiError',
      'slow down',
      { statusCode: 429, isFinal: true },
    ])
    expect([caught instanceof ApiError, isRefusal(caught)]).toEqual([false, false])
  })

  test('find shows the last 20 failed attempts of a step, and its compensation', async ({
    node,
  }) => {
    const made = workflow(node, 'w', {}, (_, flow) =>
      flow.step('a', fail, {
        ...quickly,
        attemptsMax: 25,
        compensate: (_, { attempt }) => attempt < 2 && fail(),
      }),
    )
    await made.run(0, { id: 'r' })
    const [step] = (await made.find('r')).steps
    expect(step.errors.map(({ attempt }) => attempt)).toEqual(range(20).map((n) => n + 5))
    expect(step).toMatchObject({
      status: 'failed',
      attempts: 25,
      error: { message: 'down' },
      compensation: { status: 'completed', attempts: 2, errors: [{ attempt: 1 }] },
    })
  })
})

describe('compensations', () => {
  test('run one at a time, in the reverse order of the ends of their steps', async ({
    node,
    pass,
  }) => {
    const log = []
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const compensate = (ms) =>
        log.push(`from ${ms}`) && pass(500).then(() => log.push(`to ${ms}`))
      await Promise.all(
        [20, 30, 10].map((ms) => flow.step(`${ms}`, () => pass(ms).then(() => ms), { compensate })),
      )
      fail()
    })
    await made.run(0)
    expect(log).toEqual([30, 20, 10].flatMap((ms) => [`from ${ms}`, `to ${ms}`]))
  })

  test("have their step's timeout and backoff", async ({ node, nowMs }) => {
    const starts = []
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const compensate = () => starts.push(nowMs()) === 1 && hang()
      await flow.step('a', () => 1, { timeoutMs: 2_000, backoff: { baseMs: 6_000 }, compensate })
      fail()
    })
    await made.run(0)
    expect(Math.round((starts[1] - starts[0]) / 100)).toBe(65)
  })

  test('follow a failure too for children, which are cancelled first', async ({ node }) => {
    const [ship, undone] = [job(node, 'ship'), []]
    ship.consume(
      (input, { signal }) =>
        input === 'slow' ? aborted(signal) : input === 'no' ? refuse('no') : input,
      { concurrency: 3 },
    )
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const run = (name) =>
        flow.run(name, ship, name, { compensate: (result) => undone.push([name, result]) })
      await run('quick')
      await Promise.all([run('slow'), run('no')])
    })
    expect((await made.run(0)).error.message).toBe('no')
    expect(undone).toEqual([
      ['slow', undefined],
      ['quick', 'quick'],
    ])
    expect(await ship.stats()).toMatchObject({ completed: 1, failed: 1, cancelled: 1 })
  })

  test('are ruled out from the start of a pivot, also for an error of the function', async ({
    node,
    pass,
  }) => {
    const undone = []
    const made = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('reserve', () => 1, { compensate: () => undone.push('reserve') })
      await flow.step('charge', () => pass(500), { pivot: true })
      return refuse('late')
    })
    await made.begin(0, { id: 'r' })
    await pass(200)
    expect(await made.cancel('r')).toBe(false)
    await pass(1_000)
    const { parked, dueAtMs } = await made.find('r')
    expect([parked.cause, dueAtMs, undone]).toEqual(['failed', undefined, []])
  })
})

describe('crashes', () => {
  test('do not count as failed attempts of a step', async (fixture) => {
    const attempts = []
    const define = (work) =>
      running((_, flow) => flow.step('a', work, { ...quickly, attemptsMax: 2 }))
    await client(fixture.node).begin(0, { id: 'r' })
    await crash(fixture, 3, define(hang))
    await fixture.deploy(define(({ attempt }) => attempts.push(attempt) && fail()))
    await client(fixture.node).wait('r')
    expect(attempts).toEqual([4, 5])
  })

  test('park a run after 10 in one step, and skip goes on with undefined', async (fixture) => {
    const made = client(fixture.node)
    const define = running(async (_, flow) => [await flow.step('a', hang)])
    await made.begin(0, { id: 'r' })
    await crash(fixture, 11, define)
    expect((await made.find('r')).parked).toMatchObject({ cause: 'crashes', step: 'a' })
    await made.skip('r')
    await fixture.deploy(define)
    expect((await made.wait('r')).result).toEqual([undefined])
  })

  test('park a run after 10 in one compensation', async (fixture) => {
    let calls = 0
    const compensate = () => ++calls && hang()
    await client(fixture.node).begin(0, { id: 'r' })
    await crash(
      fixture,
      12,
      running((_, flow) => flow.step('a', () => 1, { compensate }).then(fail)),
    )
    expect([calls, (await client(fixture.node).find('r')).parked?.cause]).toEqual([10, 'crashes'])
  })

  test('do not park a run that makes progress between them', async (fixture) => {
    const define = running(async (_, flow) => {
      for (const n of range(20)) await flow.step(`${n}`, () => fixture.pass(30))
    })
    await client(fixture.node).begin(0, { id: 'r' })
    await crash(fixture, 21, define)
    expect((await client(fixture.node).find('r')).status).toBe('completed')
  })
})

describe('a replay', () => {
  test('decides a race by the times of its ends, although no process saw them', async ({
    node,
    pass,
  }) => {
    const made = workflow(node, 'w', {}, (_, flow) =>
      Promise.race([
        flow.sleep('long', 4_000).then(() => 'long'),
        flow.sleep('short', 2_000).then(() => 'short'),
        flow.waitForSignal('go'),
      ]),
    )
    await made.beginAll([{ id: 'early' }, { id: 'late' }])
    await pass(1_000)
    await made.pause()
    await made.signal('early', 'go', 'signal')
    await pass(5_000)
    await made.signal('late', 'go', 'signal')
    await made.resume()
    expect([(await made.wait('early')).result, (await made.wait('late')).result]).toEqual([
      'signal',
      'short',
    ])
  })

  test('goes on without a removed sleep, without an open wait once it is skipped, and matches a named value by its name', async (fixture) => {
    const { node, deploy, pass } = fixture
    let invoice = ''
    await client(node).begin(0, { id: 'r' })
    const old = await deploy(
      running(async (_, flow) => {
        invoice = flow.uuid('invoice')
        await flow.sleep('nap', 1)
        await flow.step('a', () => 'old')
        await Promise.race([flow.waitForSignal('never'), flow.sleep('long', dayMs)])
      }),
    )
    await pass(500)
    await old.node.stop()
    await deploy(
      running(async (_, flow) => [
        flow.uuid('other'),
        flow.uuid('invoice'),
        await flow.step('a', fail),
      ]),
    )
    await client(node).signal('r', 'unrelated')
    await pass(500)
    expect((await client(node).find('r')).parked.expected).toBe('wait for signal "never"')
    await client(node).skip('r')
    const [other, ...rest] = (await client(node).wait('r')).result
    expect([other === invoice, ...rest]).toEqual([false, invoice, 'old'])
  })
})

for (const [kind, define] of Object.entries({
  job(on, version) {
    const made = job(on, 'new', { version, upgrade: version > 1 ? { 1: (input) => input } : {} })
    made.consume(() => version)
    return made
  },
  workflow: (on, version) => workflow(on, 'new', { version }, async () => version),
})) {
  test(`a nearer worker that lacks the version of a ${kind} does not starve it`, async ({
    deploy,
    pass,
  }) => {
    await deploy((on) => define(on, 1))
    const { app, node } = await deploy((on) => define(on, 2))
    const { batch } = await node.port('jobs')
    const { exchange } = batch
    batch.exchange = (...parameters) => pass(20).then(() => exchange(...parameters))
    await app.begin(null, { id: 'a', delayMs: 1_010 })
    await pass(15_000)
    expect(await app.find('a')).toMatchObject({ status: 'completed', result: 2 })
  })
}
