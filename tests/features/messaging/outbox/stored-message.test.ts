/**
 * Messages that are stored now and sent later: what they accept, what arrives, and how they meet `cancel`.
 */
import { describe, expect, it, vi } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { lossless } from '../../../../src/core/values/codecs/lossless.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { transactionalMessage } from '../../../../src/features/messaging/transactional-message/transactional-message.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const withDatabase = (body) => () => {
  const database = userDatabase()
  const run = (fixture) =>
    body({ ...fixture, database, pass: (ms = 6_000) => sleep(fixture.node.runtime.timers, ms) })
  return withNode(run, { database: sqlite(database) })()
}

function received(from) {
  const payloads = []
  from.consume((payload) => void payloads.push(payload), { concurrency: 1 })
  return payloads
}

const variants = {
  outbox(node, database, to) {
    const mail = outbox(node, 'mail')
    return async (payload, options) =>
      database.transact((tx) => mail.send(tx, to, payload, options))
  },
  'transactional message'(node, database, to) {
    const paid = transactionalMessage(node, 'paid', { to })
    return (payload, options) =>
      paid.send(payload, (message) => database.transact((tx) => message.commit(tx)), options)
  },
}
const dated = z.object({ at: z.date() })

describe.each(Object.entries(variants))('%s', (kind, sender) => {
  it(
    'a reused id becomes a dead letter, and the later messages of its key go on',
    withDatabase(async ({ node, database, pass }) => {
      const orders = queue(node, 'orders')
      const got = received(orders)
      const send = sender(node, database, orders)
      await node.start()
      await send('first', { id: 'a', key: 'k' })
      await send('other', { id: 'a', key: 'k' })
      await send('throttled', { id: 'a', key: 'k', throttle: true })
      await send('next', { id: 'b', key: 'k' })
      await pass(70_000)
      expect(got).toEqual(['first', 'next'])
      const source =
        kind === 'outbox'
          ? outbox(node, 'mail')
          : transactionalMessage(node, 'paid', { to: orders })
      const letters = []
      for await (const letter of source.deadLetters()) letters.push(letter)
      expect(letters).toMatchObject([
        { id: 'a', reason: expect.stringContaining('another payload') },
      ])
    }),
  )

  it(
    'refuses what its destination would reject, and unknown options',
    withDatabase(async ({ node, database }) => {
      const send = sender(node, database, queue(node, 'orders', { schema: dated }))
      await node.start()
      await expect(send({ at: 7 }, { id: 'a' })).rejects.toThrow('does not match its schema')
      await expect(send({}, { id: 'a', delay: 5 })).rejects.toThrow('did you mean "delayMs"?')
    }),
  )

  it(
    'delivers a Date as a Date',
    withDatabase(async ({ node, database, pass }) => {
      const orders = queue(node, 'orders', { schema: z.date() })
      const [send, payloads] = [sender(node, database, orders), received(orders)]
      await node.start()
      await send(new Date(0), { id: 'a' })
      await pass()
      expect(payloads).toEqual([new Date(0)])
    }),
  )

  it(
    'uses the codec of its destination',
    withDatabase(async ({ node, database, pass }) => {
      const orders = queue(node, 'orders', { schema: dated, codec: lossless })
      const [send, payloads] = [sender(node, database, orders), received(orders)]
      await node.start()
      await send({ at: new Date(7) }, { id: 'a' })
      await pass()
      expect(payloads).toEqual([{ at: new Date(7) }])
    }),
  )

  it(
    'sends a new message under a cancelled id',
    withDatabase(async ({ node, database, pass }) => {
      const orders = queue(node, 'orders')
      const [send, payloads] = [sender(node, database, orders), received(orders)]
      await node.start()
      await send('tomorrow', { id: 'a', delayMs: 86_400_000 })
      await pass()
      expect(await orders.cancel('a')).toBe(true)
      await send('now', { id: 'a' })
      await send('repeat', { id: 'a' })
      await pass()
      expect(payloads).toEqual(['now'])
    }),
  )
})

it(
  'a relay that takes over skips a row whose message was cancelled, and sends a later one',
  withDatabase(async ({ node, another, database, pass }) => {
    const orders = queue(node, 'orders')
    const mail = outbox(node, 'mail')
    await node.start()
    for (const id of ['a', 'b']) database.transact((tx) => mail.send(tx, orders, 'old', { id }))
    database.prepare('CREATE TABLE kept AS SELECT * FROM holdfast_outbox').all()
    await pass()
    expect([await orders.cancel('a'), await orders.cancel('b')]).toEqual([true, true])
    database.transact((tx) => mail.send(tx, orders, 'new', { id: 'b' }))
    await node.stop()
    // As if the relay had died between sending the rows and deleting them.
    database.prepare('INSERT INTO holdfast_outbox SELECT * FROM kept').all()
    const next = another()
    outbox(next, 'mail')
    const payloads = received(queue(next, 'orders'))
    await next.start()
    await pass(20_000)
    expect(payloads).toEqual(['new'])
    expect(database.prepare('SELECT * FROM holdfast_outbox').all()).toEqual([])
    await next.stop()
  }),
)

it(
  'a check-back sends a message under a cancelled id, although the clock of its sender is behind',
  withDatabase(async ({ node, database, pass }) => {
    const orders = queue(node, 'orders')
    const send = variants['transactional message'](node, database, orders)
    const payloads = received(orders)
    await node.start()
    await orders.send('old', { id: 'a', delayMs: 86_400_000 })
    expect(await orders.cancel('a')).toBe(true)
    vi.spyOn(orders, 'send').mockRejectedValueOnce(new UnavailableError('down'))
    const { clock } = node.runtime
    const behindMs = clock.wallMs() - 200
    const skew = vi.spyOn(clock, 'wallMs').mockReturnValue(behindMs)
    const sent = send('new', { id: 'a' })
    skew.mockRestore()
    await sent
    await pass(120_000)
    expect(payloads).toEqual(['new'])
  }),
)

it(
  'a relay of a newer version keeps the version of a row',
  withDatabase(async ({ node, another, database, pass }) => {
    const next = another()
    outbox(next, 'mail')
    const payloads = received(
      queue(next, 'orders', { version: 2, upgrade: { 1: (old) => ({ count: old }) } }),
    )
    await next.start()
    database.transact((tx) => outbox(node, 'mail').send(tx, queue(node, 'orders'), 1))
    await pass()
    expect(payloads).toEqual([{ count: 1 }])
    await next.stop()
  }),
)

it(
  'work that fails after its commit does not say that nothing happened',
  withDatabase(async ({ node, database }) => {
    const paid = transactionalMessage(node, 'paid', { to: queue(node, 'orders') })
    await node.start()
    const failing = (commits) => (message) => {
      if (commits) database.transact((tx) => message.commit(tx))
      throw new UnavailableError('the mail server is down')
    }
    await expect(paid.send(1, failing(true), { id: 'a' })).rejects.toMatchObject({
      code: 'unavailable',
      outcome: 'unknown',
    })
    await expect(paid.send(1, failing(false), { id: 'b' })).rejects.toMatchObject({
      outcome: 'not-applied',
    })
  }),
)

it(
  'an outbox sends to a queue whose send is spied on',
  withDatabase(async ({ node, database, pass }) => {
    const orders = queue(node, 'orders')
    vi.spyOn(orders, 'send')
    const payloads = received(orders)
    const send = variants.outbox(node, database, orders)
    await node.start()
    await send('soap')
    await pass()
    expect(payloads).toEqual(['soap'])
  }),
)
