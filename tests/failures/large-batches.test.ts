/** A batch that goes in pages keeps its checks, order and outcome. `small-heap.live.test.ts` checks its memory. */
import { expect, it } from 'vitest'
import { z } from 'zod'
import { job } from '../../src/api/jobs.ts'
import { queue, topic } from '../../src/api/messaging.ts'
import { client, procedure, serve, service } from '../../src/api/services.ts'
import { withNode } from '../../src/testing/with-node.ts'

const range = (length: number) => Array.from({ length }, (_, index) => index)
const padding = 'x'.repeat(250_000)
/** Three pages. */
const largeJobs = () => range(70).map((n) => ({ id: `j${n}`, input: { n, padding } }))

for (const [kind, isValid] of [
  ['synchronous', (n) => n < 69],
  ['asynchronous', async (n) => n < 69],
]) {
  it(
    `beginAll stores nothing if a ${kind} schema rejects a job of its last page`,
    withNode(async ({ node }) => {
      const mails = job(node, 'j', { schema: z.object({ n: z.number().refine(isValid) }) })
      await expect(mails.beginAll(largeJobs())).rejects.toMatchObject({ outcome: 'invalid' })
      expect(await mails.find('j0')).toBeUndefined()
    }),
  )
}

it(
  'beginAll names the jobs that it has not stored',
  withNode(async ({ node }) => {
    const mails = job(node, 'j')
    await mails.begin('another input', { id: 'j40' })
    await expect(mails.beginAll(largeJobs())).rejects.toMatchObject({
      outcome: 'unknown',
      details: { indexes: [40], ids: ['j40'] },
    })
    expect((await mails.find('j69')).input.n).toBe(69)
  }),
)

it(
  'beginAll reads its list within the call, and later calls do not overtake it',
  withNode(async ({ node }) => {
    const mails = job(node, 'j')
    const jobs = largeJobs()
    const calls = [mails.beginAll(jobs), mails.cancel('j69'), mails.begin({ n: 70 })]
    for (const { input } of jobs) input.n = -1
    const [begun, isCancelled, last] = await Promise.all(calls)
    expect([begun.map(({ id }) => id), isCancelled]).toEqual([jobs.map(({ id }) => id), true])
    const handled = []
    mails.consume(({ n }) => void handled.push(n), { concurrency: 1 })
    await node.start()
    await mails.wait(last.id)
    expect(handled).toEqual([...range(69), 70])
  }),
)

const consumers = {
  queue: [queue, (orders, handle) => orders.consume(handle, { concurrency: 1 })],
  topic: [topic, (orders, handle) => orders.group('g').consume(handle)],
}

for (const [name, [define, consume]] of Object.entries(consumers)) {
  it(
    `sendAll of a ${name} keeps the order of the calls over several pages`,
    withNode(async ({ node }) => {
      const orders = define(node, 'orders')
      const handled = []
      const done = new Promise((resolve) => {
        consume(orders, ({ n }) => (handled.push(n) === 141 ? resolve() : undefined))
      })
      await node.start()
      const list = range(140).map((n) => ({ key: 'k', payload: { n, padding } }))
      const sent = [orders.sendAll(list), orders.send({ n: 140 }, { key: 'k' })]
      for (const { payload } of list) payload.n = -1
      await Promise.all([...sent, done])
      expect(handled).toEqual(range(141))
    }),
  )
}

it(
  'sendAll of several pages waits for capacity',
  withNode(async ({ node }) => {
    const orders = queue(node, 'orders', { lengthMax: 40 })
    orders.consume(() => {})
    await node.start()
    await orders.sendAll(
      range(80).map((n) => ({ payload: { n, padding } })),
      { waitMs: 60_000 },
    )
  }),
)

it(
  'an RPC request over the limit fails at its first attempt',
  withNode(async ({ node }) => {
    const files = service('files', { procedures: { save: procedure({ input: z.string() }) } })
    serve(node, files, { save() {} })
    await node.start()
    const error = await client(node, files)
      .save('x'.repeat(4_194_305))
      .catch((error) => error)
    expect(error).toMatchObject({
      outcome: 'invalid',
      message: expect.stringContaining('accepts 4194304'),
    })
    expect(error.details.attempts).toBeUndefined()
  }),
)
