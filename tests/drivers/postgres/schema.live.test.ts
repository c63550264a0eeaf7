/** The features that join a transaction, behind PgBouncer, in a schema and at a high default isolation level. */
import pg from 'pg'
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest'
import { lock } from '../../../src/api/coordination.ts'
import { aggregate, auditLog, byHash, projection, shards } from '../../../src/api/data.ts'
import { logicalDecoding, postgres } from '../../../src/api/drivers/postgres.ts'
import { inbox, outbox, queue, transactionalMessage } from '../../../src/api/messaging.ts'
import { migrate } from '../../../src/api/migrations.ts'
import {
  engineSuiteWith,
  type PostgresProfile,
  postgresProfile,
} from '../../../src/api/testing/engines.ts'
import { twoPhaseCommit } from '../../../src/api/transactions.ts'
import { holdfast } from '../../../src/index.ts'
import { eventually } from './fixture.ts'

const engineSuite = engineSuiteWith(describe, { controlled: true })

engineSuite(['postgres', 'pgbouncer'], 'in a schema behind PgBouncer', () => {
  let profile: PostgresProfile
  let pool: pg.Pool
  const query = async (text: string) => (await pool.query(text)).rows

  beforeAll(async () => {
    const settings = { default_transaction_isolation: 'repeatable read' }
    profile = await postgresProfile('pooled', { settings })
    pool = new pg.Pool({ connectionString: profile.url })
  })
  afterAll(async () => {
    const outside = await query(`select relname from pg_class
      where relnamespace = 'public'::regnamespace and relname like 'holdfast%'`)
    await pool.end()
    await profile.stop()
    expect(outside).toEqual([])
  })

  function opened() {
    const database = postgres(pool, { schema: 'own', pollMs: 50 })
    const node = holdfast({ namespace: 'shop', otherwise: database, observe: [] })
    onTestFinished(() => node.stop())
    return { node, database }
  }

  test('fence, inbox, audit log, transactional message, and an outbox with logical decoding', async () => {
    const { node, database } = opened()
    const [orders, got] = [queue(node, 'orders'), []]
    orders.consume((one) => void got.push(one), { concurrency: 1 })
    const [billed, refunds] = [inbox(node, 'billing'), auditLog(node, 'refunds')]
    const paid = transactionalMessage(node, 'paid', { to: orders })
    const mail = outbox(node, 'mail', { from: logicalDecoding(profile.ownerUrl) })
    const invoices = lock(node, 'invoice', { ttlMs: 60_000 })
    await node.start()
    await migrate(database, { stores: false, tables: ['fence'] })
    await invoices.run('42', (held) =>
      paid.send(
        'paid',
        (message) =>
          database.transaction(async (tx) => {
            await held.fence(tx)
            expect(await billed.first(tx, 'order-1')).toBe(true)
            await refunds.append(tx, { by: 'ada' })
            await mail.send(tx, orders, 'mailed')
            await message.commit(tx)
          }),
        { id: 'order-1' },
      ),
    )
    await eventually(() => got.toSorted()).toEqual(['mailed', 'paid'])
    await eventually(() => query('select active from pg_replication_slots')).toEqual([
      { active: true },
    ])
  })

  test('an aggregate and its projection', async () => {
    const { node, database } = opened()
    const accounts = aggregate(node, 'account', {
      initial: 0,
      apply: (sum, { cents }) => sum + cents,
    })
    const seen: number[] = []
    projection(node, 'statement', {
      from: accounts,
      into: database,
      tables: { line: (name) => `CREATE TABLE ${name} (cents int)` },
      async apply(tx, { cents }, _, { line }) {
        await tx.query(`INSERT INTO ${line} VALUES ($1)`, [cents])
        seen.push(cents)
      },
    })
    await node.start()
    await accounts.run('ann', () => [{ cents: 5 }], { id: 'first' })
    await eventually(() => seen).toContain(5)
    await eventually(() =>
      query('select position::int from own.holdfast_projection'),
    ).toContainEqual({ position: 1 })
  })

  test('TP-8: two-phase commit', async () => {
    const { node } = opened()
    await query('create table till as select 100 as cents; create table safe as select 0 as cents')
    const move = (table: string, sign: string) => ({
      database: postgres(profile.url, { schema: table, direct: profile.ownerUrl }),
      run: async (cents, { tx }) =>
        void (await tx.query(`update ${table} set cents = cents ${sign} $1`, [cents])),
    })
    const transfer = twoPhaseCommit(node, 'transfer', { version: 1 })
      .step('debit', move('till', '-'))
      .step('credit', move('safe', '+'))
    await node.start()
    for (const id of ['a', 'b']) await transfer.run(30, { id })
    await eventually(() => query('select * from till union all select * from safe')).toEqual([
      { cents: 40 },
      { cents: 60 },
    ])
    expect(await query('select gid from pg_prepared_xacts')).toEqual([])
  })

  test('shards', async () => {
    const { node, database } = opened()
    await query('create table orders (customer text primary key)')
    const orders = shards(node, 'orders', {
      databases: { a: database },
      placement: byHash({ buckets: 4 }),
      tables: { orders: 'customer' },
    })
    await node.start()
    await orders.shard('ann').transaction((tx) => tx.query("insert into orders values ('ann')"))
    expect(await query('select customer from orders, own.holdfast_shard')).toEqual([
      { customer: 'ann' },
    ])
  })
})
