/** What a worker tells observers, the console and watchers, and what it sends with a job's writes. */

import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { InvalidArgumentError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { all, fail, onExchange, quickly } from '../helpers.ts'
import { between } from '../matchers.ts'
import { gapsOf, hang, test } from '../virtual-time.ts'
import { writesOf } from './helpers.ts'

function record() {
  const seen = { counts: [], measures: [], spans: [], snapshots: new Map() }
  const observer = {
    count: (name, labels, by = 1) => void seen.counts.push([name, labels, by]),
    measure: (name, value, labels) => void seen.measures.push([name, labels, value]),
    span(name, options, work) {
      seen.spans.push([name, options])
      return work({ traceparent: undefined, set() {} })
    },
    snapshot(section, read) {
      seen.snapshots.set(section, read)
      return () => seen.snapshots.delete(section)
    },
  }
  const named = (kind, name) => seen[kind].flatMap(([one, ...rest]) => (one === name ? [rest] : []))
  return { options: { observe: [observer] }, named, snapshots: seen.snapshots }
}

test('a worker counts retries, and measures and traces attempts', async ({
  node,
  deploy,
  pass,
}) => {
  const { options, named } = record()
  await job(node, 'a').begin(1, { id: 'x', group: 'ann', delayMs: 1_000 })
  await pass(1_500)
  await deploy((own) => job(own, 'a').consume(fail, { attemptsMax: 2, ...quickly }), options)
  await job(node, 'a').wait('x')
  await pass(10)
  const [labels, failed] = [{ name: 'a' }, { name: 'a', status: 'failed' }]
  expect(named('counts', 'jobsEnded')).toEqual([
    [failed, 0],
    [failed, 1],
  ])
  expect(named('counts', 'jobsRetried')).toEqual([[labels, 1]])
  expect(named('counts', 'jobLeasesExpired')).toEqual([[labels, 0]])
  expect(named('measures', 'jobWaitedMs')).toEqual([[labels, expect.closeTo(500, -2)]])
  const attributes = (attempt) => ({
    'messaging.operation.name': 'process',
    'messaging.destination.name': 'a',
    'messaging.message.id': 'x',
    'messaging.consumer.group.name': 'ann',
    'holdfast.attempt': attempt,
  })
  expect(named('spans', 'process a')).toMatchObject(
    [1, 2].map((attempt) => [{ kind: 'consumer', attributes: attributes(attempt) }]),
  )
})

test('a worker counts the leases that it takes over, and shows its load', async (fixture) => {
  const { node, deploy, pass } = fixture
  const { options, named, snapshots } = record()
  const define = (own) => job(own, 'a').consume(hang, { ttlMs: 300, concurrency: 3 })
  await job(node, 'a').begin(1)
  const first = await deploy(define)
  await pass(50)
  first.kill()
  const { app } = await deploy(define, options)
  await pass(700)
  expect(named('counts', 'jobLeasesExpired')).toEqual([0, 1].map((by) => [{ name: 'a' }, by]))
  const load = { kind: 'job', name: 'a', inFlight: 1, concurrency: 3 }
  expect(await snapshots.get('job-workers/a')()).toEqual(load)
  await app.stop({ drainMs: 0 })
  expect(snapshots.has('job-workers/a')).toBe(false)
})

const announced = async (node) =>
  (await (await node.port('jobs')).admin.announcements()).flatMap(
    ({ value }) => JSON.parse(value).workers,
  )

test('a worker announces its definition', async ({ node, deploy }) => {
  const retention = { retainMs: 1_000, retainFailedMs: 2_000 }
  const definitions = [{}, { version: 3, permits: 2, ...retention }, { groups: { permits: 1 } }]
  await deploy((own) =>
    definitions.map((definition, at) => job(own, `j${at}`, definition).consume(hang)),
  )
  const byName = Object.fromEntries(
    (await announced(node)).map((one) => [one.name, one.definition]),
  )
  expect(byName).toMatchObject({
    j0: { versions: [{ version: 1 }] },
    j1: { versions: [{ version: 3 }], limits: { permits: 2 }, ...retention },
    j2: { limits: { groups: { permits: 1 } } },
  })
  expect(byName.j0).not.toHaveProperty('limits')
})

test('a worker announces since when it has been skipping jobs', async (fixture) => {
  const { node, deploy, pass, nowMs } = fixture
  const work = job(node, 'a', { version: 2 })
  await deploy((own) => job(own, 'a').consume(hang))
  async function skip(id, thenMs) {
    const atMs = expect.closeTo(nowMs(), -2)
    await work.begin(1, { id })
    await pass(50)
    await work.cancel(id)
    await pass(thenMs)
    return [atMs, (await announced(node))[0].passedOn]
  }
  const [[firstMs, first], [secondMs, second], [thirdMs, third]] = [
    await skip('x', 60_000),
    await skip('y', 300_000),
    await skip('z', 30_000),
  ]
  expect(first).toEqual({ id: 'x', version: 2, atMs: firstMs, sinceMs: firstMs })
  expect(second).toEqual({ id: 'y', version: 2, atMs: secondMs, sinceMs: firstMs })
  expect(third).toEqual({ id: 'z', version: 2, atMs: thirdMs, sinceMs: thirdMs })
})

test('announcements are renewed for the shortest ttlMs, and end with the workers', async (fixture) => {
  const { node, pass, nowMs } = fixture
  const { admin } = await node.port('jobs')
  const { announce } = admin
  const [timesMs, ttlsMs] = [[], []]
  admin.announce = (id, value, ttlMs) => {
    timesMs.push(nowMs())
    ttlsMs.push(ttlMs)
    return announce(id, value, ttlMs)
  }
  const workers = [3_000, 9_000].map((ttlMs) => job(node, 'a').consume(hang, { ttlMs }))
  await pass(100)
  timesMs.length = ttlsMs.length = 0
  for (const worker of workers) worker.resize(2)
  await pass(5_000)
  expect(Math.max(...gapsOf(timesMs))).toEqual(between(300, 1_600))
  expect(Math.min(...ttlsMs), 'the longest ttlMs is covered').toBeGreaterThanOrEqual(9_000)
  for (const worker of workers) await worker.stop()
  expect(await announced(node)).toEqual([])
  timesMs.length = 0
  await pass(5_000)
  expect(timesMs).toEqual([])
})

test("a watcher in the worker's process gets each change at once", async ({ node, pass }) => {
  const work = job(node, 'a')
  await work.begin(1, { id: 'x' })
  const updates = all(work.watch('x'))
  await pass(20)
  work.consume(async (_, { progress, log }) => {
    for (const write of [() => progress('half'), () => log('line'), () => {}])
      await pass(5).then(write)
    return 'done'
  })
  expect((await updates).map(({ status, progress, result }) => [status, progress, result])).toEqual(
    [
      ['waiting', undefined, undefined],
      ['running', undefined, undefined],
      ['running', 'half', undefined],
      ['completed', 'half', 'done'],
    ],
  )
})

test('the writes that a handler does not await share one write with its result', async ({
  node,
}) => {
  const writes = []
  await onExchange(node, (requests, _options, send) => send(writes.push(...writesOf(requests))))
  const work = job(node, 'a')
  work.consume((_, { log, progress }) => void [progress(1), log('a'), progress(2), log('b')])
  await work.run(1, { id: 'x' })
  expect(writes).toHaveLength(1)
  expect(await work.find('x')).toMatchObject({ progress: 2, logs: [{ line: 'a' }, { line: 'b' }] })
})

for (const [options, writesMax] of [
  [{ attemptsMax: 2, ttlMs: 3_000 }, 1],
  [{ attemptsMax: 1, ttlMs: 30_000 }, 2],
  [{ attemptsMax: 1, ttlMs: 3_000 }, 3],
]) {
  test(`an attempt with ${JSON.stringify(options)} takes at most ${writesMax} writes`, async ({
    node,
  }) => {
    const writes = []
    await onExchange(node, (requests, _options, send) => send(writes.push(...writesOf(requests))))
    job(node, 'a').consume(() => 'done', options)
    expect(await job(node, 'a').run(1)).toEqual({ status: 'completed', result: 'done' })
    expect(writes.length).toEqual(between(1, writesMax))
  })
}

test('a job whose release is refused is left to expire, and its worker stops', async (fixture) => {
  const { node, pass, nowMs } = fixture
  await onExchange(node, async (requests, _options, send) => {
    if (writesOf(requests).some(({ move }) => move?.to === 'release'))
      throw new InvalidArgumentError('no')
    return send()
  })
  const worker = job(node, 'a').consume(hang)
  await job(node, 'a').begin(1, { id: 'x' })
  await pass(50)
  const beganMs = nowMs()
  await worker.stop({ drainMs: 0 })
  expect(nowMs() - beganMs).toBeLessThan(100)
  expect(await job(node, 'a').find('x')).toMatchObject({ status: 'running' })
})

for (const [kind, define, failure, searches] of [
  ['job', (node) => job(node, 'a').consume(hang), new Error('reset'), true],
  ['job', (node) => job(node, 'a').consume(hang), new UnavailableError('down'), false],
  ['workflow', (node) => workflow(node, 'a', {}, hang), new Error('reset'), false],
]) {
  test(`a ${kind} worker ${searches ? 'searches' : 'does not search'} for a take that fails with ${failure.name}`, async (fixture) => {
    const { node, pass } = fixture
    const store = await node.port('jobs')
    const { list } = store
    const calls = { exchange: 0, list: 0 }
    store.list = (name, page) => {
      if (page.status === 'running') calls.list += 1
      return list(name, page)
    }
    await onExchange(node, (_requests, _options, send) =>
      ++calls.exchange === 1 ? Promise.reject(failure) : send(),
    )
    define(node)
    await pass(1_000)
    expect(calls.exchange).toBeGreaterThan(1)
    expect(calls.list > 0).toBe(searches)
  })
}
