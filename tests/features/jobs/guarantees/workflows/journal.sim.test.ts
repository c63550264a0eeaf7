/** What a worker writes to the journal, and what it does when other writers or faults interfere. */

import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import {
  OutcomeUnknownError,
  refuse,
  UnavailableError,
} from '../../../../../src/core/errors/errors.ts'
import { aborted, all, dayMs, fail, nothing, onExchange, range } from '../helpers.ts'
import { between } from '../matchers.ts'
import { hang, test } from '../virtual-time.ts'

const about = { workflow: 'w', id: 'r' }
const has = (write, text) => write.entries?.some(({ value }) => value.includes(text))

/** Executes the run `r` in a process of its own, and awaits `before(write, worker)` before each of its writes. */
async function intercepted({ node, deploy, pass }, code, before = nothing) {
  const options = { ttlMs: 1_000 }
  const define = (on) => {
    const child = job(on, 'j')
    return workflow(on, 'w', options, (input, flow) => code(flow, child, input))
  }
  const client = workflow(node, 'w', { ...options, concurrency: 0 }, nothing)
  const worker = await deploy(define)
  const writes = []
  await onExchange(worker.node, async (requests, _, send) => {
    for (const write of requests.flatMap(({ exchange }) => exchange.writes)) {
      if (write.id !== 'r' || write.move?.to === 'renew') continue
      writes.push(write)
      await before(write, { ...worker, client })
    }
    return send()
  })
  const begin = async () => {
    await client.begin(0, { id: 'r' })
    await pass(500)
    return client.find('r')
  }
  return { client, worker, writes, begin, redeploy: () => deploy(define) }
}

describe('values of a stream are written', () => {
  for (const [count, length, batchMin, batchMax] of [
    [2_100, 1, 50, 2_000],
    [6, 400_000, 1, 5],
    [2, 1_000_001, 1, 1],
  ]) {
    test(`in batches of at most ${batchMax}, for ${count} of length ${length}`, async (fixture) => {
      const { begin, writes, client } = await intercepted(fixture, (flow) => {
        for (const _ of range(count)) flow.emit('s', 'x'.repeat(length))
      })
      expect((await begin()).status).toBe('completed')
      const sizes = writes.flatMap(({ output }) => output?.length ?? [])
      expect(Math.max(...sizes)).toEqual(between(batchMin, batchMax))
      expect(await all(client.stream('r', 's'))).toHaveLength(count)
    })
  }

  test('once, although a crash comes between two batches of a turn', async (fixture) => {
    const code = async (flow) => {
      flow.emit('s', -1)
      await flow.step('a', nothing)
      for (const at of range(2_100)) flow.emit('s', at)
    }
    let batches = 0
    const run = await intercepted(fixture, code, ({ output }, { kill }) => {
      if (output?.length > 1 && ++batches === 2) return kill() ?? hang()
    })
    expect((await run.begin()).status).toBe('running')
    await run.redeploy()
    const values = (await all(run.client.stream('r', 's'))).map(({ value }) => value)
    expect(values).toEqual([-1, ...range(2_100)])
  })
})

describe('the entry that says that a run has output is written', () => {
  const twice = (call) => (flow, child) => Promise.all(['a', 'b'].map((n) => call(flow, n, child)))
  for (const [what, code, marks] of [
    ['for neither steps nor sleeps', twice((flow, n) => flow.step(`any:${n}`, nothing)), []],
    ['for streams', twice((flow, n) => flow.emit(n, 1)), [{ hasOutput: true }]],
  ]) {
    test(`${what}, over a replay and a continuation`, async (fixture) => {
      const seen = []
      const { begin, client } = await intercepted(fixture, async (flow, child, input) => {
        if (input === 'next') return
        await code(flow, child)
        await flow.sleep('z', 150)
        await code(flow, child)
        await flow.waitForSignal('go')
        return flow.continueAsNew('next')
      })
      for (const advance of [begin, () => client.signal('r', 'go').then(() => client.wait('r'))]) {
        await advance()
        const [{ entries }] = await client.export()
        seen.push(entries.map(({ value }) => value).filter(({ type }) => type === 'extended'))
      }
      const expected = marks.map((mark) => ({ type: 'extended', ...mark }))
      expect(seen).toEqual([expected, expected.slice(-1)])
    })
  }
})

test('a store without output drops tags and streams with a warning', async (fixture) => {
  const { begin, worker } = await intercepted(fixture, (flow) => {
    flow.emit('s', 1)
    flow.tag({ a: 'b' })
  })
  Object.assign(await worker.node.port('jobs'), { output: undefined })
  expect((await begin()).status).toBe('completed')
  const error = 'CapabilityMissingError: the driver of jobs keeps neither streams nor tags'
  expect(fixture.events('workflowValueDropped')).toMatchObject([
    { what: 'a value of a stream', error },
    { what: 'tags', error },
  ])
})

