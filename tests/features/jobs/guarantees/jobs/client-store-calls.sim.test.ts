/** How the client batches, repeats and paces its calls to the store. */

import { job, workflow } from 'holdfast/jobs'
import { describe, expect } from 'vitest'
import { InvalidArgumentError } from '../../../../../src/core/errors/errors.ts'
import { dayMs, down, errorOf, fail, onExchange, range, spy } from '../helpers.ts'
import { between, expectBackoff } from '../matchers.ts'
import { gapsOf, hang, test } from '../virtual-time.ts'

describe('batches', () => {
  test('of adds are limited in count and in length', async ({ node }) => {
    const mail = job(node, 'j')
    const adds = spy((await node.port('jobs')).batch, 'add', async (_, jobs) =>
      jobs.map(() => ({ outcome: 'added' })),
    )
    async function sizesOf(count, item) {
      await mail.beginAll(Array(count).fill(item))
      return adds.splice(0).map(([jobs]) => jobs.length)
    }
    expect(Math.max(...(await sizesOf(3_000, { input: 0 })))).toEqual(between(50, 2_000))
    // A request has about 2 MB at most.
    for (const large of [
      { input: 'x'.repeat(1_000_000) },
      { input: 'x'.repeat(999_900), tags: { a: 'x'.repeat(200) } },
    ])
      expect(Math.max(...(await sizesOf(3, large)))).toBeLessThanOrEqual(2)
    for (const item of [
      { id: 'a' },
      { unique: { key: 'k' } },
      { debounce: { key: 'k', delayMs: 1 } },
    ])
      expect(await sizesOf(2, { input: 0, ...item })).toEqual([1, 1])
    await mail.beginAll(
      [...'ab'].flatMap((key) => [
        { input: 0, id: key },
        { input: 0, unique: { key } },
        { input: 0, debounce: { key, delayMs: 1 } },
      ]),
    )
    expect(adds).toHaveLength(1)
  })

  test('give the results of calls made one after another', async ({ node }) => {
    const mail = job(node, 'j')
    const debounce = { key: 'k', delayMs: dayMs }
    await mail.begin('old', { id: 'a', debounce })
    const begun = await mail.beginAll([
      { input: 'new', debounce },
      { input: 'new', id: 'a' },
      { input: 0, id: 'b', unique: { key: 'k' } },
      { input: 0, id: 'b' },
      { input: 0, id: 'c' },
    ])
    expect(begun.map(({ id, isNew }) => `${id} ${isNew}`)).toEqual([
      'a false',
      'a false',
      'b true',
      'b false',
      'c true',
    ])
  })

  test('fail only the item that the store refuses', async ({ node }) => {
    const [good, bad] = [job(node, 'good'), job(node, 'bad')]
    await Promise.all([good.stats(), bad.stats()])
    const { batch } = await node.port('jobs')
    const refused = new InvalidArgumentError('refused')
    for (const method of ['add', 'exchange'])
      spy(batch, method, async (send, items) =>
        (await send()).map((result, at) => (items[at].name === 'bad' ? refused : result)),
      )
    const onBoth = (call) => Promise.all([bad, good].map((mail) => errorOf(call(mail))))
    expect(await onBoth((mail) => mail.begin(0, { id: 'a', unique: { key: 'k' } }))).toEqual([
      refused,
      'resolved',
    ])
    expect(await onBoth((mail) => mail.cancel('a'))).toEqual([refused, 'resolved'])
  })

  test('are kept apart by name if the driver has none', async ({ node }) => {
    const store = await node.port('jobs')
    store.batch = undefined
    const names = [job(node, 'j'), job(node, 'k')]
    for (const mail of names) mail.consume((input) => [mail.name, input])
    const ends = await Promise.all(names.map((mail, at) => mail.run(at, { id: 'a' })))
    expect(ends.map(({ result }) => result)).toEqual([
      ['j', 0],
      ['k', 1],
    ])
  })

  test('of lookups grow after a success, and shrink after a failure', async ({ node }) => {
    const mail = job(node, 'j')
    const ids = (await mail.beginAll(range(40).map((input) => ({ input })))).map(({ id }) => id)
    let isDown = true
    const reads = spy(await node.port('jobs'), 'get', (send) => (isDown ? down() : send()))
    async function largestOf(wanted) {
      await Promise.allSettled(wanted.map((id) => mail.find(id)))
      return Math.max(...reads.splice(0).map(([, read]) => read.length))
    }
    const initial = await largestOf(ids)
    const afterFailure = await largestOf(ids)
    expect(afterFailure).toEqual(between(1, initial - 1))
    isDown = false
    expect(await largestOf([ids[0], ids[0]])).toBe(1)
    expect(await largestOf(['absent'])).toBe(1)
    for (const _ of range(5)) await largestOf(ids)
    expect(await largestOf(ids)).toBe(ids.length)
  })
})

