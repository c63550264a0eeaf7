/** How a replay treats code that differs from the history, and the commands of an operator. */

import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { refuse } from '../../../../../src/core/errors/errors.ts'
import { all, dayMs, fail, nothing } from '../helpers.ts'
import { test } from '../virtual-time.ts'

/** Runs `code` until it waits. A short run is never cached, so `change` acts like a deploy. */
async function start({ node, pass }, code) {
  const [ran, undone] = [[], []]
  const children = { j: job(node, 'j'), k: job(node, 'k') }
  const runs = workflow(node, 'w', {}, (_, flow) => {
    const step = (name, work = () => name, options = { compensate: () => undone.push(name) }) =>
      flow.step(name, (context) => ran.push(name) && work(context), options)
    return code({ flow, step, go: () => flow.waitForSignal('go'), ...children })
  })
  const viewAfter = async (command) => {
    await command
    await pass(300)
    return runs.find('r')
  }
  const change = (next, command = () => runs.signal('r', 'wake')) => {
    code = next
    return viewAfter(command())
  }
  await viewAfter(runs.begin(0, { id: 'r' }))
  return { runs, ran, undone, viewAfter, change, ...children }
}

const differs = (expected, got) =>
  `the workflow function differs from the history: expected ${expected}, but got ${got}; roll the deploy back, guard the change with flow.patched(), or move it to a new version`
const unreached = '. skip() goes on without the stored calls that it does not reach'
const theEnd = 'the end of the function'
const twoSteps = async ({ step, go }) => [await step('a'), await step('b'), await go()]

describe('the difference is named:', () => {
  for (const [expected, got, before, after, suffix = unreached] of [
    ['wait for request "q"', theEnd, ({ flow }) => flow.waitForRequest('q'), nothing],
    ['waitForAny "n"', theEnd, ({ flow }) => flow.waitForAny('n', { signals: ['s'] }), nothing],
    ['sleep "a:b"', theEnd, ({ flow }) => flow.sleep('a:b', dayMs), nothing],
    ['child "c"', theEnd, ({ flow, j }) => flow.run('c', j, 0), ({ go }) => void go()],
    [
      'begin of child "c"',
      'child "c"',
      ({ flow, j, go }) => flow.begin('c', j, 0).then(go),
      ({ flow, j }) => flow.run('c', j, 0),
    ],
    [
      'step "a" #2',
      'wait for signal "go"',
      async ({ step, go }) => [await step('a'), await step('a'), await go()],
      ({ step, go }) => step('a').then(go),
    ],
    [
      'wait for signal "old"',
      'step "new"',
      ({ flow, go }) => Promise.all([go(), flow.waitForSignal('old')]),
      ({ step, go }) => Promise.all([go(), step('new')]),
    ],
    ...[['now'], ['random', 'x'], ['uuid']].map(([method, name]) => [
      `flow.${method}(${name ? '"x"' : ''}) #2`,
      'wait for signal "go"',
      ({ flow, go }) => go(flow[method](name), flow[method](name)),
      ({ flow, go }) => go(flow[method](name)),
    ]),
    [
      'no further call of that name at this point',
      'flow.now() #2',
      ({ flow, step, go }) => step('a').then(() => go(flow.now())),
      ({ flow, step, go }) => flow.now() && step('a').then(() => go(flow.now())),
      ', or give the new call a name',
    ],
    [
      'no further call of that name at this point',
      'flow.uuid() #2',
      ({ flow, go }) => go(flow.uuid()),
      ({ flow, go }) => go(flow.uuid(), flow.uuid()),
      ', or give the new call a name',
    ],
    [
      'step "b" before step "a"',
      'step "b" after it',
      ({ step, go }) => Promise.all([step('a'), step('b')]).then(go),
      twoSteps,
      '',
    ],
    [
      'child "c" of "j"',
      'child "c" of "k"',
      ({ flow, j }) => flow.run('c', j, 0),
      ({ flow, k }) => flow.run('c', k, 0),
      '',
    ],
  ]) {
    test(`${expected}, but ${got}`, async (fixture) => {
      const { change, undone } = await start(fixture, before)
      const reason = differs(expected, got) + suffix
      const { parked } = await change(after)
      expect(parked).toMatchObject({ cause: 'code', expected, got, reason })
      expect(parked.error).toBeUndefined()
      expect(undone).toEqual([])
      expect((await change(before)).status).toBe('running')
      expect(fixture.events('workflowUnparked')).toEqual([{ workflow: 'w', id: 'r' }])
    })
  }

  test('a step, but an error', async (fixture) => {
    const { change, undone } = await start(fixture, twoSteps)
    expect((await change(({ step }) => step('a').then(fail))).parked).toMatchObject({
      step: 'b',
      expected: 'step "b"',
      got: 'Error: down',
      error: { name: 'Error', message: 'down' },
    })
    expect(undone).toEqual([])
  })
})

