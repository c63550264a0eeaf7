/** How a worker executes waits, signals and continuations. */

import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { outcomeOf, refuse } from '../../../../../src/core/errors/errors.ts'
import { aborted, dayMs, nothing, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

const about = { workflow: 'w', id: 'r' }

describe('while no worker executes a run,', () => {
  /** Sends each signal at its time after the start, and resumes after all timers are due. */
  async function resultAfter(fixture, code, signals) {
    const runs = await begun(fixture, code)
    await runs.pause()
    await Promise.all(
      signals.map(([ms, name]) => fixture.pass(ms - 300).then(() => runs.signal('r', name, ms))),
    )
    await fixture.pass(2_000)
    await runs.resume()
    return (await runs.wait('r')).result
  }

  for (const [sentMs, expected] of [
    [900, [900, undefined]],
    [1_100, [undefined, 1_100]],
  ]) {
    test(`a signal at ${sentMs} ms meets a timeout of 1000 ms`, async (fixture) => {
      const code = async (flow) => [
        await flow.waitForSignal('s', { timeoutMs: 1_000 }),
        await flow.waitForSignal('s', { timeoutMs: 0 }),
      ]
      expect(await resultAfter(fixture, code, [[sentMs, 's']])).toEqual(expected)
    })
  }

  test('timers and signals keep the order of their times', async (fixture) => {
    const code = async (flow) => {
      const order = []
      await Promise.all([
        ...[1_400, 600, 1_000].map((ms) => flow.sleep(`${ms}`, ms).then(() => order.push(ms))),
        ...['b', 'a'].map((name) => flow.waitForSignal(name).then((ms) => order.push(ms))),
      ])
      return order
    }
    const signals = [
      [800, 'a'],
      [1_200, 'b'],
    ]
    expect(await resultAfter(fixture, code, signals)).toEqual([600, 800, 1_000, 1_200, 1_400])
  })
})

test('a signal without a payload is null only for waitForSignal with a timeout', async (fixture) => {
  const runs = await begun(fixture, async (flow) => [
    await flow.waitForSignal('s'),
    await flow.waitForSignal('s', { timeoutMs: dayMs }),
    await flow.waitForAny('n', { signals: ['s'], timeoutMs: dayMs }),
    await flow.waitForAny('n', { timeoutMs: 1.2 }),
    await flow.waitForRequest('s', { timeoutMs: 0 }),
  ])
  for (const _ of range(4)) await runs.signal('r', 's').catch(nothing)
  expect((await runs.wait('r')).result).toStrictEqual([
    undefined,
    null,
    { kind: 'signal', name: 's', payload: undefined },
    { kind: 'timeout' },
    undefined,
  ])
  const { dueAtMs, startedAtMs } = (await runs.find('r')).steps[3]
  expect(dueAtMs - startedAtMs).toBe(2)
})

test('the warning about unread signals counts neither requests nor signals that were read', async (fixture) => {
  const runs = await begun(fixture, (flow) =>
    flow.waitForSignal('read').then(() => flow.sleep('z', 500)),
  )
  const request = runs.ask('r', 'request').catch(({ code }) => code)
  for (const name of ['read', 'first', 'second']) await runs.signal('r', name)
  expect(await request).toBe('not-running')
  expect(fixture.events('workflowSignalsUnread')).toEqual([{ ...about, count: 2, signal: 'first' }])
})

test('a run that signalOrBegin starts afresh gets a new timeout', async (fixture) => {
  const code = async (flow, input) => {
    if (input === 'afresh') return flow.step('long', ({ signal }) => aborted(signal))
    await flow.waitForSignal('s', { timeoutMs: 0 })
    await flow.sleep('z', 1_000)
  }
  const runs = await begun(fixture, code, { timeoutMs: 2_000 })
  await runs.signalOrBegin('r', 's', 1, 'afresh')
  await runs.wait('r')
  const { error, endedAtMs, createdAtMs, continuations } = await runs.find('r')
  expect(error.code).toBe('deadline-exceeded')
  expect(continuations).toBe(1)
  expect(Math.round((endedAtMs - createdAtMs) / 500)).toBe(6)
})

describe('continueAsNew', () => {
  for (const [count, length, ageMs, isKept] of [
    [101, 0, 15_100, true],
    [2, 500_000, 15_100, false],
    [2, 500_000, 14_000, true],
    [2, 499_000, 15_100, true],
  ]) {
    test(`${isKept ? 'keeps' : 'forgets'} the oldest of ${count} replies with ${length} characters after ${ageMs} ms`, async (fixture) => {
      const runs = await begun(fixture, async (flow, pass) => {
        for (;;) {
          const next = await flow.waitForAny('n', { requests: ['q'], signals: ['again'] })
          if (next.kind === 'signal') return flow.continueAsNew(pass + 1)
          next.reply([pass, 'x'.repeat(length)])
        }
      })
      const passOf = async (at) =>
        (await runs.ask('r', 'q', 0, { id: `${at}` }).catch(({ code }) => [code]))[0]
      await passOf(0)
      await Promise.all(range(count - 1).map((at) => passOf(at + 1)))
      await fixture.pass(ageMs)
      await runs.signal('r', 'again')
      await fixture.pass(200)
      const passes = await Promise.all(range(count).map(passOf))
      expect(passes).toEqual([isKept ? 0 : 'no-reply', ...Array(count - 1).fill(0)])
    })
  }
})

test('a run with a stream or a reply is retained for 10 s, also after continueAsNew', async (fixture) => {
  const runs = workflow(fixture.node, 'w', { retainMs: 1_000 }, async (input, flow) => {
    if (input === 'reply') (await flow.waitForRequest('q')).reply()
    if (input !== 'stream') return
    flow.emit('s', 1)
    return flow.continueAsNew('next')
  })
  const ids = ['plain', 'stream', 'reply']
  const retained = async () => Promise.all(ids.map(async (id) => Boolean(await runs.find(id))))
  await runs.beginAll(ids.map((id) => ({ id, input: id })))
  await runs.ask('reply', 'q')
  await fixture.pass(9_500)
  expect(await retained()).toEqual([false, true, true])
  await fixture.pass(1_000)
  expect(await retained()).toEqual([false, false, false])
})

test('a timeout spans continueAsNew', async (fixture) => {
  const code = (flow) => flow.sleep('z', 600).then(() => flow.continueAsNew(0))
  const fromMs = fixture.nowMs()
  const runs = await begun(fixture, code, { timeoutMs: 1_800 })
  await runs.wait('r')
  const { error, continuations, endedAtMs } = await runs.find('r')
  expect(error.code).toBe('deadline-exceeded')
  expect(continuations).toBe(2)
  expect(endedAtMs - fromMs).toSatisfy((ms) => ms >= 1_800 && ms < 1_950)
})

test("a step's refusal is unknown after continueAsNew, whose earlier steps stay", async (fixture) => {
  const runs = await begun(fixture, (flow, pass) =>
    pass === 0 ? flow.continueAsNew(1) : flow.step('a', () => refuse('no')),
  )
  expect((await runs.wait('r')).error).toMatchObject({ code: 'refused', outcome: 'unknown' })
})

const schemaOf = (accepts) => ({
  '~standard': {
    version: 1,
    vendor: 'test',
    validate: (value) => (accepts(value) ? { value } : { issues: [{ message: 'wrong' }] }),
  },
})

test('a next input that the schema rejects parks the run', async (fixture) => {
  const schema = schemaOf((value) => value === 0)
  const runs = await begun(fixture, (flow) => flow.continueAsNew(1), { schema })
  expect((await runs.find('r')).parked).toMatchObject({
    cause: 'code',
    error: { code: 'schema-mismatch' },
    reason: expect.stringMatching(/input of workflow "w".*wrong/),
  })
})

test('flow.signal does not retry an error that proves that nothing was sent', async (fixture) => {
  const signals = { s: schemaOf((value) => value === 'good') }
  const other = workflow(fixture.node, 'other', { concurrency: 0, signals }, nothing)
  await other.begin(0, { id: 'known' })
  const runs = await begun(fixture, async (flow) => {
    const send = (id, payload) =>
      flow.signal('send', other, id, 's', payload).catch((error) => [error.code, outcomeOf(error)])
    return [await send('unknown', 'good'), await send('known', 'bad'), await send('known', 'good')]
  })
  expect((await runs.wait('r')).result).toEqual([
    ['not-running', 'not-applied'],
    ['schema-mismatch', 'invalid'],
    undefined,
  ])
  expect(fixture.events('workflowStepFailed')).toMatchObject(
    Array(2).fill({ attempt: 1, attemptsMax: between(30, Infinity) }),
  )
})
