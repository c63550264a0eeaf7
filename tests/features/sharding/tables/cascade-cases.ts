/** Cascades from broadcast tables to sharded ones, for each engine. */
import { expect, it } from 'vitest'
import type { Fixture } from '../fixture.ts'
import { rewrittenRowCases } from './rewritten-row-cases.ts'
import { broadcastTables, seatsOf } from './seats.ts'

const partitionedTables = [
  ...broadcastTables.filter((text) => !text.includes('plans')),
  'CREATE TABLE plans (id INT PRIMARY KEY, code INT, price INT, region INT) PARTITION BY RANGE (id)',
  'CREATE TABLE plans_low PARTITION OF plans FOR VALUES FROM (0) TO (50)',
  'CREATE TABLE plans_high PARTITION OF plans DEFAULT',
]

export function cascadeCases(fixture: Fixture): void {
  const { engine, isMysql, openSeats, deleting, off, on } = seatsOf(fixture)

  rewrittenRowCases(fixture)

  it('SH-4: without the guard, refuses a changed primary key among other changes', async () => {
    const { same, refused, inB } = await openSeats(deleting, false)
    const texts = [`UPDATE plans SET id = 99 WHERE id = ${inB}`, 'DELETE FROM plans WHERE id = 20']
    // SQLite records the rows also then, and reports the foreign key.
    await refused(/without row events|FOREIGN KEY/, ...texts)
    await same('INSERT INTO plans VALUES (99, 99, 0, 1)', `DELETE FROM plans WHERE id = ${inB}`)
  })

  it.each([
    '(id) ON UPDATE CASCADE',
    '(id) ON UPDATE SET NULL',
    '(id)',
    '(code) ON UPDATE CASCADE',
  ])('SH-4: gives a primary key to another row, under REFERENCES %s', async (target) => {
    const { same, inB } = await openSeats(`(plan) REFERENCES plans ${target}`)
    const renumber = (from: number, to: number) => `UPDATE plans SET id = ${to} WHERE id = ${from}`
    await same(renumber(inB, 99), renumber(20, inB), renumber(99, 20))
    await same(renumber(inB, 99), `INSERT INTO plans VALUES (${inB}, 99, 5, 1)`)
  })

  it('SH-4: cascades a referenced value that no row keeps', async () => {
    const { same, inB } = await openSeats(
      '(plan) REFERENCES plans (code) ON UPDATE CASCADE ON DELETE CASCADE',
    )
    const recode = (code) => `UPDATE plans SET code = ${code} WHERE id = ${inB}`
    await same(recode(98), recode(99))
    await same(recode(null), recode(inB))
    await same(`DELETE FROM plans WHERE id = ${inB}`)
  })

  it('SH-4: refuses to change sharded rows, also if the source has none of them', async () => {
    const { refused, inB } = await openSeats(deleting)
    for (const verb of ['UPDATE seats SET plan = 20', 'DELETE FROM seats'])
      await refused(
        /an update or deletion by broadcast\(\) in seats/,
        `${verb} WHERE plan = ${inB}`,
        `DELETE FROM plans WHERE id = ${inB}`,
      )
  })

  it.runIf(engine !== 'sqlite')(
    'SH-4: follows foreign keys that the work switches off and on',
    async () => {
      const { same, inB } = await openSeats(
        '(plan) REFERENCES plans (code) ON UPDATE SET NULL ON DELETE CASCADE',
      )
      for (const verb of ['UPDATE plans SET code = 99', 'DELETE FROM plans'])
        await same(`SET ${off}`, `${verb} WHERE id = ${inB}`, `SET ${on}`)
    },
  )

  it.runIf(isMysql)('SH-4: checks rows with a TIMESTAMP key outside UTC', async () => {
    const { change, refused, inA, a, b } = await openSeats(
      '(owner) REFERENCES plans (code) ON UPDATE CASCADE',
    )
    for (const database of [a, b])
      await database.ask(
        "ALTER TABLE plans ADD since TIMESTAMP NOT NULL DEFAULT '2020-01-01', DROP PRIMARY KEY, ADD PRIMARY KEY (id, since)",
      )
    const zone = "SET time_zone = '+02:00'"
    await change(zone, 'UPDATE plans SET price = 1')
    await refused(/a changed shard key/, zone, `UPDATE plans SET code = 99 WHERE id = ${inA}`)
  })

  it.runIf(!isMysql)('SH-4: checks a deferred foreign key before the source commits', async () => {
    const { change, refused, inB } = await openSeats(
      '(plan) REFERENCES plans (id) DEFERRABLE INITIALLY DEFERRED',
    )
    await refused(/foreign key/, `DELETE FROM plans WHERE id = ${inB}`)
    await change('DELETE FROM plans WHERE id = 20')
  })

  it.runIf(engine === 'sqlite')('SH-4: copies a row with NULL in its primary key', async () => {
    const { change, b } = await openSeats(deleting)
    await change('INSERT INTO rates VALUES (NULL), (NULL)')
    await change('DELETE FROM rates')
    expect(await b.ask('SELECT * FROM rates')).toEqual([])
  })

  it('SH-4: does not undo a write in one database by detaching sharded rows', async () => {
    const { refused, b } = await openSeats('(plan) REFERENCES plans (code) ON UPDATE SET NULL')
    await b.ask('UPDATE plans SET code = 99 WHERE id = 20')
    await b.ask('UPDATE seats SET plan = 99')
    await refused(/would cascade to seats/, 'UPDATE plans SET price = 1')
  })

  it('SH-4: copies new rows that refer to each other', async () => {
    const { change, b } = await openSeats(deleting, true, [
      ...broadcastTables.slice(0, 2),
      `CREATE TABLE rates (id INT PRIMARY KEY, base INT NOT NULL DEFAULT 1, inverse INT,
        FOREIGN KEY (base) REFERENCES rates (id), FOREIGN KEY (inverse) REFERENCES rates (id))`,
    ])
    // More rows than one INSERT of a copy takes.
    const rows = Array.from({ length: 102 }, (_, at) => `(${at + 2}, 2)`)
    await change(
      `INSERT INTO rates (id, base) VALUES ${rows}`,
      'UPDATE rates SET inverse = 104 - id',
    )
    expect(await b.ask('SELECT id FROM rates WHERE id + inverse = 104')).toHaveLength(103)
  })

  it.runIf(['postgres', 'mysql'].includes(engine))(
    'SH-4: copies rows whose primary key is partly generated',
    async () => {
      const { change, b } = await openSeats(deleting, true, [
        ...broadcastTables.slice(0, 2),
        'CREATE TABLE rates (id INT, cents INT DEFAULT 0, tier INT GENERATED ALWAYS AS (cents + 1) STORED, PRIMARY KEY (id, tier))',
      ])
      await change('INSERT INTO rates (id, cents) VALUES (1, 1), (1, 2)')
      await change('DELETE FROM rates WHERE cents = 1')
      expect(await b.ask('SELECT tier FROM rates ORDER BY 1')).toEqual([{ tier: 1 }, { tier: 3 }])
    },
  )

  it('SH-4: updates a broadcast table whose primary key has been renamed', async () => {
    const { change, a, b } = await openSeats(deleting)
    for (const database of [a, b]) await database.ask('ALTER TABLE rates RENAME COLUMN id TO rate')
    await change('UPDATE rates SET rate = 2')
    expect(await b.ask('SELECT * FROM rates')).toEqual([{ rate: 2 }])
  })

  it.runIf(engine === 'postgres')('SH-4: checks the rows of partitions', async () => {
    const { same, inB } = await openSeats(`${deleting} ON UPDATE CASCADE`, true, partitionedTables)
    await same(`UPDATE plans SET id = 49 WHERE id = ${inB}`)
    await same('UPDATE plans SET id = id + 50')
    await same('DELETE FROM plans WHERE id = 99', 'INSERT INTO plans VALUES (99, 0, 0, 1)')
  })

  it.each(['UPDATE CASCADE', 'UPDATE SET NULL', 'DELETE SET NULL'])(
    'SH-4: refuses to change a shard key by ON %s, in any database',
    async (action) => {
      const { change, refused, inA, inB } = await openSeats(
        `(owner) REFERENCES plans (code) ON ${action}`,
      )
      const verb = action.startsWith('DELETE') ? 'DELETE FROM plans' : 'UPDATE plans SET code = 99'
      for (const id of [inA, inB])
        await refused(/a changed shard key in seats/, `${verb} WHERE id = ${id}`)
      await change(`${verb} WHERE id = 20`, 'UPDATE plans SET price = 1')
    },
  )
}