describe('a signal before each conditional write', () => {
  const signalling = ({ seen }, { client }) =>
    seen === undefined ? undefined : client.signal('r', 'noise').catch(nothing)

  test('delays the end only a few times, and is then refused', async (fixture) => {
    const { begin } = await intercepted(fixture, () => 7, signalling)
    const run = await begin()
    expect(run).toMatchObject({ status: 'completed', result: 7 })
    expect(run.signals.length).toEqual(between(1, 10))
  })

  test('does not keep the only slot from another run, and is read soon', async ({
    node,
    deploy,
    pass,
  }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (waits, flow) => waits && flow.waitForSignal('go'))
    const client = define(0)(node)
    const worker = await deploy(define(1))
    let conflicts = 0
    await onExchange(worker.node, async (requests, _, send) => {
      const writes = requests.flatMap(({ exchange }) => exchange.writes)
      const suspension = writes.find(({ move }) => move?.to === 'release')
      // The awaited signal comes just before the one write that cannot notice it.
      if (suspension?.seen !== undefined) await client.signal('r', 'noise', ++conflicts)
      else if (suspension) await client.signal('r', 'go', 'read')
      return send()
    })
    await client.begin(true, { id: 'r' })
    await client.begin(false, { id: 'other' })
    await pass(1_000)
    expect(conflicts).toEqual(between(1, 10))
    const [run, other] = [await client.find('r'), await client.find('other')]
    expect(run).toMatchObject({ status: 'completed', result: 'read' })
    expect(other.endedAtMs).toBeLessThan(run.endedAtMs)
  })
})

describe('another process writes just before the worker:', () => {
  /** Acts before the first write that has this text. */
  function once(text, act) {
    let isDone = false
    return (write, worker) => {
      if (isDone || !has(write, text)) return undefined
      isDone = true
      return act(worker)
    }
  }

  for (const ending of ['is aborted', 'continues as new', 'returns']) {
    test(`a signal stays unread if its wait loses a race and ${ending}`, async (fixture) => {
      const code = async (flow, child, input) => {
        if (input === 'next') return flow.waitForSignal('s')
        const race = new AbortController()
        const wait = flow.waitForSignal('s', { signal: race.signal })
        await Promise.race([wait, flow.run('c', child, 0).catch(nothing)])
        if (ending === 'returns') return 'none'
        if (ending === 'continues as new') return flow.continueAsNew('next')
        race.abort()
        return flow.waitForSignal('s')
      }
      const child = job(fixture.node, 'j')
      const cancelling = once('"signal":', () => child.cancelAll())
      const { begin, client } = await intercepted(fixture, code, cancelling)
      await begin()
      await client.pause()
      for (const payload of [1, 2]) await client.signal('r', 's', payload)
      await client.resume()
      expect((await client.wait('r')).result).toBe(ending === 'returns' ? 'none' : 1)
      expect(fixture.events('workflowSignalsUnread')).toMatchObject([
        { count: ending === 'returns' ? 2 : 1 },
      ])
    })
  }

  test('a cancel keeps the pivot from starting', async (fixture) => {
    const calls = []
    const code = async (flow) => {
      await flow.step('a', nothing, { compensate: () => calls.push('undo') })
      await flow.step('p', () => calls.push('pivot'), { pivot: true })
    }
    const cancelling = once('"pivot"', ({ client }) => client.cancel('r'))
    const { status, steps } = await (await intercepted(fixture, code, cancelling)).begin()
    expect(status).toBe('cancelled')
    expect(steps.length).toBe(1)
    expect(calls).toEqual(['undo'])
  })

  test('a cancel wins over a failure', async (fixture) => {
    const cancelling = once('"failing"', ({ client }) => client.cancel('r'))
    const { begin } = await intercepted(fixture, fail, cancelling)
    expect((await begin()).status).toBe('cancelled')
  })

  test('a cancel keeps the run from being parked', async (fixture) => {
    const cancelling = once('"parked"', ({ client }) => client.cancel('r'))
    const { begin } = await intercepted(fixture, () => null.field, cancelling)
    expect((await begin()).status).toBe('cancelled')
    expect(fixture.events('workflowParked')).toEqual([])
  })

  test('a skip during the check of a parked run takes effect at once', async (fixture) => {
    let [isChanged, isSkipping] = [false, false]
    const code = async (flow) => {
      if (!isChanged) await flow.step('removed', nothing)
      await flow.waitForSignal('go')
      return flow.step('a', ({ emit }) => emit('s', 1) ?? 'done')
    }
    const { begin, client } = await intercepted(fixture, code, (write, { client }) => {
      if (!isSkipping || write.status !== 'parked') return undefined
      isSkipping = false
      return client.skip('r')
    })
    await begin()
    isChanged = true
    await client.signal('r', 'go')
    await fixture.pass(300)
    isSkipping = true
    await client.signal('r', 'wake')
    await fixture.pass(300)
    expect(await client.find('r')).toMatchObject({ status: 'completed', result: 'done' })
    expect(await all(client.stream('r', 's'))).toHaveLength(1)
  })
})

