/**
 * What must hold in the transactions of every ORM, on every database.
 */
import { randomUUID } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { afterAll, beforeAll, describe, expect, test } from 'vitest'
import { fence, gaplessSequence, lock } from '../../src/api/coordination.ts'
import { aggregate, auditLog, projection } from '../../src/api/data.ts'
import { inbox, outbox, queue } from '../../src/api/messaging.ts'
import { migrate } from '../../src/api/migrations.ts'
import { join } from '../../src/api/primitives.ts'
import {
  branch,
  compareAndSet,
  idempotency,
  ormDatabase,
  participant,
  transaction,
} from '../../src/api/transactions.ts'
import { isRefusal } from '../../src/core/errors/errors.ts'
import { holdfast, refuse } from '../../src/index.ts'
import { installOrms } from './install.mjs'
import { itemsTable, orms } from './orms.mjs'

/**
 * @param start resolves to `{ url, stop(), driver() }`, and optionally `ownerUrl` and `migrate()`. On SQLite the driver is for
 * the other ports, in another file.
 */
export function ormCases(dialect, start, clients): void {
  const place = { dialect }
  const databaseOf = (orm) => (dialect === 'sqlite' ? ormDatabase(orm.root) : place.driver())
  beforeAll(async () => {
    const [started] = await Promise.all([start(), installOrms(dialect)])
    Object.assign(place, started)
    const knex = orms.Knex({ dialect, url: place.ownerUrl ?? place.url }, 1)
    await (place.migrate?.() ?? migrate(databaseOf(knex)))
    await knex.root.raw(itemsTable)
    await knex.root.raw('CREATE TABLE products (id VARCHAR(9) PRIMARY KEY, version INT, name TEXT)')
    await knex.end()
  }, 900_000)
  afterAll(() => place.stop?.())

  describe.each(Object.entries(clients))('%s', (name, open) => {
    const given = { dialect, name, received: [] }
    beforeAll(async () => {
      given.orm = await open(place, 4)
      const otherwise = place.driver()
      const database = dialect === 'sqlite' ? databaseOf(given.orm) : otherwise
      const node = holdfast({ namespace: randomUUID(), database, otherwise, observe: [] })
      given.node = node
      given.orders = queue(node, 'orders')
      given.orders.consume((order) => void given.received.push(order), { concurrency: 1 })
      given.events = outbox(node, 'events')
      given.seen = inbox(node, 'seen')
      given.numbers = gaplessSequence(node, 'invoices')
      given.audit = auditLog(node, 'changes')
      await node.start()
      given.database = await node.port('database')
      await given.database.run({ text: 'DELETE FROM items', values: [] })
    })
    afterAll(async () => {
      await given.node?.stop()
      await given.orm?.end()
    })
    given.units = async (...ids) => {
      const items = await given.orm.items()
      return ids.map((id) => items.find((item) => item.id === id)?.units)
    }
    joinedCases(given)
    participantCases(given)
    habitCases(given)
    if (!name.startsWith('TypeORM with a QueryRunner')) databaseCases(given)
  })
}

const failure = new Error('the handler failed')
const failing = (orm, work) =>
  expect(orm.transact((tx) => work(tx).then(() => Promise.reject(failure)))).rejects.toBe(failure)

