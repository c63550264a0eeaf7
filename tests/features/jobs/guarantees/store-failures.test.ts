/** When one kind of store call fails, the failure is reported, retried at a bounded rate, and overcome. */
import { refuse } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, schedules, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError, UnavailableError } from '../../../../src/core/errors/errors.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'
import { aborted, all, dayMs, idsOf, onExchange } from './helpers.ts'
import { between } from './matchers.ts'
import { test } from './virtual-time.ts'

/** @returns a function that ends the outage, and gives the number of calls that failed. */
function breakCalls(port, method: string, isBroken = (..._) => true): () => number {
  const original = port[method]
  let count = 0
  port[method] = async (...parameters) => {
    if (!isBroken(...parameters)) return original.apply(port, parameters)
    count += 1
    throw new UnavailableError('down')
  }
  return () => {
    port[method] = original
    return count
  }
}

const down = { error: expect.stringContaining('down') }

/** Each case prepares, and returns the call to break and the work that needs it. */
const outages = {
  async 'a worker'(node, store) {
    const mail = job(node, 'j')
    mail.consume(() => {})
    return [store.batch, 'exchange', () => mail.run(0)]
  },
  async wait(node, store) {
    const mail = job(node, 'j')
    mail.consume(() => {})
    await mail.begin(0, { id: 'a', delayMs: 11_000 })
    const end = mail.wait('a')
    await mail.stats()
    return [store, 'get', () => end]
  },
  async watchAll(node, store) {
    const mail = job(node, 'j')
    mail.consume(() => {})
    await mail.begin(0, { delayMs: 100 })
    return [store, 'list', () => mail.watchAll()[Symbol.asyncIterator]().next()]
  },
  async 'a replay'(node, store) {
    const runs = workflow(node, 'w', {}, (_, flow) => flow.sleep('z', 200))
    return [store, 'journal', () => runs.run(0), 'workflowStoreFailed']
  },
  async 'a request to stop'(node, store) {
    const to = job(node, 'j')
    const stopped = new Promise((resolve) =>
      to.consume((_, { signal }) => aborted(signal).then(resolve)),
    )
    await schedules(node, 's', { to, overlap: 'replace' }).set('k', { everyMs: 1_000 })
    return [store, 'journal', () => stopped]
  },
  async 'a schedule'(node) {
    const to = job(node, 'j')
    const ran = new Promise((resolve) => to.consume(resolve))
    await schedules(node, 's', { to }).set('k', { everyMs: 1_000 })
    return [await node.port('records'), 'take', () => ran]
  },
}

for (const [title, prepare] of Object.entries(outages)) {
  test(`${title} outlasts an outage`, async ({ node, pass, events }) => {
    const [port, method, work, event = 'backgroundFailed'] = await prepare(
      node,
      await node.port('jobs'),
    )
    const repair = breakCalls(port, method)
    const done = work()
    await pass(10_000)
    expect(repair()).toSatisfy((count) => count >= 3 && count <= 40)
    expect(events(event)[0]).toMatchObject(down)
    if (title !== 'watchAll') expect(events(event)[0].retryMs).toBeGreaterThan(0)
    await done
  })
}

test('a worker that cannot announce itself warns once in each outage', async ({
  node,
  pass,
  events,
}) => {
  const mail = job(node, 'j')
  mail.consume(() => {}, { ttlMs: 1_500 })
  for (const [outageMs, warnings] of [
    [600, []],
    [4_000, [down]],
    [4_000, [down, down]],
  ]) {
    const repair = breakCalls((await node.port('jobs')).admin, 'announce')
    await pass(outageMs)
    repair()
    await pass(1_000)
    expect(events('jobWorkersNotAnnounced')).toMatchObject(warnings)
    expect(await mail.workers()).toHaveLength(1)
  }
})

test('retainedMax is enforced after an outage, with fewer calls than jobs', async ({
  node,
  pass,
  events,
}) => {
  const mail = job(node, 'j', { retainedMax: 1 })
  mail.consume(() => {})
  const repair = breakCalls((await node.port('jobs')).admin, 'trim')
  await mail.beginAll(['a', 'b', 'c'].map((id) => ({ id, input: 0 })))
  await pass(3_000)
  expect(repair()).toEqual(between(1, 2))
  expect(events('jobRetentionFailed')).toMatchObject([{ kind: 'job', name: 'j', ...down }])
  await pass(15_000)
  expect(await idsOf(mail.list())).toEqual(['c'])
})

test("a schedule's failure that cannot be recorded is reported, and other jobs record none", async ({
  node,
  pass,
  events,
}) => {
  const to = job(node, 'j', { retainFailedMs: 0 })
  to.consume(() => refuse('no'))
  await schedules(node, 's', { to }).set('k', { everyMs: 1_000 })
  breakCalls(await node.port('records'), 'put', ({ space }) => space === 'schedule-failures')
  await to.begin(0)
  await pass(1_500)
  expect(events('scheduleFailureNotStored')).toMatchObject([
    { name: 'j', id: expect.stringMatching(/^s\/k@/), ...down },
  ])
})

