/** Values at the size limit, values that a process cannot read, and stored state that a deploy reads differently. */
import { reencrypt } from 'holdfast'
import { job, schedules, workflow } from 'holdfast/jobs'
import { fixedWindow, slidingWindow, tokenBucket } from 'holdfast/resilience'
import { expect } from 'vitest'
import { all, fail, range } from './helpers.ts'
import { test } from './virtual-time.ts'

const schemaOf = (validate) => ({ '~standard': { version: 1, vendor: 'test', validate } })

test('a step, a child and a signal can each carry a value of the greatest length', async ({
  node,
}) => {
  const value = 'x'.repeat(1_048_574)
  const child = job(node, 'j')
  child.consume(() => value)
  const made = workflow(node, 'w', {}, async (_, flow) => {
    const calls = [flow.step('s', () => value), flow.run('c', child, 0), flow.waitForSignal('m')]
    return (await Promise.all(calls)).map((one) => one === value)
  })
  await made.signalOrBegin('a', 'm', value, 0)
  expect((await made.wait('a')).result).toEqual([true, true, true])
})

test("every replay gets the output of the input's schema", async ({ node }) => {
  const seen = []
  const schema = schemaOf((value) => ({ value: value + 1 }))
  await workflow(
    node,
    'w',
    { schema },
    (input, flow) => seen.push(input) && flow.sleep('z', 500),
  ).run(1)
  expect(seen).toEqual([2, 2])
})

for (const [kind, define] of Object.entries({
  job: (node, schema) => job(node, 'x', { schema }),
  workflow: (node, schema) => workflow(node, 'x', { schema, concurrency: schema ? 1 : 0 }, fail),
})) {
  test(`a ${kind} whose input no longer matches the schema fails as invalid`, async ({
    node,
    deploy,
  }) => {
    const schema = schemaOf(() => ({ issues: [{ message: 'wrong' }] }))
    await deploy((on) => define(on, schema).consume?.(fail))
    expect(await define(node, undefined).run(0)).toMatchObject({
      status: 'failed',
      error: { outcome: 'invalid' },
    })
  })
}

test('watchAll and list pass over values that this process cannot decrypt', async ({
  node,
  deploy,
  pass,
  events,
}) => {
  const { app } = await deploy((on) => job(on, 'j'), { secrets: ['s'.repeat(43)] })
  app.consume(
    (_, { progress }) =>
      progress(1)
        .then(() => pass(2_000))
        .then(fail),
    { attemptsMax: 1 },
  )
  const reader = job(node, 'j')
  const change = reader.watchAll()[Symbol.asyncIterator]().next()
  await app.run(0)
  const expected = {
    status: 'failed',
    error: {
      name: 'Error',
      outcome: 'unknown',
      message: expect.stringContaining('cannot be read'),
    },
    unreadable: { input: {}, progress: {}, error: {} },
  }
  expect([(await change).value, ...(await all(reader.list()))]).toMatchObject([expected, expected])
  expect(events('backgroundFailed')).toEqual([])
})

for (const [before, after] of [
  [tokenBucket, fixedWindow],
  [tokenBucket, slidingWindow],
  [fixedWindow, tokenBucket],
]) {
  test(`starts under ${before.name} still count after a deploy of ${after.name}`, async ({
    deploy,
    pass,
  }) => {
    let starts = 0
    for (const [algorithm, count] of [
      [before, 2],
      [after, 9],
    ]) {
      const { app, node } = await deploy((on) =>
        job(on, 'j', { rate: algorithm({ count: 5, everyMs: 3_600_000 }) }),
      )
      app.consume(() => starts++)
      await app.beginAll(range(count).map((input) => ({ input })))
      await pass(500)
      await node.stop()
    }
    expect(starts).toBe(5)
  })
}

test('setting a schedule as it is writes nothing', async ({ node, pass }) => {
  const made = schedules(node, 's', { to: job(node, 'j') })
  await made.set('k', { everyMs: 60_000 })
  await pass(100)
  Object.assign(await node.port('records'), { put: fail })
  await made.set('k', { everyMs: 60_000 })
})

for (const [who, options] of [
  ['no secret', {}],
  ['another secret', { secrets: ['t'.repeat(43)] }],
] as const) {
  test(`a process with ${who} adds no value to an encrypted job`, async ({ deploy }) => {
    const { app: owner } = await deploy((on) => job(on, 'j'), { secrets: ['s'.repeat(43)] })
    const { app: other } = await deploy((on) => job(on, 'j'), options)
    const refusal = { code: 'unavailable', outcome: 'not-applied' }
    const { id } = await owner.begin(1)
    await expect(other.reschedule(id, { input: 2 })).rejects.toMatchObject(refusal)
    expect([await other.reschedule(id, { priority: 1 }), await other.cancel(id)]).toEqual([
      true,
      true,
    ])
    expect(await other.reschedule(id, { input: 2 })).toBe(false)
    await expect(other.retry(id)).rejects.toMatchObject(refusal)
    await expect(other.retryAll({ status: 'cancelled' })).rejects.toMatchObject(refusal)
    expect(await owner.find(id)).toMatchObject({ status: 'cancelled', input: 1 })
  })

  test(`a process with ${who} sends nothing to an encrypted run`, async ({ deploy }) => {
    const define = (concurrency) => (on) =>
      workflow(on, 'w', { concurrency }, (_, flow) => flow.waitForSignal('go'))
    const { app: owner } = await deploy(define(1), { secrets: ['s'.repeat(43)] })
    const { app: other } = await deploy(define(0), options)
    await owner.begin(null, { id: 'r' })
    await expect(other.signal('absent', 'go')).rejects.toMatchObject({ code: 'not-running' })
    for (const send of [
      () => other.signal('r', 'go', 1),
      () => other.signalOrBegin('r', 'go', 1, null),
      () => other.ask('r', 'question'),
    ])
      await expect(send()).rejects.toMatchObject({ code: 'unavailable', outcome: 'not-applied' })
    await owner.signal('r', 'go', 2)
    expect(await owner.wait('r')).toMatchObject({ status: 'completed', result: 2 })
  })
}

test('reschedule replaces an input that is not encrypted though it must be', async ({
  node,
  deploy,
}) => {
  const { app } = await deploy((on) => job(on, 'j'), { secrets: ['s'.repeat(43)] })
  const { id } = await job(node, 'j').begin(1)
  expect(await app.reschedule(id, { input: 2 })).toBe(true)
  expect(await app.find(id)).toMatchObject({ input: 2 })
})

test('reencrypt loads in no virtual time, and rewrites a waiting run', async ({
  deploy,
  nowMs,
  pass,
}) => {
  const [older, newer] = ['o', 'n'].map((letter) => letter.repeat(43))
  const define = (on) =>
    workflow(on, 'w', {}, async (input, flow) => {
      const stored = await flow.step('copy', () => input)
      await flow.waitForSignal('go')
      return stored
    })
  const before = await deploy(define, { secrets: [older] })
  await before.app.begin(7, { id: 'r' })
  await pass(1_000)
  before.kill()
  const rotating = await deploy(define, { secrets: [newer, older] })
  const startedAtMs = nowMs()
  expect(await reencrypt(rotating.node)).toMatchObject({ oldSecrets: 'unused' })
  expect(nowMs() - startedAtMs).toBeLessThan(1_000)
  rotating.kill()
  const { app } = await deploy(define, { secrets: [newer] })
  await app.signal('r', 'go')
  expect(await app.wait('r')).toEqual({ status: 'completed', result: 7 })
})
