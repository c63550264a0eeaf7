/** What a cancel, an abort, a shutdown or a crash does to each kind of work that it interrupts. */
import { refuse } from 'holdfast'
import { job, schedules, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { HoldfastError } from '../../../../src/core/errors/errors.ts'
import { aborted, dayMs, fail, onExchange, range } from './helpers.ts'
import { hang, test } from './virtual-time.ts'

const noop = (): void => {}
const running =
  (run, concurrency = 1) =>
  (node) =>
    workflow(node, 'w', { ttlMs: 100, concurrency }, (_, flow) => run(flow))

test('an aborted call is unknown if it does work, and not applied if it only waits', async ({
  node,
}) => {
  const child = job(node, 'j')
  const made = running((flow) => {
    const controller = new AbortController()
    const options = { signal: controller.signal }
    const calls = [
      flow.step('a', noop, options),
      flow.run('b', child, 0, options),
      flow.begin('c', child, 0, options),
      flow.sleep('d', 1, options),
      flow.waitForSignal('e', options),
      flow.waitForRequest('f', options),
    ]
    controller.abort('why')
    return Promise.all(
      calls.map((call) => call.catch(({ code, outcome, cause }) => `${code} ${outcome} ${cause}`)),
    )
  })(node)
  expect((await made.run(0)).result).toEqual(
    range(6).map((at) => `cancelled ${at < 3 ? 'unknown' : 'not-applied'} why`),
  )
})

for (const reads of [0, 2]) {
  test(`a signal that was read ${reads} times before a timeout is aborted`, async ({
    node,
    pass,
  }) => {
    const seen = []
    async function work(context) {
      const early = range(reads).map(() => context.signal)
      await pass(100)
      seen.push(...[...early, context.signal].map(({ reason }) => reason?.code))
    }
    const options = { timeoutMs: 50, attemptsMax: 1 }
    job(node, 'j').consume((_, context) => work(context), options)
    await job(node, 'j').run(0)
    await running((flow) => flow.step('s', work, options))(node).run(0)
    await pass(100)
    expect(seen).toEqual(Array(2 * (reads + 1)).fill('deadline-exceeded'))
  })
}

test('a caller that stops waiting does not affect the others', async ({ node, pass }) => {
  const made = running(async (flow) => {
    await flow.sleep('z', 500)
    const { reply } = await flow.waitForRequest('r')
    reply(7)
  })(node)
  await made.begin(0, { id: 'a' })
  const controller = new AbortController()
  const both = (options) => [
    made.wait('a', options),
    made.ask('a', 'r', 0, { id: 'q', ...options }),
  ]
  const results = Promise.all(
    [...both({ signal: controller.signal }), ...both({})].map((call) =>
      call.catch(({ code }) => code),
    ),
  )
  await pass(100)
  controller.abort()
  expect(await results).toEqual(['cancelled', 'cancelled', { status: 'completed' }, 7])
})

test('nothing polls for a run after its callers have left', async ({ node, pass }) => {
  const made = running(async (flow) => {
    for (;;) (await flow.waitForRequest('r')).reply(flow.emit('s', 1))
  })(node)
  await made.begin(0, { id: 'a' })
  await made.ask('a', 'r')
  for await (const _ of made.watch('a')) break
  for await (const _ of made.stream('a', 's')) break
  await pass(1_000)
  const store = await node.port('jobs')
  const { get } = store
  let reads = 0
  store.get = (...parameters) => ++reads && get(...parameters)
  await pass(3_000)
  expect(reads).toBe(0)
})

for (const [title, run, expected] of [
  [
    'waits if the run can still read it',
    (flow) => flow.step('s', fail, { pivot: true, attemptsMax: 1 }),
    7,
  ],
  [
    'is refused if the run has failed',
    (flow) => flow.step('s', noop, { compensate: () => refuse('no') }).then(fail),
    'not-running',
  ],
]) {
  test(`a request to a parked run ${title}`, async ({ node, pass }) => {
    const made = running(async (flow) => {
      await run(flow)
      const { reply } = await flow.waitForRequest('r')
      reply(7)
    })(node)
    await made.begin(0, { id: 'a' })
    await pass(200)
    expect((await made.find('a')).status).toBe('parked')
    const result = made.ask('a', 'r').catch(({ code }) => code)
    await pass(1_000)
    if (expected === 7) await made.skip('a')
    expect(await Promise.race([result, pass(1_000)])).toBe(expected)
  })
}

for (const [kind, run] of Object.entries({
  step: (flow, work) => flow.step('a', work).then(() => flow.step('b', work)),
  async compensation(flow, compensate) {
    for (const name of ['a', 'b']) await flow.step(name, noop, { compensate })
    fail()
  },
})) {
  test(`a shutdown lets a ${kind} finish, and leaves the next to another process`, async ({
    deploy,
    pass,
  }) => {
    const ran = []
    const start = (name) => deploy(running((flow) => run(flow, () => ran.push(name) && pass(500))))
    const first = await start('first')
    await first.app.begin(0, { id: 'a' })
    await pass(200)
    await first.node.stop({ drainMs: 5_000 })
    await (await start('second')).app.wait('a')
    expect(ran).toEqual(['first', 'second'])
  })
}

for (const pivot of [false, true]) {
  test(`a crash in a ${pivot ? 'pivot' : 'step'} is recorded, so a refusal afterwards does not hide its effect`, async ({
    deploy,
    pass,
    events,
  }) => {
    const undone = []
    const options = pivot ? { pivot } : { compensate: () => undone.push('s') }
    const first = await deploy(running((flow) => flow.step('s', hang, options)))
    await first.app.begin(0, { id: 'a' })
    await pass(200)
    first.kill()
    const { app } = await deploy(running((flow) => flow.step('s', () => refuse('no'), options)))
    await pass(2_000)
    expect(events('workflowStepInterrupted')).toMatchObject([{ workflow: 'w', id: 'a', step: 's' }])
    expect([(await app.find('a')).status, undone]).toEqual(
      pivot ? ['parked', []] : ['failed', ['s']],
    )
  })
}

for (const [what, call, status] of [
  ['a plain step', (flow) => flow.step('s', noop), 'cancelled'],
  ['a step with a compensation', (flow) => flow.step('s', noop, { compensate: noop }), 'parked'],
  ['an onCancel handler', (flow) => flow.onCancel('h', noop), 'cancelled'],
  ['a running child', (flow, child) => flow.run('c', child, 0), 'parked'],
]) {
  test(`a cancel after a deploy has removed ${what} leaves the run ${status}`, async ({
    deploy,
    pass,
  }) => {
    const start = (before) =>
      deploy((node) =>
        running(async (flow) => {
          await before(flow, job(node, 'j'))
          await flow.sleep('z', dayMs)
        })(node),
      )
    const first = await start(call)
    await first.app.begin(0, { id: 'a' })
    await pass(200)
    await first.node.stop()
    const { app } = await start(noop)
    await app.cancel('a')
    await pass(500)
    expect((await app.find('a')).status).toBe(status)
  })
}

test("a step's own code may have had an effect before it met a run that is not running", async ({
  node,
}) => {
  const undone = []
  const work = () => Promise.reject(new HoldfastError('not-running', 'not-applied', 'gone'))
  const made = running((flow) =>
    flow.step('s', work, { attemptsMax: 2, compensate: () => undone.push('s') }),
  )(node)
  await made.run(0, { id: 'a' })
  expect((await made.find('a')).steps).toMatchObject([
    { attempts: 2, error: { outcome: 'unknown' } },
  ])
  expect(undone).toEqual(['s'])
})

test('with crashesMax, an ordinary error still costs an attempt and is stored', async ({
  node,
}) => {
  const made = job(node, 'j')
  made.consume(fail, { crashesMax: 3, attemptsMax: 2 })
  await made.run(0, { id: 'a' })
  expect((await made.find('a')).attempts.map(({ error }) => error.message)).toEqual([
    'down',
    'down',
  ])
})

test('a retried job that has written log lines is still stopped when its schedule replaces it', async ({
  node,
  pass,
}) => {
  const to = job(node, 'j')
  const reasons = []
  to.consume(async (_, { attempt, log, signal }) => {
    await log('line')
    if (attempt === 1) fail()
    await aborted(signal)
    reasons.push(signal.reason.message)
  })
  await schedules(node, 's', { to, overlap: 'replace' }).set('k', { everyMs: 3_000 })
  await pass(7_500)
  expect(reasons).toEqual([expect.stringContaining('replaced by the next job')])
})

test('a step that has made a flow call does not run again while the code is the same', async ({
  node,
  pass,
}) => {
  let runs = 0
  const made = running((flow) => flow.step('s', () => flow.sleep('z', ++runs)))(node)
  await made.begin(0, { id: 'a' })
  await pass(2_000)
  const { parked } = await made.find('a')
  await made.signal('a', 'wakes it')
  await pass(2_000)
  expect([runs, await made.find('a')]).toMatchObject([1, { status: 'parked', parked }])
  expect(await made.stats()).toMatchObject({ inFlight: 0, ready: 0 })
})

for (const [change, killedIn, withReserve] of [
  ['rolls back a guarded step', 'reserve', [true, false]],
  ['adds an earlier step', 'charge', [false, true]],
]) {
  for (const ending of ['cancel', 'none']) {
    test(`a deploy that ${change} parks a run that was killed early in it, with ${ending}`, async ({
      node,
      deploy,
      pass,
    }) => {
      const effects = []
      const release = (hasReserve) =>
        running(async (flow) => {
          const step = (name) =>
            flow.step(name, () => effects.push(name) && name === killedIn && hang(), {
              // A guard is stored before the step anyway, so that needs no compensation to leave a trace.
              ...((name !== 'reserve' || ending === 'cancel') && {
                compensate: () => void effects.push(`undo ${name}`),
              }),
            })
          await step('order')
          if (hasReserve && (killedIn !== 'reserve' || flow.patched('p'))) await step('reserve')
          await step('charge')
        })
      const client = running(noop, 0)(node)
      const first = await deploy(release(withReserve[0]))
      await first.app.begin(0, { id: 'a' })
      await pass(500)
      first.kill()
      if (ending === 'cancel') await client.cancel('a')
      const second = await deploy(release(withReserve[1]))
      await pass(5_000)
      expect([(await client.find('a')).status, effects]).toEqual(['parked', ['order', killedIn]])
      second.kill()
      await client.cancel('a')
      await deploy(release(withReserve[0]))
      await pass(60_000)
      const undone = killedIn === 'reserve' && ending === 'none' ? [] : [`undo ${killedIn}`]
      expect(effects).toEqual(['order', killedIn, ...undone, 'undo order'])
    })
  }
}

test('a step that a cancel overtakes before it starts is neither run nor compensated', async ({
  node,
}) => {
  const effects = []
  const compensate = () => void effects.push('undo')
  const made = running((flow) => flow.step('s', () => effects.push('run'), { compensate }))(node)
  let isFirst = true
  await onExchange(node, async (requests, _, send) => {
    if (isFirst && JSON.stringify(requests).includes('started')) {
      isFirst = false
      const entries = [{ value: JSON.stringify({ type: 'cancel', atMs: 0 }) }]
      await (await node.port('jobs')).exchange('w', { writes: [{ id: 'a', entries }] })
    }
    return send()
  })
  expect([await made.run(0, { id: 'a' }), effects]).toEqual([{ status: 'cancelled' }, []])
  expect((await made.find('a')).steps).toMatchObject([{ status: 'cancelled', attempts: 0 }])
})
