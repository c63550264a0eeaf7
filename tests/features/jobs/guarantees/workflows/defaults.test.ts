/** What jobs and workflows do without options. */
import { outcomeOf, refuse } from 'holdfast'
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { z } from 'zod'
import { backoffMs } from '../../../../../src/core/runtime/backoff.ts'
import {
  defaultAttemptsMax,
  defaultBackoff,
} from '../../../../../src/features/jobs/workflow/replay/call-plans.ts'
import { errorOf, fail, range } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

const tenMinutesMs = 600_000

test('the retries of a step last ten minutes with the least jitter', async () => {
  const least = { fraction: () => 0 }
  const delays = range(defaultAttemptsMax - 1).map((at) =>
    backoffMs(defaultBackoff, least, '', at + 1),
  )
  expect(delays.reduce((sum, delay) => sum + delay)).toBeGreaterThan(tenMinutesMs)
})

test('a step, a compensation and a child job outlast an outage of ten minutes', async (fixture) => {
  const down = () => {
    const upAtMs = fixture.nowMs() + tenMinutesMs
    return () => (fixture.nowMs() < upAtMs ? fail() : 'up')
  }
  const work = down()
  const child = job(fixture.node, 'child')
  child.consume(work)
  const runs = await begun(fixture, async (flow, input) => {
    if (input === 0) return Promise.all([flow.step('a', work), flow.run('b', child, null)])
    await flow.step('a', () => {}, { compensate: work })
    return refuse('no')
  })
  await runs.begin(1, { id: 'undone' })
  expect((await child.run(null)).status).toBe('failed')
  expect((await runs.wait('r')).result).toEqual(['up', 'up'])
  expect((await runs.wait('undone')).error.outcome).toBe('not-applied')
  expect(fixture.events('workflowParked')).toEqual([])
})

test('a child job keeps the attemptsMax of its worker', async (fixture) => {
  const child = job(fixture.node, 'child')
  child.consume(fail, { attemptsMax: 2 })
  const runs = await begun(fixture, (flow) => flow.run('b', child, null))
  await runs.wait('r')
  expect(fixture.events('jobGivenUp')).toMatchObject([{ attempt: 2 }])
})

async function refusingCall({ node }) {
  const desk = workflow(node, 'desk', async (_, flow) => {
    for (;;) (await flow.waitForRequest('book')).reply(refuse('no van'))
  })
  await desk.begin(0, { id: 'desk' })
  return () => desk.ask('desk', 'book')
}

for (const [name, use, outcome, log] of [
  ['escapes from a call is compensated', (book) => book(), 'unknown', ['run', 'undo']],
  ['is caught and returned is its own', (book) => errorOf(book()), 'not-applied', ['run']],
]) {
  test(`a step whose refusal ${name}`, async (fixture) => {
    const book = await refusingCall(fixture)
    const calls = []
    const work = () => calls.push('run') && use(book)
    const runs = await begun(fixture, async (flow) => {
      const error = await errorOf(flow.step('a', work, { compensate: () => calls.push('undo') }))
      return refuse(`${error.code} ${outcomeOf(error)}`)
    })
    expect((await runs.wait('r')).error.message).toBe(`refused ${outcome}`)
    expect(calls).toEqual(log)
  })

  test(`a job whose refusal ${name}`, async (fixture) => {
    const book = await refusingCall(fixture)
    const calls = []
    const child = job(fixture.node, 'child')
    child.consume(() => calls.push('run') && use(book))
    const runs = await begun(fixture, (flow) =>
      flow.run('a', child, null, { compensate: () => calls.push('undo') }),
    )
    await runs.wait('r')
    expect(calls).toEqual(log)
    expect((await child.run(null)).error).toMatchObject({ code: 'refused', outcome })
  })
}

test('a compensation has the id of its step, and an idempotency key of its own', async (fixture) => {
  const contexts = []
  const runs = await begun(fixture, async (flow) => {
    const compensate = (_, context) => void contexts.push(context)
    await flow.step('a', (context) => void contexts.push(context), { compensate })
    return refuse('no')
  })
  await runs.wait('r')
  const [{ id }] = contexts
  expect(contexts).toMatchObject([
    { id, idempotencyKey: id },
    { id, idempotencyKey: `${id}/undo` },
  ])
})

test('the idempotency key of a job differs by name and namespace, and not by attempt', async (fixture) => {
  const keys = []
  const define = (name) => (node) => {
    const jobs = job(node, name)
    jobs.consume(
      (_, { idempotencyKey, attempt }) => keys.push(idempotencyKey) && attempt < 2 && fail(),
    )
    void jobs.begin(null, { id: 'same' })
  }
  await fixture.deploy(define('a'))
  await fixture.deploy(define('b'))
  await fixture.deploy(define('a'), { namespace: 'other' })
  await fixture.pass(5_000)
  expect([keys.length, new Set(keys).size]).toEqual([6, 3])
})

test('the id of a message is refused with another payload, in every pass and after the end', async (fixture) => {
  let count = 0
  const schema = z.looseObject({ count: z.number().default(() => count++) })
  const options = { signals: { a: schema, go: z.any() }, requests: { q: schema } }
  const runs = await begun(
    fixture,
    async (flow, input) => {
      if (input === 0) {
        await flow.waitForSignal('a')
        ;(await flow.waitForRequest('q')).reply('answer')
      }
      await flow.waitForSignal('go')
      if (input === 0) return flow.continueAsNew(1)
    },
    options,
  )
  const first = { at: new Date(1), tags: new Set([1n]) }
  const repeat = { tags: new Set([1n]), at: new Date(1) }
  const other = { ...first, tags: new Set([2n]) }
  const id = { id: 'm' }
  await runs.signal('r', 'a', first, id)
  await runs.ask('r', 'q', first, id)
  for (let pass = 0; pass < 3; pass++) {
    await runs.signalOrBegin('r', 'a', repeat, 1, id)
    expect(await runs.ask('r', 'q', repeat, id)).toBe('answer')
    const errors = [
      await errorOf(runs.signal('r', 'a', other, id)),
      await errorOf(runs.signalOrBegin('r', 'a', other, 1, id)),
      await errorOf(runs.ask('r', 'q', other, id)),
    ]
    expect(errors.map(({ code }) => code)).toEqual(Array(3).fill('id-reused'))
    if (pass < 2) await runs.signal('r', 'go')
    await fixture.pass(500)
  }
  expect(await runs.find('r')).toMatchObject({ status: 'completed', signals: [] })
})

test('a short retention spares failed jobs', async (fixture) => {
  const jobs = job(fixture.node, 'brief', { retainMs: 0, retainedMax: 0 })
  jobs.consume(() => refuse('no'))
  const { id } = await jobs.begin(null)
  await fixture.pass(120_000)
  expect((await jobs.find(id)).status).toBe('failed')
})

test('a stream value that cannot be stored fails its step, or parks the run', async (fixture) => {
  const runs = await begun(fixture, async (flow, input) => {
    if (input === 0) await flow.step('a', ({ emit }) => emit('s', fail))
    else flow.emit('s', fail)
  })
  await runs.begin(1, { id: 'outside' })
  await fixture.pass(500)
  expect((await runs.find('r')).error.message).toContain('cannot be stored')
  expect((await runs.find('outside')).parked.reason).toContain('cannot be stored')
})
