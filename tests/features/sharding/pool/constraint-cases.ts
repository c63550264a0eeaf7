/** Primary keys and exclusion constraints that lack the shard key, and foreign keys to broadcast tables. */
import { expect, it } from 'vitest'
import { shards } from '../../../../src/api/data.ts'
import { type PoolFixture, rowsOf } from './fixture.ts'

const repeated = /in different shards have the same primary key/

export function repeatedIdCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  const columns = '(id int PRIMARY KEY, user_id int NOT NULL, month int NOT NULL, n int)'

  it('refuses what takes a repeated primary key for one row, and loses neither row', async () => {
    const { pool, atomic, shop, refused, run, usersIn } = await fixture.open({
      schema: [0, 1].map((at) => `CREATE TABLE visits_${at} ${columns}`),
      shards: {
        tables: {
          visits: { key: 'user_id', tableShards: { count: 2, key: 'month', by: 'modulo' } },
        },
      },
    })
    const [[inA], [inB]] = [usersIn.a, usersIn.b]
    // The id 1 is in two databases, and 2 in two physical tables of one shard key.
    await atomic.query(`INSERT INTO visits VALUES (1, ${inA}, 0, 0), (1, ${inB}, 0, 0),
      (2, ${inA}, 0, 0), (2, ${inA}, 1, 0), (3, ${inA}, 0, 0), (4, ${inB}, 1, 0)`)
    const all = () => rowsOf(pool, 'SELECT * FROM visits ORDER BY id, user_id, month')
    const before = await all()
    const onConflict = isPostgres ? 'ON CONFLICT (id) DO UPDATE SET' : 'ON DUPLICATE KEY UPDATE'
    for (const id of [1, 2]) {
      for (const text of [
        'SELECT * FROM visits WHERE id = ?',
        'SELECT n FROM visits WHERE id = ? LIMIT 1',
        ...(isPostgres ? ['SELECT n FROM visits WHERE id = ? FETCH FIRST ROW ONLY'] : []),
        'SELECT n FROM visits WHERE id = ? FOR UPDATE',
        'UPDATE visits SET n = 1 WHERE id = ?',
        'DELETE FROM visits WHERE id IN (3, ?)',
      ])
        await refused(text, repeated, [id], atomic)
      const row = `INTO visits VALUES (${id}, ${inA}, 0, 1)`
      for (const text of [`INSERT ${row} ${onConflict} n = 1`, !isPostgres && `REPLACE ${row}`])
        if (text) await refused(text, /conflicts on id/)
    }
    await refused(`UPDATE visits SET n = 1 WHERE id = 2 AND user_id = ${inA}`, repeated)
    expect(await shop.resharding.run({ databases: ['b'] })).toEqual({
      status: 'rolled-back',
      reason: expect.stringMatching(/visits_0 \(id\) .* has a duplicate/),
    })
    expect(await all()).toEqual(before)

    const page = 'SELECT id FROM visits WHERE id = ? LIMIT ? OFFSET ?'
    expect((await run(pool, page, [3, 1, 0])).rows).toEqual([{ id: 3 }])
    expect((await run(atomic, 'UPDATE visits SET n = 1 WHERE id IN (3, 4)')).count).toBe(2)
    await pool.query(`UPDATE visits SET id = 5 WHERE id = 1 AND user_id = ${inB}`)
    expect((await run(pool, page, [1, 1, 0])).rows).toEqual([{ id: 1 }])
  })
}

