import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import {
  CorruptDataError,
  FormatTooNewError,
  InvalidArgumentError,
} from '../../../../src/core/errors/errors.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { userDatabase } from '../../../scenarios/user-database.sim.ts'

const ofServer = (message, code) =>
  new InvalidArgumentError(message, { cause: Object.assign(new Error(message), { code }) })

/** @param errorOf the error with which the queue's engine answers a payload, if any. */
function relayed(errorOf, body) {
  const database = userDatabase()
  return withNode(
    async ({ node }) => {
      const orders = queue(node, 'orders')
      const send = orders.send
      orders.send = async (payload, options) => {
        const error = errorOf(payload)
        if (error !== undefined) throw error
        return send(payload, options)
      }
      const mail = outbox(node, 'mail')
      await node.start()
      await body({
        database,
        send: (id) => database.transact((tx) => mail.send(tx, orders, id, { id })),
        async stateAfter(ms) {
          await sleep(node.runtime.timers, ms)
          const parked = []
          for await (const { id } of mail.deadLetters()) parked.push(id)
          return { parked, waiting: (await orders.stats()).waiting }
        },
      })
    },
    { database: sqlite(database) },
  )()
}

describe('the relay', () => {
  it.each([
    ofServer('relation "holdfast_queue" does not exist', '42P01'),
    new FormatTooNewError('a newer release has written this store'),
    new CorruptDataError('the settings of the queue cannot be read'),
  ])('keeps a row while the engine says: $message', (error) => {
    let isBroken = true
    return relayed(
      () => (isBroken ? error : undefined),
      async ({ send, stateAfter }) => {
        send('a')
        expect(await stateAfter(120_000)).toEqual({ parked: [], waiting: 0 })
        isBroken = false
        expect(await stateAfter(40_000)).toEqual({ parked: [], waiting: 1 })
      },
    )
  })

  it.each([
    ofServer('character has no equivalent in encoding "LATIN1"', '22P05'),
    ofServer('the message is too large for the broker', 'REFUSED'),
  ])('parks a row at once if the engine says: $message', (error) =>
    relayed(
      (payload) => (payload === 'bad' ? error : undefined),
      async ({ send, stateAfter }) => {
        for (const id of ['bad', 'good']) send(id)
        expect(await stateAfter(200)).toEqual({ parked: ['bad'], waiting: 1 })
      },
    ),
  )

  it('parks a row that the engine keeps refusing while it accepts others', () =>
    relayed(
      (payload) => (payload === 'bad' ? ofServer('a trigger has refused', 'P0001') : undefined),
      async ({ send, stateAfter }) => {
        send('bad')
        expect((await stateAfter(60_000)).parked).toEqual([])
        for (const id of ['a', 'b', 'c']) await stateAfter(70_000, send(id))
        expect(await stateAfter(0)).toEqual({ parked: ['bad'], waiting: 3 })
      },
    ))

  it('parks a damaged row, and sends those behind it', () =>
    relayed(
      () => undefined,
      async ({ database, send, stateAfter }) => {
        for (const id of ['damaged', 'good']) send(id)
        database.prepare(`UPDATE holdfast_outbox SET message = '{"pay' WHERE id = 'damaged'`).run()
        expect(await stateAfter(200)).toEqual({ parked: ['damaged'], waiting: 1 })
      },
    ))
})
