import { expect, it } from 'vitest'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

/** Not the default sources: loading a module takes real time. */
const workOf = (node) =>
  createStoredWork(node, {
    job: async (one) => createJobSource(one, 'job'),
    workflow: async (one) => createJobSource(one, 'workflow'),
  })
const pass = (node, ms) => sleep(node.runtime.timers, ms)
const test = (name, body, options = {}) => it(name, withNode(body, { observe: [], ...options }))
const idsOf = ({ entries }) => entries.map(({ id }) => id)
const ofExport = { kind: 'job', name: 'export' }

function failing(node, isBroken = () => true) {
  const exporting = job(node, 'export')
  exporting.consume(
    async ({ month }, { log, progress }) => {
      await log(`reading ${month}`)
      await progress({ percent: 50 })
      if (isBroken()) throw new Error(`no rows in ${month}`, { cause: new TypeError('closed') })
      return { at: new Date(0), rows: 10n }
    },
    { attemptsMax: 2 },
  )
  return exporting
}

test('shows and retries a failed job from a node without its definition', async ({
  node,
  another,
}) => {
  let isBroken = true
  const exporting = failing(node, () => isBroken)
  await node.start()
  await exporting.begin({ month: 'May' }, { id: 'a' })
  await exporting.wait('a')
  await using other = another()
  const work = workOf(other)

  expect((await work.names('job')).names).toMatchObject([{ name: 'export', counts: { failed: 1 } }])
  expect((await work.find('a')).entries).toMatchObject([{ ...ofExport, status: 'failed' }])
  const failed = await work.show('job', 'export', 'a')
  expect(failed.error).toBe('Error: no rows in May; caused by: TypeError: closed')
  expect(failed.attemptList.map(({ attempt }) => attempt)).toEqual([1, 2])
  expect(failed.attemptList[1].stack).toMatch(
    /^Error: no rows in May\n +at .*Caused by: TypeError/s,
  )
  expect(failed.logs.map(({ text }) => text)).toEqual(['reading May', 'reading May'])

  isBroken = false
  const acted = await work.act({ ...ofExport, action: 'retry', ids: ['a', 'absent'] }, 'ops')
  expect(acted).toMatchObject({ applied: 1, skipped: 1, reasons: [{ id: 'absent' }] })
  await exporting.wait('a')
  expect((await work.show('job', 'export', 'a')).values.slice(0, 2)).toEqual([
    { label: 'Input', value: { json: { month: 'May' } } },
    {
      label: 'Result',
      value: { json: { at: { $date: '1970-01-01T00:00:00.000Z' }, rows: { $bigint: '10' } } },
    },
  ])
  expect((await work.log.list({ limit: 5 })).actions).toMatchObject([
    { ...ofExport, user: 'ops', action: 'retry', outcome: 'applied', applied: 1, idCount: 2 },
  ])
})

test('filters by time and text, pages, and acts only on what matches', async ({ node }) => {
  const exporting = failing(node)
  await node.start()
  const endedMs = []
  for (const month of ['May', 'June', 'July']) {
    await exporting.begin({ month }, { id: `${endedMs.length}` })
    await exporting.wait(`${endedMs.length}`)
    endedMs.push((await exporting.find(`${endedMs.length}`)).endedAtMs)
  }
  const work = workOf(node)
  const list = (query) => work.list('job', 'export', { status: 'failed', limit: 2, ...query })
  const first = await list({})
  expect([idsOf(first), idsOf(await list({ after: first.next }))]).toEqual([['2', '1'], ['0']])
  expect(idsOf(await list({ fromMs: endedMs[1], toMs: endedMs[1] }))).toEqual(['1'])
  expect(idsOf(await list({ text: 'MAY' }))).toEqual(['0'])
  await work.act({ ...ofExport, action: 'discard', filter: { status: 'failed', text: 'in Ju' } })
  expect(idsOf(await list({}))).toEqual(['0'])
})

