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

  it.each([undefined, false])(
    'SH-4: refuses a changed primary key among other changes, with guard: %s',
    async (guard) => {
      const { change, refused, seats, inB } = await openSeats(deleting, guard)
      await refused(
        /removes and adds primary keys of plans/,
        `UPDATE plans SET id = 99 WHERE id = ${inB}`,
        'DELETE FROM plans WHERE id = 20',
        'UPDATE plans SET price = 1 WHERE id = 21',
        'INSERT INTO rates VALUES (2), (3)',
      )
      await change(
        `DELETE FROM plans WHERE id = ${inB}`,
        'INSERT INTO plans VALUES (99, 99, 0, 1)',
        'UPDATE plans SET price = 2 WHERE id = 21',
      )
      expect(await seats()).toHaveLength(11)
    },
  )

  it('SH-4: refuses a changed primary key beside a reinserted row', async () => {
    const { refused, inB } = await openSeats(deleting)
    await refused(
      /primary keys of plans/,
      `UPDATE plans SET id = 99 WHERE id = ${inB}`,
      'DELETE FROM plans WHERE id = 20',
      'INSERT INTO plans VALUES (20, 20, 0, 1)',
    )
  })

  it.each([
    '(id) ON UPDATE CASCADE',
    '(id) ON UPDATE SET NULL',
    '(id)',
    '(code) ON UPDATE CASCADE',
  ])('SH-4: refuses to give a primary key to another row, under REFERENCES %s', async (target) => {
    const { change, refused, inB } = await openSeats(`(plan) REFERENCES plans ${target}`)
    const message = /gives a primary key of plans to another row.*seats/
    const renumber = (from: number, to: number) => `UPDATE plans SET id = ${to} WHERE id = ${from}`
    await refused(message, renumber(inB, 99), `INSERT INTO plans VALUES (${inB}, 99, 5, 1)`)
    await refused(message, renumber(inB, 99), renumber(20, inB), renumber(99, 20))
    await refused(message, renumber(inB, 99), renumber(20, inB))
    await change(renumber(20, 99))
    await change('UPDATE plans SET id = id, price = 1', 'INSERT INTO plans VALUES (30, 30, 0, 1)')
    await change('INSERT INTO plans VALUES (20, 99, 5, 1)')
    await change('UPDATE rates SET id = 2', 'INSERT INTO rates VALUES (1)')
  })

  it('SH-4: refuses a referenced value that the copies would never have', async () => {
    const { change, refused, seats, inB } = await openSeats(
      '(plan) REFERENCES plans (code) ON UPDATE CASCADE ON DELETE CASCADE',
    )
    const recode = (code, id = inB) => `UPDATE plans SET code = ${code} WHERE id = ${id}`
    const remove = `DELETE FROM plans WHERE id = ${inB}`
    for (const then of [remove, recode(99), recode(inB)])
      await refused(/changes a referenced value of plans.*seats/, recode(null), then)
    await change('UPDATE plans SET code = code', recode(99), 'DELETE FROM plans WHERE id = 20')
    await change('INSERT INTO plans (id) VALUES (30)', recode(30, 30))
    await change(recode(null, 30))
    await refused(/a referenced value/, recode(30, 30), recode(null), recode(98))
    await change(recode(null), recode(30, 30))
    await change(remove)
    expect(await seats()).toHaveLength(12)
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
    'SH-4: notices foreign keys that the work switches off and on',
    async () => {
      const { refused, inB } = await openSeats(
        '(plan) REFERENCES plans (code) ON UPDATE SET NULL ON DELETE CASCADE',
      )
      for (const verb of ['DELETE FROM plans', 'UPDATE plans SET code = 99'])
        await refused(/switched off/, `SET ${off}`, `${verb} WHERE id = ${inB}`, `SET ${on}`)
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

  it.runIf(!isMysql)('SH-4: checks a deferred foreign key in the dry run', async () => {
    const { change, refused, inB } = await openSeats(
      '(plan) REFERENCES plans (id) DEFERRABLE INITIALLY DEFERRED',
    )
    await refused(/foreign key/, `DELETE FROM plans WHERE id = ${inB}`)
    await change('DELETE FROM plans WHERE id = 20')
  })

  it.runIf(engine === 'sqlite')('SH-4: copies a row with NULL in its primary key', async () => {
    const { change, refused, b } = await openSeats(deleting)
    await change('INSERT INTO rates VALUES (NULL)')
    await refused(/the same NULL/, 'INSERT INTO rates VALUES (NULL)')
    await change('DELETE FROM rates')
    expect(await b.ask('SELECT * FROM rates')).toEqual([])
  })

  it('SH-4: does not undo a write in one database by detaching sharded rows', async () => {
    const { refused, b } = await openSeats('(plan) REFERENCES plans (code) ON UPDATE SET NULL')
    await b.ask('UPDATE plans SET code = 99 WHERE id = 20')
    await b.ask('UPDATE seats SET plan = 99')
    await refused(/would cascade to seats/, 'INSERT INTO rates VALUES (2)')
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

  it('SH-4: refuses to insert a row again that a cascade has deleted', async () => {
    const { refused } = await openSeats(deleting)
    await refused(
      /the same row of plans/,
      'DELETE FROM regions',
      'INSERT INTO plans VALUES (1, 1, 0, NULL)',
    )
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
    const { change, refused, seats, inB } = await openSeats(deleting, true, partitionedTables)
    const message = /primary keys of plans/
    const remove = `DELETE FROM plans WHERE id = ${inB}`
    await refused(message, remove, `INSERT INTO plans VALUES (${inB}, 0, 0, 1)`)
    for (const id of [49, 99])
      await refused(message, `UPDATE plans SET id = ${id} WHERE id = ${inB}`)
    await change(remove, 'UPDATE plans SET price = 1')
    expect(await seats()).toHaveLength(11)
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
