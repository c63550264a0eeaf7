import { expect, it } from 'vitest'
import { z } from 'zod'
import { sleep } from '../../../../../src/core/runtime/sleep.ts'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { createActionLog } from '../../../../../src/tools/console/work/action-log.ts'
import { applyAction } from '../../../../../src/tools/console/work/jobs/actions.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

const workOf = (node) =>
  createStoredWork(node, {
    job: async (one) => createJobSource(one, 'job'),
    workflow: async (one) => createJobSource(one, 'workflow'),
  })
const test = (name, body, options = {}) => it(name, withNode(body, { observe: [], ...options }))
const [old, present] = ['a1b2c3d4e5f6'.repeat(4), 'f6e5d4c3b2a1'.repeat(4)]
const logOf = async (node) => (await createActionLog(node).list({ limit: 20 })).actions

test('a bulk cancel of waiting work leaves what has started since it was read', async ({
  node,
}) => {
  const features = {
    job: job(node, 'job'),
    workflow: workflow(node, 'workflow', {}, (_, flow) => flow.waitForSignal('paid')),
  }
  features.job.consume(() => sleep(node.runtime.timers, 2_000))
  for (const feature of Object.values(features)) await feature.begin(1, { id: 'a' })
  const store = await node.port('jobs')
  const read = { job: await store.get('job', ['a']), workflow: await store.get('workflow', ['a']) }
  await node.start()
  await sleep(node.runtime.timers, 500)
  const target = { filter: { status: 'waiting' } }
  for (const kind of ['job', 'workflow'] as const)
    expect(
      await applyAction({ node, kind, name: kind, action: 'cancel', target }, read[kind]),
    ).toMatchObject({ applied: 0, reasons: [{ text: expect.stringMatching(/is now running/) }] })
})

test('checks an edited input against the schema, and keeps it out of the log', async ({ node }) => {
  const error = ({ input }) => `not ${input}`
  const exporting = job(node, 'export', { schema: z.string().startsWith('ok', { error }) })
  exporting.consume(() => {})
  await node.start()
  await exporting.run('ok', { id: 'a' })
  const again = (input) =>
    workOf(node).act({ kind: 'job', name: 'export', action: 'run-again', ids: ['a'], input })
  expect((await again('private')).failure?.message).toContain('expected text that starts with')
  expect(JSON.stringify(await logOf(node))).not.toContain('private')
  expect((await again('ok too')).applied).toBe(1)
})

test(
  'writes nothing with a secret that the workers have dropped',
  async ({ node, another }) => {
    const order = workflow(node, 'order', {}, (_, flow) => flow.waitForSignal('paid'))
    await node.start()
    await order.begin(1, { id: 'a' })
    await sleep(node.runtime.timers, 1_000)
    const signal = { name: 'paid', payload: 7 }
    const send = (one) =>
      workOf(one).act({ kind: 'workflow', name: 'order', action: 'signal', ids: ['a'], signal })
    await using stale = another({ secrets: [old, present] })
    expect((await send(stale)).failure?.message).toMatch(/another secret/)
    await using same = another()
    expect((await send(same)).applied).toBe(1)
    expect((await order.wait('a')).status).toBe('completed')
    expect((await logOf(same)).map(({ action }) => action).sort()).toEqual(['signal', 'unreadable'])
  },
  { secrets: [present] },
)

test(
  'lists the log without a secret after its entries were encrypted',
  async ({ node, another }) => {
    await createActionLog(node).begin({ action: 'retry' })
    await using encrypting = another({ secrets: [present, 'unencrypted'] })
    await (await encrypting.port('records')).reencrypt()
    await using keyless = another({ secrets: undefined })
    expect(await logOf(keyless)).toMatchObject([{ action: 'unreadable', atMs: expect.any(Number) }])
  },
  { secrets: ['unencrypted', present] },
)

test('says why runs were skipped', async ({ node }) => {
  const order = workflow(node, 'order', {}, async (isOpen, flow) => {
    await flow.step('charge', () => {}, { pivot: true })
    if (isOpen) await flow.waitForSignal('shipped')
  })
  await node.start()
  await order.begin(true, { id: 'open' })
  await order.run(false, { id: 'done' })
  await sleep(node.runtime.timers, 1_000)
  const act = (action, status) =>
    workOf(node).act({ kind: 'workflow', name: 'order', action, filter: { status } })
  expect((await act('cancel', 'running')).reasons).toMatchObject([{ text: 'it is past its pivot' }])
  await order.pause()
  expect((await act('run-again', 'completed')).reasons).toMatchObject([{ text: 'order is paused' }])
  expect((await act('run-again', 'completed')).reasons[0].text).toContain('run again before')
})

test('keeps a job that is retried and fails again between the check and the discard', async ({
  node,
}) => {
  const exporting = job(node, 'export')
  exporting.consume(() => Promise.reject(new Error('down')), { attemptsMax: 1 })
  await node.start()
  await exporting.run(1, { id: 'a' })
  const read = await (await node.port('jobs')).get('export', ['a'])
  await exporting.retry('a')
  await exporting.wait('a')
  const request = {
    node,
    kind: 'job',
    name: 'export',
    action: 'discard',
    target: { revisions: [] },
  }
  expect(await applyAction(request, read)).toMatchObject({ applied: 0, skipped: 1 })
})

test('says that the cancel of a run which a deploy has parked is only requested', async ({
  node,
  another,
}) => {
  const define = (one, step) =>
    workflow(one, 'order', {}, async (_, flow) => {
      await flow.step(step, () => {}, { compensate() {} })
      await flow.waitForSignal('paid')
    })
  await node.start()
  await define(node, 'reserve').begin(1, { id: 'a' })
  await sleep(node.runtime.timers, 1_000)
  await node.stop()
  await using deployed = another()
  const order = define(deployed, 'renamed')
  await deployed.start()
  await order.signal('a', 'paid')
  await sleep(deployed.runtime.timers, 20_000)
  const work = workOf(deployed)
  const result = await work.act({ kind: 'workflow', name: 'order', action: 'cancel', ids: ['a'] })
  expect(result).toMatchObject({
    requested: 1,
    reasons: [{ text: expect.stringContaining('parked') }],
  })
  await sleep(deployed.runtime.timers, 20_000)
  const pending = { status: 'parked', flags: ['cancel-requested'] }
  const { entries } = await work.list('workflow', 'order', { status: 'parked', limit: 1 })
  const detail = await work.show('workflow', 'order', 'a')
  expect([...entries, detail]).toMatchObject([pending, pending])
  expect(detail.notes[0]).toContain('needs code that fits it')
  expect(
    detail.timeline.every(({ status, endedAtMs }) => status !== 'cancelled' || endedAtMs),
  ).toBe(true)
})
