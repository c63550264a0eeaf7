/** Holdfast's features in transactions of the pool. */

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely'
import { expect, it, onTestFinished } from 'vitest'
import { sqlite } from '../../../../src/drivers/sqlite/index.ts'
import { holdfast } from '../../../../src/index.ts'
import { job } from '../../../../src/jobs/index.ts'
import { outbox, queue } from '../../../../src/messaging/index.ts'
import { participant } from '../../../../src/transactions/index.ts'
import { participantTables } from '../../../../src/transactions/participant/marker-table.ts'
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

  it.each([
    ['atomic', 'a'],
    ['pool', 'b'],
  ] as const)('commits jobs, messages and markers through the %s, in %s', async (pool, name) => {
    const { stock, mail, received, send } = await startNode(name)
    const [user] = fixture.usersIn.b
    for (const [client, transaction] of Object.entries(clients)) {
      const id = `${pool} ${client}`
      const place = (value) =>
        transaction(fixture[pool], async (tx, run) => {
          if (pool === 'pool') await run(`${nameOf(user)} FOR UPDATE`)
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
      await expect(transaction(fixture.pool, (tx) => send(tx, 'first'))).rejects.toThrow(
        /First write a row/,
      )
    }
    expect(await script(fixture, (tx) => send(tx, 'outside'))(fixture[pool])).toEqual([
      expect.stringMatching(/no transaction/),
    ])
    expect(received.size).toBe(2)
  })
}
