import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { isRefusal, refuse } from '../../../../src/core/errors/errors.ts'
import { workflow } from '../../../../src/features/jobs/workflow/workflow.ts'
import { withWorkflows } from '../../../scenarios/workflow/fixture.sim.ts'

/** Long enough for a suspension. Virtual time costs a poll for each second. */
const longMs = 10_000

describe('steps', () => {
  it(
    'run once each over several replays, and keep rich values',
    withWorkflows(async ({ node }) => {
      const ran = []
      const seen = []
      const made = workflow(node, 'w', {}, async (input, flow) => {
        const first = await flow.step('a', ({ id }) => ran.push(id) && new Map([[1n, input.at]]))
        seen.push([flow.now(), flow.random(), flow.uuid(), flow.uuid('named')])
        for (const _ of [1, 2]) {
          await flow.sleep('nap', longMs)
          await flow.step('b', ({ id }) => void ran.push(id))
        }
        return first
      })
      const end = await made.run({ at: new Date(5) }, { id: 'r' })
      expect(end).toEqual({ status: 'completed', result: new Map([[1n, new Date(5)]]) })
      expect(ran.map((id) => id.split('@')[0])).toEqual(['w/r/a', 'w/r/b', 'w/r/b#2'])
      expect(seen).toEqual([seen[0], seen[0], seen[0]])
      expect(seen[0][2]).toMatch(/^[\da-f]{8}-[\da-f]{4}-4[\da-f]{3}-[89ab][\da-f]{3}-[\da-f]{12}$/)
      const { steps } = await made.find('r')
      expect(
        steps.map(({ kind, name, number, status }) => `${kind} ${name} ${number} ${status}`),
      ).toEqual([
        'step a 1 completed',
        'sleep nap 1 completed',
        'step b 1 completed',
        'sleep nap 2 completed',
        'step b 2 completed',
      ])
      expect(steps[1].endedAtMs - steps[1].startedAtMs).toBeGreaterThanOrEqual(longMs)
    }),
  )

  it(
    'are retried, and their final error is the same live and in a replay',
    withWorkflows(async ({ node, events }) => {
      const attempts = []
      const caught = []
      const made = workflow(node, 'w', {}, async (_, flow) => {
        const fail = ({ attempt }) => {
          attempts.push(attempt)
          throw Object.assign(new TypeError('no', { cause: new Error('root') }), { code: 'E1' })
        }
        const backoff = { baseMs: 20_000, jitter: 'equal' }
        await flow.step('a', fail, { attemptsMax: 3, backoff }).catch((error) => caught.push(error))
        await flow
          .step('b', () => refuse('sold out', { left: 0 }))
          .catch((error) => caught.push(error))
        await flow.sleep('nap', longMs)
      })
      await made.run(null, { id: 'r' })
      expect(attempts).toEqual([1, 2, 3])
      const [error, refusal, again, refusalAgain] = caught
      expect(error).toBeInstanceOf(TypeError)
      expect(error).toMatchObject({ message: 'no', code: 'E1', cause: { message: 'root' } })
      expect(error.stack).toContain('workflow.test.ts')
      expect(isRefusal(refusal) && refusal.details).toEqual({ left: 0 })
      expect([again, refusalAgain, again.stack]).toEqual([error, refusal, error.stack])
      expect(events('workflowStepFailed').map(({ ending }) => ending)).toEqual([
        'failed',
        'failed',
        'failed',
        'refused',
      ])
      expect((await made.find('r')).steps[0]).toMatchObject({
        attempts: 3,
        errors: [{ attempt: 1 }, { attempt: 2 }],
      })
    }),
  )

  it(
    'hold no slot during a long backoff or a sleep, which the function never sees',
    withWorkflows(async ({ node, pass }) => {
      const log = []
      const made = workflow(node, 'w', { concurrency: 1 }, async (kind, flow) => {
        const backoff = { baseMs: 20_000, jitter: 'equal' }
        try {
          if (kind === 'sleep') await flow.sleep('nap', longMs)
          else await flow.step('a', () => Promise.reject(new Error('down')), { backoff })
        } finally {
          log.push(kind)
        }
      })
      await made.beginAll(['sleep', 'fail', 'sleep'].map((input) => ({ input })))
      await pass(5_000)
      expect(await made.stats()).toMatchObject({ running: 3, waiting: 0, inFlight: 0 })
      expect(log).toEqual([])
    }),
  )

  it(
    'show as running after a second, and time out',
    withWorkflows(async ({ node, pass }) => {
      const log = []
      const made = workflow(node, 'w', {}, async (_, flow) => {
        flow.progress({ done: 1 })
        const hang = ({ signal }) =>
          new Promise(() => signal.addEventListener('abort', () => log.push('aborted')))
        await flow.step('a', hang, {
          timeoutMs: 6_000,
          attemptsMax: 1,
          compensate: (result) => log.push(result),
        })
      })
      await made.begin(null, { id: 'r' })
      await pass(3_000)
      expect(await made.find('r')).toMatchObject({
        progress: { done: 1 },
        steps: [{ name: 'a', status: 'running' }],
      })
      expect(await made.wait('r')).toMatchObject({
        status: 'failed',
        error: { code: 'deadline-exceeded' },
      })
      expect(log).toEqual(['aborted', undefined])
    }),
  )

  it(
    'that reject before they are awaited are no unhandled rejection, and those never awaited still run',
    withWorkflows(async ({ node }) => {
      let hasRun = false
      const made = workflow(node, 'w', {}, async (_, flow) => {
        const early = flow.step('a', () => refuse('no'))
        await flow.sleep('nap', longMs)
        const message = await early.catch((error) => error.message)
        flow.step('last', () => (hasRun = true))
        return message
      })
      expect(await made.run(null)).toEqual({ status: 'completed', result: 'no' })
      expect(hasRun).toBe(true)
    }),
  )

  it(
    'have ids of at most 200 characters, which differ for a later run with the same id',
    withWorkflows(async ({ node, pass }) => {
      const made = workflow(node, 'w', {}, (_, flow) =>
        Promise.all(['a', 'b'].map((name) => flow.step(name, ({ id }) => id))),
      )
      const id = 'x'.repeat(200)
      const first = await made.run(null, { id })
      await made.discard(id)
      await pass(5)
      const ids = [...first.result, ...(await made.run(null, { id })).result]
      expect(new Set(ids).size).toBe(4)
      expect(ids.map(({ length }) => length)).toEqual([200, 200, 200, 200])
    }),
  )
})

