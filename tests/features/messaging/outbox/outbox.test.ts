import { describe, expect, it } from 'vitest'
import { sqlite, sqliteDatabase } from '../../../../src/api/drivers/sqlite.ts'
import { sleep } from '../../../../src/api/runtime.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { inbox } from '../../../../src/features/messaging/inbox/inbox.ts'
import { outbox } from '../../../../src/features/messaging/outbox/outbox.ts'
import { outboxTables } from '../../../../src/features/messaging/outbox/outbox-table.ts'
import { queue } from '../../../../src/features/messaging/queue/queue.ts'
import { topic } from '../../../../src/features/messaging/topic/topic.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { type UserDatabase, userDatabase } from '../../../scenarios/user-database.sim.ts'
import { received, withDatabase } from './fixture.ts'

const rowsOf = (database: UserDatabase) => database.prepare('SELECT * FROM holdfast_outbox').all()

describe('outbox', () => {
  it(
    'OB-1: a message leaves if and only if the transaction commits, soon after it',
    withDatabase(async ({ node, database }) => {
      const mail = outbox(node, 'mail')
      const orders = queue(node, 'orders')
      const { payloads } = received(node)
      await node.start()
      database.transact((tx) => expect(mail.send(tx, orders, { id: 1 })).toBeUndefined())
      expect(() =>
        database.transact((tx) => {
          mail.send(tx, orders, { id: 2 })
          throw new Error('sold out')
        }),
      ).toThrow('sold out')
      await sleep(node.runtime.timers, 200)
      expect(payloads).toEqual([{ id: 1 }])
      expect(rowsOf(database)).toEqual([])
    }),
  )

  it(
    'OB-4: messages of one key arrive in the order sent, whoever relays; another process takes over',
    withDatabase(async ({ node, another, database }) => {
      const other = another()
      const orders = queue(node, 'orders')
      const { payloads } = received(node)
      outbox(other, 'mail')
      queue(other, 'orders')
      await other.start()
      const mail = outbox(node, 'mail')
      await node.start()
      const sendTen = (first: number) => {
        for (let number = first; number < first + 10; number++) {
          database.transact((tx) => mail.send(tx, orders, number, { key: 'a' }))
        }
      }
      sendTen(0)
      await sleep(node.runtime.timers, 300)
      expect(payloads).toHaveLength(10)
      sendTen(10)
      await other.stop()
      await sleep(node.runtime.timers, 10_000)
      expect(payloads).toEqual(Array.from({ length: 20 }, (_, index) => index))
    }),
  )

  it(
    'OB-4: no message of a key overtakes one whose send has failed, and other keys go on',
    withDatabase(async ({ node, database }) => {
      const orders = queue(node, 'orders')
      const { send } = orders
      const stored: unknown[] = []
      let isBlocked = true
      orders.send = async (payload, options) => {
        if (isBlocked && payload === 'a2') throw new UnavailableError('the queue is out of reach')
        stored.push(payload)
        return send(payload, options)
      }
      const mail = outbox(node, 'mail')
      await node.start()
      database.transact((tx) => {
        for (const id of ['a1', 'a2', 'a3', 'b1']) mail.send(tx, orders, id, { id, key: id[0] })
      })
      await sleep(node.runtime.timers, 1_000)
      expect(stored.toSorted()).toEqual(['a1', 'b1'])
      isBlocked = false
      await sleep(node.runtime.timers, 60_000)
      expect(stored.slice(2)).toEqual(['a2', 'a3'])
    }),
  )

  it('OB-4, SC-5: no message overtakes one whose secret the relay lacks', async () => {
    const database = userDatabase()
    const options = { database: sqlite(database as never), secrets: ['a'.repeat(32)] }
    await withNode(async ({ node }) => {
      const mail = outbox(node, 'mail')
      const { payloads } = received(node)
      await node.start()
      const store = (message: string) =>
        database
          .prepare(`UPDATE holdfast_outbox SET message = '${message}' WHERE id = 'first'`)
          .all()
      for (const id of ['first', 'second']) {
        database.transact((tx) => mail.send(tx, queue(node, 'orders'), id, { id, key: 'a' }))
      }
      const readable = String(rowsOf(database)[0]?.message)
      store(readable.replace(/^hf1\.\w+/, 'hf1.00000000'))
      await sleep(node.runtime.timers, 1_000)
      expect(payloads).toEqual([])
      store(readable)
      await sleep(node.runtime.timers, 60_000)
      expect(payloads).toEqual(['first', 'second'])
    }, options)()
  })

  it(
    'OB-5: what a queue will never take becomes a dead letter, and the rest goes on',
    withDatabase(async ({ node, database }) => {
      const schema = {
        '~standard': {
          version: 1 as const,
          vendor: 'test',
          validate: (value: unknown) =>
            typeof value === 'number' || isRepaired
              ? { value: value as number }
              : { issues: [{ message: 'no number' }] },
        },
      }
      let isRepaired = true
      const numbers = queue<number>(node, 'numbers', { schema })
      const mail = outbox(node, 'mail')
      await node.start()
      database.transact((tx) => {
        mail.send(tx, numbers, 'one' as never, { key: 'a', id: 'bad' })
        mail.send(tx, numbers, 2, { key: 'b' })
      })
      isRepaired = false // a deploy has made the schema stricter
      await sleep(node.runtime.timers, 200)
      expect((await numbers.stats()).waiting).toBe(1)
      const letters: unknown[] = []
      for await (const letter of mail.deadLetters()) letters.push(letter)
      const reason = expect.stringContaining('no number')
      expect(letters).toEqual([{ id: 'bad', to: 'queue/numbers', reason }])
      isRepaired = true
      expect(await mail.redrive(['another'])).toBe(0)
      expect(await mail.redrive('all')).toBe(1)
      await sleep(node.runtime.timers, 200)
      expect((await numbers.stats()).waiting).toBe(2)
    }),
  )

  it(
    'OB-5: the outbox "mail.dead" and the dead letters of "mail" stay apart',
    withDatabase(async ({ node, database }) => {
      let isStrict = false
      const validate = (value: unknown) => (isStrict ? { issues: [{ message: 'no' }] } : { value })
      const schema = { '~standard': { version: 1 as const, vendor: 'test', validate } }
      const strict = queue(node, 'strict', { schema })
      const { payloads } = received(node)
      const [mail, other] = [outbox(node, 'mail'), outbox(node, 'mail.dead')]
      const deadIds = async (from: typeof mail) => {
        const ids: string[] = []
        for await (const { id } of from.deadLetters()) ids.push(id)
        return ids
      }
      await deadIds(mail) // creates the table
      database.transact((tx) => {
        mail.send(tx, strict, 1, { id: 'bad' })
        other.send(tx, queue(node, 'orders'), 2)
      })
      expect(await deadIds(mail)).toEqual([])
      expect(await mail.redrive('all')).toBe(0)
      isStrict = true
      await node.start()
      await sleep(node.runtime.timers, 6_000)
      expect(payloads).toEqual([2])
      expect([await deadIds(mail), await deadIds(other)]).toEqual([['bad'], []])
    }),
  )

  it('OB-5: a queue out of reach is tried again with growing pauses; others go on', async () => {
    const database = userDatabase()
    const events: string[] = []
    const observe = [{ event: (name: string) => void events.push(name) }]
    const body = withNode(
      async ({ node }) => {
        let isDown = false
        const validate = (value: unknown) => {
          if (isDown) throw new UnavailableError('nobody can say what a number is')
          return { value: value as number }
        }
        const schema = { '~standard': { version: 1 as const, vendor: 'test', validate } }
        const small = queue<number>(node, 'small', { schema })
        const orders = queue(node, 'orders')
        const mail = outbox(node, 'mail')
        await node.start()
        database.transact((tx) => {
          for (let number = 0; number < 400; number++) mail.send(tx, small, number, { key: 'a' })
          mail.send(tx, orders, 'another')
        })
        isDown = true
        await sleep(node.runtime.timers, 60_000)
        expect((await orders.stats()).waiting).toBe(1)
        expect((await small.stats()).waiting).toBe(0)
        const blocked = events.filter((name) => name === 'outboxBlocked').length
        expect(blocked).toBeGreaterThan(1)
        expect(blocked).toBeLessThan(20)
        isDown = false
        const numbers: number[] = []
        small.consume((number) => void numbers.push(number), { concurrency: 1 })
        await sleep(node.runtime.timers, 60_000)
        expect(numbers).toEqual(Array.from({ length: 400 }, (_, number) => number))
        expect(events.filter((name) => name === 'backgroundRecovered')).toHaveLength(1)
      },
      { database: sqlite(database as never), observe },
    )
    await body()
  })

  it(
    'a topic is a destination, too',
    withDatabase(async ({ node, database }) => {
      const mail = outbox(node, 'mail')
      const orderEvents = topic<string>(node, 'order-events')
      const payloads: string[] = []
      const billing = orderEvents.group('billing')
      billing.consume((event) => void payloads.push(event), { concurrency: 1 })
      await node.start()
      database.transact((tx) => mail.send(tx, orderEvents, 'paid', { key: 'a' }))
      await sleep(node.runtime.timers, 10_000)
      expect(payloads).toEqual(['paid'])
    }),
  )

  it(
    'a delay counts from the call of send',
    withDatabase(async ({ node, database }) => {
      const mail = outbox(node, 'mail')
      const orders = queue(node, 'orders')
      const { payloads } = received(node)
      const port = await node.port('database')
      await node.start()
      database.transact((tx) => mail.send(tx, orders, 'later', { delayMs: 60_000 }))
      expect(port.dialect).toBe('sqlite')
      await sleep(node.runtime.timers, 59_000)
      expect(payloads).toEqual([])
      await sleep(node.runtime.timers, 3_000)
      expect(payloads).toEqual(['later'])
    }),
  )

  it(
    'an idle relay looks once in five seconds',
    withDatabase(async ({ node, database }) => {
      outbox(node, 'mail')
      await node.start()
      await sleep(node.runtime.timers, 30_000)
      const before = database.asked
      await sleep(node.runtime.timers, 60_000)
      const polls = database.asked - before
      expect(polls).toBeGreaterThan(9)
      expect(polls).toBeLessThan(14)
    }),
  )

  it(
    'a transaction of another database is refused: nobody would send what it leaves',
    withDatabase(async ({ node, database }) => {
      const mail = outbox(node, 'mail')
      const orders = queue(node, 'orders')
      await node.start()
      const another = userDatabase(...outboxTables.sqlite)
      const send = () => another.transact((tx) => mail.send(tx, orders, 1))
      expect(send).toThrow('another database')
      database.transact((tx) => mail.send(tx, orders, 1))
    }),
  )

  it(
    'accepts transactions again after its tables were emptied, and still refuses another database',
    withDatabase(async ({ node, database }) => {
      const mail = outbox(node, 'mail')
      const orders = queue(node, 'orders')
      const { payloads } = received(node)
      await node.start()
      const another = userDatabase(...outboxTables.sqlite)
      const send = (into: UserDatabase) => into.transact((tx) => mail.send(tx, orders, 1))
      database.exec('DELETE FROM holdfast_database')
      expect(() => send(database)).toThrow('try again')
      await sleep(node.runtime.timers, 10)
      send(database)
      expect(() => send(another)).toThrow('another database')
      await sleep(node.runtime.timers, 200)
      expect(payloads).toEqual([1])
    }),
  )

  it(
    'says what it expects',
    withDatabase(async ({ node, another, database }) => {
      const mail = outbox(node, 'mail')
      const orders = queue(node, 'orders')
      await node.start()
      database.transact((tx) => {
        expect(() => mail.send(tx, null as never, 1)).toThrow('expected a queue or a topic')
        expect(() => mail.send(tx, queue(another(), 'orders'), 1)).toThrow('of the same node')
        expect(() => mail.send(tx, orders, undefined)).toThrow('expected a JSON value')
        expect(() => mail.send(tx, orders, 'x'.repeat(300_000))).toThrow('payload, as JSON')
        expect(() => mail.send(tx, orders, 1, { key: '' })).toThrow('key of a message')
      })
      expect(() => mail.send(database, orders, 1)).toThrow('no transaction is open')
    }),
  )
})