test('changed code publishes nothing while it differs, and a reason is reported once', async (fixture) => {
  const { runs, change } = await start(fixture, twoSteps)
  const changed = ({ flow, step }) => {
    flow.tag({ from: 'changed code' })
    return step('new')
  }
  const { parked } = await change(changed)
  const again = await change(changed)
  expect(again.tags).toBeUndefined()
  expect(again.parked).toEqual(parked)
  await change(nothing)
  expect(fixture.events('workflowParked').map(({ step, reason }) => [step, reason])).toEqual([
    ['a', differs('step "a"', 'step "new"') + unreached],
    ['a', differs('step "a"', theEnd) + unreached],
  ])
  expect(await runs.skip('r', 'b')).toBe(false)
})

describe('skip', () => {
  test('accepts a message that waitForAny no longer names', async (fixture) => {
    const waiting =
      (name) =>
      async ({ flow, go }) => [await flow.waitForAny('n', { signals: [name] }), await go()]
    const { runs, viewAfter, change } = await start(fixture, waiting('old'))
    await viewAfter(runs.signal('r', 'old', 1))
    expect((await change(waiting('new'), () => runs.signal('r', 'go', 2))).parked).toMatchObject({
      expected: 'waitForAny "n" that accepts the signal "old"',
      got: 'one that does not',
    })
    expect((await viewAfter(runs.skip('r'))).result).toEqual([
      { kind: 'signal', name: 'old', payload: 1 },
      2,
    ])
  })

  test('accepts the result of a child of another name', async (fixture) => {
    const { runs, viewAfter, change, j, k } = await start(fixture, ({ flow, j }) =>
      flow.run('c', j, 0),
    )
    await change(({ flow, k }) => flow.run('c', k, 0))
    await viewAfter(runs.skip('r'))
    j.consume(() => 'of j')
    expect((await runs.wait('r')).result).toBe('of j')
    expect(await all(k.list())).toEqual([])
  })

  test('does not decide whether a late call is a stored one', async (fixture) => {
    const { runs, viewAfter, change, ran } = await start(fixture, ({ step, go }) =>
      Promise.all([step('a'), step('b')]).then(go),
    )
    const { reason } = (await change(twoSteps)).parked
    expect((await viewAfter(runs.skip('r'))).parked.reason).toBe(
      `${reason}. If this is a new call, give it another name`,
    )
    expect(await runs.skip('r')).toBe(false)
    expect(ran).toEqual(['a', 'b'])
  })

  test('that is refused leaves the steps to be compensated', async (fixture) => {
    const { runs, viewAfter, change, ran, undone } = await start(fixture, twoSteps)
    const changed = (calls) => calls.step('new').then(() => twoSteps(calls))
    await change(changed)
    const { parked } = await viewAfter(runs.skip('r'))
    expect(parked.reason).toContain('skip() was refused')
    expect((await change(changed)).parked).toEqual(parked)
    expect((await viewAfter(runs.cancel('r'))).status).toBe('parked')
    expect((await change(twoSteps, () => runs.retry('r'))).status).toBe('cancelled')
    expect(ran.join()).toBe('a,b')
    expect(undone.join()).toBe('b,a')
  })

  test('goes on without a recorded value', async (fixture) => {
    const { runs, viewAfter, change } = await start(fixture, ({ flow, go }) =>
      go(flow.now(), flow.now()),
    )
    await change(({ flow, go }) => go(flow.now()))
    expect((await viewAfter(runs.skip('r'))).status).toBe('running')
  })

  test('lets a cancelled run end without a removed step, which is not compensated', async (fixture) => {
    const { runs, viewAfter, change, undone } = await start(fixture, twoSteps)
    const withoutA = ({ step, go }) => step('b').then(go)
    expect((await change(nothing, () => runs.cancel('r'))).status).toBe('parked')
    await change(withoutA, () => runs.retry('r'))
    expect((await viewAfter(runs.skip('r'))).status).toBe('cancelled')
    expect(undone).toEqual(['b'])
  })
})