describe('mistakes in a workflow function', () => {
  it(
    'park the run with a message that names them, also if the function catches errors',
    withWorkflows(async ({ node, pass }) => {
      const cases = {
        'is still pending': (flow) => Promise.all([flow.sleep('a', 1), flow.sleep('a', 1)]),
        'flow.step() was called inside a step': (flow) =>
          flow.step('a', async () => {
            await pass(10)
            await flow.step('b', () => 1)
          }),
        'flow.uuid() was called inside a step': (flow) => flow.step('a', () => flow.uuid()),
        'name in flow.uuid()': (flow) => flow.step(flow.uuid(''), () => 1),
        'input of continueAsNew cannot be stored': (flow) => flow.continueAsNew(() => 1),
        'would wait for ever': (flow) => flow.waitForAny('a', {}),
        'expected an AbortSignal': (flow) => flow.sleep('a', 1, { signal: new AbortController() }),
        'did you mean "attemptsMax"': (flow) => flow.step('a', () => 1, { retries: 3 }),
        'duration of sleep "a" is NaN': (flow) => flow.sleep('a', Number.NaN),
        'expected what job() or workflow() returns': (flow) => flow.run('a', {}, 1),
      }
      const undone = []
      const made = workflow(node, 'w', {}, async (name, flow) => {
        await flow.step('first', () => 1, { compensate: () => undone.push(name) })
        for (;;) {
          try {
            return await cases[name](flow)
          } catch {}
        }
      })
      for (const name of Object.keys(cases)) await made.begin(name, { id: name })
      await pass(3_000)
      for (const name of Object.keys(cases)) {
        const reason = expect.stringContaining(name)
        expect((await made.find(name)).parked).toMatchObject({ cause: 'code', reason })
      }
      expect(undone).toEqual([])
    }),
  )

  it(
    'a result that cannot be stored fails the run',
    withWorkflows(async ({ node }) => {
      const cases = {
        'step "a" has run, but its result': (flow) => flow.step('a', () => () => 1),
        'result of workflow "w" cannot be stored': () => () => 1,
      }
      const made = workflow(node, 'w', {}, (name, flow) => cases[name](flow))
      for (const name of Object.keys(cases)) {
        expect((await made.run(name)).error?.message).toContain(name)
      }
    }),
  )

  it(
    'awaiting something else is reported, and parks the run if it hangs or races a flow call',
    withWorkflows(async ({ node, pass, events }) => {
      const made = workflow(node, 'w', {}, async (kind, flow) => {
        if (kind === 'racing') flow.sleep('short', 50)
        if (kind === 'suspended') flow.waitForSignal('never')
        await (kind === 'hanging' ? new Promise(() => {}) : pass(kind === 'suspended' ? 1_000 : 30))
        return flow.step('a', () => kind)
      })
      expect(await made.run('alone')).toEqual({ status: 'completed', result: 'alone' })
      expect(events('workflowAwaitedOutsideStep')).toHaveLength(1)
      for (const id of ['racing', 'hanging', 'suspended']) await made.begin(id, { id })
      await pass(12_000)
      expect(events('workflowParked').map(({ id }) => id)).toEqual(['racing', 'hanging'])
      expect((await made.find('hanging')).parked.reason).toContain('not a flow call')
      expect(events('workflowContinuedAfterSuspension')).toMatchObject([{ id: 'suspended' }])
      expect(await made.cancel('hanging')).toBe(true)
      expect(await made.wait('hanging')).toEqual({ status: 'cancelled' })
    }),
  )
})

