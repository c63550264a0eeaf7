import { DatabaseSync } from 'node:sqlite'
import { HoldfastError, refuse } from 'holdfast'
import { aggregate, cache, projection } from 'holdfast/data'
import { sqlite } from 'holdfast/drivers/sqlite'
import { job } from 'holdfast/jobs'
import { queue, topic } from 'holdfast/messaging'
import { testNode } from 'holdfast/testing'
import { saga, tcc } from 'holdfast/transactions'
import { expect, it, onTestFinished } from 'vitest'

const retryAfterMs = 600_000
const nothing = () => {}
const sagaOf = (node, options = {}) => saga(node, 'order', { version: 1, ...options })
const beginning = (work) => () => work.begin(null)

/** Each returns a function that makes the feature call `call`. */
const features = {
  'a job'(node, call) {
    const work = job(node, 'work')
    work.consume(call)
    return beginning(work)
  },
  'a queue handler'(node, call) {
    const work = queue(node, 'work')
    work.consume(call, { concurrency: 1 })
    return () => work.send(1)
  },
  'a topic handler'(node, call) {
    const work = topic(node, 'work')
    work.group('all').consume(call, { concurrency: 1 })
    return () => work.send(1, { key: 'ann' })
  },
  'a saga step': (node, call) => beginning(sagaOf(node).step('call', { run: call, pivot: true })),
  'a parallel saga step': (node, call) =>
    beginning(
      sagaOf(node).parallel({
        call: { run: call, compensate: nothing },
        other: { run: nothing, compensate: nothing },
      }),
    ),
  'a compensation': (node, call) =>
    beginning(
      sagaOf(node)
        .step('reserve', { run: nothing, compensate: call })
        .step('charge', { run: () => refuse('declined'), pivot: true }),
    ),
  'a confirm of TCC': (node, call) =>
    beginning(
      tcc(node, 'book', { version: 1 }).step('seat', {
        try: nothing,
        confirm: call,
        cancel: nothing,
      }),
    ),
  'a cancel of TCC': (node, call) =>
    beginning(
      tcc(node, 'book', { version: 1 })
        .step('seat', { try: nothing, confirm: nothing, cancel: call })
        .step('card', { try: () => refuse('declined'), confirm: nothing, cancel: nothing }),
    ),
  'a write-behind save'(node, call) {
    const options = {
      freshMs: 60_000,
      load: async () => 0,
      save: async () => call(),
      saveEveryMs: 1,
    }
    const prices = cache(node, 'prices', options)
    return () => prices.set('boat', 1)
  },
  'a projection'(node, call) {
    const connection = new DatabaseSync(':memory:')
    onTestFinished(() => connection.close())
    const accounts = aggregate(node, 'account', { initial: 0, apply: (sum) => sum + 1 })
    projection(node, 'statement', { from: accounts, into: sqlite(connection), apply: call })
    return () => accounts.run('ann', () => [{}])
  },
}

/** Fails until `retryAfterMs` after its first call. */
function limitedApi(node) {
  const timesMs = []
  function call() {
    timesMs.push(node.now().getTime())
    if (timesMs.at(-1) - timesMs[0] >= retryAfterMs) return
    throw new HoldfastError('limit-exceeded', 'not-applied', 'busy', { details: { retryAfterMs } })
  }
  return { timesMs, call }
}

it.each(Object.entries(features))('details.retryAfterMs delays %s', async (_name, define) => {
  const node = testNode({ observe: [] })
  const { timesMs, call } = limitedApi(node)
  const begin = define(node, call)
  await node.start()
  await begin()
  await node.advance(2 * retryAfterMs)
  await node.stop()
  const delaysMs = [...new Set(timesMs)].map((atMs) => atMs - timesMs[0])
  expect(delaysMs).toHaveLength(2)
  expect(delaysMs[1]).toBeGreaterThanOrEqual(retryAfterMs)
})

it("does not delay a saga's timeout", async () => {
  const node = testNode({ observe: [] })
  const { timesMs, call } = limitedApi(node)
  const order = sagaOf(node, { timeoutMs: 60_000 }).step('call', { run: call, compensate: nothing })
  await node.start()
  expect(await order.run(null)).toMatchObject({ status: 'rolled-back' })
  expect(node.now().getTime() - timesMs[0]).toBeLessThan(retryAfterMs)
  await node.stop()
})
