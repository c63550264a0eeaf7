import { expect, it } from 'vitest'
import { job } from '../../../../../src/features/jobs/job/job.ts'
import { workflow } from '../../../../../src/features/jobs/workflow/workflow.ts'
import { withNode } from '../../../../../src/testing/with-node.ts'
import { handleApiRequest } from '../../../../../src/tools/console/server/api.ts'
import { createRemoteWork } from '../../../../../src/tools/console/server/work/remote-work.ts'
import { createJobSource } from '../../../../../src/tools/console/work/jobs/source.ts'
import { createStoredWork } from '../../../../../src/tools/console/work/stored-work.ts'

/** Not the default sources: loading a module takes real time. */
const workOf = (node) =>
  createStoredWork(node, {
    job: async (one) => createJobSource(one, 'job'),
    workflow: async (one) => createJobSource(one, 'workflow'),
  })
const test = (name, body) => it(name, withNode(body, { observe: [] }))

function client(node, session) {
  const ask = async (_, { name }) =>
    name === 'traces/list' || name === 'consumers/pause'
      ? { json: 'null' }
      : { error: { code: 'refused', message: 'no', outcome: 'not-applied' } }
  const context = { session, ask, work: workOf(node) }
  return async (route, query = '', body = undefined) => {
    const post = { method: 'POST', headers: { 'content-type': 'application/json' }, body }
    const request = new Request(`http://localhost/?${query}`, body === undefined ? {} : post)
    const response = await handleApiRequest(route, request, context)
    return { status: response.status, text: await response.text() }
  }
}

test('keeps inputs, results, progress, logs and actions from viewers', async ({ node }) => {
  const label = job(node, 'label')
  label.consume(async (input, { log, progress }) => {
    await log(input)
    await progress(input)
    return input
  })
  const order = workflow(node, 'order', {}, (input, flow) => flow.step('pay', () => input))
  await node.start()
  await label.run('card 4242', { id: 'a' })
  await order.run('card 4242', { id: 'a' })
  const [viewer, operator] = ['view', 'act'].map((access) => client(node, { access }))
  for (const query of ['kind=job&name=label&id=a', 'kind=workflow&name=order&id=a']) {
    expect((await operator('work/show', query)).text).toContain('card 4242')
    for (const route of ['work/show', 'work/list', 'work/find']) {
      const { text } = await viewer(route, `${query}&status=completed`)
      expect([text.includes('"completed"'), text.includes('card 4242')]).toEqual([true, false])
    }
  }
  const discard = JSON.stringify({ kind: 'job', name: 'label', action: 'discard', ids: ['a'] })
  expect((await viewer('work/act', '', discard)).status).toBe(403)
  expect(await label.find('a')).toBeDefined()
})

test('lets nobody act on stored work through the route for commands', async ({ node }) => {
  const input = { method: 'record', args: [{ action: 'discard', user: 'bo' }, {}] }
  const body = JSON.stringify({ instance: 'a', name: 'work/call', input })
  const { text } = await client(node, { access: 'act', user: 'ann' })('ask', '', body)
  expect(JSON.parse(text).error.code).toBe('invalid-argument')
})

test('refuses bad requests by name', async ({ node }) => {
  await job(node, 'label').begin(1, { id: 'a' })
  const operator = client(node, { access: 'act' })
  const list = 'kind=job&name=label&status=waiting'
  const act = (more) => JSON.stringify({ kind: 'job', name: 'label', action: 'cancel', ...more })
  for (const [word, ...request] of [
    ['kind is', 'work/names', 'kind=constructor'],
    ['status is', 'work/list', 'kind=job&name=label&status=lost'],
    ['limit is', 'work/list', `${list}&limit=5000`],
    ['fromMs is', 'work/list', `${list}&fromMs=yesterday`],
    ['after is', 'work/list', `${list}&after=x`],
    ['U+0000', 'work/find', 'id=a%00'],
    ['the action is', 'work/act', '', '{'],
    ['no target', 'work/act', '', act({})],
    ['ids is', 'work/act', '', act({ ids: 'a' })],
    ['whole name', 'work/act', '', act({ action: 'pause', ids: ['a'] })],
  ]) {
    expect(await operator(...request)).toEqual({ status: 400, text: expect.stringContaining(word) })
  }
})

it('reads through a process that lends its store, and never sends an action twice', async () => {
  const offer = { commands: { 'work/call': 'act' } }
  const source = {
    processes: () =>
      ['plain', 'paused', 'dying', 'well'].map((instance) => ({
        instance,
        state: 'ready',
        paused: instance === 'paused',
      })),
    snapshots: async () => ({ plain: {}, paused: offer, dying: offer, well: offer }),
  }
  const requests = []
  const error = { code: 'outcome-unknown', outcome: 'unknown', message: 'it has ended' }
  const work = await createRemoteWork(source, async (instance) => {
    requests.push(instance)
    return instance === 'dying' ? { error } : { json: '{"id":"a"}' }
  })()
  expect(await work.show('job', 'label', 'a')).toEqual({ id: 'a' })
  await expect(work.act({})).rejects.toMatchObject(error)
  expect(requests).toEqual(['dying', 'well', 'dying'])
})

test('logs the commands that change a process, with their user and outcome', async ({ node }) => {
  const operator = client(node, { access: 'act', user: 'ops' })
  for (const name of [
    'traces/list',
    'aggregates/order/events',
    'consumers/pause',
    'leases/evict',
  ]) {
    const input = { name: 'orders', value: 'hunter2' }
    await operator('ask', '', JSON.stringify({ instance: 'web-1', name, input }))
  }
  const { text } = await operator('work/actions')
  expect(text).not.toContain('hunter2')
  expect(
    JSON.parse(text).output.actions.sort((one, other) => one.action.localeCompare(other.action)),
  ).toMatchObject([
    { user: 'ops', action: 'consumers/pause', name: 'orders', outcome: 'applied' },
    { user: 'ops', action: 'leases/evict', outcome: 'not-applied', error: 'no' },
  ])
})
