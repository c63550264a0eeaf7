import { expect, it, vi } from 'vitest'
import { refuse } from '../../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { handleWorkRequest } from '../../../../../src/tools/console/server/work/work-routes.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

const workOf = (node) =>
  createStoredWork(node, { workflow: async (one) => createJobSource(one, 'workflow') })
const pass = (node, ms) => sleep(node.runtime.timers, ms)
const test = (name, body) => it(name, withNode(body, { observe: [] }))
const hourMs = 3_600_000
const slowly = { attemptsMax: 3, backoff: { baseMs: hourMs, capMs: hourMs, jitter: 'none' } }
const fail = () => Promise.reject(new Error('down'))

async function activities(work, status = 'running') {
  const { entries } = await work.list('workflow', 'order', { status, limit: 50 })
  return Object.fromEntries(entries.map(({ id, activity }) => [id, activity]))
}

test('shows the true status of each child, in the timeline and in the list', async ({ node }) => {
  const children = Object.fromEntries(
    ['idle', 'late', 'flaky', 'slow', 'held', 'lost'].map((name) => [name, job(node, name)]),
  )
  children.flaky.consume(fail, slowly)
  children.slow.consume((_, { signal }) => sleep(node.runtime.timers, hourMs, signal))
  const order = workflow(node, 'order', {}, (name, flow) =>
    flow.run('pack', children[name], {}, name === 'late' ? { delayMs: hourMs } : {}),
  )
  await node.start()
  await children.held.pause()
  for (const id of Object.keys(children)) await order.begin(id, { id })
  await pass(node, 20_000)
  const store = await node.port('jobs')
  const get = store.get.bind(store)
  vi.spyOn(store, 'get').mockImplementation(async (name, ids) =>
    name === 'lost' ? [] : get(name, ids),
  )

  const work = workOf(node)
  const listed = await activities(work)
  const expected = {
    idle: 'waiting-for-a-worker',
    late: 'delayed',
    flaky: 'retrying',
    slow: 'running',
    held: 'paused',
    lost: 'gone',
  }
  for (const [id, status] of Object.entries(expected)) {
    expect(listed[id], id).toMatchObject({
      type: 'child',
      label: 'pack',
      status,
      link: { name: id },
    })
    expect((await work.show('workflow', 'order', id)).timeline, id).toMatchObject([{ status }])
  }
})

test('says what a run waits for, and when it lacks a worker', async ({ node, another }) => {
  const calls = {
    sleeps: (flow) => flow.sleep('cool off', 60_000),
    waits: (flow) => flow.waitForSignal('approved'),
    retries: (flow) => flow.step('charge', fail, slowly),
    works: (flow) =>
      flow.step('render', ({ signal }) => sleep(node.runtime.timers, hourMs, signal)),
  }
  await using app = another()
  const order = workflow(app, 'order', {}, (id, flow) => calls[id](flow))
  await app.start()
  for (const id of Object.keys(calls)) await order.begin(id, { id })
  await pass(node, 5_000)
  const work = workOf(node)
  const before = await activities(work)
  expect(before).toMatchObject({
    sleeps: { label: 'cool off', status: 'sleeping', dueAtMs: before.sleeps.sinceMs + 60_000 },
    waits: { label: 'approved', status: 'waiting-for-a-signal' },
    retries: { label: 'charge', status: 'retrying', dueAtMs: expect.any(Number) },
    works: { label: 'render', status: 'running' },
  })

  await app.stop()
  await pass(node, 120_000)
  expect(await activities(work)).toMatchObject({
    sleeps: { status: 'waiting-for-a-worker' },
    waits: before.waits,
    retries: before.retries,
    works: { label: 'render', status: 'waiting-for-a-worker' },
  })
  const { timeline } = await work.show('workflow', 'order', 'works')
  expect(timeline).toMatchObject([{ status: 'waiting-for-a-worker' }])
})

test('shows a run whose version no worker has as waiting for one', async ({ node, another }) => {
  await using sender = another()
  workflow(node, 'order', { version: 2 }, () => {})
  await node.start()
  await workflow(sender, 'order', { concurrency: 0 }, () => {}).begin({}, { id: 'o' })
  await pass(node, 62_000)
  expect(await workOf(node).show('workflow', 'order', 'o')).toMatchObject({
    activity: { status: 'waiting-for-a-worker' },
    notes: [expect.stringContaining('No live worker has version 1')],
  })
})

test('reads only the end of a long journal for a list, and only once', async ({ node }) => {
  const order = workflow(node, 'order', {}, async (_, flow) => {
    for (let at = 0; at < 1_000; at += 1) await flow.step('count', () => at)
    await flow.waitForSignal('approved')
  })
  await node.start()
  await order.begin({}, { id: 'o' })
  await pass(node, 60_000)
  const journal = vi.spyOn(await node.port('jobs'), 'journal')
  const work = workOf(node)
  for (const _ of [1, 2]) expect((await activities(work)).o.label).toBe('approved')
  expect(journal.mock.calls.map(([, , , limit]) => limit)).toEqual([8])
})

