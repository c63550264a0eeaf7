import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { refuse, UnavailableError } from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import {
  type CheckBackAnswer,
  type CheckedMessageOptions,
  type ParkedMessage,
  transactionalMessage,
} from '../../../../src/features/messaging/transactional-message/transactional-message.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

type CheckBack = CheckedMessageOptions<unknown>['checkBack']

const pass = (node: HoldfastNode, durationMs: number) => sleep(node.runtime.timers, durationMs)
const lost = (): never => {
  throw new UnavailableError('the response was lost')
}

function define(node: HoldfastNode, checkBack: CheckBack) {
  const orders = queue(node, 'orders')
  const received: unknown[] = []
  orders.consume((payload) => void received.push(payload), { concurrency: 1 })
  const options = { to: orders, checkBack, checksMax: 3, checkIntervalMs: 500, timeoutMs: 1_000 }
  return { orders, received, paid: transactionalMessage(node, 'paid', options) }
}

async function listed(letters: AsyncIterable<ParkedMessage>): Promise<ParkedMessage[]> {
  const all: ParkedMessage[] = []
  for await (const letter of letters) all.push(letter)
  return all
}

describe('transactional message with checkBack', () => {
  it(
    'hundreds of checks that hang do not hold up another',
    withNode(async ({ node }) => {
      const orders = queue(node, 'orders')
      const received: unknown[] = []
      orders.consume((payload) => void received.push(payload))
      const paid = transactionalMessage(node, 'paid', {
        to: orders,
        checkBack: ({ id }) => (id === 'good' ? 'commit' : new Promise<never>(() => {})),
      })
      await node.start()
      const send = (id: string) => paid.send(id, lost, { id }).catch(() => {})
      await Promise.all(Array.from({ length: 300 }, (_, index) => send(`bad-${index}`)))
      await pass(node, 100)
      await send('good')
      await pass(node, 60_000 + 12_000)
      expect(received).toEqual(['good'])
    }),
  )

  it(
    'sends after a return, drops after a refusal, and asks after any other error',
    withNode(async ({ node }) => {
      const requests: unknown[] = []
      const { paid, received } = define(node, ({ id, payload, attempt }) => {
        requests.push([id, payload, attempt])
        return id === 'applied' ? 'commit' : 'rollback'
      })
      const port = node.port.bind(node)
      Object.assign(node, {
        port: (name: 'records') => (`${name}` === 'database' ? lost() : port(name)),
      })
      await node.start()
      await paid.send(1, () => {}, { id: 'returned' })
      await expect(paid.send(2, () => refuse('no'), { id: 'refused' })).rejects.toThrow('no')
      await expect(paid.send(3, lost, { id: 'applied' })).rejects.toMatchObject({
        outcome: 'unknown',
      })
      await expect(paid.send(4, lost, { id: 'failed' })).rejects.toMatchObject({
        outcome: 'unknown',
      })
      await pass(node, 10_000)
      expect(received).toEqual([1, 3])
      expect(requests.sort()).toEqual([
        ['applied', 3, 1],
        ['failed', 4, 1],
      ])
    }),
  )

  it.each<[string, CheckBack]>([
    ['answered "unknown"', () => 'unknown'],
    ['the response was lost', lost],
    ['did not answer within 1000 ms', () => new Promise(() => {})],
    ['returned true', () => true as never],
  ])('HM-5: parks after checksMax checks by two processes: %s', (reason, respond) =>
    withNode(async ({ node, another }) => {
      const attempts: number[] = []
      const checkBack: CheckBack = (request) => {
        attempts.push(request.attempt)
        return respond(request)
      }
      const second = another()
      const { paid } = define(node, checkBack)
      define(second, checkBack)
      await Promise.all([node.start(), second.start()])
      await paid.send(1, lost, { id: 'a' }).catch(() => {})
      await pass(node, 15_000)
      expect(await listed(paid.deadLetters())).toEqual([
        { id: 'a', reason: expect.stringContaining(reason) },
      ])
      expect(await paid.redrive('all')).toBe(1)
      await pass(node, 15_000)
      expect(attempts).toEqual([1, 2, 3, 1, 2, 3])
      await second.stop()
    })(),
  )

  it(
    'HM-4: resolves a parked message once',
    withNode(async ({ node }) => {
      const { paid, received } = define(node, () => 'unknown')
      const parked: unknown[] = []
      node.on('transactionParked', ({ step }) => parked.push(step))
      await node.start()
      for (const id of ['a', 'b']) await paid.send(id, lost, { id }).catch(() => {})
      await pass(node, 10_000)
      expect(parked).toEqual(['check-back', 'check-back'])
      expect([await paid.resolve('a', 'commit'), await paid.resolve('b', 'rollback')]).toEqual([
        true,
        true,
      ])
      expect(await listed(paid.deadLetters())).toEqual([])
      for (const id of ['a', 'b', 'c']) expect(await paid.resolve(id, 'commit')).toBe(false)
      await pass(node, 3_000)
      expect(received).toEqual(['a'])
    }),
  )

  it.each([
    { workMs: 8_000, checks: 0, isQueueDown: false },
    { workMs: 20_000, checks: 1, isQueueDown: false },
    { workMs: 20_000, checks: 1, isQueueDown: true },
  ])('HM-3: sends the message of slow work that succeeds: %o', ({ workMs, checks, isQueueDown }) =>
    withNode(async ({ node }) => {
      let requestCount = 0
      const { paid, received, orders } = define(node, (): CheckBackAnswer => {
        requestCount += 1
        return 'rollback'
      })
      await node.start()
      const { send } = orders
      if (isQueueDown) orders.send = () => lost.call(Object.assign(orders, { send }))
      await paid.send(
        1,
        async ({ signal }) => {
          await pass(node, workMs)
          expect(signal.aborted).toBe(true)
        },
        { id: 'a' },
      )
      await pass(node, 3_000)
      expect([requestCount, received]).toEqual([checks, [1]])
    })(),
  )

  it(
    'parks, and does not decide, what was stored before a deploy added or removed checkBack',
    withNode(async ({ node, another }) => {
      const database = userDatabase()
      const old = another({ database: sqlite(database as never) })
      const marked = transactionalMessage(old, 'paid', {
        to: queue(old, 'orders'),
        timeoutMs: 1_000,
      })
      await new Promise((onStored) => {
        const hang = () => new Promise(() => onStored(undefined))
        marked.send('marker', hang, { id: 'b' }).catch(() => {})
      })
      const first = another()
      await define(first, () => 'rollback')
        .paid.send('function', lost, { id: 'a' })
        .catch(() => {})
      await Promise.all([first.stop(), old.stop({ drainMs: 0 })])

      // Neither a checkBack function nor the marker's database.
      const orders = queue(node, 'orders')
      const paid = transactionalMessage(node, 'paid', { to: orders })
      await node.start()
      await pass(node, 140_000)
      expect(await listed(paid.deadLetters())).toEqual([
        { id: 'a', reason: expect.stringContaining('checkBack') },
        { id: 'b', reason: expect.stringContaining('commit marker') },
      ])
      expect(await listed(paid.deadLetters({ after: 'a', limit: 1 }))).toMatchObject([{ id: 'b' }])
      await node.stop()

      const last = another()
      const checked = define(last, () => 'commit')
      await last.start()
      expect(await checked.paid.redrive('all')).toBe(2)
      await pass(last, 5_000)
      expect(checked.received).toEqual(['function'])
      expect(await checked.paid.resolve('b', 'commit')).toBe(true)
      await pass(last, 5_000)
      expect(checked.received).toEqual(['function', 'marker'])
      await last.stop()
    }),
  )
})