describe('a cancel after a change of the code', () => {
  const plain = ({ step, go }) => step('a', nothing, {}).then(go)
  for (const [removed, status, before, after = nothing] of [
    ['a step without a compensation', 'cancelled', plain],
    ['a step that refused', 'cancelled', ({ step, go }) => step('a', () => refuse('no')).catch(go)],
    ['a value and a step', 'cancelled', (calls) => calls.flow.now() && plain(calls)],
    ['an open child', 'parked', ({ flow, j }) => flow.run('c', j, 0)],
    [
      'a handler and a step',
      'parked',
      (calls) => calls.flow.onCancel('h', nothing) ?? plain(calls),
    ],
    [
      'a step after one that has a compensation',
      'parked',
      (calls) => calls.step('undone').then(() => plain(calls)),
      ({ step }) => step('undone'),
    ],
  ]) {
    test(`that removes ${removed} leaves the run ${status}`, async (fixture) => {
      const { runs, change, undone } = await start(fixture, before)
      expect((await change(after, () => runs.cancel('r'))).status).toEqual(status)
      expect(undone).toEqual([])
    })
  }
})

test('a removed sleep does not give its end to a later sleep of that name', async (fixture) => {
  const rest = async ({ flow, step, go }) => [await step('a'), await go(), await flow.sleep('z', 5)]
  const { runs, change } = await start(fixture, (calls) =>
    calls.flow.sleep('z', 1).then(() => rest(calls)),
  )
  const { status, steps } = await change(rest, () => runs.signal('r', 'go'))
  expect(status).toBe('completed')
  expect(steps.at(-1)).toMatchObject({ kind: 'sleep', number: 2 })
})

test('a patch or handler that has moved keeps its record', async (fixture) => {
  const results = []
  const mark = (flow) => results.push(flow.patched('p'), flow.onCancel('h', nothing))
  const { runs, change } = await start(fixture, ({ flow, step, go }) =>
    step('a', undefined, mark(flow) && {}).then(go),
  )
  const { status } = await change(({ flow, step, go }) => step('a').then(() => go(mark(flow))))
  expect(status).toBe('running')
  expect(results).toEqual([true, undefined, true, undefined])
  const [{ entries }] = await runs.export()
  expect(entries.filter(({ value }) => value.type === 'value')).toHaveLength(2)
})

test('patched is false up to the open wait, true after it, and the same when repeated', async (fixture) => {
  const { runs, change } = await start(fixture, ({ step, go }) => step('a').then(go))
  const patched = async ({ flow, step, go }) => [
    flow.patched('first'),
    await step('a').then(() => flow.patched('middle')),
    await go().then(() => flow.patched('last')),
    flow.patched('first'),
  ]
  const { result } = await change(patched, () => runs.signal('r', 'go'))
  expect(result).toEqual([false, false, true, false])
})

test('patched is true in the turn that had a bug, and false before it', async (fixture) => {
  const { change } = await start(fixture, ({ step }) => step('a').then(() => null.field))
  const { result } = await change(async ({ flow, step }) => [
    flow.patched('before'),
    await step('a').then(() => flow.patched('fix')),
  ])
  expect(result).toEqual([false, true])
})

