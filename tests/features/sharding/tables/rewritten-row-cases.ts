/** Broadcasts whose statements do more than the difference of the rows shows. */
import { expect, it } from 'vitest'
import type { Fixture } from '../fixture.ts'
import { broadcastTables, seatsOf } from './seats.ts'

export function rewrittenRowCases(fixture: Fixture): void {
  const { engine, isMysql, openSeats, deleting, off, on } = seatsOf(fixture)

  it('SH-4: cascades for a reinserted row in every database', async () => {
    const { same, seats, inA, inB } = await openSeats(deleting)
    const insert = (id: number) => `INTO plans VALUES (${id}, ${id}, 0, 1)`
    await same(`DELETE FROM plans WHERE id = ${inB}`, `INSERT ${insert(inB)}`)
    expect(await seats()).toHaveLength(11)
    if (engine !== 'postgres') await same(`REPLACE ${insert(inA)}`)
    await same('DELETE FROM regions', 'INSERT INTO regions VALUES (1)', `INSERT ${insert(inB)}`)
  })

  it('SH-4: follows a primary key that a cascade changes among other rows', async () => {
    const { same, inB } = await openSeats(`${deleting} ON UPDATE CASCADE`, true, [
      'CREATE TABLE regions (id INT PRIMARY KEY)',
      'CREATE TABLE rates (id INT PRIMARY KEY)',
      `INSERT INTO rates VALUES (0), ${Array.from({ length: 20 }, (_, at) => `(${at + 2})`)}`,
      `CREATE TABLE plans (id INT PRIMARY KEY, code INT, price INT, region INT,
        FOREIGN KEY (id) REFERENCES rates (id) ON UPDATE CASCADE)`,
    ])
    await same(`UPDATE rates SET id = 99 WHERE id = ${inB}`)
  })

  it.runIf(engine === 'sqlite')(
    'SH-4: replaces a row if no database enforces foreign keys',
    async () => {
      const tables = ['PRAGMA foreign_keys = OFF', ...broadcastTables]
      const { same, inB } = await openSeats(deleting, true, tables)
      await same(`REPLACE INTO plans VALUES (${inB}, ${inB}, 5, 1)`)
    },
  )

  it.runIf(engine === 'sqlite')(
    'SH-4: replaces a row under the collation of its index',
    async () => {
      const tables = broadcastTables.map((text) =>
        text.replace('code INT', 'code INT COLLATE NOCASE'),
      )
      const { same, inB } = await openSeats(deleting, true, tables)
      await same(`UPDATE plans SET code = 'PRO' WHERE id = ${inB}`)
      await same("REPLACE INTO plans VALUES (30, 'pro', 0, 1)")
    },
  )

  it.runIf(isMysql)('SH-4: installs its triggers again after they were dropped', async () => {
    const { same, inB, a, b } = await openSeats(deleting)
    for (const database of [a, b])
      for (const { Trigger } of await database.ask("SHOW TRIGGERS WHERE Event <> 'DELETE'"))
        await database.ask(`DROP TRIGGER ${Trigger}`)
    await same(`REPLACE INTO plans VALUES (${inB}, ${inB}, 0, 1)`)
  })

  it('SH-4: lets a new row change its key and its referenced value', async () => {
    const { same } = await openSeats(
      '(plan) REFERENCES plans (code) ON UPDATE CASCADE ON DELETE CASCADE',
    )
    await same(
      'INSERT INTO plans VALUES (30, 30, 0, 1), (31, 31, 0, 1)',
      'UPDATE plans SET code = 40 WHERE id = 30',
      'UPDATE plans SET id = 50 WHERE id = 30',
      'DELETE FROM plans WHERE id = 31',
    )
  })

  it('SH-4: refuses a reinsertion that clears a shard key in the source alone', async () => {
    const { refused, inA } = await openSeats('(owner) REFERENCES plans (id) ON DELETE SET NULL')
    await refused(
      /a changed shard key/,
      `DELETE FROM plans WHERE id = ${inA}`,
      `INSERT INTO plans VALUES (${inA}, ${inA}, 0, 1)`,
    )
  })

  it.runIf(engine !== 'sqlite')('SH-4: reloads a table with foreign keys off', async () => {
    const { same, refused, seats } = await openSeats(deleting)
    const rows = Array.from({ length: 12 }, (_, at) => `(${at + 1}, ${at + 1}, 5, 1)`)
    const reload = ['DELETE FROM plans', `INSERT INTO plans VALUES ${rows}`]
    if (!isMysql)
      await refused(
        /without row events/,
        'ALTER TABLE plans DISABLE TRIGGER USER',
        ...reload,
        'ALTER TABLE plans ENABLE TRIGGER USER',
      )
    await same(`SET ${off}`, ...reload, `SET ${on}`)
    expect(await seats()).toHaveLength(12)
  })
}
