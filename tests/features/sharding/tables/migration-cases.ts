/** Queries while table shards are altered one by one, and the retirement of the source of broadcast tables. */
import { expect, it, vi } from 'vitest'
import { byHash } from '../../../../src/api/data.ts'
import { type Connected, sql } from '../connect.mjs'
import type { Fixture } from '../fixture.ts'
import type { Tables } from '../random-query.ts'
import { committed, countIn, hasState, hooked } from '../resharding/moving.ts'
import { asApp } from '../resharding/postgres-cases.ts'

const placement = byHash({ buckets: 2 })

export function alterCases({ databases, open }: Fixture): void {
  const names = ['orders_0', 'orders_1']
  async function orders() {
    const all = await databases(
      ['a', 'b'],
      ...names.map((name) => `CREATE TABLE ${name} (id INT, user_id INT)`),
    )
    const tableShards = { count: 2, key: 'id', by: 'modulo' } as const
    const reopen = () =>
      open({ databases: all, placement, tables: { orders: { key: 'user_id', tableShards } } })
    const { shard, query } = reopen()
    for (const id of [0, 1])
      await shard(7).transaction((tx) => sql(tx, `INSERT INTO orders_${id} VALUES (${id}, 7)`))
    const physical = [all.a, all.b].flatMap((database) => names.map((name) => ({ database, name })))
    return { query, reopen, physical }
  }
  const page = (db: Tables) => db.selectFrom('orders').orderBy('id').limit(9)

  it('answers queries while a column is added to and dropped from one table after another', async () => {
    const { query, reopen, physical } = await orders()
    const rows = [{ id: 0 }, { id: 1 }]
    for (const change of ['ADD COLUMN tax INT', 'DROP COLUMN tax']) {
      for (const { database, name } of physical) {
        await database.ask(`ALTER TABLE ${name} ${change}`)
        for (const runSql of [query, reopen().query]) {
          expect(
            await runSql((db: Tables) => page(db).selectAll().where('user_id', '=', 7)),
          ).toMatchObject(rows)
          expect(await runSql((db: Tables) => page(db).selectAll())).toMatchObject(rows)
        }
      }
    }
    await expect(query((db: Tables) => page(db).select('tax'))).rejects.toThrow(/tax/)
  })

  it('finds new columns at once and by name, in whatever order they were added', async () => {
    const { query, reopen, physical } = await orders()
    await query((db: Tables) => page(db).selectAll())
    const added = ['tax INT DEFAULT 1', 'tip INT DEFAULT 2']
    for (const { database, name } of physical)
      for (const column of added.reverse())
        await database.ask(`ALTER TABLE ${name} ADD COLUMN ${column}`)
    for (const runSql of [reopen().query, query])
      expect(await runSql((db: Tables) => page(db).select('tax'))).toEqual([{ tax: 1 }, { tax: 1 }])
  })
}

export function postgresHandoverCases(fixture: Fixture): void {
  const definition = { placement, tables: { users: 'id' }, broadcast: ['plans'] }
  const insert = (tx: unknown) => sql(tx, 'INSERT INTO plans DEFAULT VALUES')
  async function setUp(id: string) {
    const admin = await fixture.databases(
      ['a', 'b'],
      'CREATE TABLE users (id INT PRIMARY KEY)',
      `CREATE TABLE plans (id ${id} PRIMARY KEY)`,
    )
    for (let row = 0; row < 3; row++) await admin.a.transaction(insert)
    return { admin, a: await asApp(fixture, admin.a), b: await asApp(fixture, admin.b) }
  }
  async function started(databases: Record<string, Connected>, options = {}) {
    const opened = fixture.open({ ...definition, databases, ...options })
    await opened.node.start()
    return opened
  }
  async function expectSource(b: Connected): Promise<void> {
    const before = await countIn(b, 'plans')
    await (await started({ b })).broadcast(insert)
    expect(await countIn(b, 'plans')).toBe(before + 1)
  }

  it('retires the source of broadcasts with a role that can only draw from sequences', async () => {
    const { admin, a, b } = await setUp('SERIAL')
    for (const one of [admin.a, admin.b]) await one.ask('GRANT USAGE ON plans_id_seq TO app')
    const { resharding } = await started({ a, b })
    expect(await resharding.run({ databases: ['b'] })).toEqual(committed)
    await expectSource(b)
  })

  it('starts without privileges on an identity sequence, and retires the source only through the mover role', async () => {
    const { admin, a, b } = await setUp('INT GENERATED ALWAYS AS IDENTITY')
    const { broadcast, resharding } = await started({ a, b })
    await broadcast(insert)
    expect(await resharding.run({ databases: ['b'] })).toMatchObject({
      status: 'rolled-back',
      reason: expect.stringMatching(/plans_id_seq.*grant USAGE/),
    })
    const mover = await started({ a, b }, { moverDatabases: admin })
    expect(await mover.resharding.run({ databases: ['b'] })).toEqual(committed)
    await expectSource(b)
  })

  it('does not end a resharding until the source of broadcasts has handed over', async () => {
    const { admin, b } = await setUp('SERIAL')
    const grant = () => admin.b.ask('GRANT USAGE ON plans_id_seq TO app')
    await grant()
    let revoked: Promise<unknown> | undefined
    const revoking = hooked(b, async () => {
      if (await hasState(admin.b, 'arriving'))
        revoked ??= admin.b.ask('REVOKE USAGE ON plans_id_seq FROM app')
      await revoked
    })
    const { resharding } = await started({ a: admin.a, b: revoking })
    const { id } = await resharding.begin({ databases: ['b'] })
    const waiting = { status: 'running', steps: [{ error: expect.stringMatching(/plans_id_seq/) }] }
    await vi.waitFor(async () => expect(await resharding.find(id)).toMatchObject(waiting), 20_000)
    await grant()
    expect(await resharding.wait(id)).toEqual(committed)
    await expectSource(b)
  })
}