test('shows how the code differs from a parked run', async ({ node, another }) => {
  await using old = another()
  const order = workflow(old, 'order', {}, async (_, flow) => {
    await flow.step('charge', () => 1)
    await flow.sleep('cool off', 30_000)
  })
  await old.start()
  await order.begin({}, { id: 'o' })
  await pass(node, 5_000)
  await old.stop()
  workflow(node, 'order', {}, (_, flow) => flow.step('bill', () => 1))
  await node.start()
  await pass(node, 35_000)
  const work = workOf(node)
  expect((await work.show('workflow', 'order', 'o')).difference).toEqual({
    expected: 'step "charge"',
    got: expect.stringContaining('step "bill"'),
    remedy: expect.stringMatching(/^roll the deploy back/),
  })
  expect((await activities(work, 'parked')).o).toMatchObject({ status: 'parked', label: 'charge' })
})

test('shows replies and the end of streams, but not to a viewer', async ({ node }) => {
  const order = workflow(node, 'order', {}, async (_, flow) => {
    for (let at = 1; at <= 333; at += 1) flow.emit('tokens', `private ${at}`)
    ;(await flow.waitForRequest('quote')).reply('private price')
    ;(await flow.waitForRequest('quote')).reply(refuse('private reason'))
    await flow.waitForSignal('done')
  })
  await node.start()
  await order.begin({}, { id: 'o' })
  await order.ask('o', 'quote', 'private question')
  await expect(order.ask('o', 'quote')).rejects.toThrow('private reason')
  const work = workOf(node)
  const { timeline, streams } = await work.show('workflow', 'order', 'o')
  expect(timeline.filter(({ type }) => type === 'request')).toMatchObject([
    { status: 'replied', value: { json: 'private question' }, reply: { json: 'private price' } },
    { status: 'refused', reply: { json: { refused: 'private reason' } } },
  ])
  expect([streams.count, streams.items.length]).toEqual([333, 50])
  expect(streams.items.at(-1)).toMatchObject({ stream: 'tokens', value: { json: 'private 333' } })

  const query = new URLSearchParams({ kind: 'workflow', name: 'order', id: 'o' })
  const { body } = await handleWorkRequest(
    work,
    { what: 'GET work/show', query },
    { access: 'view' },
  )
  expect(body.output.streams.count).toBe(333)
  expect(JSON.stringify(body)).not.toContain('private')
  for (const what of ['POST work/form', 'POST work/submit'])
    expect((await handleWorkRequest(work, { what, query }, { access: 'view' })).status).toBe(403)
})

test('names the last step of a run whose steps are too short to be stored before they end', async ({
  node,
}) => {
  const order = workflow(node, 'order', {}, async (_, flow) => {
    for (let at = 0; at < 5; at += 1) await flow.step('pack', () => pass(node, 800))
  })
  await node.start()
  await order.begin(0, { id: 'a' })
  await pass(node, 2_000)
  const expected = { status: 'running', label: 'pack #2', isAfter: true }
  expect((await activities(workOf(node))).a).toMatchObject(expected)
  expect((await workOf(node).show('workflow', 'order', 'a')).activity).toMatchObject(expected)
})

test('shows the holder and the waiters of a key, and a deadlock', async ({ node }) => {
  const order = workflow(node, 'order', {}, (isParent, flow) =>
    flow.exclusive('stock', async () => {
      await flow.waitForSignal('go')
      if (isParent) await flow.run('child', order, false)
    }),
  )
  await node.start()
  for (const id of ['a', 'b', 'c']) await order.begin(true, { id }).then(() => pass(node, 500))
  const work = workOf(node)
  const keyFacts = async (id) =>
    (await work.show('workflow', 'order', id)).facts
      .filter(({ label }) => label.endsWith('stock'))
      .map(({ label, text, link }) => `${label}: ${text ?? link.id}`)
  const queue = ['Holder 1 of stock: a', 'Waiter 1 for stock: b', 'Waiter 2 for stock: c']
  expect(await keyFacts('a')).toEqual(['Key stock: held by this run, with 2 waiting', ...queue])
  expect(await keyFacts('c')).toEqual(['Key stock: this run is waiter 2 of 2', ...queue])
  expect(await activities(work)).toMatchObject({
    a: { status: 'waiting-for-a-signal' },
    b: { status: 'waiting-for-a-key', type: 'exclusive', label: 'stock' },
  })
  const holder = await work.show('workflow', 'order', 'a')
  expect(holder.timeline[0]).toMatchObject({ type: 'exclusive', status: 'running', isOpen: true })
  expect(holder.notes).toEqual([])
  await order.signal('a', 'go')
  await pass(node, 1_000)
  expect((await work.show('workflow', 'order', 'a')).notes[0]).toMatch(/^Deadlock over the key/)
})
