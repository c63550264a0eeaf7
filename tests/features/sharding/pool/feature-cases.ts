/** Holdfast's features in transactions of the pool. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { job, workflow } from '../../../../src/api/jobs.ts'
import { outbox, queue } from '../../../../src/api/messaging.ts'
import { migrate } from '../../../../src/api/migrations.ts'
import { ormDatabase, participant } from '../../../../src/api/transactions.ts'
import { participantTables } from '../../../../src/features/transactions/participant/marker-table.ts'
import { holdfast } from '../../../../src/index.ts'
import { type PoolFixture, rowsOf } from './fixture.ts'
import { nameOf, rename, script } from './transaction-cases.ts'

export function featureCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  /** Each runs the work in a transaction, and gives it a function for SQL. */
  const clients = {
    connection: (pool, work) =>
      fixture.withConnection(pool, async (tx) => {
        await tx.query('BEGIN')
        await work(tx, (text) => tx.query(text))
        await tx.query('COMMIT')
      }),
    kysely: (pool, work) =>
      new Kysely({
        dialect: new (isPostgres ? PostgresDialect : MysqlDialect)({ pool: pool.pool ?? pool }),
      })
        .transaction()
        .execute((tx) => work(tx, (text) => sql.raw(text).execute(tx))),
  }

  async function startNode(name: 'a' | 'b') {
    const database = fixture.definition.databases[name]
    for (const text of participantTables[database.dialect]) await fixture.real[name].query(text)
    const jobs = name === 'a' && isPostgres ? { jobs: database } : {}
    const folder = mkdtempSync(join(tmpdir(), 'holdfast-pool-'))
    const node = holdfast({
      namespace: fixture.node.namespace,
      otherwise: sqlite(join(folder, 'node.db')),
      database,
      ...jobs,
      observe: [],
    })
    onTestFinished(() => node.stop({ drainMs: 0 }).then(() => rmSync(folder, { recursive: true })))
    const [events, orders, stock] = [
      outbox(node, 'events'),
      queue(node, 'orders'),
      participant(node, 'stock'),
    ]
    const mail = job(node, 'mail')
    mail.consume((value) => value, { concurrency: 1 })
    const received = new Set()
    orders.consume((id) => void received.add(id), { concurrency: 1 })
    await node.start()
    return { stock, mail, received, send: (tx, id) => events.send(tx, orders, id) }
  }

  it('commits jobs, messages and markers through an atomic pool', async () => {
    const { stock, mail, received, send } = await startNode('a')
    const [user] = fixture.usersIn.b
    for (const [id, transaction] of Object.entries(clients)) {
      const place = (value) =>
        transaction(fixture.atomic, async (tx, run) => {
          await stock.apply(tx, id, async () => {
            await mail.beginIn(tx, value, { id })
            await send(tx, value)
            await run(rename(user, value))
          })
          if (value === 'undone') throw new Error(value)
        })
      await expect(place('undone')).rejects.toThrow(/^undone/)
      await place(id)
      await place('repeated')
      expect(await rowsOf(fixture.pool, nameOf(user))).toEqual([{ name: id }])
      expect(JSON.stringify(await mail.wait(id))).not.toMatch(/undone|repeated/)
      await expect.poll(() => received.has(id), { timeout: 100_000 }).toBe(true)
    }
    expect(await script(fixture, (tx) => send(tx, 'outside'))(fixture.atomic)).toEqual([
      expect.stringMatching(/no transaction/),
    ])
    expect(received.size).toBe(2)
  })

  it("keeps markers with the key in a plain pool, and refuses messages in the key's transaction", async () => {
    const { stock, send } = await startNode('b')
    const [user] = fixture.usersIn.b
    const locked = (work) =>
      clients.connection(fixture.pool, async (tx, run) => {
        await run(`${nameOf(user)} FOR UPDATE`)
        await work(tx, run)
      })
    for (const value of ['first', 'repeated'])
      await locked((tx, run) => stock.apply(tx, 'plain', () => run(rename(user, value))))
    expect(await rowsOf(fixture.pool, nameOf(user))).toEqual([{ name: 'first' }])
    await expect(locked((tx) => send(tx, 'plain'))).rejects.toThrow(/holdfast_outbox.*atomic/)
    await expect(
      clients.connection(fixture.pool, (tx) => stock.apply(tx, 'early', () => {})),
    ).rejects.toThrow(/First write a row/)
  })

  it.runIf(isPostgres)('refuses a job in a shard that only has the tables of jobs', async () => {
    const { mail } = await startNode('a')
    await migrate(fixture.definition.databases.b)
    const begin = ([user]) => fixture.shop.shard(user).transaction((tx) => mail.beginIn(tx, user))
    await expect(begin(fixture.usersIn.b)).rejects.toThrow('would never run')
    expect(await mail.wait((await begin(fixture.usersIn.a)).id)).toMatchObject({
      status: 'completed',
    })
  })

  it('runs flow.transaction once through an atomic pool, which creates its table and waits for its row', async () => {
    const { atomic, real, usersIn, node } = await fixture.open()
    const Dialect = isPostgres ? PostgresDialect : MysqlDialect
    const database = ormDatabase(
      new Kysely({ dialect: new Dialect({ pool: atomic.pool ?? atomic }) }),
    )
    const [user] = usersIn.b
    let attempts = 0
    const credit = workflow(node, 'credit', {}, (_, flow) =>
      flow.transaction('credit', database, async (tx) => {
        await sql.raw(`UPDATE users SET email = concat(email, '+') WHERE id = ${user}`).execute(tx)
        if (++attempts === 1) throw new Error('the first attempt fails')
      }),
    )
    await node.start()
    expect(await credit.wait((await credit.begin(null)).id)).toMatchObject({ status: 'completed' })

    // A later attempt waits for any other transaction that has written the table.
    attempts = 0
    const other = await (isPostgres ? real.a.connect() : real.a.getConnection())
    await other.query('BEGIN')
    await other.query(`DELETE FROM holdfast_workflow_step WHERE ${isPostgres}`)
    const ending = credit.wait((await credit.begin(null)).id).finally(() => other.query('ROLLBACK'))
    expect(await ending.finally(() => other.release())).toMatchObject({ status: 'completed' })
    expect(await rowsOf(real.b, `SELECT email FROM users WHERE id = ${user}`)).toEqual([
      { email: `u${user}@example.com++` },
    ])
  })
}
