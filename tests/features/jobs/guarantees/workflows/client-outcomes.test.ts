/** What a call on a run reports when only a part of it succeeds. */
import { sqlite } from 'holdfast/drivers/sqlite'
import { job, workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { OutcomeUnknownError, UnavailableError } from '../../../../../src/core/errors/errors.ts'
import { userDatabase } from '../../../../scenarios/user-database.sim.ts'
import { idsOf } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { ignoreSuccessors } from './older-store.ts'

const [oldSecret, newSecret] = ['o', 'n'].map((letter) => letter.repeat(43))
const waiting = (concurrency) => (on) =>
  workflow(on, 'w', { concurrency }, (_, flow) => flow.waitForSignal('go'))

for (const [method, cancel] of [
  ['cancel', (made) => made.cancel('r')],
  ['cancelAll', (made) => made.cancelAll()],
]) {
  test(`${method} is unknown if the store fails after its write`, async ({
    node,
    deploy,
    pass,
  }) => {
    const { app: worker } = await deploy(waiting(1))
    const client = waiting(0)(node)
    await client.begin(null, { id: 'r' })
    await pass(1_000)
    const store = await node.port('jobs')
    const { journal } = store
    let reads = 0
    store.journal = (...parameters) =>
      ++reads === 1 ? journal(...parameters) : Promise.reject(new UnavailableError('down'))
    const error = await cancel(client).catch((thrown) => thrown)
    expect(await worker.wait('r')).toEqual({ status: 'cancelled' })
    expect(error).toMatchObject({ code: 'outcome-unknown', outcome: 'unknown' })
  })
}

test('ask is unknown if it cannot read the reply', async ({ deploy }) => {
  let handled = 0
  const define = (concurrency) => (on) =>
    workflow(on, 'w', { concurrency }, async (_, flow) => {
      const request = await flow.waitForRequest('pay')
      request.reply(await flow.step('pay', () => ++handled))
      await flow.waitForSignal('end')
    })
  const { app: worker } = await deploy(define(1), { secrets: [newSecret, oldSecret] })
  const { app: client } = await deploy(define(0), { secrets: [oldSecret] })
  await client.begin(null, { id: 'r' })
  const error = await client.ask('r', 'pay').catch((thrown) => thrown)
  expect(handled).toBe(1)
  expect(error).toMatchObject({ code: 'outcome-unknown', outcome: 'unknown' })
  expect(await worker.ask('r', 'pay', undefined, { id: error.details.requestId })).toBe(1)
})

test('a signal to an unknown run does not let a concurrent one pass without the secret', async ({
  deploy,
}) => {
  const { app: owner } = await deploy(waiting(1), { secrets: [newSecret] })
  const { app: other } = await deploy(waiting(0))
  for (const id of ['a', 'b']) await owner.begin(null, { id })
  const errors = await Promise.all(
    ['absent', 'a', 'b'].map((id) => other.signal(id, 'go', 1).catch((thrown) => thrown)),
  )
  expect(errors).toMatchObject([
    { code: 'not-running' },
    { code: 'unavailable', message: expect.stringContaining('w a ') },
    { code: 'unavailable', message: expect.stringContaining('w b ') },
  ])
  await owner.signal('a', 'go', 2)
  expect(await owner.wait('a')).toMatchObject({ result: 2 })
})

test('signalOrBegin follows the id of a debounced beginIn that joined another run', async ({
  deploy,
}) => {
  const connection = userDatabase()
  const { app } = await deploy(waiting(1), { database: sqlite(connection) })
  const debounce = { key: 'k', delayMs: 60_000 }
  const [first, second] = await Promise.all(
    [1, 2].map((input) => connection.transact((tx) => app.beginIn(tx, input, { debounce }))),
  )
  expect(await app.signalOrBegin(second.id, 'go', 7, 3)).toEqual({ id: first.id, isNew: false })
  expect(await idsOf(app.list())).toEqual([first.id])
  expect(await app.wait(second.id)).toEqual({ status: 'completed', result: 7 })
})

/** The next write that cancels the job `child` takes effect, and its response is lost. */
async function loseCancelResponse(node) {
  const { batch } = await node.port('jobs')
  const { exchange } = batch
  batch.exchange = async (requests, options) => {
    const results = await exchange(requests, options)
    if (!JSON.stringify(requests).includes('"status":"cancelled"') || requests[0].name !== 'child')
      return results
    batch.exchange = exchange
    throw new OutcomeUnknownError('the response was lost')
  }
}

/** No process consumes the child, so no worker can notify its parent. */
const withIdleChild = (on) => {
  const child = job(on, 'child')
  return { child, parent: workflow(on, 'w', {}, (_, flow) => flow.run('child', child, null)) }
}

test('a repeated cancel of a child notifies its parent', async ({ node, deploy, pass }) => {
  const { app } = await deploy(withIdleChild)
  await app.parent.begin(null, { id: 'r' })
  await pass(1_000)
  const child = job(node, 'child')
  const [id] = await idsOf(child.list())
  await loseCancelResponse(node)
  await expect(child.cancel(id)).rejects.toMatchObject({ outcome: 'unknown' })
  expect(await child.cancel(id)).toBe(true)
  await pass(1_000)
  expect(await app.parent.find('r')).toMatchObject({ error: { code: 'cancelled' } })
})

test('a cancelled run ends if the response to cancelling its child is lost', async ({
  deploy,
  pass,
}) => {
  const { app, node } = await deploy(withIdleChild)
  await app.parent.begin(null, { id: 'r' })
  await pass(1_000)
  await loseCancelResponse(node)
  await app.parent.cancel('r')
  await pass(60_000)
  expect(await app.parent.find('r')).toMatchObject({ status: 'cancelled' })
})

test('signalOrBegin is unknown if it has deleted the ended run and cannot add the new one', async ({
  node,
  deploy,
}) => {
  await deploy(waiting(1))
  const client = waiting(0)(node)
  await client.signalOrBegin('r', 'go', 1, null)
  await client.wait('r')
  const { batch } = await node.port('jobs')
  const { add } = batch
  batch.add = () => Promise.reject(new UnavailableError('down'))
  await ignoreSuccessors(node)
  const failure = (id) => client.signalOrBegin(id, 'go', 2, null).catch((thrown) => thrown)
  expect(await failure('other')).toMatchObject({ outcome: 'not-applied' })
  expect(await failure('r')).toMatchObject({ outcome: 'unknown', details: { id: 'r' } })
  expect(await client.find('r')).toBeUndefined()
  batch.add = add
  expect(await client.signalOrBegin('r', 'go', 2, null)).toEqual({ id: 'r', isNew: true })
})

for (const [method, read] of [
  ['run', (made) => made.run('first', { id: 'j' })],
  ['wait', (made) => made.begin('first', { id: 'j' }).then(() => made.wait('j'))],
]) {
  test(`${method} does not return the result of a later job with the same id`, async ({
    node,
    deploy,
    pass,
  }) => {
    const { app: other } = await deploy((on) => job(on, 'j'))
    const reading = read(job(node, 'j')).catch((thrown) => thrown)
    await pass(1_000)
    const store = await node.port('jobs')
    const { get } = store
    store.get = () => Promise.reject(new UnavailableError('down'))
    await other.cancel('j')
    await other.discard('j')
    other.consume((input) => input)
    expect(await other.run('second', { id: 'j' })).toMatchObject({ result: 'second' })
    store.get = get
    expect(await reading).toMatchObject({ outcome: 'unknown', details: { id: 'j' } })
  })
}

test('a sender that has read a plain run checks its secret again after a minute', async ({
  deploy,
  pass,
}) => {
  const { app: sender } = await deploy(waiting(0))
  await sender.begin(null, { id: 'plain', delayMs: 1e9 })
  await sender.signal('plain', 'go', 1)
  await pass(60_000)
  const { app: owner } = await deploy(waiting(1), { secrets: [newSecret] })
  await owner.begin(null, { id: 'encrypted' })
  await expect(sender.signal('encrypted', 'go', 1)).rejects.toMatchObject({ code: 'unavailable' })
})

for (const status of ['failed', 'cancelled']) {
  test(`a run that is ${status} warns of its unread signals`, async ({ node, pass, events }) => {
    const made = workflow(node, 'w', {}, async (_, flow) => {
      await flow.sleep('pause', 5_000)
      throw new Error('broken')
    })
    await made.signalOrBegin('r', 'add', 1, null)
    await pass(1_000)
    if (status === 'cancelled') await made.cancel('r')
    expect(await made.wait('r')).toMatchObject({ status })
    await pass(100)
    expect(events('workflowSignalsUnread')).toMatchObject([{ id: 'r', count: 1, signal: 'add' }])
  })
}
