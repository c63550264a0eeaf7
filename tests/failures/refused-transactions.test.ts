/**
 * A refusal leaves no writes in a transaction that Holdfast opens, and a participant still remembers it.
 */
import { DatabaseSync } from 'node:sqlite'
import { describe, expect, it } from 'vitest'
import { aggregate, byHash, projection, shards } from '../../src/api/data.ts'
import { sqlite } from '../../src/api/drivers/sqlite.ts'
import { participant, transaction } from '../../src/api/transactions.ts'
import { isRefusal, refuse } from '../../src/core/errors/errors.ts'
import { sleep } from '../../src/core/runtime/sleep.ts'
import { pooledDatabase } from '../../src/drivers/shared/transactions/pooled-database.ts'
import { withNode } from '../../src/testing/with-node.ts'

const insert = (tx) => void tx.prepare("INSERT INTO orders VALUES ('ann')").run()

function shop() {
  const connection = new DatabaseSync(':memory:')
  connection.exec('CREATE TABLE orders (customer TEXT PRIMARY KEY)')
  return { connection, count: () => connection.prepare('SELECT * FROM orders').all().length }
}

/** The transactions of Postgres and MariaDB, on one SQLite connection. */
function pooled(connection, afterRollback = () => {}) {
  async function ask(text) {
    connection.exec(text)
    if (text === 'ROLLBACK') afterRollback()
    return []
  }
  return pooledDatabase({
    dialect: 'sqlite',
    session: async () => ({ tx: connection, ask, release() {} }),
    begin: (query) => query('BEGIN'),
    beforeCommit: async () => undefined,
    isRolledBack: () => false,
    error: (cause) => cause,
  })
}

/** Each gives a function that runs work and resolves with its refusal. */
const runners = {
  'the SQLite driver': (_, connection) => sqlite(connection).transaction,
  'a pooled driver': (_, connection) => pooled(connection).transaction,
  'a shard'(node, connection) {
    const options = { databases: { a: sqlite(connection) }, tables: { orders: 'customer' } }
    return shards(node, 'orders', { ...options, placement: byHash({ buckets: 4 }) }).shard('ann')
      .transaction
  },
  'transaction()'(node, connection) {
    const options = { database: sqlite(connection), isolation: 'serializable' }
    return (work) =>
      transaction(node, 'sell', options)
        .run(work)
        .catch((error) => error)
  },
}

describe.each(Object.entries(runners))('%s', (_, runner) => {
  it(
    'rolls back when the work returns a refusal',
    withNode(async ({ node }) => {
      const { connection, count } = shop()
      const run = runner(node, connection)
      const refusal = refuse('sold out')
      const work = (tx) => {
        insert(tx)
        return refusal
      }
      expect(await run(work)).toStrictEqual(refusal)
      expect(count()).toBe(0)
    }),
  )

  it.each([
    ['that refusal', (refusal) => refusal],
    ['another refusal', () => refuse('sold out')],
  ])('keeps only the note of a participant when the work returns %s', (_, passOn) =>
    withNode(async ({ node }) => {
      const { connection, count } = shop()
      const run = runner(node, connection)
      const holds = participant(node, 'holds')
      const first = await run((tx) => {
        insert(tx)
        return passOn(holds.apply(tx, 'a', () => refuse('sold out')))
      })
      const duplicate = await run((tx) => holds.apply(tx, 'a', () => insert(tx)))
      expect([first, duplicate].map(isRefusal)).toEqual([true, true])
      expect(count()).toBe(0)
    })(),
  )
})

it(
  'reports no refusal if a duplicate was applied before the note was written again',
  withNode(async ({ node }) => {
    const { connection, count } = shop()
    const holds = participant(node, 'holds')
    function duplicate() {
      connection.exec('BEGIN')
      holds.apply(connection, 'a', () => insert(connection))
      connection.exec('COMMIT')
    }
    const duplicates = [duplicate]
    const database = pooled(connection, () => duplicates.pop()?.())
    const first = database.transaction((tx) => holds.apply(tx, 'a', () => refuse('sold out')))
    await expect(first).rejects.toMatchObject({ outcome: 'unknown' })
    expect(count()).toBe(1)
  }),
)

it.each(['the SQLite driver', 'a pooled driver'])(
  '%s rolls back, and keeps a note that was written through a wrapper of the transaction',
  (name) =>
    withNode(async ({ node }) => {
      const { connection, count } = shop()
      const holds = participant(node, 'holds')
      const run = runners[name](node, connection)
      const other = shop().connection
      await run((tx) => {
        insert(tx)
        holds.apply(new Proxy(tx, {}), 'a', () => refuse('sold out'))
        other.exec('BEGIN')
        return holds.apply(other, 'b', () => refuse('in another database'))
      })
      expect(isRefusal(await run((tx) => holds.apply(tx, 'a', () => insert(tx))))).toBe(true)
      expect(count()).toBe(0)
      expect(await run((tx) => holds.apply(tx, 'b', () => 'applied'))).toBe('applied')
    })(),
)

it(
  'a projection commits nothing while apply returns a refusal',
  withNode(async ({ node }) => {
    const { connection, count } = shop()
    const from = aggregate(node, 'counter', { initial: 0, apply: (sum, event) => sum + event })
    await from.run('ann', () => [1], { id: 'a' })
    let calls = 0
    function apply(tx) {
      insert(tx)
      calls += 1
      return refuse('no')
    }
    projection(node, 'orders', { from, into: sqlite(connection), apply })
    await node.start()
    await sleep(node.runtime.timers, 5_000)
    expect(count()).toBe(0)
    expect(calls).toBeGreaterThan(1)
  }),
)