describe('a locked row', () => {
  /** Adds of the ids in the returned set are reported as locked. */
  async function lockAdds(node, ids, nowMs) {
    const { batch } = await node.port('jobs')
    const { add } = batch
    const [locks, calls] = [new Set(ids), []]
    batch.add = async (jobs, options) => {
      calls.push({ atMs: nowMs(), ids: jobs.map(({ job }) => job.id).join(''), ...options })
      const free = jobs.filter(({ job }) => !locks.has(job.id))
      const results = free.length === 0 ? [] : [...(await add(free, options))]
      return jobs.map((one) => (free.includes(one) ? results.shift() : { outcome: 'locked' }))
    }
    return { locks, calls }
  }

  test('is retried at once and then with backoff, for 30 seconds from each call', async ({
    node,
    pass,
    nowMs,
    events,
  }) => {
    const mail = job(node, 'j')
    const { locks, calls } = await lockAdds(node, 'a', nowMs)
    const first = errorOf(mail.begin(0, { id: 'a' }))
    await pass(200)
    expect(events('jobRowLocked')).toEqual([])
    await pass(3_000)
    expectBackoff(gapsOf(calls.map(({ atMs }) => atMs)), { firstMaxMs: 2, longestMs: [50, 1_000] })
    const second = mail.begin(0, { id: 'a' })
    expect(await first).toMatchObject({
      outcome: 'not-applied',
      message:
        '"a" of "j" has waited 30 s for a lock in the database; end the transaction that has begun or changed a job with this id or key',
      details: { id: 'a' },
    })
    expect(nowMs() - calls[0].atMs).toEqual(between(29_900, 31_000))
    locks.clear()
    expect(await second).toEqual({ id: 'a', isNew: true })
    expect(events('jobRowLocked')).toMatchObject([{ name: 'j', id: 'a' }])
    expect(calls.slice(1).every(({ ids, waitsForLocks }) => ids === 'a' && waitsForLocks)).toBe(
      true,
    )
    await mail.begin(0, { id: 'a' })
    expect(calls.at(-1).waitsForLocks).toBeUndefined()
  })

  test('waits in the server while the others poll together', async ({ node, pass, nowMs }) => {
    const mail = job(node, 'j')
    await mail.begin(0, { id: 'c' })
    const { locks, calls } = await lockAdds(node, 'abcde', nowMs)
    spy((await node.port('jobs')).batch, 'add', async (send, _, { waitsForLocks }) => {
      await pass(waitsForLocks ? 1_000 : 100)
      if (calls.length > 0) locks.clear()
      return send()
    })
    const begun = await mail.beginAll([...'abcdef'].map((id) => ({ id, input: 0 })))
    expect(begun.map(({ isNew }) => isNew)).toEqual([true, true, false, true, true, true])
    expect(calls.filter(({ waitsForLocks }) => waitsForLocks)).toMatchObject([
      { ids: expect.stringMatching(/^.$/) },
    ])
    expect(calls.length).toBeLessThan(begun.length)
  })

  test('gets its queued writes in batches, without a pause', async ({ node, nowMs }) => {
    const mail = job(node, 'j')
    await mail.begin(0, { id: 'a' })
    const sizes = []
    await onExchange(
      node,
      async (
        [
          {
            exchange: { writes },
          },
        ],
        { waitsForLocks },
        send,
      ) => {
        if (!waitsForLocks) return [{ written: writes.map(() => ({ outcome: 'locked' })) }]
        sizes.push(writes.length)
        return send()
      },
    )
    const fromMs = nowMs()
    await Promise.all(range(150).map((priority) => mail.reschedule('a', { priority })))
    expect(sizes.length).toEqual(between(1, 10))
    expect(nowMs() - fromMs).toBeLessThan(100)
    expect((await mail.find('a')).priority).toBe(149)
  })
})

test('a parent gets a printable reason if the store refuses the result of its child', async ({
  node,
}) => {
  const child = job(node, 'child')
  child.consume(() => 'unstorable')
  const parent = workflow(node, 'parent', {}, (_, flow) => flow.run('c', child, 0))
  const cause = new InvalidArgumentError(`ä~ ${'x'.repeat(5_000)}`)
  await onExchange(node, (requests, _, send) =>
    JSON.stringify(requests.filter(({ name }) => name === 'parent')).includes('unstorable')
      ? Promise.reject(cause)
      : send(),
  )
  const end = await parent.run(0)
  expect(end.status).toBe('failed')
  expect(JSON.stringify(end)).toMatch(
    /the store has refused the result of a child that has ended: \?~ x{100,2000}"/,
  )
})

test('a reschedule clears the progress only with a new input', async ({ node, pass }) => {
  const mail = job(node, 'j')
  mail.consume((_, { progress }) => Promise.resolve(progress(1)).then(fail), {
    backoff: { baseMs: dayMs, capMs: dayMs },
  })
  await mail.begin(0, { id: 'a' })
  await pass(1_000)
  await mail.reschedule('a', { priority: 1 })
  expect((await mail.find('a')).progress).toBe(1)
  await mail.reschedule('a', { input: 1 })
  expect((await mail.find('a')).progress).toBeUndefined()
})

test('local changes reach a local worker and waiter without notifications', async ({
  node,
  pass,
  nowMs,
}) => {
  const store = await node.port('jobs')
  store.watch = () => () => {}
  const mail = job(node, 'j')
  const starts = []
  mail.consume((input) => starts.push(input) && hang(), { concurrency: 5 })
  await mail.begin('rescheduled', { id: 'a', delayMs: dayMs })
  for (const change of [
    () => mail.begin('due'),
    () => mail.begin('delayed', { delayMs: 20 }),
    () => mail.begin('timed', { dueAtMs: Math.floor(nowMs()) + 20 }),
    () => mail.reschedule('a', { delayMs: 20 }),
  ]) {
    await pass(700)
    const count = starts.length
    await change()
    await pass(200)
    expect(starts).toHaveLength(count + 1)
  }
  await mail.begin(0, { id: 'b', delayMs: dayMs })
  const waiting = mail.wait('b')
  await pass(100)
  const fromMs = nowMs()
  await Promise.all([waiting, mail.cancel('b')])
  expect(nowMs() - fromMs).toBeLessThan(100)
})