export function exclusionCases(fixture: PoolFixture): void {
  const tables = { bookings: 'user_id' }

  it.runIf(fixture.engine === 'postgres')('rejects a conflict with another shard', async () => {
    const constraint = `EXCLUDE USING gist (room WITH =, int4range(starts, ends) WITH &&) WHERE (status <> 'void')`
    const { pool, atomic, same, refused, usersIn, twin } = await fixture.open({
      schema: [
        `CREATE TABLE bookings (id int PRIMARY KEY, user_id int NOT NULL, room int4range, starts int, ends int,
          status varchar(9) DEFAULT 'held', CONSTRAINT busy ${constraint})`,
      ],
      shards: { tables },
    })
    const [[inA], [inB]] = [usersIn.a, usersIn.b]
    const insert = 'INSERT INTO bookings (id, user_id, room, starts, ends) VALUES'
    const book = (...values) => same(`${insert} (?, ?, '[1,1]', ?, ?)`, values)
    const conflict = { error: '23P01' }
    await book(1, inA, 10, 20)
    expect(await book(2, inB, 15, 25)).toEqual(conflict)
    expect(await book(2, inB, 5, null)).toEqual(conflict)
    await book(2, inB, 20, 30)
    await same(`INSERT INTO bookings VALUES (3, ${inB}, '[1,1]', 10, 20, 'void')`)
    for (const change of ['starts = 19 WHERE id = 2', 'ends = NULL WHERE id = 1'])
      expect(await same(`UPDATE bookings SET ${change}`)).toEqual(conflict)
    expect(await same("UPDATE bookings SET status = 'held' WHERE id = 3")).toEqual(conflict)
    await same('UPDATE bookings SET starts = 9, ends = 19 WHERE id = 1')
    const two = `${insert} (4, ${inA}, '[2,2]', 1, 5), (5, ${inB}, '[2,2]', ?, 9)`
    expect(await same(two, [4], atomic)).toEqual(conflict)
    await same(two, [5], atomic)

    const late = `${insert} (6, ${inB}, '[1,1]', 11, 12)`
    expect(await same(`${late} ON CONFLICT (id) DO NOTHING`)).toEqual(conflict)
    for (const target of ['', 'ON CONSTRAINT busy'])
      await refused(`${late} ON CONFLICT ${target} DO NOTHING`, /upsert/)
    const fail = (client) =>
      client.query(late).catch(({ message, detail, constraint }) => [message, detail, constraint])
    expect(await fail(pool)).toEqual(await fail(twin))

    await refused(`ALTER TABLE bookings ADD ${constraint}`, /would miss conflicts.*Add user_id/)
    await pool.query('ALTER TABLE bookings DROP CONSTRAINT busy')
    await pool.query(late)
    await pool.query('ALTER TABLE bookings ADD EXCLUDE (user_id WITH =, starts WITH =)')
  })

  it.runIf(fixture.engine === 'mariadb')('refuses WITHOUT OVERLAPS without the key', async () => {
    const { pool, real, refused, node, definition } = await fixture.open({
      schema: [
        'CREATE TABLE bookings (user_id int NOT NULL, room int, starts date, ends date, PERIOD FOR stay (starts, ends))',
      ],
      shards: { tables },
    })
    const key = (columns) => `ALTER TABLE bookings ADD UNIQUE (${columns}, stay WITHOUT OVERLAPS)`
    const start = (name) =>
      rowsOf(
        shards(node, name, { ...definition, broadcast: [], tables }).pool(),
        'SELECT * FROM bookings',
      )
    await refused(key('room'), /would miss conflicts/)
    await pool.query(key('user_id, room'))
    expect(await start('with-key')).toEqual([])
    for (const database of Object.values(real)) await database.query(key('room'))
    await expect(start('without-key')).rejects.toThrow(
      /\(room,stay WITHOUT OVERLAPS\) would accept/,
    )
  })
}

export function broadcastReferenceCases(fixture: PoolFixture): void {
  const openSeats = (key: string) =>
    fixture.open({
      schema: [
        'CREATE TABLE plans (id int PRIMARY KEY)',
        `CREATE TABLE seats (user_id int PRIMARY KEY, plan_id int, ${key})`,
      ],
      shards: { tables: { seats: 'user_id' }, broadcast: ['plans'] },
    })

  it('refuses a changed primary key, and does not cascade it as a deletion', async () => {
    const { pool, shop, same, refused, usersIn } = await openSeats(
      'FOREIGN KEY (plan_id) REFERENCES plans (id) ON DELETE CASCADE',
    )
    await same('INSERT INTO plans VALUES (1)')
    await same(`INSERT INTO seats VALUES (${usersIn.b[0]}, 1)`)
    const text = 'UPDATE plans SET id = 2'
    const runner = shop.pool({ forMigrations: true })
    await refused(() => shop.migrate(text), /foreign key/)
    for (const through of [pool, runner])
      await expect(through.query(text)).rejects.toThrow(/foreign key/)
    await same('SELECT * FROM plans LEFT JOIN seats ON plan_id = id WHERE user_id > 0')
    await same('DELETE FROM plans')
    await same('SELECT * FROM seats')
  })

  it('cascades for a reinserted row', async () => {
    const { same, usersIn } = await openSeats(
      'FOREIGN KEY (plan_id) REFERENCES plans (id) ON DELETE CASCADE',
    )
    await same('INSERT INTO plans VALUES (1)')
    for (const [user] of [usersIn.a, usersIn.b]) await same(`INSERT INTO seats VALUES (${user}, 1)`)
    const text =
      fixture.engine === 'postgres'
        ? 'DELETE FROM plans; INSERT INTO plans VALUES (1)'
        : 'REPLACE INTO plans VALUES (1)'
    await same((through) => through.query(text).then(() => {}))
    await same('SELECT * FROM seats ORDER BY user_id')
  })

  it('cascades shifted primary keys, also in a migration', async () => {
    const { shop, same, usersIn } = await openSeats(
      'FOREIGN KEY (plan_id) REFERENCES plans (id) ON UPDATE CASCADE',
    )
    await same('INSERT INTO plans VALUES (1), (2)')
    for (const [user] of [usersIn.a, usersIn.b]) await same(`INSERT INTO seats VALUES (${user}, 1)`)
    const text = 'UPDATE plans SET id = id - 1'
    await same(text, [], shop.pool({ forMigrations: true }))
    await same(text)
    await same('SELECT * FROM seats ORDER BY user_id')
  })

  it('guards the shard keys in a broadcast', async () => {
    const { same, refused, usersIn } = await openSeats(
      'FOREIGN KEY (user_id) REFERENCES plans (id) ON UPDATE CASCADE',
    )
    await same('INSERT INTO plans VALUES (?)', [usersIn.a[0]])
    await same('INSERT INTO seats VALUES (?, NULL)', [usersIn.a[0]])
    await refused('UPDATE plans SET id = 99', /a changed shard key in seats/)
  })
}