test('the arguments of a signal that was sent, or of a child that has ended, may change', async (fixture) => {
  const calls = (flow, j, receiver, value) =>
    Promise.all([flow.signal('s', receiver, 'r', 'own', value), flow.run('c', j, value)])
  const receiver = workflow(fixture.node, 'other', { concurrency: 0 }, nothing)
  await receiver.begin(0, { id: 'r' })
  const run = await start(fixture, ({ flow, j, go }) => calls(flow, j, receiver, 1).then(go))
  await run.viewAfter(run.j.consume(() => 2))
  const { result } = await run.change(
    async ({ flow, j, go }) => [await calls(flow, j, undefined, nothing), await go()],
    () => run.runs.signal('r', 'go', 3),
  )
  expect(result).toEqual([[undefined, 2], 3])
})

describe('after the pivot,', () => {
  const pivot = (step) => step('pivot', nothing, { pivot: true })
  const once = ({ attempt }) => (attempt === 1 ? refuse('no') : attempt)

  for (const [command, shipped] of [
    ['retry', 2],
    ['skip', undefined],
  ]) {
    test(`${command} keeps the results of finally, in their order, and drops the calls of catch`, async (fixture) => {
      const order = []
      const { runs, viewAfter, ran } = await start(fixture, async ({ step }) => {
        await pivot(step)
        try {
          return [await step('ship', once, {}), await step('notify')]
        } catch (error) {
          await step('alert')
          throw error
        } finally {
          const taking = (ms) => step(`${ms}`, () => fixture.pass(ms))
          await Promise.all([20, 10, 30].map((ms) => taking(ms).then(() => order.push(ms))))
        }
      })
      expect((await runs.find('r')).parked).toMatchObject({ cause: 'failed', step: 'ship' })
      expect((await viewAfter(runs[command]('r'))).result).toEqual([shipped, 'notify'])
      expect(order.join(), 'the first execution, and each replay').toMatch(/^10,20,30(,10,20,30)+$/)
      expect(ran.slice(6)).toEqual(shipped ? ['ship', 'notify'] : ['notify'])
    })
  }

  test('retry reopens each failed call of a Promise.all, and keeps their errors', async (fixture) => {
    const { runs, viewAfter } = await start(fixture, async ({ step }) => {
      await pivot(step)
      const late = (context) => fixture.pass(20).then(() => once(context))
      return Promise.all([step('late', late), step('early', once), step('fine')])
    })
    expect((await runs.find('r')).parked.step).toBe('early')
    const { result, steps } = await viewAfter(runs.retry('r'))
    const retried = { attempts: 2, errors: [{ attempt: 1, error: { message: 'no' } }] }
    expect(result).toEqual([2, 2, 'fine'])
    expect(steps.slice(1)).toMatchObject([retried, retried, { attempts: 1, errors: [] }])
    expect(steps[1].error).toBeUndefined()
  })

  test('retry gives a step all its attempts again', async (fixture) => {
    const options = { attemptsMax: 3, backoff: { capMs: 2 } }
    const { runs, viewAfter } = await start(fixture, ({ step }) =>
      pivot(step).then(() => step('a', fail, options)),
    )
    expect((await viewAfter(runs.retry('r'))).steps[1]).toMatchObject({ attempts: 6 })
  })

  for (const [what, code, parkedAt] of [
    ["wraps a step's error", ({ step }) => step('a', once).catch(fail), 'a'],
    [
      'fails after it has handled an error',
      ({ step }) =>
        step('a', once)
          .catch(() => step('b'))
          .then(fail),
      undefined,
    ],
  ]) {
    test(`a function that ${what} is parked at ${parkedAt ?? 'no step'}`, async (fixture) => {
      const { runs } = await start(fixture, (calls) => pivot(calls.step).then(() => code(calls)))
      const { cause, step, error } = (await runs.find('r')).parked
      expect(cause).toBe('failed')
      expect(step).toEqual(parkedAt)
      expect(error.message).toBe('down')
    })
  }
})