function joinedCases(given): void {
  test('OB-1: the outbox sends what commits, and nothing that rolls back', async () => {
    const { orm, events, orders, received } = given
    const awkward = { text: "a'b\\ ? $1 $$ :c \u{1F600}", at: '2030-01-01T00:00:00.000Z' }
    await failing(orm, (tx) => events.send(tx, orders, 'rolled back', { key: 'k' }))
    await orm.transact(async (tx) => {
      await orm.insert(tx, 'sent')
      await events.send(tx, orders, awkward, { key: 'k', id: awkward.at })
      const inner = (nested) => events.send(nested, orders, 'savepoint', { key: 'k' })
      await orm
        .nested(tx, (nested) => inner(nested).then(() => Promise.reject(failure)))
        .catch(() => {})
      await events.send(tx, orders, 'last', { key: 'k' })
    })
    await expect.poll(() => received).toEqual([awkward, 'last'])
    expect(await given.units('sent')).toEqual([0])
  })

  test('the relay does not see the message of a transaction that is still open', async () => {
    const { orm, events, orders, received } = given
    await failing(orm, (tx) => events.send(tx, orders, 'open', { key: 'k' }).then(() => sleep(150)))
    await orm.transact((tx) => events.send(tx, orders, 'next', { key: 'k' }))
    await expect.poll(() => received).toContain('next')
    expect(received).not.toContain('open')
  })

  test('the inbox is first once, unless that transaction rolls back', async () => {
    const { orm, seen } = given
    for (const id of ['2030-01-01T00:00:00.000Z', '007', "?'$1"]) {
      await failing(orm, (tx) => seen.first(tx, id))
      const first = () => orm.transact((tx) => seen.first(tx, id))
      expect([await first(), await first()]).toEqual([true, false])
    }
  })

  test('LK-1: the fence compares tokens beyond 2^53 exactly', async () => {
    const { orm, node } = given
    const pass = (token) =>
      orm.transact((tx) =>
        fence(tx, { space: node.namespace, name: 'invoice', token, schema: node.databaseSchema }),
      )
    const large = 2n ** 62n
    for (const token of [7n, large, large, large + 1n]) await pass(token)
    await expect(pass(large)).rejects.toMatchObject({ code: 'lease-lost' })
    await lock(node, 'stock', { ttlMs: 60_000 }).run('a', (held) => orm.transact(held.fence))
  })

  test('an idempotent effect commits once, although its first attempt failed after the commit', async () => {
    const { orm, node } = given
    await orm.transact((tx) => orm.insert(tx, 'charged'))
    const charges = idempotency(node, 'charge', { ttlMs: 60_000 })
    const charge = (attempt) =>
      orm.transact(async (tx) => {
        await orm.add(tx, 'charged')
        return attempt.keep(tx, { attempt: attempt.attempt })
      })
    await charges
      .run('a', {}, (attempt) => charge(attempt).then(() => Promise.reject(failure)))
      .catch(() => {})
    expect((await charges.run('a', {}, charge)).response).toEqual({ attempt: 1 })
    expect(await given.units('charged')).toEqual([1])
  })

  test('sequences, audit entries and conditional updates join, too', async () => {
    const { orm, numbers, audit, database } = given
    await database.run({ text: 'DELETE FROM products', values: [] })
    await database.run({ text: "INSERT INTO products VALUES ('a', 7, 'Soap')", values: [] })
    const step = (version) =>
      orm.transact(async (tx) => {
        await audit.append(tx, { actor: 'ann', action: 'rename', subject: 'a' })
        const set = await compareAndSet(tx, 'products', { id: 'a', version }, { name: 'Kelp' })
        return [await numbers.next(tx), set]
      })
    expect([await step(7), await step(7)]).toEqual([
      [1n, 8],
      [2n, undefined],
    ])
  })

  test('what is not in a transaction is refused, and nothing is written', async () => {
    const { orm, events, orders, seen, node, received } = given
    const ended = []
    await orm.transact(async (tx) => void ended.push(tx))
    await failing(orm, async (tx) => void ended.push(tx))
    const fenced = {
      space: node.namespace,
      name: 'outside',
      token: 9n,
      schema: node.databaseSchema,
    }
    const uses = [
      (tx) => events.send(tx, orders, 'outside', { key: 'k' }),
      (tx) => seen.first(tx, 'outside'),
      (tx) => fence(tx, fenced),
      (tx) => participant(node, 'outside').apply(tx, 'a', async () => 'outside'),
    ]
    for (const tx of [...orm.outside, ...ended]) {
      for (const use of uses) {
        const error = await (async () => use(tx))().catch((thrown) => thrown)
        expect(error?.message).toContain('expected an open transaction')
        expect(error.outcome).toBe('invalid')
      }
    }
    await orm.transact(async (tx) => {
      await fence(tx, { ...fenced, token: 1n })
      expect(await seen.first(tx, 'outside')).toBe(true)
      await events.send(tx, orders, 'inside', { key: 'k' })
    })
    await expect.poll(() => received).toContain('inside')
    expect(received).not.toContain('outside')
  })

  test('a missing table is named, with what to do', async () => {
    const request = given.orm.transact((tx) =>
      join(tx, function* () {
        yield { text: 'SELECT 1 FROM holdfast_absent WHERE 1 = ?', values: [1n] }
      }),
    )
    await expect(request).rejects.toMatchObject({ code: 'configuration' })
  })
}