test('pauses for all processes, runs a delayed job now, and keeps a long retention', async ({
  node,
  another,
}) => {
  const retainMs = 90 * 86_400_000
  const exporting = job(node, 'export', { retainMs })
  exporting.consume(() => 'done')
  await node.start()
  for (const id of ['a', 'b']) await exporting.begin({}, { id, delayMs: 86_400_000 })
  await using other = another()
  const work = workOf(other)
  await work.act({ ...ofExport, action: 'pause' })
  await work.act({ ...ofExport, action: 'run-now', ids: ['a'] })
  await pass(node, 10_000)
  expect((await exporting.find('a')).status).toBe('waiting')
  await work.act({ ...ofExport, action: 'resume' })
  await pass(node, 10_000)
  expect((await exporting.find('a')).status).toBe('completed')

  await work.act({ ...ofExport, action: 'cancel', ids: ['b'] })
  const { facts, atMs } = await work.show('job', 'export', 'b')
  expect(facts).toContainEqual({ label: 'Kept until', atMs: atMs + retainMs })
  expect(await node.publications.read()).toHaveProperty(['job-names/export'])
})

test(
  'says that a value is encrypted, and writes nothing that workers could not read',
  async ({ node, another }) => {
    const exporting = failing(node)
    await node.start()
    await exporting.begin({ month: 'May' }, { id: 'a' })
    await exporting.wait('a')
    await using keyless = another({ secrets: undefined })
    const work = workOf(keyless)
    const { entries } = await work.list('job', 'export', { status: 'failed', limit: 10 })
    expect(entries).toMatchObject([
      { id: 'a', error: expect.stringMatching(/cannot be read.*secret/) },
    ])
    const detail = await work.show('job', 'export', 'a')
    expect(detail.values[0].value.hidden).toMatch(/secret/)
    expect(JSON.stringify(detail)).not.toContain('May')
    const acted = await work.act({ ...ofExport, action: 'retry', ids: ['a'] })
    expect(acted).toMatchObject({ applied: 0, failure: { outcome: 'not-applied' } })
    expect((await exporting.find('a')).status).toBe('failed')

    const keyed = workOf(node)
    expect((await keyed.show('job', 'export', 'a')).values[0].value.json).toEqual({ month: 'May' })
    await keyed.act({ ...ofExport, action: 'discard', ids: ['a'] })
    expect((await keyed.log.list({ limit: 5 })).actions).toMatchObject([{ action: 'discard' }])
  },
  { secrets: ['0123456789abcdefghijklmnopqrstuvwxyzABCDEFGH'] },
)

test('shows a run as a timeline, signals it, and releases it from parking', async ({
  node,
  another,
}) => {
  const label = job(node, 'label')
  label.consume(() => 'L1')
  const order = workflow(node, 'order', {}, async (_, flow) => {
    await flow.step('charge', () => 'ch_1', { pivot: true })
    await flow.sleep('cool off', 1_000)
    await flow.run('print', label, {})
    const by = await flow.waitForSignal('approved')
    await flow.step('ship', () => Promise.reject(new Error('no carrier')), { attemptsMax: 2 })
    return by
  })
  await node.start()
  await order.begin({}, { id: 'o' })
  await pass(node, 10_000)
  await using other = another()
  const work = workOf(other)
  const run = { kind: 'workflow', name: 'order', ids: ['o'] }
  const waiting = await work.show('workflow', 'order', 'o')
  expect(waiting).toMatchObject({ signals: ['approved'], actions: ['signal', 'force'] })
  expect(waiting.timeline).toMatchObject([
    { type: 'step', label: 'charge', status: 'completed', value: { json: 'ch_1' } },
    { type: 'sleep', label: 'cool off', status: 'completed' },
    { type: 'child', link: { kind: 'job', name: 'label' }, value: { json: 'L1' } },
    { type: 'wait', label: 'approved', status: 'waiting' },
  ])

  await work.act({ ...run, action: 'signal', signal: { name: 'approved', payload: 'finance' } })
  await pass(node, 60_000)
  const { entries } = await work.list('workflow', 'order', { status: 'parked', limit: 5 })
  expect(entries[0].error).toContain('no carrier')
  const parked = await work.show('workflow', 'order', 'o')
  expect(parked.actions).toEqual(['retry', 'signal', 'skip', 'force'])
  expect(parked.timeline.slice(4)).toMatchObject([
    { type: 'signal', status: 'received', value: { json: 'finance' } },
    { label: 'ship', status: 'failed', attemptList: [{ attempt: 1 }, { attempt: 2 }] },
  ])
  await work.act({ ...run, action: 'skip' })
  expect(await order.wait('o')).toEqual({ status: 'completed', result: 'finance' })
})

