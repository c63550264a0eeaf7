/** How a step is retried, aborted and identified. */

import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { refuse } from '../../../../../src/core/errors/errors.ts'
import { all, dayMs, fail, quickly } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

describe('a step', () => {
  for (const [backoff, expected] of [
    [{ capMs: 40 }, [30, 30]],
    [{ baseMs: 60_000 }, [45_000]],
    [{ baseMs: 10, jitter: 'none' }, [10, 20]],
    [{ baseMs: 20, jitter: 'full' }, [10, 20]],
  ]) {
    test(`with the backoff ${JSON.stringify(backoff)} waits for ${expected} ms`, async (fixture) => {
      await begun(fixture, (flow) => flow.step('a', fail, { attemptsMax: 3, backoff }))
      const events = fixture.events('workflowStepFailed')
      expect(events.flatMap(({ retryMs }) => retryMs ?? [])).toEqual(expected)
    })
  }

  for (const [name, message, code, retryMs] of [
    ['an abort', 'step "a" was aborted', 'cancelled'],
    ['a cancel', 'the run was cancelled', 'cancelled'],
    ['its timeout', 'step "a" did not finish within 200 ms', 'deadline-exceeded', 45_000],
    ["the run's timeout", 'the run did not end within its timeoutMs', 'deadline-exceeded'],
  ]) {
    test(`learns of ${name} from its signal, however late it reads that`, async (fixture) => {
      let reason: Error
      const work = async (context) => {
        await fixture.pass(600)
        reason = { ...context }.signal.reason
        throw reason
      }
      const run = async (flow) => {
        const race = new AbortController()
        const timeoutMs = name === 'its timeout' ? 200 : undefined
        flow.step('a', work, { signal: race.signal, timeoutMs, backoff: { baseMs: 60_000 } })
        if (name === 'an abort') await flow.sleep('first', 50).then(() => race.abort())
        await flow.sleep('z', dayMs)
      }
      const runs = await begun(fixture, run, name === "the run's timeout" ? { timeoutMs: 200 } : {})
      if (name === 'a cancel') await runs.cancel('r')
      await fixture.pass(500)
      expect(reason).toMatchObject({ message, code })
      expect(fixture.events('workflowStepFailed').map((event) => event.retryMs)).toEqual([retryMs])
    })
  }

  test('that has finished in time keeps its signal unaborted, and emits no more', async (fixture) => {
    const contexts = []
    const runs = await begun(fixture, async (flow) => {
      await flow.step('a', (own) => contexts.push(own), { timeoutMs: 50 })
      await flow.step('b', () => fixture.pass(100).then(() => contexts[0].emit('s', 'late')))
    })
    expect(contexts[0].signal.aborted).toBe(false)
    expect(await all(runs.stream('r', 's'))).toEqual([])
    expect(fixture.events('workflowValueDropped')).toMatchObject([
      {
        what: 'a value of a stream',
        error: 'InvalidArgumentError: this attempt at step "a" is over',
      },
    ])
  })

  test('is not aborted when a concurrent one fails the run', async (fixture) => {
    const undone = []
    const work = ({ signal }) => fixture.pass(400).then(() => signal.aborted)
    const runs = await begun(fixture, (flow) =>
      Promise.all([
        flow.step('slow', work, { compensate: (result) => undone.push(result) }),
        flow.step('fast', () => refuse('no')),
      ]),
    )
    expect(await runs.find('r')).toMatchObject({
      status: 'compensating',
      failure: { message: 'no' },
    })
    expect((await runs.wait('r')).error.outcome).toBe('not-applied')
    expect(undone).toEqual([false])
  })

  test('that is still running makes the refusal of a concurrent one unknown', async (fixture) => {
    const runs = await begun(fixture, (flow) =>
      Promise.all([flow.step('a', () => fixture.pass(50)), flow.step('b', () => refuse('no'))]),
    )
    expect((await runs.wait('r')).error).toMatchObject({ code: 'refused', outcome: 'unknown' })
  })

  test('and a child are not started if the function throws in the same turn', async (fixture) => {
    const child = job(fixture.node, 'j')
    let attempts = 0
    const runs = await begun(fixture, (flow) => {
      flow.step('a', () => ++attempts)
      flow.run('c', child, 0)
      fail()
    })
    expect(await runs.find('r')).toMatchObject({ status: 'failed', steps: [] })
    expect(attempts).toBe(0)
    expect(await all(child.list())).toEqual([])
  })

  test('shows as running, with its start, during a slow second attempt', async (fixture) => {
    const work = ({ attempt }) => (attempt === 1 ? fail() : hang())
    const fromMs = fixture.nowMs()
    const runs = await begun(fixture, (flow) => flow.step('a', work, quickly))
    await fixture.pass(1_000)
    const [{ status, dueAtMs, startedAtMs, errors }] = (await runs.find('r')).steps
    expect(status).toBe('running')
    expect(dueAtMs).toBeUndefined()
    expect(errors[0].startedAtMs).toEqual(startedAtMs)
    expect(startedAtMs - fromMs).toSatisfy((ms) => ms >= 0 && ms < 100)
  })

  test('retries on time while another one is running', async (fixture) => {
    const work = ({ attempt }) => (attempt === 1 ? fail() : attempt)
    const runs = await begun(fixture, (flow) =>
      Promise.all([flow.step('a', work, { backoff: { baseMs: 400 } }), flow.step('b', hang)]),
    )
    await fixture.pass(200)
    expect((await runs.find('r')).steps).toMatchObject([{ status: 'completed', result: 2 }])
  })

  test('has an id of at most 200 characters, which is hashed only above that', async (fixture) => {
    const runs = workflow(fixture.node, 'w', {}, async (length, flow) => {
      const idOf = (name) => flow.step(name, ({ id }) => id)
      const rest = length - (await idOf('x')).length
      return idOf('y'.repeat(rest + 1))
    })
    const idOf = async (length) => (await runs.run(length, { id: `${length}`.repeat(30) })).result
    const [fits, interrupted] = [await idOf(200), await idOf(201)]
    expect(fits.length).toBe(200)
    expect(interrupted.length).toBe(200)
    expect(fits).toMatch(/y@\w+\+\w+$/)
    expect(interrupted).toMatch(/^w\/(201){30}\/y+~[\w-]{32}$/)
  })
})

