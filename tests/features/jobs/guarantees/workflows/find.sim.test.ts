/** What `find` shows of a run. */
import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { fail } from '../helpers.ts'
import { hang, test } from '../virtual-time.ts'

const anyMs = expect.any(Number)
const slowRetry = { backoff: { baseMs: 60_000, capMs: 60_000 } }

describe('find', () => {
  function define(node) {
    const child = job(node, 'child')
    return workflow(node, 'w', {}, async (isStuck, flow) => {
      flow.onCancel('tidy', (cleanup) => cleanup.sleep('cool', 60_000))
      await flow.step('done', () => 7, isStuck ? { compensate: fail, ...slowRetry } : {})
      await flow.waitForSignal('read')
      await flow.begin('child', child, null, { detached: true })
      await Promise.all([
        flow.sleep('nap', 60_000),
        flow.step('retrying', fail, slowRetry),
        flow.waitForSignal('never'),
      ])
    })
  }
  const statusesOf = ({ steps }) => Object.fromEntries(steps.map((one) => [one.name, one.status]))

  test('has only the fields that apply to each call', async ({ node, pass, nowMs }) => {
    const runs = define(node)
    await runs.signalOrBegin('r', 'read', 'first', false)
    const sentAtMs = Math.floor(nowMs())
    await runs.signal('r', 'unread', 'second')
    runs.ask('r', 'question').catch(() => {})
    await pass(500)
    const run = await runs.find('r')
    const named = Object.fromEntries(run.steps.map(({ name, ...call }) => [name, call]))
    const open = { number: 1, attempts: 0, startedAtMs: anyMs, errors: [] }
    const ended = { ...open, status: 'completed', endedAtMs: anyMs }
    expect(run.steps).toHaveLength(6)
    expect(named).toStrictEqual({
      done: { ...ended, kind: 'step', attempts: 1, result: 7 },
      read: { ...ended, kind: 'signal', result: 'first' },
      child: {
        ...open,
        kind: 'child',
        status: 'running',
        child: { name: 'child', id: expect.any(String) },
      },
      nap: { ...open, kind: 'sleep', status: 'waiting', dueAtMs: anyMs },
      retrying: {
        ...open,
        kind: 'step',
        status: 'waiting',
        attempts: 1,
        dueAtMs: anyMs,
        errors: [expect.objectContaining({ attempt: 1 })],
      },
      never: { ...open, kind: 'signal', status: 'waiting' },
    })
    expect(run.signals).toEqual([{ name: 'unread', payload: 'second', sentAtMs }])
    expect(['forkOf', 'parked', 'failure'].filter((field) => field in run)).toEqual([])
  })

  for (const isStuck of [true, false]) {
    test(`shows which calls a cancel gives up, during ${isStuck ? 'a compensation' : 'a cleanup'}`, async ({
      node,
      pass,
    }) => {
      const runs = define(node)
      await runs.signalOrBegin('r', 'read', 1, isStuck)
      await pass(500)
      await runs.cancel('r')
      await pass(500)
      const run = await runs.find('r')
      expect(statusesOf(run)).toEqual({
        done: 'completed',
        read: 'completed',
        child: 'running',
        nap: 'cancelled',
        retrying: 'cancelled',
        never: 'cancelled',
        ...(!isStuck && { cool: 'waiting' }),
      })
      expect(run.steps[0].compensation?.status).toBe(isStuck ? 'waiting' : undefined)
      expect(run.status).toBe('compensating')
      expect('failure' in run).toBe(false)
    })
  }

  test('shows a step as running until a worker has seen the cancel', async (fixture) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (_, flow) => flow.step('slow', hang))
    const worker = await fixture.deploy(define(1))
    const runs = define(0)(fixture.node)
    await runs.begin(null, { id: 'r' })
    await fixture.pass(2_000)
    expect(await runs.workers()).toHaveLength(1)
    worker.kill()
    await runs.cancel('r')
    expect(statusesOf(await runs.find('r'))).toEqual({ slow: 'running' })
  })

  test('keeps the due time of an ended timer, and not of an ended step', async ({ node }) => {
    const runs = workflow(node, 'w', {}, async (_, flow) => {
      await flow.sleep('nap', 200)
      await flow.step('flaky', ({ attempt }) => attempt > 1 || fail())
      flow.sleep('left', 60_000)
      await flow.sleep('nap', 200)
    })
    await runs.run(null, { id: 'r' })
    const { steps } = await runs.find('r')
    expect(steps.map((one) => [one.name, one.number, one.status, 'dueAtMs' in one])).toEqual([
      ['nap', 1, 'completed', true],
      ['flaky', 1, 'completed', false],
      ['left', 1, 'cancelled', true],
      ['nap', 2, 'completed', true],
    ])
  })

  test('reads no journal of a run that has none, and knows no invalid id', async ({ node }) => {
    const runs = define(node)
    await runs.begin(null, { id: 'r', delayMs: 60_000 })
    ;(await node.port('jobs')).journal = fail
    expect(await runs.find('r')).toMatchObject({ steps: [], signals: [], continuations: 0 })
    expect(await runs.find(' ')).toBeUndefined()
  })
})