test('keeps the last error of a job that a lower attemptsMax ends', async ({ node, another }) => {
  const fail = () => Promise.reject(new Error('no rows'))
  const consumer = job(node, 'export').consume(fail, { backoff: { baseMs: 9_000, capMs: 9_000 } })
  await node.start()
  await job(node, 'export').begin({}, { id: 'a' })
  await pass(node, 2_000)
  await consumer.stop()
  await using other = another()
  const exporting = job(other, 'export')
  exporting.consume(fail, { attemptsMax: 1 })
  await other.start()
  expect((await exporting.wait('a')).error).toMatchObject({ message: 'no rows' })
  const { attemptList } = await workOf(node).show('job', 'export', 'a')
  expect(attemptList).toMatchObject([{ attempt: 1, error: 'Error: no rows' }])
})

test('shows on a run that its child is parked', async ({ node }) => {
  const ship = workflow(node, 'ship', {}, async (_, flow) => {
    await flow.step('pay', () => 1, { pivot: true })
    await flow.step('send', () => Promise.reject(new Error('no carrier')), { attemptsMax: 1 })
  })
  const order = workflow(node, 'order', {}, (_, flow) => flow.run('shipping', ship, {}))
  await node.start()
  await order.begin({}, { id: 'o' })
  await pass(node, 10_000)
  expect(await workOf(node).show('workflow', 'order', 'o')).toMatchObject({
    timeline: [{ type: 'child', status: 'parked', link: { name: 'ship' } }],
    notes: ['Its child "shipping" is parked. Open the child to release it.'],
  })
})

test('runs an ended job again once, with an edited input', async ({ node }) => {
  const exporting = job(node, 'export')
  exporting.consume((input) => input)
  await node.start()
  await exporting.run({ at: new Date(0), cents: 1n }, { id: 'a' })
  const work = workOf(node)
  const again = (input) => work.act({ ...ofExport, action: 'run-again', ids: ['a'], input })
  expect((await again({ at: { $date: 'soon' } })).failure).toMatchObject({ outcome: 'invalid' })
  const input = {
    ...(await work.show('job', 'export', 'a')).values[0].value.json,
    cents: { $bigint: '2' },
  }
  expect([(await again(input)).applied, (await again(input)).applied]).toEqual([1, 0])
  expect((await exporting.wait('a~again')).result).toEqual({ at: new Date(0), cents: 2n })
  expect((await work.show('job', 'export', 'a')).actions).toEqual(['discard'])
})

test('creates no table and no name by reading', async ({ node }) => {
  const work = workOf(node)
  expect((await work.names('job')).names).toEqual([])
  expect(await work.list('job', 'x', { status: 'failed', limit: 1 })).toEqual({ entries: [] })
  expect(await work.show('workflow', 'x', 'a')).toBeUndefined()
  await expect(work.act({ kind: 'job', name: 'x', action: 'pause' })).rejects.toThrow(
    'no job named',
  )
  const text = "SELECT name FROM sqlite_master WHERE name LIKE 'holdfast_job%'"
  expect((await (await node.port('database')).run({ text, values: [] })).rows).toEqual([])
})