test('a call whose signal is already aborted rejects with the reason, and starts nothing', async (fixture) => {
  const child = job(fixture.node, 'j')
  const options = { signal: AbortSignal.abort('why') }
  let [ends, attempts] = [[], 0]
  const runs = await begun(fixture, async (flow) => {
    ends = await Promise.allSettled([
      flow.step('a', () => ++attempts, options),
      flow.run('b', child, 0, options),
      flow.begin('c', child, 0, options),
      flow.sleep('d', 1, options),
      flow.waitForRequest('e', options),
    ])
    await flow.sleep('rest', 10)
  })
  expect(ends.map(({ reason }) => [reason.name, reason.message, reason.cause])).toEqual([
    ['HoldfastError', 'step "a" was aborted', 'why'],
    ['HoldfastError', 'child "b" was aborted', 'why'],
    ['HoldfastError', 'begin "c" was aborted', 'why'],
    ['CancelledError', 'sleep "d" was aborted', 'why'],
    ['CancelledError', 'request "e" was aborted', 'why'],
  ])
  expect((await runs.find('r')).status).toBe('completed')
  expect(attempts).toBe(0)
  expect(await all(child.list())).toEqual([])
})

test('an abort leaves a call that has ended as it is', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    const race = new AbortController()
    await flow.waitForSignal('s', { signal: race.signal })
    race.abort()
    return flow.waitForSignal('s', { timeoutMs: -5 })
  })
  await runs.signal('r', 's', 1)
  expect(await runs.wait('r')).toEqual({ status: 'completed', result: undefined })
  const [first, second] = (await runs.find('r')).steps
  expect(first.status).toBe('completed')
  expect(second.dueAtMs).toEqual(second.startedAtMs)
})

test('steps and children of runs that begin together differ in their ids by namespace', async (fixture) => {
  const ids = []
  for (const namespace of ['acme', 'birch']) {
    const define = (node) => {
      const child = workflow(node, 'child', (_, flow) =>
        flow.step('a', ({ id }) => void ids.push(id)),
      )
      return workflow(node, 'bill', async (_, flow) => {
        await flow.step('charge', ({ id }) => void ids.push(id))
        await flow.run('child', child, null)
      })
    }
    await (await fixture.deploy(define, { namespace })).app.run(null, { id: 'month' })
  }
  const withoutTimes = ids.map((id) => id.replace(/@\w+/g, ''))
  expect(new Set(withoutTimes).size).toBe(4)
})
