/** The defaults and guarantees of the guide on workflows that do not depend on the store. */
import { refuse } from 'holdfast'
import { workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { all, dayMs, fail, quickly, range } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const nothing = () => {}
const client = (node, options = {}) => workflow(node, 'w', { ...options, concurrency: 0 }, nothing)

describe('defaults of a workflow:', () => {
  for (const [concurrency, limit] of [
    [undefined, 64],
    [3, 3],
    [0, 0],
  ]) {
    test(`with concurrency ${concurrency}, ${limit} runs execute at once`, async ({
      node,
      pass,
    }) => {
      let started = 0
      const made = workflow(node, 'w', { concurrency }, (_, flow) =>
        flow.step('a', () => ++started && hang()),
      )
      await made.beginAll(range(70).map((input) => ({ input })))
      await pass(900)
      expect(started).toBe(limit)
      expect(await made.stats()).toMatchObject({ waiting: 70 - limit, running: limit })
    })
  }

  test('another process takes a run over 10 s after a crash', async ({ node, deploy, pass }) => {
    const define = (work) => (on) => workflow(on, 'w', {}, (_, flow) => flow.step('a', work))
    await client(node).begin(0, { id: 'r' })
    const { kill } = await deploy(define(hang))
    await pass(100)
    kill()
    await deploy(define(() => 'done'))
    await pass(9_700)
    expect(await client(node).find('r')).toMatchObject({ status: 'running', version: 1 })
    await pass(1_400)
    expect(await client(node).find('r')).toMatchObject({ result: 'done' })
  })

  test('a step has no timeout, and outlasts ttlMs', async ({ node, deploy, pass }) => {
    const work = ({ attempt }) => pass(130_000).then(() => attempt)
    const define = (on) => workflow(on, 'w', {}, (_, flow) => flow.step('a', work))
    await deploy(define)
    expect(await define(node).run(0)).toMatchObject({ result: 1 })
  })
})

describe('signals:', () => {
  test('a wait times out on time, and has no limit by default', async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, async (_, flow) => {
      const fromMs = flow.now()
      await flow.waitForSignal('a', { timeoutMs: 3_000 })
      return [Math.round((flow.now() - fromMs) / 100), await flow.waitForSignal('b')]
    })
    await made.begin(0, { id: 'r' })
    await pass(4_000)
    expect((await made.find('r')).steps[1]).not.toHaveProperty('dueAtMs')
    await made.signal('r', 'b', 1)
    expect((await made.wait('r')).result).toEqual([30, 1])
  })

  test('continueAsNew keeps unread signals, and after the retention the ids of the last 100', async ({
    node,
    pass,
  }) => {
    const made = workflow(node, 'w', { retainMs: 1_000 }, async (round, flow) => {
      if (round === 2) return flow.sleep('nap', dayMs)
      if (round === 1) await flow.sleep('age', 600_000)
      else for (const _ of range(101)) await flow.waitForSignal('n')
      return flow.continueAsNew(round + 1)
    })
    await made.begin(0, { id: 'r', delayMs: 1_000 })
    await Promise.all(range(102).map((n) => made.signal('r', 'n', n, { id: `${n}` })))
    await pass(603_000)
    for (const n of [0, 1, 100, 101]) await made.signal('r', 'n', n, { id: `${n}` })
    expect((await made.find('r')).signals.map(({ payload }) => payload)).toEqual([101, 0])
  })

  test('continueAsNew keeps up to 1,000 ids of earlier signals', async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, async (round, flow) => {
      if (round === 7) return flow.sleep('nap', dayMs)
      for (const _ of range(143)) await flow.waitForSignal('n')
      await flow.sleep('age', 80_000)
      return flow.continueAsNew(round + 1)
    })
    await made.begin(0, { id: 'r', delayMs: 1_000 })
    await Promise.all(range(1_001).map((n) => made.signal('r', 'n', n, { id: `${n}` })))
    await pass(600_000)
    for (const n of [0, 1, 500, 1_000]) await made.signal('r', 'n', n, { id: `${n}` })
    expect((await made.find('r')).signals.map(({ payload }) => payload)).toEqual([0])
  })

  test('a late signalOrBegin does not start a child afresh', async ({ node, pass, events }) => {
    const run = async (input, flow) => {
      await flow.waitForSignal('n', { timeoutMs: 0 })
      return flow.step('save', () => pass(2_000).then(() => input))
    }
    const first = workflow(node, 'w', {}, run)
    const parent = workflow(node, 'parent', {}, (_, flow) => flow.run('a', first, 'first'))
    await parent.begin('first')
    await pass(1_000)
    const [{ id }] = await all(first.list())
    await first.signalOrBegin(id, 'n', 1, 'second')
    expect((await first.wait(id)).result).toBe('first')
    await pass(100)
    expect(events('workflowSignalsUnread')).toMatchObject([{ id, count: 1 }])
  })
})