function participantCases(given): void {
  test('a participant that refuses leaves no writes, and keeps those around it', async () => {
    const { orm, node } = given
    const stock = participant(node, 'stock')
    const apply = (tx, id, rest = async () => id) =>
      stock.apply(tx, id, async () => {
        await orm.insert(tx, id)
        await orm.add(tx, 'before')
        return rest()
      })
    const no = async () => refuse('sold out')
    await orm.transact(async (tx) => {
      await orm.insert(tx, 'before')
      await Promise.all([apply(tx, 'p1', no), apply(tx, 'p2')])
      await apply(tx, 'p3', () => apply(tx, 'p4').then(no))
      await apply(tx, 'p5', () => apply(tx, 'p6', no).then(() => 1))
    })
    expect(isRefusal(await orm.transact((tx) => apply(tx, 'p1')))).toBe(true)
    expect(await orm.transact((tx) => apply(tx, 'p2'))).toBe('p2')
    for (const _ of [1, 2])
      await orm.transact((tx) => stock.undo(tx, 'p2', () => orm.add(tx, 'p2')))
    const units = await given.units('before', 'p1', 'p2', 'p3', 'p4', 'p5', 'p6')
    expect(units).toEqual([2, undefined, 1, undefined, undefined, 0, undefined])
  })

  test('a participant rejects an id twice in one transaction, but not in two', async () => {
    const { orm, node } = given
    const lines = participant(node, 'lines')
    const applyAll = (ids) =>
      orm.transact(async (tx) => {
        for (const id of ids) await lines.apply(tx, id, async () => id)
      })
    await expect(applyAll(['a', 'b', 'a'])).rejects.toThrow('twice in one transaction')
    for (const ids of [['a'], ['b', 'a'], ['a', 'b']]) await applyAll(ids)
  })

  test('a participant deletes its old notes', async () => {
    const { orm, node, database } = given
    const scope = `${node.namespace}/old`
    const insert = "INSERT INTO holdfast_effects VALUES (?, 'é', 'undone', 'null', 1)"
    await database.run({ text: insert, values: [scope] })
    await orm.transact((tx) => participant(node, 'old').apply(tx, 'new', async () => 1))
    const select = 'SELECT state FROM holdfast_effects WHERE scope = ?'
    expect((await database.run({ text: select, values: [scope] })).rows).toEqual([
      { state: 'applied' },
    ])
  })
}

function habitCases(given): void {
  if (given.name === 'Prisma 7') {
    test('a call after the timeout of Prisma is not applied, and names the option', async () => {
      const late = given.orm.root.$transaction(
        (tx) => sleep(150).then(() => given.seen.first(tx, 'late')),
        { timeout: 50 },
      )
      await expect(late).rejects.toMatchObject({
        code: 'deadline-exceeded',
        outcome: 'not-applied',
      })
      await expect(late).rejects.toThrow('{ timeout }')
    })
  }
  if (!given.name.startsWith('MikroORM')) return
  test('changes are flushed before a call, and a subscriber of the flush can send', async () => {
    const { orm, events, orders, received } = given
    await orm.transact(async (em) => {
      const onFlush = async ({ uow }) => {
        if (uow.getChangeSets().length > 0) await events.send(em, orders, 'flush', { key: 'k' })
      }
      em.getEventManager().registerSubscriber({ onFlush })
      await orm.insert(em, 'flushed')
      await events.send(em, orders, 'after the flush', { key: 'k' })
    })
    await expect.poll(() => received.slice(-2)).toEqual(['flush', 'after the flush'])
  })
}

