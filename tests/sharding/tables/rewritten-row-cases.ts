/** Broadcasts whose statements do more than the difference of the rows shows. */
import { expect, it } from 'vitest'
import type { Fixture } from '../fixture.ts'
import { broadcastTables, seatsOf } from './seats.ts'

export function rewrittenRowCases(fixture: Fixture): void {
  const { engine, isMysql, openSeats, deleting, off, on } = seatsOf(fixture)

  it('SH-4: refuses a reinserted row, unless no sharded table depends on it', async () => {
    const { change, refused, seats, inB } = await openSeats(deleting)
    const message = /deletes and inserts the same row of (plans|regions)/
    const insert = `INTO plans VALUES (${inB}, ${inB}, 0, 1)`
    await refused(message, `DELETE FROM plans WHERE id = ${inB}`, `INSERT ${insert}`)
    if (engine !== 'postgres') await refused(message, `REPLACE ${insert}`)
    await refused(
      message,
      'DELETE FROM regions',
      'INSERT INTO regions VALUES (1)',
      `INSERT ${insert}`,
    )
    await change(
      'DELETE FROM rates',
      'INSERT INTO rates VALUES (1), (2)',
      `INSERT INTO plans VALUES (1, 1, 5, 1), (30, 30, 5, 1) ${isMysql ? 'ON DUPLICATE KEY UPDATE' : 'ON CONFLICT (id) DO UPDATE SET'} price = 5`,
      'DELETE FROM plans WHERE id = 20',
    )
    expect(await seats()).toHaveLength(12)
  })

  it('SH-4: refuses a changed primary key that the counters miss without the guard', async () => {
    const { refused, inB } = await openSeats(`${deleting} ON UPDATE CASCADE`, false)
    await refused(
      /primary keys of plans/,
      `UPDATE plans SET id = 99 WHERE id = ${inB}`,
      'INSERT INTO plans (id) VALUES (70)',
      'DELETE FROM plans WHERE id = 70',
    )
  })

  it('SH-4: refuses a primary key that a cascade changes among other rows', async () => {
    const { change, refused, inB } = await openSeats(deleting, true, [
      'CREATE TABLE regions (id INT PRIMARY KEY)',
      'CREATE TABLE rates (id INT PRIMARY KEY)',
      `INSERT INTO rates VALUES (0), ${Array.from({ length: 20 }, (_, at) => `(${at + 2})`)}`,
      `CREATE TABLE plans (id INT PRIMARY KEY, code INT, price INT, region INT,
        FOREIGN KEY (id) REFERENCES rates (id) ON UPDATE CASCADE, FOREIGN KEY (price) REFERENCES rates (id) ON UPDATE CASCADE)`,
    ])
    await change(`UPDATE plans SET price = ${inB} WHERE id = 20`)
    await refused(/primary keys of plans/, `UPDATE rates SET id = 99 WHERE id = ${inB}`)
  })

  it.runIf(engine === 'sqlite')(
    'SH-4: replaces a row if no database enforces foreign keys',
    async () => {
      const { change, seats, inB } = await openSeats(deleting, true, [
        'PRAGMA foreign_keys = OFF',
        ...broadcastTables,
      ])
      await change(`REPLACE INTO plans VALUES (${inB}, ${inB}, 5, 1)`)
      expect(await seats()).toHaveLength(12)
    },
  )

  it('SH-4: refuses to reinsert a row with another referenced value', async () => {
    const { refused, inB } = await openSeats('(plan) REFERENCES plans (code) ON UPDATE CASCADE')
    await refused(
      /a referenced value/,
      `DELETE FROM plans WHERE id = ${inB}`,
      `INSERT INTO plans VALUES (${inB}, 99, 0, 1)`,
    )
  })

  it.runIf(isMysql)(
    'SH-4: notices a reinserted row with only the trigger of deletions',
    async () => {
      const { change, refused, inB, a } = await openSeats(deleting)
      for (const { Trigger } of await a.ask("SHOW TRIGGERS WHERE Event <> 'DELETE'"))
        await a.ask(`DROP TRIGGER ${Trigger}`)
      await refused(
        /the same row/,
        `UPDATE plans SET id = 99 WHERE id = ${inB}`,
        'DELETE FROM plans WHERE id = 99',
        `INSERT INTO plans VALUES (${inB}, ${inB}, 0, 1)`,
      )
      const reinsertion = [
        'DELETE FROM plans WHERE id = 20',
        'INSERT INTO plans VALUES (20, 20, 0, 1)',
      ]
      await refused(
        /primary keys of plans/,
        `UPDATE plans SET id = 99 WHERE id = ${inB}`,
        ...reinsertion,
      )
      await change(
        ...reinsertion,
        'DELETE FROM plans WHERE id = 21',
        'INSERT INTO plans (id) VALUES (22)',
      )
    },
  )

  it.runIf(engine === 'sqlite')(
    'SH-4: finds referring rows under the collation of the parent',
    async () => {
      const tables = broadcastTables.map((text) =>
        text.replace('code INT', 'code INT COLLATE NOCASE'),
      )
      const { change, refused, b } = await openSeats(
        '(plan) REFERENCES plans (code) ON DELETE CASCADE',
        true,
        tables,
      )
      const replace = "REPLACE INTO plans VALUES (30, 'PRO', 0, 1)"
      await change(replace)
      await b.ask("UPDATE seats SET plan = 'pro'")
      await refused(/the same row/, replace)
    },
  )

  it('SH-4: reinserts rows to which no other database refers', async () => {
    const { change, seats, inA, a, b } = await openSeats(deleting)
    await change(
      `DELETE FROM plans WHERE id IN (20, ${inA})`,
      `INSERT INTO plans VALUES (20, 20, 5, 1), (${inA}, ${inA}, 0, 1)`,
    )
    expect(await seats()).toHaveLength(11)
    for (const database of [a, b]) await database.ask('DELETE FROM seats')
    await change(
      'DELETE FROM regions',
      'INSERT INTO regions VALUES (1)',
      'INSERT INTO plans VALUES (1, 1, 7, 1)',
    )
    expect(await b.ask('SELECT price FROM plans')).toEqual([{ price: 7 }])
  })

  it('SH-4: lets a new row change its key and its referenced value', async () => {
    const { change, b } = await openSeats(
      '(plan) REFERENCES plans (code) ON UPDATE CASCADE ON DELETE CASCADE',
    )
    await change(
      'INSERT INTO plans VALUES (30, 30, 0, 1), (31, 31, 0, 1)',
      'UPDATE plans SET code = 40 WHERE id = 30',
      'UPDATE plans SET id = 50 WHERE id = 30',
      'DELETE FROM plans WHERE id = 31',
    )
    expect(await b.ask('SELECT id, code FROM plans WHERE id > 21')).toEqual([{ id: 50, code: 40 }])
  })

  it('SH-4: refuses a reinserted row after its key column was renamed', async () => {
    const { refused, inB, a, b } = await openSeats(deleting)
    for (const database of [a, b]) await database.ask('ALTER TABLE plans RENAME COLUMN id TO plan')
    await refused(
      /the same row/,
      `DELETE FROM plans WHERE plan = ${inB}`,
      `INSERT INTO plans VALUES (${inB}, ${inB}, 0, 1)`,
    )
  })

  it('SH-4: refuses a reinsertion that clears a shard key in the source alone', async () => {
    const { refused, inA } = await openSeats('(owner) REFERENCES plans (id) ON DELETE SET NULL')
    await refused(
      /the same row|shard key/,
      `DELETE FROM plans WHERE id = ${inA}`,
      `INSERT INTO plans VALUES (${inA}, ${inA}, 0, 1)`,
    )
  })

  it.runIf(engine !== 'sqlite')('SH-4: reloads a table with foreign keys off', async () => {
    const { change, refused, seats, inB, b } = await openSeats(deleting)
    const rows = Array.from({ length: 12 }, (_, at) => `(${at + 1}, ${at + 1}, 5, 1)`)
    const reload = ['DELETE FROM plans', `INSERT INTO plans VALUES ${rows}`]
    await refused(
      /the same row/,
      `DELETE FROM plans WHERE id = ${inB}`,
      `SET ${off}`,
      ...reload,
      `SET ${on}`,
    )
    if (!isMysql)
      await refused(
        /the same row/,
        'ALTER TABLE plans DISABLE TRIGGER USER',
        ...reload,
        'ALTER TABLE plans ENABLE TRIGGER USER',
      )
    await change(`SET ${off}`, ...reload, `SET ${on}`)
    expect(await seats()).toHaveLength(12)
    expect(await b.ask('SELECT DISTINCT price FROM plans')).toEqual([{ price: 5 }])
  })
}
