/** What readers get after a deploy, an outage or a continuation. */
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { all, down, fail, spy } from './helpers.ts'
import { test } from './virtual-time.ts'

test('an old input is returned and compared after its upgrade', async ({ node, deploy }) => {
  const { app: old } = await deploy((own) => job(own, 'mail'))
  await old.beginAll(['ada', 'bad'].map((id) => ({ id, input: id })))
  const mail = job(node, 'mail', { version: 2, upgrade: [(to) => (to === 'bad' ? fail() : [to])] })
  expect((await mail.find('ada')).input).toEqual(['ada'])
  expect(await all(mail.list({ order: 'oldest' }))).toMatchObject([
    { input: ['ada'] },
    { input: 'bad', inputVersion: 1 },
  ])
  expect(await mail.begin(['ada'], { id: 'ada' })).toMatchObject({ isNew: false })
  expect(await old.find((await mail.begin(['eve'])).id)).toMatchObject({
    input: ['eve'],
    inputVersion: 2,
  })
  const changes = mail.watchAll()
  await mail.cancel('ada')
  for await (const { input } of changes) return expect(input).toEqual(['ada'])
})

test('an asynchronous upgrade leaves the input as stored', async ({ node, deploy }) => {
  const { app: old } = await deploy((own) => job(own, 'mail'))
  const { id } = await old.begin('ada')
  const mail = job(node, 'mail', { version: 2, upgrade: [async () => fail()] })
  expect(await mail.find(id)).toMatchObject({ input: 'ada', inputVersion: 1 })
})

const counting = (node) =>
  workflow(node, 'count', {}, async (round, flow) => {
    await flow.step('say', ({ emit }) => emit('rounds', round))
    flow.emit('rounds', round)
    if (round < 2) return flow.continueAsNew(round + 1)
  })

test('stream items name their continuation', async ({ node }) => {
  const count = counting(node)
  const items = await all(count.stream((await count.begin(0)).id, 'rounds'))
  expect(items.map(({ continuation = 0 }) => continuation)).toEqual([0, 0, 1, 1, 2, 2])
})

for (const method of ['output', 'get']) {
  test(`a stream outlasts failures of ${method}, and reports them`, async ({ node, events }) => {
    const count = counting(node)
    await count.run(0, { id: 'a' })
    const calls = spy(await node.port('jobs'), method, (send) =>
      calls.length % 4 === 1 ? send() : down(),
    )
    expect(await all(count.stream('a', 'rounds'))).toHaveLength(6)
    expect(events('backgroundFailed')).not.toEqual([])
  })
}

test('a stream ends in an outage if its signal aborts or its node stops', async ({
  node,
  pass,
}) => {
  const count = counting(node)
  await count.run(0, { id: 'a' })
  spy(await node.port('jobs'), 'output', down)
  const abort = new AbortController()
  void pass(5_000).then(() => abort.abort())
  expect(await all(count.stream('a', 'rounds', { signal: abort.signal }))).toEqual([])
  void pass(5_000).then(() => node.stop())
  await expect(all(count.stream('a', 'rounds'))).rejects.toMatchObject({ code: 'closed' })
})