describe('a child is begun once', () => {
  for (const [fault, isAdded, isKilled] of [
    ['its store call fails', false, false],
    ['the response is lost', true, false],
    ['the worker dies before it is added', false, true],
    ['the worker dies after it is added', true, true],
  ]) {
    for (const delayMs of isAdded ? [0, 3_000] : [0]) {
      test(`if ${fault}, and it is due after ${delayMs} ms`, async (fixture) => {
        let calls = 0
        job(fixture.node, 'j', { retainMs: 0 }).consume(() => ++calls)
        const run = await intercepted(fixture, async (flow, child) => {
          const handle = await flow.begin('c', child, 0, { delayMs })
          return handle.result()
        })
        const { batch } = await run.worker.node.port('jobs')
        const { add } = batch
        batch.add = async (...parameters) => {
          batch.add = add
          if (isAdded) await add.apply(batch, parameters)
          if (isKilled) return run.worker.kill() ?? hang()
          await fixture.pass(200)
          throw isAdded ? new OutcomeUnknownError('lost') : new UnavailableError('down')
        }
        await run.begin()
        if (isKilled) await run.redeploy()
        expect(await run.client.wait('r')).toEqual({ status: 'completed', result: 1 })
        await fixture.pass(500)
        expect(calls).toBe(1)
        expect(fixture.events('workflowStepInterrupted')).toEqual([])
      })
    }
  }
})

test('a crash interrupts only the steps that were running', async (fixture) => {
  const { begin, worker, redeploy, client } = await intercepted(fixture, (flow) =>
    Promise.all([
      flow.step('done', nothing),
      flow.step('backs off', fail, { backoff: { baseMs: 60_000 } }),
      flow.step('running', ({ attempt }) => (attempt === 1 ? hang() : attempt)),
      flow.sleep('z', dayMs),
    ]),
  )
  await begin()
  worker.kill()
  await redeploy()
  await fixture.pass(3_000)
  expect(fixture.events('workflowStepInterrupted')).toEqual([{ ...about, step: 'running' }])
  const { result, errors } = (await client.find('r')).steps.find(({ name }) => name === 'running')
  const error = {
    name: 'OutcomeUnknownError',
    code: 'worker-lost',
    message: 'the process crashed, stopped or lost the run during this attempt',
    outcome: 'unknown',
  }
  expect(result).toBe(2)
  expect(errors).toStrictEqual([{ attempt: 1, error, endedAtMs: expect.any(Number) }])
})

describe('a shutdown', () => {
  test('leaves the next compensation to another process', async (fixture) => {
    const undone = []
    const { begin, worker, redeploy, client } = await intercepted(fixture, async (flow) => {
      for (const name of ['a', 'b']) {
        const compensate = (_, { attempt }) => undone.push(name + attempt) && fixture.pass(800)
        await flow.step(name, nothing, { compensate })
      }
      return refuse('no')
    })
    await begin()
    await worker.node.stop()
    expect(undone).toEqual(['b1'])
    expect((await client.find('r')).status).toBe('compensating')
    await redeploy()
    expect((await client.wait('r')).status).toBe('failed')
    expect(undone).toEqual(['b1', 'a1'])
  })

  test('aborts a step that outlasts it, and reports no failed attempt', async (fixture) => {
    let isAborted = false
    const work = async ({ signal }) => {
      await aborted(signal)
      isAborted = true
      fail()
    }
    const { begin, worker } = await intercepted(fixture, (flow) => flow.step('a', work))
    await begin()
    await worker.node.stop({ drainMs: 100 })
    expect(isAborted).toBe(true)
    expect(fixture.events('workflowStepFailed')).toEqual([])
  })
})

test('an entry of a later release makes the worker give the run up, and its step is interrupted', async (fixture) => {
  const reasons = []
  const work = ({ attempt, signal }) =>
    attempt > 1 ? attempt : aborted(signal).then(() => reasons.push(signal.reason))
  const { begin, worker, client } = await intercepted(fixture, (flow) => flow.step('a', work))
  await begin()
  const store = await worker.node.port('jobs')
  const { journal } = store
  store.journal = async (...parameters) =>
    (await journal.apply(store, parameters)).map((entry) => ({
      ...entry,
      value: entry.value.replace('"type":"signal"', '"type":"novel"'),
    }))
  await client.signal('r', 's')
  await fixture.pass(1_000)
  expect(reasons[0]).toMatchObject({
    message: 'this process has given up the run',
    cause: { message: 'its journal cannot be read' },
  })
  await fixture.pass(6_000)
  const text = 'run "r" has a journal entry of the unknown type "novel"; upgrade this process'
  expect(fixture.events('workflowUnreadable')).toMatchObject([
    { ...about, error: expect.stringContaining(text) },
  ])
  store.journal = journal
  expect((await client.wait('r')).result).toBe(2)
  expect(fixture.events('workflowStepInterrupted')).toEqual([{ ...about, step: 'a' }])
})
