/**
 * Handlers that return the promise of `fetch`.
 */
import { Readable } from 'node:stream'
import { describe, expect, it } from 'vitest'
import { job, workflow } from '../../src/api/jobs.ts'
import { queue } from '../../src/api/messaging.ts'
import { saga, tcc } from '../../src/api/transactions.ts'
import { refuse } from '../../src/core/errors/errors.ts'
import { checkResponse } from '../../src/core/errors/http-response.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { withNode } from '../../src/testing/with-node.ts'

const version = 1
const nothing = () => {}
const startWorkflow = (node, body) => workflow(node, 'order', {}, body).begin(1)
const handlers = {
  'a saga step': (node, run) => saga(node, 'order', { version }).step('a', { run }).begin(1),
  'a saga compensation': (node, compensate) =>
    saga(node, 'order', { version })
      .step('a', { run: nothing, compensate })
      .step('b', { run: () => refuse('no') })
      .begin(1),
  'a confirm': (node, confirm) =>
    tcc(node, 'order', { version }).step('a', { try: nothing, confirm, cancel: nothing }).begin(1),
  'a workflow step': (node, run) => startWorkflow(node, (_, flow) => flow.step('a', run)),
  'a workflow compensation': (node, compensate) =>
    startWorkflow(node, async (_, flow) => {
      await flow.step('a', nothing, { compensate })
      throw refuse('no')
    }),
  'a job'(node, run) {
    const orders = job(node, 'order')
    orders.consume(run)
    return orders.begin(1)
  },
  'a message'(node, run) {
    const orders = queue(node, 'order')
    orders.consume(run, { concurrency: 1 })
    return orders.send(1)
  },
  'a message of a batch'(node, run) {
    const orders = queue(node, 'order')
    orders.consumeAll((messages) => Promise.allSettled(messages.map(run)), {
      batchMax: 10,
    })
    return orders.send(1)
  },
}

describe('a returned Response', () => {
  it.each(Object.entries(handlers))('fails %s until it is ok, and is released', (_, start) =>
    withNode(async ({ node }) => {
      const responses = [409, 500, 200].map((status) => new Response('body', { status }))
      let calls = 0
      await start(node, async () => responses[calls++])
      await node.start()
      await sleep(node.runtime.timers, 120_000)
      expect([calls, ...responses.map(({ bodyUsed }) => bodyUsed)]).toEqual([3, true, true, true])
    })(),
  )

  it('is recognized in an array, and with the Node stream of node-fetch', () => {
    const failed = { ok: false, status: 502, body: Readable.from(['x']), arrayBuffer: nothing }
    expect(() => checkResponse([new Response(), failed])).toThrow('HTTP status 502')
    expect(failed.body.readableFlowing).toBe(true)
    expect(checkResponse([1, new Response()])).toEqual([1, { ok: true, status: 200 }])
  })

  it('is not confused with data', () => {
    const data = { ok: false, status: 500 }
    expect(checkResponse(data)).toBe(data)
  })
})
