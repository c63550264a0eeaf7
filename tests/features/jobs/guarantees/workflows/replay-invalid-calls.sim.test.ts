/** Workflow functions that misuse `flow`, or await something else. */
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { CancelledError, refuse } from '../../../../../src/core/errors/errors.ts'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { all, centuryMs, dayMs, nothing } from '../helpers.ts'
import { between } from '../matchers.ts'
import { test } from '../virtual-time.ts'
import { begun } from './helpers.ts'

const about = { workflow: 'w', id: 'r' }

describe('a run is parked for', () => {
  const bug = (got) => ({ cause: 'code', expected: 'no programming error', got })
  const invalid = (text) => bug(expect.stringContaining(`InvalidArgumentError: ${text}`))
  const database = () => sqlite(userDatabase())

  for (const [text, code] of Object.entries({
    'isolation of step "a" is "none"': (flow) =>
      flow.transaction('a', database(), nothing, { isolation: 'none' }),
    'work of step "a" is 7': (flow) => flow.transaction('a', database(), 7),
    'database of step "a" is undefined': (flow) => flow.transaction('a', undefined, nothing),
    'duration of sleep "a" is 3153600000001': (flow) => flow.sleep('a', centuryMs + 1),
    'duration of sleep "a" is NaN': (flow) => flow.sleep('a', Number.NaN),
    'capMs in backoff of step "a" is 9': (flow) =>
      flow.step('a', nothing, { backoff: { baseMs: 10, capMs: 9 } }),
    'payload of step "a" cannot be stored': (flow, other) =>
      flow.signal('a', other, 'id', 's', nothing),
  })) {
    test(text, async (fixture) => {
      const other = workflow(fixture.node, 'other', { concurrency: 0 }, nothing)
      const runs = await begun(fixture, (flow) => code(flow, other))
      expect(await runs.find('r')).toMatchObject({ steps: [], parked: invalid(text) })
    })
  }

  test('a child of another node', async (fixture) => {
    const { app } = await fixture.deploy((on) => job(on, 'j'))
    const runs = await begun(fixture, (flow) => flow.run('c', app, 0))
    expect((await runs.find('r')).parked).toMatchObject(
      invalid('child "c" is defined on another node than its parent'),
    )
  })

  const inHandler =
    'is in an onCancel handler, which cannot wait for signals or requests, or use compensate or pivot'
  for (const [text, handler] of Object.entries({
    'flow.onCancel() was called inside an onCancel handler': (flow) => flow.onCancel('b', nothing),
    'flow.continueAsNew() was called in an onCancel handler': (flow) => flow.continueAsNew(0),
    [`signal "s" ${inHandler}`]: (flow) => flow.waitForSignal('s'),
    [`step "undone" ${inHandler}`]: (flow) => flow.step('undone', nothing, { compensate: nothing }),
    [`step "final" ${inHandler}`]: (flow) => flow.step('final', nothing, { pivot: true }),
  })) {
    test(text, async (fixture) => {
      const runs = await begun(fixture, (flow) => {
        flow.onCancel('a', handler)
        return flow.sleep('z', dayMs)
      })
      await runs.cancel('r')
      await fixture.pass(300)
      expect((await runs.find('r')).parked).toMatchObject(invalid(text))
    })
  }

  for (const method of ['continueAsNew', 'onCancel', 'patched', 'uuid', 'sleep']) {
    const isAsync = method === 'continueAsNew' || method === 'sleep'
    test(`${method} inside a step, which is ${isAsync ? 'abandoned' : 'awaited'}`, async (fixture) => {
      const work = () => Promise.all([flowOfRun[method]('x', nothing), fixture.pass(1_500)])
      let flowOfRun: object
      const runs = await begun(fixture, (flow) => {
        flowOfRun = flow
        return flow.step('a', work, { attemptsMax: 1 })
      })
      await fixture.pass(600)
      expect((await runs.find('r')).status).toBe('running')
      await fixture.pass(900)
      expect(await runs.find('r')).toMatchObject({
        parked: invalid(`flow.${method}() was called inside a step`),
        steps: [{ attempts: 1, errors: isAsync ? [{ error: { code: 'invalid-argument' } }] : [] }],
      })
    })
  }

  test("an endless loop over a child's error", async (fixture) => {
    const child = job(fixture.node, 'j')
    child.consume(() => refuse('no'))
    let caught = 0
    const runs = await begun(fixture, async (flow) => {
      const handle = await flow.begin('c', child, 0)
      for (;;) await handle.result().catch(() => ++caught)
    })
    expect((await runs.find('r')).parked).toMatchObject(
      bug('LimitExceededError: result() of child "c" is called in an endless loop'),
    )
    // A long loop that ends is not mistaken for an endless one.
    expect(caught).toEqual(between(10_000, 1_000_000))
  })

  test('an invalid call before a loop that never awaits', async (fixture) => {
    let [calls, patched, thrown] = [0, undefined, undefined]
    const runs = await begun(fixture, (flow) => {
      flow.sleep('a', 'soon')
      patched = flow.patched('p')
      try {
        for (; calls < 1_000_000; calls++) flow.now()
      } catch (error) {
        thrown = error
      }
    })
    expect((await runs.find('r')).parked).toMatchObject(invalid('duration of sleep "a"'))
    expect(patched).toBe(false)
    expect(thrown?.message).toBe('the run has been halted')
  })

  const foreign = {
    cause: 'code',
    expected: 'a flow call',
    got: 'an await of something else',
    reason: expect.stringContaining('its AbortSignal was aborted from outside'),
  }

  test('an abort from outside the function', async (fixture) => {
    const outside = new AbortController()
    const runs = await begun(fixture, (flow) => flow.sleep('z', 90, { signal: outside.signal }))
    await runs.begin(0, { id: 'late' })
    await fixture.pass(50)
    outside.abort()
    await fixture.pass(20)
    expect((await runs.find('late')).parked).toMatchObject(foreign)
    expect((await runs.find('r')).status).toBe('completed')
  })

  for (const [what, next] of Object.entries({
    'a call': (flow) => flow.step('a', nothing),
    'a return': nothing,
    'a TypeError': () => null.field,
  })) {
    test(`${what} after a timer, while a flow call is pending`, async (fixture) => {
      const runs = await begun(fixture, (flow) => {
        flow.sleep('z', 90)
        return fixture.pass(30).then(() => next(flow))
      })
      expect((await runs.find('r')).parked).toMatchObject(foreign)
      expect(fixture.events('workflowAwaitedOutsideStep')).toEqual([])
      expect(fixture.events('workflowContinuedAfterSuspension')).toEqual([])
    })
  }
})

