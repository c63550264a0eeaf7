/** Compensations and `onCancel` handlers run to their end, or park the run. */

import { job } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError, refuse } from '../../../../../src/core/errors/errors.ts'
import { all, dayMs, fail, nothing, quickly } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

describe('a compensation', () => {
  for (const ending of ['succeeds', 'is skipped', 'refuses']) {
    test(`is tried every five minutes while its run is parked, until it ${ending}`, async (fixture) => {
      let [calls, work] = [0, fail]
      const compensate = () => work(calls++)
      const runs = await begun(fixture, (flow) =>
        flow.step('a', nothing, { ...quickly, compensate }).then(fail),
      )
      await fixture.pass(640_000)
      expect([(await runs.find('r')).status, calls]).toEqual(['parked', 32])
      work = ending === 'refuses' ? () => refuse('no') : nothing
      if (ending === 'is skipped') expect(await runs.skip('r')).toBe(true)
      await fixture.pass(640_000)
      expect((await runs.find('r')).status).toBe(ending === 'refuses' ? 'parked' : 'failed')
      expect(calls).toBe(ending === 'is skipped' ? 32 : 33)
    })
  }

  test('is named in its timeout, and emits under its own attempt', async (fixture) => {
    const compensate = (_, { attempt, emit }) => emit('s', 0) ?? (attempt === 1 && hang())
    const runs = await begun(fixture, (flow) =>
      flow.step('a', nothing, { ...quickly, timeoutMs: 20, compensate }).then(fail),
    )
    expect(fixture.events('workflowCompensationFailed')).toMatchObject([
      { retryMs: 1, error: expect.stringContaining('the compensation of step "a" did not finish') },
    ])
    expect(await all(runs.stream('r', 's'))).toMatchObject(
      [1, 2].map((attempt) => ({ step: 'a', number: 1, attempt })),
    )
  })

  test('that makes an invalid call is not retried, and retry resumes as compensating', async (fixture) => {
    const compensate = (_, { attempt }) =>
      attempt === 1 ? Promise.reject(new InvalidArgumentError('wrong')) : hang()
    const runs = await begun(fixture, (flow) => flow.step('a', nothing, { compensate }).then(fail))
    expect((await runs.find('r')).parked).toMatchObject({ error: { message: 'wrong' } })
    await runs.retry('r')
    await fixture.pass(1_300)
    expect(await runs.find('r')).toMatchObject({
      status: 'compensating',
      steps: [{ compensation: { status: 'running', attempts: 1 } }],
    })
  })

  test("and an onCancel handler outlast the run's timeout", async (fixture) => {
    const aborts = []
    const slow = ({ signal }) => fixture.pass(600).then(() => void aborts.push(signal.aborted))
    const code = async (flow) => {
      flow.onCancel('h', (cleanup) => cleanup.step('b', slow))
      await flow.step('a', nothing, { compensate: (_, context) => slow(context) })
      await flow.sleep('z', dayMs)
    }
    const runs = await begun(fixture, code, { timeoutMs: 600 })
    await runs.cancel('r')
    expect(await runs.wait('r')).toEqual({ status: 'cancelled' })
    expect(aborts).toEqual([false, false])
  })
})

test('an onCancel handler gets the end of each child, and waits for a detached one', async (fixture) => {
  const child = job(fixture.node, 'j')
  child.consume((input) => (input === 'no' ? refuse('no') : input))
  let ends = []
  const runs = await begun(fixture, async (flow) => {
    const handles = [
      await flow.begin('done', child, 'early', { detached: true }),
      await flow.begin('refused', child, 'no'),
      await flow.begin('open', child, 0, { delayMs: dayMs }),
      await flow.begin('detached', child, 'late', { detached: true, delayMs: 2_000 }),
    ]
    flow.onCancel('h', async (cleanup) => {
      handles.push(handles[3], await cleanup.begin('own', child, 'own'))
      const resultOf = (handle) => handle.result().catch((e) => [e.code, e.outcome, e.message])
      ends = await Promise.all(handles.map(resultOf))
    })
    await flow.sleep('z', dayMs)
  })
  await runs.cancel('r')
  expect(await runs.wait('r')).toEqual({ status: 'cancelled' })
  expect(ends).toEqual([
    'early',
    ['refused', 'not-applied', 'no'],
    ['cancelled', 'unknown', 'child "open" was cancelled'],
    'late',
    'late',
    'own',
  ])
})

for (const [what, handler] of Object.entries({ refuses: () => refuse('no'), throws: fail })) {
  test(`an onCancel handler that ${what} keeps earlier ones from running`, async (fixture) => {
    let calls = 0
    const runs = await begun(fixture, (flow) => {
      flow.onCancel('earlier', () => ++calls)
      flow.onCancel('later', handler)
      return flow.sleep('z', dayMs)
    })
    await runs.cancel('r')
    await fixture.pass(300)
    expect((await runs.find('r')).parked.cause).toBe('compensation')
    expect(calls).toBe(0)
  })
}
