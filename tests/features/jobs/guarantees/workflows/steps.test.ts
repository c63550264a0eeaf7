/** What the guide on workflows says about steps and concurrent calls. */

import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError, refuse } from '../../../../../src/core/errors/errors.ts'
import { dayMs, fail, quickly, range } from '../helpers.ts'
import { gapsOf, hang, test } from '../virtual-time.ts'

describe('steps:', () => {
  test('get 30 attempts', async ({ node }) => {
    const attempts = {}
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const failing = (name, options) =>
        flow
          .step(name, ({ attempt }) => Object.assign(attempts, { [name]: attempt }) && fail(), {
            ...quickly,
            ...options,
          })
          .catch(() => {})
      await failing('before')
      await failing('own', { attemptsMax: 7 })
      await failing('pivot', { pivot: true })
      await failing('after')
      await failing('own after', { attemptsMax: 2 })
    })
    await made.run(0)
    expect(attempts).toEqual({ before: 30, own: 7, pivot: 30, after: 30, 'own after': 2 })
  })

  for (const options of [undefined, { attemptsMax: 12 }, { attemptsMax: 12, backoff: {} }]) {
    test(`with ${JSON.stringify(options)}, back off from 100 ms to 60 s with equal jitter`, async (fixture) => {
      const starts = []
      const made = workflow(fixture.node, 'w', {}, (_, flow) =>
        flow.step('a', () => starts.push(fixture.nowMs()) && fail(), options),
      )
      await made.run(0)
      const expected = range((options?.attemptsMax ?? 30) - 1).map(
        (n) => Math.min(60_000, 100 * 2 ** n) * 0.75,
      )
      expect(fixture.events('workflowStepFailed').flatMap(({ retryMs }) => retryMs ?? [])).toEqual(
        expected,
      )
      for (const [at, gapMs] of gapsOf(starts).entries()) {
        expect(gapMs).toBeGreaterThanOrEqual(expected[at] - 1)
        expect(gapMs).toBeLessThan(expected[at] + 50)
      }
    })
  }

  test('suspend the run during a backoff of more than 100 ms', async ({ node }) => {
    const executions = { 90: 0, 150: 0 }
    const made = workflow(node, 'w', {}, (delayMs, flow) => {
      executions[delayMs] += 1
      return flow.step('a', fail, { attemptsMax: 2, backoff: { baseMs: delayMs, jitter: 'none' } })
    })
    for (const delayMs of [90, 150]) await made.run(delayMs)
    expect(executions).toEqual({ 90: 1, 150: 2 })
  })

  test('are not retried after a refusal, an invalid call or a result that cannot be stored', async ({
    node,
  }) => {
    const works = [
      () => refuse('no'),
      () => Promise.reject(refuse('no')),
      () => Promise.reject(new InvalidArgumentError('wrong')),
      () => ({ file: () => {} }),
    ]
    const attempts = []
    const made = workflow(node, 'w', {}, (at, flow) =>
      flow.step('a', ({ attempt }) => attempts.push(attempt) && works[at]()),
    )
    for (const at of works.keys()) expect((await made.run(at)).status).toBe('failed')
    expect(attempts).toEqual([1, 1, 1, 1])
  })

  test('have one id for all attempts and the compensation, and another in each run and pass', async ({
    node,
  }) => {
    const ids = []
    const made = workflow(node, 'w', {}, async (isLast, flow) => {
      const compensate = (_, { id }) => ids.push(id)
      const work = ({ id }) => ids.push(id) && isLast && fail()
      await flow.step('a', work, { attemptsMax: 2, compensate })
      return flow.continueAsNew(true)
    })
    await made.run(false)
    // The step of the first pass is no longer compensated.
    expect(ids.map((id) => ids.indexOf(id))).toEqual([0, 1, 1, 1])
    await made.run(true)
    expect(new Set(ids).size).toBe(3)
  })

  test('time out for each attempt', async ({ node, nowMs }) => {
    const starts = []
    const made = workflow(node, 'w', {}, (_, flow) =>
      flow.step('a', () => starts.push(nowMs()) && hang(), {
        ...quickly,
        timeoutMs: 2_000,
        attemptsMax: 3,
      }),
    )
    expect((await made.run(0)).error).toMatchObject({
      code: 'deadline-exceeded',
      outcome: 'unknown',
    })
    expect(gapsOf(starts).map((ms) => Math.round(ms / 100))).toEqual([20, 20])
  })

  test('appear in find after a second', async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, (_, flow) => flow.step('a', hang))
    await made.begin(0, { id: 'r' })
    await pass(900)
    expect(await made.find('r')).toMatchObject({ status: 'running', steps: [] })
    await pass(300)
    expect((await made.find('r')).steps).toMatchObject([{ name: 'a', status: 'running' }])
  })

  test('that nobody awaits get one attempt, and do not fail the run', async ({ node, pass }) => {
    let attempts = 0
    const made = workflow(node, 'w', {}, (_, flow) => {
      flow.step('a', () => pass(500).then(() => ++attempts && fail()))
      flow.step('outlasts the backoff', () => pass(3_000))
      return 'done'
    })
    expect([(await made.run(0)).result, attempts]).toEqual(['done', 1])
  })
})

describe('concurrent calls:', () => {
  test('an aborted step is not retried, and an aborted child is cancelled', async ({
    node,
    pass,
  }) => {
    let attempts = 0
    const ship = job(node, 'ship')
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const race = new AbortController()
      const { signal } = race
      const losers = [
        flow.step('a', () => ++attempts && fail(), { signal, backoff: { baseMs: 4_000 } }),
        flow.run('b', ship, 0, { signal }),
        flow.sleep('c', dayMs, { signal }),
      ]
      await flow.sleep('first', 1_000)
      race.abort()
      const ends = await Promise.allSettled(losers)
      await flow.sleep('rest', 5_000)
      return ends.map(({ reason }) => reason.code)
    })
    await made.begin(0, { id: 'r' })
    await pass(2_000)
    expect(await ship.stats()).toMatchObject({ cancelled: 1 })
    expect([(await made.wait('r')).result, attempts]).toEqual([Array(3).fill('cancelled'), 1])
  })

  test('Promise.any has the same winner in a replay', async ({ node, pass }) => {
    const winners = []
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const taking = (ms, result) => flow.step(`${ms}`, () => pass(ms).then(() => result))
      winners.push(
        await Promise.any([taking(30, 'slow'), taking(20, 'fast'), taking(10, refuse('no'))]),
      )
      await flow.sleep('nap', 1_000)
    })
    await made.run(0)
    expect(winners).toEqual(['fast', 'fast'])
  })
})