test('a function that awaits a timer is reported, and keeps the order of its effects', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    await fixture.pass(10)
    flow.emit('s', 1)
    await flow.sleep('z', 200)
    flow.emit('s', 2)
  })
  expect((await all(runs.stream('r', 's'))).map(({ value }) => value)).toEqual([1, 2])
  expect(fixture.events('workflowAwaitedOutsideStep')).toEqual([about, about])
})

test('a function that continues after its suspension is reported, and has no effect', async (fixture) => {
  const runs = await begun(fixture, async (flow) => {
    flow.sleep('z', dayMs)
    await fixture.pass(200)
    flow.progress(1)
    flow.tag({ late: 'yes' })
    await flow.step('a', nothing)
  })
  const { steps, progress, tags } = await runs.find('r')
  expect(steps.length).toBe(1)
  expect(progress).toBeUndefined()
  expect(tags).toBeUndefined()
  expect(fixture.events('workflowContinuedAfterSuspension')).toEqual([about])
  expect(fixture.events('workflowValueDropped')).toMatchObject([
    { ...about, what: 'tags', error: expect.stringContaining('was suspended or had ended') },
  ])
})

describe('a rejection that the function never awaits', () => {
  for (const [ending, end, count] of [
    ['returns', nothing, 1],
    ['continues as new', (flow) => flow.continueAsNew('next'), 1],
    ['is suspended', (flow) => flow.sleep('z', dayMs), 0],
  ]) {
    test(`parks ${count} runs if the function ${ending}`, async ({ node, pass, events }) => {
      // Virtual time has no hook for unhandled rejections, so this test reports them as Node would.
      let listener: object
      node.runtime.guardTurn = (own) => {
        listener = own
        return nothing
      }
      const runs = workflow(node, 'w', {}, (input, flow) => {
        if (input === 'next') return undefined
        listener.onUnhandledRejection('aborted', new CancelledError('aborted'))
        for (const name of ['handled', 'first', 'second'])
          listener.onUnhandledRejection(name, new Error(name))
        listener.onRejectionHandled('handled')
        return end(flow)
      })
      await runs.begin(0, { id: 'r' })
      await pass(300)
      expect(events('workflowParked')).toMatchObject(
        Array(count).fill({ ...about, reason: expect.stringContaining('Error: first') }),
      )
    })
  }
})