describe('signals', () => {
  it(
    'are kept before the wait, FIFO, deduplicated and checked for the sender',
    withWorkflows(async ({ node }) => {
      const signals = { n: z.string().transform(Number) }
      const made = workflow(node, 'w', { signals }, async (_, flow) => {
        const got = []
        for (let one = 0; one !== undefined; got.push(one))
          one = await flow.waitForSignal('n', { timeoutMs: longMs })
        return got
      })
      await made.begin(null, { id: 'r', delayMs: 6_000 })
      await Promise.all(['1', '2', '1', '3'].map((id) => made.signal('r', 'n', id, { id })))
      expect(await made.find('r')).toMatchObject({
        status: 'delayed',
        signals: [{ payload: 1 }, {}, {}],
      })
      await expect(made.signal('r', 'n', 4)).rejects.toMatchObject({ code: 'schema-mismatch' })
      await expect(made.signal('r', 'm', '4')).rejects.toThrow('its signals are "n"')
      expect((await made.wait('r')).result).toEqual([1, 2, 3, undefined])
      await made.signal('r', 'n', '3', { id: '3' })
      for (const id of ['r', 'unknown']) {
        await expect(made.signal(id, 'n', '5')).rejects.toMatchObject({
          code: 'not-running',
          outcome: 'not-applied',
        })
      }
    }),
  )

  it(
    'that come after the timeout stay for the next wait, although no process was running',
    withWorkflows(async ({ node, pass }) => {
      const made = workflow(node, 'w', {}, async (_, flow) => [
        await flow.waitForSignal('n', { timeoutMs: 6_000 }),
        await flow.waitForSignal('n'),
      ])
      for (const id of ['timely', 'late']) await made.begin(null, { id })
      await pass(1_000)
      await made.pause()
      await made.signal('timely', 'n', 1)
      await pass(12_000)
      for (const id of ['timely', 'late']) await made.signal(id, 'n', 2)
      await made.resume()
      expect((await made.wait('timely')).result).toEqual([1, 2])
      expect((await made.wait('late')).result).toEqual([undefined, 2])
    }),
  )

  it(
    'are not consumed by an aborted wait, also if both sides of the race were ready',
    withWorkflows(async ({ node, pass }) => {
      const made = workflow(node, 'w', {}, async (_, flow) => {
        const race = new AbortController()
        const { signal } = race
        const winner = await Promise.race([
          flow.waitForSignal('b', { signal }),
          flow.waitForSignal('a', { signal }),
        ])
        race.abort()
        const next = await flow.waitForSignal('b')
        await flow.sleep('nap', longMs)
        return [winner, next, await flow.waitForSignal('b')]
      })
      await made.begin(null, { id: 'r', delayMs: 1_000 })
      for (const payload of ['a1', 'b1', 'b2'])
        await made.signal('r', payload[0], payload).then(() => pass(2))
      expect((await made.wait('r')).result).toEqual(['a1', 'b1', 'b2'])
    }),
  )

  it(
    'begin one run with signalOrBegin, and survive continueAsNew with their ids',
    withWorkflows(async ({ node, pass }) => {
      const made = workflow(node, 'w', {}, async (items, flow) => {
        const item = await flow.waitForSignal('add', { timeoutMs: 6_000 })
        return item === undefined ? items : flow.continueAsNew([...items, item])
      })
      const add = (item) => made.signalOrBegin('cart', 'add', item, [], { id: item })
      const results = await Promise.all(['a', 'b', 'c'].map(add))
      expect(results.map(({ isNew }) => isNew)).toEqual([true, false, false])
      await pass(5_000)
      await add('a')
      expect((await made.wait('cart')).result).toEqual(['a', 'b', 'c'])
      expect(await made.find('cart')).toMatchObject({ continuations: 3, input: [] })
      expect(await add('d')).toEqual({ id: 'cart', isNew: true })
      expect((await made.wait('cart')).result).toEqual(['d'])
    }),
  )
})