function databaseCases(given): void {
  const runner = (name, options) =>
    transaction(given.node, name, {
      database: ormDatabase(given.orm.root),
      isolation: 'serializable',
      ...options,
    })

  test('a branch applies concurrent repeats once, and a refusal not at all', async () => {
    const { orm, node } = given
    const { rpc } = branch(node, 'add', {
      database: ormDatabase(orm.root, { schema: node.databaseSchema }),
      run: (id, { tx }) => orm.insert(tx, id).then(() => (id === 'b2' ? refuse('no') : id)),
      compensate: (_, { tx, result }) => orm.add(tx, result),
    })
    const call = { protocol: 'saga', branchId: '01', timeoutMs: 60_000 }
    for (const operation of ['action', 'compensate'])
      await Promise.all(
        ['b1', 'b1', 'b2'].map((gid) => rpc({ ...call, operation, gid, input: gid })),
      )
    expect(await given.units('b1', 'b2')).toEqual([1, undefined])
  })

  test('transaction() commits with the ORM, and retries its conflicts', async () => {
    const { orm } = given
    const add = runner('add', { attemptsMax: 200, timeoutMs: 200_000 })
    for (const id of ['x', 'y']) await add.run((tx) => orm.insert(tx, id))
    // Opposite orders, for deadlocks as well as serialization failures.
    const orders = [
      ['x', 'y'],
      ['y', 'x'],
      ['x', 'y'],
    ]
    const addAll = (ids) =>
      add.run(async (tx) => {
        for (const id of ids) await orm.add(tx, id)
      })
    await Promise.all(orders.map(addAll))
    expect(await given.units('x', 'y')).toEqual([3, 3])
  })

  test.each([
    ['tx', (_, tx, work) => work(tx)],
    ['a nested transaction', (orm, tx, work) => orm.nested(tx, work)],
  ])('a refusal of a participant on %s rolls back, and is remembered', async (id, through) => {
    const { orm, node } = given
    const holds = participant(node, 'holds')
    const database = ormDatabase(orm.root)
    const first = await database.transaction(async (tx) => {
      await orm.insert(tx, id)
      return through(orm, tx, (inner) => holds.apply(inner, id, async () => refuse('sold out')))
    })
    const again = await database.transaction((tx) => holds.apply(tx, id, async () => 'applied'))
    expect([first, again].map(isRefusal)).toEqual([true, true])
    expect(await given.units(id)).toEqual([undefined])
  })

  test('a refusal after a commit of the work has an unknown outcome', async () => {
    const { orm, name, dialect } = given
    // The guide says that a commit can be missed if a new transaction follows.
    const missesChain = {
      mysql: /Prisma/,
      postgres: /Prisma|Kysely|MikroORM$/,
      sqlite: /./,
    }
    const canChain = !missesChain[dialect].test(name)
    for (const text of canChain ? ['COMMIT', 'COMMIT AND CHAIN'] : ['COMMIT']) {
      const refused = ormDatabase(orm.root).transaction(async (tx) => {
        await join(tx, function* () {
          yield { text, values: [] }
        })
        return refuse('too late')
      })
      await expect(refused).rejects.toMatchObject({ outcome: 'unknown' })
    }
  })

  test('an aborted transaction commits nothing, not even what its work writes later', async () => {
    const { orm } = given
    const abort = new AbortController()
    let working: unknown
    const work = async (tx) => {
      await orm.insert(tx, 'early')
      abort.abort()
      await expect(running).rejects.toMatchObject({ code: 'cancelled', outcome: 'not-applied' })
      await orm.insert(tx, 'late').then(
        () => {},
        () => {},
      )
    }
    const running = runner('abort').run((tx) => (working = work(tx)), { signal: abort.signal })
    await running.catch(() => {})
    await working
    await runner('after').run((tx) => orm.insert(tx, 'early'))
    expect(await given.units('early', 'late')).toEqual([0, undefined])
  })

  test('a projection writes with the ORM', async () => {
    const { orm, node } = given
    const from = aggregate(node, 'counter', { initial: 0, apply: (sum, event) => sum + event })
    const into = ormDatabase(orm.root, { schema: node.databaseSchema })
    projection(node, 'counted', { from, into, apply: (tx, _, key) => orm.insert(tx, key) })
    await node.start()
    await from.run('projected', () => [1], { id: 'a' })
    await expect.poll(() => given.units('projected')).toEqual([0])
  })

  test.runIf(given.dialect === 'postgres')(
    'a caught error does not pass for a commit',
    async () => {
      const caught = runner('caught').run(async (tx) => {
        await given.orm.insert(tx, 'caught')
        await join(tx, function* () {
          yield { text: 'SELECT 1 / 0', values: [] }
        }).catch(() => {})
      })
      await expect(caught).rejects.toThrow('caught an error that rolled its transaction back')
    },
  )
}