describe('parking:', () => {
  test('after 30 failures of a compensation, whatever attemptsMax is', async ({ node, pass }) => {
    let attempts = 0
    const made = workflow(node, 'w', {}, async (_, flow) => {
      await flow.step('a', () => 1, {
        ...quickly,
        attemptsMax: 2,
        compensate: () => ++attempts && fail(),
      })
      return refuse('no')
    })
    await made.begin(0, { id: 'r' })
    await pass(2_000)
    expect([attempts, (await made.find('r')).parked?.cause]).toEqual([30, 'compensation'])
  })

  test('after 15 crashes without progress', async ({ node, deploy, pass }) => {
    let executions = 0
    const define = (on) => workflow(on, 'w', { ttlMs: 100 }, () => ++executions && hang())
    await client(node).begin(0, { id: 'r' })
    for (const _ of range(17)) {
      const { kill } = await deploy(define)
      await pass(50)
      kill()
      await pass(200)
    }
    expect([executions, (await client(node).find('r')).parked?.cause]).toEqual([15, 'crashes'])
  })

  test('after 10 s outside a flow call', async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, hang)
    await made.begin(0, { id: 'r' })
    await pass(9_800)
    expect((await made.find('r')).status).toBe('running')
    await pass(500)
    expect((await made.find('r')).parked?.cause).toBe('code')
  })

  test('for its code is checked again after 10 s, then at doubling intervals of up to a day', async (fixture) => {
    const { node, deploy, pass, nowMs, events } = fixture
    const define = (name) => (on) =>
      workflow(on, 'w', {}, (_, flow) =>
        flow.step(name, () => 1).then(() => flow.sleep('nap', 1_000)),
      )
    await client(node).begin(0, { id: 'r' })
    const intervals = []
    for (const name of ['old', ...Array(17).fill('renamed')]) {
      const worker = await deploy(define(name))
      await pass(200)
      await worker.node.stop()
      const inMs = (await client(node).find('r')).dueAtMs - nowMs()
      intervals.push(inMs + 200)
      await pass(inMs)
    }
    const expected = [1_000, 10_000, ...range(16).map((n) => Math.min(dayMs, 10_000 * 2 ** n))]
    expect(intervals.map((ms, at) => Math.round((20 * ms) / expected[at]))).toEqual(
      Array(18).fill(20),
    )
    expect(events('workflowParked')).toHaveLength(1)
  })

  test('a running run can be neither repaired nor discarded', async ({ node, pass }) => {
    const made = workflow(node, 'w', {}, (_, flow) => flow.waitForSignal('go'))
    await made.begin(0, { id: 'r' })
    await pass(500)
    const calls = [
      made.retry('r'),
      made.skip('r'),
      made.resume('r'),
      made.rollBack('r', 'no'),
      made.discard('r'),
    ]
    expect(await Promise.all(calls)).toEqual(Array(5).fill(false))
    await made.signal('r', 'go', 1)
    expect([(await made.wait('r')).result, await made.cancel('r')]).toEqual([1, false])
  })
})

describe('versions:', () => {
  test('a process without the version leaves a run for 5 s at a time', async ({
    node,
    deploy,
    pass,
    nowMs,
  }) => {
    const made = client(node, { version: 2 })
    await made.begin(0, { id: 'r' })
    await deploy((on) => workflow(on, 'w', {}, () => 'version 1'))
    await pass(1_000)
    expect(Math.round(((await made.find('r')).dueAtMs - nowMs()) / 100)).toBe(40)
  })

  test('a run stays on its version through continueAsNew', async ({ node }) => {
    const define = (version) =>
      workflow(node, 'w', { version }, (isNew, flow) =>
        isNew ? version : flow.continueAsNew(true),
      )
    const ends = await Promise.all([2, 1, 3].map(define).map((made) => made.run(false)))
    expect(ends.map(({ result }) => result)).toEqual([2, 1, 3])
  })

  test('the versions of a name must have the same options', async ({ node }) => {
    workflow(node, 'w', {}, () => {})
    for (const option of ['concurrency', 'ttlMs', 'permits', 'retainMs'])
      expect(() => workflow(node, 'w', { version: 2, [option]: 500 }, () => {})).toThrow(option)
  })
})

test('the counters and histograms have their names', async ({ node, deploy, pass }) => {
  const names = new Set()
  const record = (name) => void names.add(name)
  const define = (on) =>
    workflow(on, 'w', {}, async (pivot, flow) => {
      await flow.step('a', () => 1, { compensate() {} })
      await flow.step('b', () => 1, { pivot })
      return refuse('no')
    })
  const { app } = await deploy(define, { observe: [{ count: record, measure: record }] })
  await client(node, { version: 2 }).begin(0)
  await app.run(false)
  await app.signalOrBegin('r', 'n', 1, true)
  await app.signal('r', 'n', 2)
  await pass(500)
  expect([...names].filter((name) => name.startsWith('workflow')).sort()).toEqual([
    'workflowCompensationsRun',
    'workflowMs',
    'workflowSignalsSent',
    'workflowStepMs',
    'workflowStepsRun',
    'workflowsBegun',
    'workflowsEnded',
    'workflowsParked',
    'workflowsPassedOn',
  ])
})