describe('concurrent calls', () => {
  it(
    'settle in the same order in a replay, however deep their promise chains are',
    withWorkflows(async ({ node, pass }) => {
      const orders = []
      const made = workflow(node, 'w', {}, async (_, flow) => {
        const order = []
        const branch = async (name, delayMs, depth) => {
          await flow.step(name, () => pass(delayMs))
          for (let count = 0; count < depth; count++) await null
          order.push(name)
          return name
        }
        const branches = [
          branch('slow', 30, 0),
          branch('fast', 10, 200),
          branch('middle', 10.01, 3),
        ]
        const winner = await Promise.race(branches)
        await Promise.all(branches)
        orders.push([winner, ...order])
        await flow.sleep('nap', longMs)
      })
      await made.run(null)
      expect(orders).toHaveLength(2)
      expect(orders[1]).toEqual(orders[0])
      expect(orders[0].at(-1)).toBe('slow')
    }),
  )
})

it(
  'checks the input for the caller, and runs the schema for the function only once',
  withWorkflows(async ({ node }) => {
    let count = 0
    const seen = []
    const schema = z.object({ token: z.number().default(() => ++count) })
    const made = workflow(node, 'w', { schema }, async ({ token }, flow) => {
      seen.push(token)
      await flow.sleep('nap', longMs)
    })
    await expect(made.begin({ token: 'x' })).rejects.toMatchObject({ code: 'schema-mismatch' })
    await made.run({}, { id: 'r' })
    expect(seen).toEqual([seen[0], seen[0]])
    await expect(made.begin({ token: 7 }, { id: 'r' })).rejects.toMatchObject({ code: 'id-reused' })
  }),
)