describe('inbox', () => {
  it(
    'IB-1: an id counts once, if its transaction commits',
    withDatabase(async ({ node, database }) => {
      const billed = inbox(node, 'billing')
      await node.start()
      expect(() =>
        database.transact((tx) => {
          expect(billed.first(tx, 'a')).toBe(true)
          throw new Error('later')
        }),
      ).toThrow('later')
      expect(database.transact((tx) => billed.first(tx, 'a'))).toBe(true)
      expect(database.transact((tx) => billed.first(tx, 'a'))).toBe(false)
      expect(database.transact((tx) => billed.first(tx, 'A'))).toBe(true)
      expect(database.transact((tx) => inbox(node, 'stock').first(tx, 'a'))).toBe(true)
    }),
  )

  it(
    'IB-2: ids are forgotten after retainMs, and not before',
    withDatabase(async ({ node, database }) => {
      const hourMs = 3_600_000
      const billed = inbox(node, 'billing', { retainMs: 24 * hourMs })
      await node.start()
      for (let id = 0; id < 2_500; id++) {
        database.transact((tx) => billed.first(tx, `old-${id}`))
      }
      await sleep(node.runtime.timers, 23 * hourMs)
      expect(database.transact((tx) => billed.first(tx, 'old-0'))).toBe(false)
      database.transact((tx) => billed.first(tx, 'new'))
      await sleep(node.runtime.timers, 3 * hourMs)
      const left = database.prepare('SELECT id FROM holdfast_inbox').all()
      expect(left).toEqual([{ id: 'new' }])
    }),
  )
})

it(
  'OB-1: a message leaves if and only if its batch is applied, in rounds of everyMs',
  withNode(async ({ node }) => {
    const migrations = ['CREATE TABLE paid (id INTEGER PRIMARY KEY)']
    const database = await sqliteDatabase(node, { path: '/paid.db', migrations })
    const mail = outbox(node, 'mail', { database, everyMs: 2_000 })
    const { payloads } = received(node)
    const sql = 'INSERT INTO paid VALUES (?1) ON CONFLICT DO NOTHING'
    const pay = (id: number, by = mail) =>
      by.sendWith([{ sql, parameters: [id], expect: 1 }], queue(node, 'orders'), id)
    await node.start()
    expect(await pay(1)).toEqual({ results: [{ rows: [], changes: 1 }] })
    expect(await pay(1)).toMatchObject({ refusedAt: 0 })
    await sleep(node.runtime.timers, 500)
    await pay(2)
    await sleep(node.runtime.timers, 500)
    expect(payloads).toEqual([1])
    await sleep(node.runtime.timers, 2_000)
    expect(payloads).toEqual([1, 2])
    await expect(pay(3, outbox(node, 'other'))).rejects.toMatchObject({ code: 'configuration' })
  }),
)
