import { describe, expect, it } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import {
  ConfigurationError,
  DeadlineExceededError,
  refuse,
  UnavailableError,
} from '../../../../src/core/errors/errors.ts'
import type { HoldfastNode } from '../../../../src/core/ports/node.ts'
import type { SyncTransaction } from '../../../../src/core/ports/transaction.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { type Queue, queue } from '../../../../src/features/messaging/queue/queue.ts'
import { halfMessageTables } from '../../../../src/features/messaging/transactional-message/commit-marker.ts'
import {
  type TransactionalMessage,
  transactionalMessage,
} from '../../../../src/features/messaging/transactional-message/transactional-message.ts'
import { type NodeFixture, withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'

interface Shop extends NodeFixture {
  readonly database: UserDatabase
  readonly orders: Queue<unknown>
  readonly paid: TransactionalMessage<unknown>
  /** What came out of the queue. */
  readonly received: unknown[]
  /** Pays one, with the evidence beside it. */
  pay(tx: SyncTransaction): void
}

const withShop =
  (body: (shop: Shop) => Promise<void>): (() => Promise<void>) =>
  async () => {
    const database = userDatabase('CREATE TABLE payment (item TEXT)')
    const run = withNode(
      async (fixture) => {
        const { node } = fixture
        const orders = queue(node, 'orders')
        const received: unknown[] = []
        orders.consume((payload) => void received.push(payload), { concurrency: 1 })
        const paid = transactionalMessage(node, 'order-paid', { to: orders })
        const pay = (tx: SyncTransaction): void => {
          tx.prepare("INSERT INTO payment VALUES ('soap')").all()
        }
        await node.start()
        await body({ ...fixture, database, orders, paid, received, pay })
      },
      { database: sqlite(database as never) },
    )
    await run()
  }

const payments = (database: UserDatabase) =>
  Number(database.prepare('SELECT COUNT(*) AS count FROM payment').all()[0]?.count)
const evidence = (database: UserDatabase) =>
  database.prepare('SELECT outcome FROM holdfast_half_message').all()
const pass = (node: HoldfastNode, durationMs: number) => sleep(node.runtime.timers, durationMs)

describe('transactional message', () => {
  it(
    'throws a refusal that the work returns',
    withShop(async ({ paid }) => {
      await expect(paid.send(1, () => refuse('sold out'), { id: 'a' })).rejects.toMatchObject({
        code: 'refused',
      })
    }),
  )

  it.each([
    ['COMMIT', [1]],
    ['ROLLBACK', []],
  ])('does not wait for a transaction that its caller ends with %s', (end, sent) =>
    withShop(async ({ node, database, paid, received }) => {
      const startedMs = node.runtime.clock.monotonicMs()
      database.exec('BEGIN')
      await paid.send(1, (message) => message.commit(database), { id: 'a' })
      expect(node.runtime.clock.monotonicMs() - startedMs).toBeLessThan(2_000)
      database.exec(end)
      await pass(node, 1_000)
      expect(received).toEqual(sent)
    })(),
  )

  it(
    'HM-1: it is there, unseen, before the work begins, and leaves with the commit',
    withShop(async ({ node, database, paid, received, pay, orders }) => {
      await paid.send(
        { order: 7 },
        async (message) => {
          const records = await node.port('records')
          expect(await records.list('decision', { limit: 10 })).toHaveLength(1)
          database.transact((tx) => {
            pay(tx)
            message.commit(tx)
            message.commit(tx) // HM-4: a second time changes nothing
          })
          await pass(node, 1_000)
          expect((await orders.stats()).waiting).toBe(0)
          expect(received).toEqual([])
        },
        { id: 'order-7' },
      )
      await pass(node, 200)
      expect(received).toEqual([{ order: 7 }])
      expect(payments(database)).toBe(1)
      await pass(node, 120_000)
      expect(received).toHaveLength(1)
      expect(evidence(database)).toEqual([])
    }),
  )

  it(
    'HM-1: if it cannot be stored, the work does not begin',
    withShop(async ({ node, paid }) => {
      const records = await node.port('records')
      const { put } = records
      Object.assign(records, {
        put: async () => {
          throw new UnavailableError('out of reach')
        },
      })
      let isBegun = false
      const work = (): void => {
        isBegun = true
      }
      await expect(paid.send(1, work, { id: 'a' })).rejects.toThrow(UnavailableError)
      expect(isBegun).toBe(false)
      Object.assign(records, { put })
    }),
  )

  it(
    'what rolls back is never seen, and the same id may try again',
    withShop(async ({ node, database, paid, received, pay }) => {
      const work = (message: { commit(tx: SyncTransaction): void }, isSoldOut: boolean) =>
        database.transact((tx) => {
          pay(tx)
          message.commit(tx)
          if (isSoldOut) throw new Error('sold out')
        })
      const options = { id: 'order-7' }
      await expect(paid.send(1, (message) => work(message, true), options)).rejects.toThrow('sold')
      await pass(node, 120_000)
      expect([received, payments(database)]).toEqual([[], 0])
      await paid.send(2, (message) => work(message, false), options)
      await pass(node, 200)
      expect([received, payments(database)]).toEqual([[2], 1])
      // The evidence of what was rolled back stays: its transaction may be late.
      expect(evidence(database)).toEqual([{ outcome: 'rolled-back' }])
    }),
  )

  it(
    'work that returns without a commit is a mistake, and says so',
    withShop(async ({ paid }) => {
      await expect(paid.send(1, () => {}, { id: 'a' })).rejects.toThrow(/to send nothing, throw/)
    }),
  )

  it(
    'HM-3: who is later than the check-back cannot commit any more',
    withShop(async ({ node, database, paid, received, pay }) => {
      const late = paid.send(
        1,
        async (message) => {
          await pass(node, 70_000)
          database.transact((tx) => {
            pay(tx)
            message.commit(tx)
          })
        },
        { id: 'a' },
      )
      await expect(late).rejects.toThrow(DeadlineExceededError)
      await pass(node, 1_000)
      expect([received, payments(database)]).toEqual([[], 0])
    }),
  )

  it(
    'HM-2: another process sends what was committed by one that died before it could say so',
    withShop(async ({ node, another, database, received, pay }) => {
      const dying = another()
      const paid = transactionalMessage(dying, 'order-paid', { to: queue(dying, 'orders') })
      paid
        .send(
          { order: 7 },
          async (message) => {
            database.transact((tx) => {
              pay(tx)
              message.commit(tx)
            })
            await new Promise(() => {}) // here it dies
          },
          { id: 'order-7' },
        )
        .catch(() => {})
      await pass(node, 50_000)
      expect(received).toEqual([])
      await pass(node, 30_000)
      expect(received).toEqual([{ order: 7 }])
      expect(evidence(database)).toEqual([])
      await dying.stop({ drainMs: 0 })
    }),
  )

  it(
    'HM-5: what its queue will never take is parked, and redriven once that is mended',
    withShop(async ({ node, database, pay }) => {
      let isRepaired = true
      const validate = (value: unknown) =>
        isRepaired ? { value } : { issues: [{ message: 'no number' }] }
      const schema = { '~standard': { version: 1 as const, vendor: 'test', validate } }
      const numbers = queue(node, 'numbers', { schema })
      const counted = transactionalMessage(node, 'counted', { to: numbers })
      const parked: unknown[] = []
      node.on('transactionParked', (event) => parked.push(event))
      const work = (message: { commit(tx: SyncTransaction): void }) =>
        database.transact((tx) => {
          pay(tx)
          message.commit(tx)
          isRepaired = false // a deploy has made the schema stricter
        })
      await counted.send('one', work, { id: 'a/b' })
      await pass(node, 1_000)
      expect(parked).toEqual([{ name: 'counted', id: 'a/b', step: 'send' }])
      const letters: unknown[] = []
      for await (const letter of counted.deadLetters()) letters.push(letter)
      expect(letters).toEqual([{ id: 'a/b', reason: expect.stringContaining('no number') }])
      isRepaired = true
      expect(await counted.redrive(['a'])).toBe(0)
      expect(await counted.redrive(['a/b'])).toBe(1)
      await pass(node, 1_000)
      expect((await numbers.stats()).waiting).toBe(1)
    }),
  )

  it(
    'accepts transactions again after its tables were emptied',
    withShop(async ({ node, paid, database }) => {
      const work = (message: { commit(tx: SyncTransaction): void }) =>
        database.transact((tx) => message.commit(tx))
      await paid.send(1, work, { id: 'a' })
      database.exec('DELETE FROM holdfast_database')
      await expect(paid.send(1, work, { id: 'b' })).rejects.toThrow('try again')
      await pass(node, 10)
      await paid.send(1, work, { id: 'b' })
    }),
  )

  it(
    'HM-2: evidence in another database is refused: the check-back would not find it',
    withShop(async ({ paid }) => {
      const elsewhere = userDatabase(...halfMessageTables.sqlite)
      const work = (message: { commit(tx: SyncTransaction): void }) =>
        elsewhere.transact((tx) => message.commit(tx))
      await expect(paid.send(1, work, { id: 'a' })).rejects.toThrow(ConfigurationError)
    }),
  )
})
