/** An accepted signal reaches a run once, or stays visible as unread. */
import { workflow } from 'holdfast/jobs'
import { expect } from 'vitest'
import { range } from '../helpers.ts'
import { test } from '../virtual-time.ts'
import { ignoreSuccessors } from './older-store.ts'

/** Each run reads one signal. */
const single =
  (got, options = {}) =>
  (node) =>
    workflow(node, 'w', options, async (input, flow) => {
      const payload = await flow.waitForSignal('a')
      await flow.sleep('busy', 500)
      if (input === 'fail') throw new Error('no')
      await flow.step('note', ({ id }) => void got.set(id, payload))
      return input
    })

test('a run restarts until it has read every signalOrBegin, on the version of the call', async ({
  node,
}) => {
  const got = new Map()
  const [first, second] = [1, 2].map((version) => single(got, { version })(node))
  for (const n of range(4)) await (n < 2 ? first : second).signalOrBegin('r', 'a', n, n)
  await first.wait('r')
  expect([...got.values()]).toEqual(range(4))
  expect(await first.find('r')).toMatchObject({ result: 3, version: 2, signals: [] })
})

for (const [name, optionsOf, prepare] of [
  ['a store that cannot replace a job', () => ({}), ignoreSuccessors],
  ['the same options', () => ({})],
  ['another group and tags', (n) => ({ group: `g${n}`, tags: { n: `${n}` } })],
]) {
  test(`ids outlast runs with ${name}`, async ({ node, pass }) => {
    const got = new Map()
    const runs = single(got)(node)
    await prepare?.(node)
    const send = (n, more?) =>
      runs.signalOrBegin('r', 'a', n, n, { id: `${n}`, ...optionsOf(n), ...more })
    for (const n of [0, 1, 2, 0, 1]) await send(n).then(() => runs.wait('r'))
    await Promise.all([3, 0, 3, 2].map((n) => send(n, { delayMs: 2_000 })))
    await pass(1_000)
    expect(await runs.find('r')).toMatchObject({
      status: 'delayed',
      input: 3,
      continuations: 0,
      steps: [],
      ...optionsOf(3),
    })
    await runs.wait('r')
    expect([...got.values()]).toEqual(range(4))
  })

  for (const end of ['fail', 'cancel']) {
    test(`after a ${end}, a run with ${name} inherits the unread signals`, async ({
      node,
      pass,
    }) => {
      const got = new Map()
      const runs = single(got)(node)
      await prepare?.(node)
      await runs.begin(end, { id: 'r' })
      for (const n of range(4)) await runs.signal('r', 'a', n)
      await pass(300)
      if (end === 'cancel') await runs.cancel('r')
      await runs.wait('r')
      expect((await runs.find('r')).signals).toHaveLength(3)
      await runs.signalOrBegin('r', 'a', 4, null, optionsOf(4))
      await runs.wait('r')
      expect([...got.values()]).toEqual([1, 2, 3, 4])
    })
  }
}

test('an id is forgotten after the retention of its run', async ({ node, pass }) => {
  const got = new Map()
  const runs = single(got, { retainMs: 5_000 })(node)
  for (const id of 'abca')
    await runs.signalOrBegin('r', 'a', id, null, { id }).then(() => pass(4_000))
  expect([...got.values()]).toEqual([...'abca'])
})

test('the ids of signals and requests outlast continuations', async ({ node, pass }) => {
  const runs = workflow(node, 'w', {}, async (count, flow) => {
    for (;;) {
      const next = await flow.waitForAny('next', { signals: ['a', 'continue'], requests: ['q'] })
      if (next.name === 'continue') return flow.continueAsNew(count)
      count += 1
      if (next.kind === 'request') next.reply(count)
    }
  })
  await runs.begin(0, { id: 'r' })
  expect(await runs.ask('r', 'q', 0, { id: 'first' })).toBe(1)
  await Promise.all(
    range(110).flatMap((n) => [runs.signal('r', 'a', n, { id: `${n}` }), runs.ask('r', 'q')]),
  )
  await pass(601_000)
  for (const _ of range(2)) await runs.signal('r', 'continue').then(() => pass(1_000))
  await runs.signal('r', 'a', 0, { id: '0' })
  expect([await runs.ask('r', 'q', 0, { id: 'first' }), await runs.ask('r', 'q')]).toEqual([1, 222])
})

test('a second approval stays listed, and does not approve the next run', async ({ node }) => {
  const runs = workflow(node, 'w', {}, async (_, flow) => {
    await flow.waitForSignal('claim')
    await flow.sleep('busy', 500)
    return (await flow.waitForSignal('approved', { timeoutMs: 500 })) ?? 'nobody'
  })
  await runs.signalOrBegin('r', 'claim', 1, null)
  for (const by of ['ada', 'bob']) await runs.signal('r', 'approved', by)
  expect((await runs.wait('r')).result).toBe('ada')
  for (const n of [2, 3]) {
    await runs.signalOrBegin('r', 'claim', n, null)
    await runs.wait('r')
    expect(await runs.find('r')).toMatchObject({ result: 'nobody', signals: [{ payload: 'bob' }] })
  }
})

test('the stream of a replacing run counts continuations from zero', async ({ node }) => {
  const runs = workflow(node, 'w', {}, async (_, flow) => {
    if (await flow.waitForSignal('a')) await flow.step('write', ({ emit }) => emit('s', 1))
  })
  for (const n of range(2))
    await runs.signalOrBegin('r', 'a', n, null, { id: `${n}` }).then(() => runs.wait('r'))
  const counts = []
  for await (const { continuation } of runs.stream('r', 's')) counts.push(continuation)
  expect(counts).toEqual([undefined])
})

test('a sender that crashes while it replaces a run loses no signal', async ({
  node,
  deploy,
  pass,
}) => {
  const runs = single(new Map())(node)
  await runs.pause()
  await runs.signalOrBegin('r', 'a', 0, null)
  await runs.force('r', 'stuck')
  const sender = await deploy(single(new Map()))
  const { batch } = await sender.node.port('jobs')
  const { exchange } = batch
  batch.exchange = async (requests, options) => {
    const results = await exchange(requests, options)
    if (requests[0].exchange.writes[0]?.move?.to === 'delete') sender.kill()
    return results
  }
  void sender.app.signalOrBegin('r', 'a', 1, null, { group: 'other' })
  await pass(1_000)
  expect(await runs.find('r')).toMatchObject({ signals: [{ payload: 0 }, { payload: 1 }] })
})