test("a parent gets its child's result although the first notification fails", async ({
  node,
  events,
}) => {
  const child = job(node, 'j')
  const { batch } = await node.port('jobs')
  let left = 1
  child.consume(() => 'result')
  breakCalls(
    batch,
    'exchange',
    (requests) => JSON.stringify(requests).includes('"wake"') && left-- > 0,
  )
  const runs = workflow(node, 'w', {}, (_, flow) => flow.run('c', child, 0))
  expect(await runs.run(0)).toEqual({ status: 'completed', result: 'result' })
  expect(events('jobParentNotTold')).toMatchObject([{ name: 'j', ...down }])
})

test('a cancelled parent ends although its child has no worker, and notifications fail', async ({
  node,
  pass,
}) => {
  const child = job(node, 'j')
  const runs = workflow(node, 'w', {}, (_, flow) => flow.run('c', child, 0))
  await node.start()
  const { id } = await runs.begin(0)
  await pass(1_000)
  let left = 3
  const isNotification = (requests) => JSON.stringify(requests).includes('child') && left-- > 0
  breakCalls((await node.port('jobs')).batch, 'exchange', isNotification)
  await runs.cancel(id)
  await pass(60_000)
  expect((await runs.find(id)).status).toBe('cancelled')
  expect(left < 0).toBe(true)
})

test('a failed purge of aliases is reported, and the job still arrives', async ({
  deploy,
  pass,
  events,
}) => {
  const connection = userDatabase()
  const { app, node } = await deploy((on) => job(on, 'j'), { database: sqlite(connection) })
  breakCalls(await node.port('records'), 'take', (space) => space === 'job-aliases')
  const debounce = { key: 'k', delayMs: dayMs }
  for (const input of [1, 2]) connection.transact((tx) => app.beginIn(tx, input, { debounce }))
  await pass(3_000)
  expect(events('jobAliasesNotPurged')).toMatchObject([down])
  expect(await all(app.list())).toMatchObject([{ input: 2 }])
})

describe('the store refuses', () => {
  const poison = 'poison'
  const refusing = (node) =>
    onExchange(node, (requests, _, send) =>
      JSON.stringify(requests.filter(({ name }) => name === 'x')).includes(poison)
        ? new Promise((_, reject) =>
            node.runtime.timers.schedule(1, () => reject(new InvalidArgumentError('bad ä'))),
          )
        : send(),
    )
  const reason = expect.stringMatching(/the store has refused \w.*: bad \?/)
  const failed = { status: 'failed', error: { message: reason } }
  const completed = { status: 'completed' }
  const throwPoison = () => Promise.reject(new Error(poison))

  for (const [what, handler, expected] of [
    ['result', () => poison, { ...failed, attempt: 1 }],
    ['error', throwPoison, { ...failed, attempt: 2 }],
    ['progress', (_, { progress }) => void progress(poison), completed],
    [
      'log line',
      (_, { log }) => void ['a', poison, 'b'].map(log),
      { ...completed, logs: [{ line: 'a' }, { line: 'b' }] },
    ],
  ]) {
    test(`the ${what} of a job`, async ({ node, events }) => {
      await refusing(node)
      const mail = job(node, 'x')
      mail.consume(handler, { attemptsMax: 2 })
      await mail.run(0, { id: 'a' })
      expect(await mail.find('a')).toMatchObject(expected)
      expect(events('jobWriteRefused')[0]).toMatchObject({ name: 'x', id: 'a' })
    })
  }

  for (const [what, run, expected] of [
    ['the result', () => poison, failed],
    ['the error', throwPoison, failed],
    ['the next input', (flow) => flow.continueAsNew(poison), failed],
    ["a step's result", (flow) => flow.step('s', () => poison), failed],
    ["a step's error", (flow) => flow.step('s', throwPoison, { attemptsMax: 2 }), failed],
    ["a child's result", (flow, child) => flow.run('c', child, 0), failed],
    [
      "a call's name",
      (flow) => flow.sleep(poison, dayMs),
      { status: 'parked', parked: { cause: 'failed', reason } },
    ],
    ['the progress', (flow) => flow.progress(poison), completed],
    ["a step's progress", (flow) => flow.step('s', () => flow.progress(poison)), completed],
    ['a tag', (flow) => flow.tag({ a: poison }), completed],
    ['a streamed value', (flow) => flow.emit('s', poison), completed],
  ]) {
    test(`${what} of a run`, async ({ node, pass }) => {
      await refusing(node)
      const child = job(node, 'j')
      child.consume(() => poison)
      const runs = workflow(node, 'x', {}, (_, flow) => {
        flow.emit('s', 'kept')
        return run(flow, child)
      })
      await runs.begin(0, { id: 'a' })
      await pass(1_000)
      expect(await runs.find('a')).toMatchObject(expected)
      await runs.force('a', 'ends the stream')
      expect(await all(runs.stream('a', 's'))).toMatchObject([{ value: 'kept' }])
    })
  }

  test('a reply', async ({ node }) => {
    await refusing(node)
    const runs = workflow(node, 'x', {}, async (_, flow) =>
      (await flow.waitForRequest('r')).reply(poison),
    )
    await runs.begin(0, { id: 'a' })
    await expect(runs.ask('a', 'r')).rejects.toMatchObject({ outcome: 'unknown', message: reason })
  })
})
