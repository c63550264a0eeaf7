/** The pool of a read-write split, and shards with replicas, on a primary and a replica of any engine. */
import { expect } from 'vitest'
import { byHash, readWriteSplit, shards } from '../../../../src/api/data.ts'
import { eventually } from '../../recovery/replication/fixture.ts'

const dialects = {
  postgres: {
    port: 'inet_server_port()',
    lock: ['SELECT pg_advisory_lock(7)', 'SELECT pg_advisory_unlock(7)'],
    zone: ["SET TIME ZONE 'Asia/Tokyo'", "current_setting('timezone')", 'Asia/Tokyo'],
    lastId: 'SELECT lastval()',
    writer: "LANGUAGE sql AS 'INSERT INTO notes VALUES (9) RETURNING 1'",
  },
  mysql: {
    port: '@@port',
    lock: ["SELECT GET_LOCK('a', 1)", "SELECT RELEASE_LOCK('a')"],
    zone: ["SET time_zone = '+09:00'", '@@time_zone', '+09:00'],
    lastId: 'SELECT LAST_INSERT_ID()',
    writer: 'DETERMINISTIC BEGIN INSERT INTO notes VALUES (9); RETURN 1; END',
  },
}

async function firstRow(client, text) {
  const result = await client.query(text)
  return Object.values((result.rows ?? result[0])[0]).map(String)
}

function setUp({ node, primary, replica, servers }) {
  const sql = dialects[primary.dialect]
  return {
    sql,
    ports: servers.map(({ port }) => String(port)),
    split: (name) =>
      readWriteSplit(node, name, { primary, replicas: [replica], lagMaxMs: 600_000 }),
    look: (client, from = 'notes') =>
      firstRow(client, `SELECT ${sql.port} AS port, count(*) AS n FROM ${from}`),
  }
}

/** More connections keep state than the primary's own pool has. */
async function expectConnectionState(pool, dialect) {
  const isMysql = dialect === 'mysql'
  if (isMysql) {
    await expect(pool.query('SET @id = LAST_INSERT_ID()')).rejects.toThrow('in a transaction')
    await pool.query('CREATE PROCEDURE echo(a int, OUT b int) SET b = a')
  }
  const clients = []
  for (let at = 0; at < 11; at++) {
    clients.push(await (pool.connect?.() ?? pool.getConnection()))
    await clients[at].query(isMysql ? `CALL echo(${at}, @b)` : `PREPARE b AS SELECT ${at}`)
  }
  for (const [at, client] of clients.entries()) {
    expect(await firstRow(client, isMysql ? 'SELECT @b' : 'EXECUTE b')).toEqual([String(at)])
    client.release()
  }
  await pool.end()
}

/** What one caller leaves in a real connection must not reach the next. */
async function expectNoLeaks(pool, dialect) {
  const client = await (pool.connect?.() ?? pool.getConnection())
  if (dialect === 'mysql') {
    const insert = 'INSERT INTO notes VALUES (20);'
    for (const [at, body] of [insert, insert + insert].entries()) {
      await pool.query(`CREATE PROCEDURE opens_${at}() BEGIN START TRANSACTION; ${body} END`)
      await client.query(`CALL opens_${at}()`).catch(() => {})
      await pool.query('INSERT INTO notes VALUES (21)')
      await client.query('ROLLBACK')
      const [{ affectedRows }] = await pool.query('DELETE FROM notes WHERE id >= 20')
      expect(affectedRows).toBe(1)
    }
  } else {
    for (const text of ['SELECT 1 INTO TEMP own', 'CREATE TABLE pg_temp.own ()']) {
      const other = await pool.connect()
      await other.query(text)
      await expect(client.query('DROP TABLE own')).rejects.toThrow('does not exist')
      other.release(true)
    }
  }
  client.release()
}

export async function expectPoolSplitting(pair) {
  const { sql, ports, split, look } = setUp(pair)
  const [onPrimary, onReplica] = ports
  const [own, other] = [split('own'), split('other')]
  const [pool, stale, otherPool] = [own.pool(), own.pool({ readYourWrites: false }), other.pool()]
  await pool.query('CREATE TABLE notes (id int PRIMARY KEY)')
  await pool.query(`CREATE FUNCTION add_note() RETURNS int ${sql.writer}`)
  for (const one of [pool, otherPool]) await eventually(() => look(one)).toEqual([onReplica, '0'])

  await pair.replay(false)
  await pool.query('SELECT add_note()')
  expect(await look(pool)).toEqual([onPrimary, '1'])
  for (const one of [stale, otherPool]) await eventually(() => look(one)).toEqual([onReplica, '0'])
  other.advanceTo(await own.position())
  expect(await look(otherPool)).toEqual([onPrimary, '1'])
  await pair.replay(true)
  other.advanceTo('v1.forged-99')
  await eventually(() => look(otherPool)).toEqual([onReplica, '1'])

  await expectNoLeaks(pool, pair.primary.dialect)
  const client = await (pool.connect?.() ?? pool.getConnection())
  for (const [enter, leave] of [['BEGIN', 'COMMIT'], sql.lock]) {
    await client.query(enter)
    expect(await look(client)).toEqual([onPrimary, '1'])
    await client.query(leave)
    await eventually(() => look(client)).toEqual([onReplica, '1'])
  }
  expect(await firstRow(client, `SELECT ${sql.port} FROM notes FOR UPDATE`)).toEqual([onPrimary])
  if (pair.primary.dialect === 'postgres') {
    // The cursor ends with its transaction, so the next reads use the replica again.
    for (const text of ['BEGIN', 'DECLARE c CURSOR FOR SELECT 1', 'FETCH c', 'CLOSE c', 'COMMIT'])
      await client.query(text)
  }
  await pool.query('CREATE VIEW added AS SELECT add_note() AS one')
  await pool.query('DELETE FROM notes')
  await eventually(() => look(pool)).toEqual([onReplica, '0'])
  await pair.replay(false)
  await pool.query('SELECT * FROM added')
  expect(await look(pool)).toEqual([onPrimary, '1'])
  await pair.replay(true)
  if (pair.primary.dialect === 'mysql') {
    await pool.query('DELETE FROM notes')
    await eventually(() => look(pool)).toEqual([onReplica, '0'])
    await pair.replay(false)
    await client.query('SET @added = add_note()')
    expect(await look(pool)).toEqual([onPrimary, '1'])
    await pair.replay(true)
  }
  const [setZone, readZone, zone] = sql.zone
  await client.query(setZone)
  await eventually(() => firstRow(client, `SELECT ${sql.port}, ${readZone}`)).toEqual([
    onReplica,
    zone,
  ])
  expect(await firstRow(pool, `SELECT ${readZone}`)).not.toEqual([zone])
  await expect(client.query(sql.lastId)).rejects.toThrow('in a transaction')
  await expect(client.query('INSERT INTO notes VALUES (9)')).rejects.toThrow(/duplicate/i)
  await client.query('CREATE TEMPORARY TABLE notes (id int PRIMARY KEY)')
  expect(await look(client)).toEqual([onPrimary, '0'])
  client.release()
  await expectConnectionState(own.pool({ max: 12 }), pair.primary.dialect)
  await Promise.all([pool, stale, otherPool].map((one) => one.end()))
  await Promise.all([own.stop(), other.stop()])
}

export async function expectShardReplicas(pair) {
  const { ports, split, look } = setUp(pair)
  const [onPrimary, onReplica] = ports
  const { node, primary, replica, replay } = pair
  const shop = shards(node, 'shop', {
    databases: { a: split('a') },
    placement: byHash({ buckets: 4 }),
    tables: { notes: 'id' },
  })
  const pool = shop.pool()
  const insert = (client, id) => client.query(`INSERT INTO notes (id) VALUES (${id})`)
  const writes = [
    (id) => insert(pool, id),
    (id) => shop.shard(id).transaction((tx) => insert(tx, id)),
    (id) => shop.each((tx) => insert(tx, id)),
  ]
  for (const [id, write] of writes.entries()) {
    await eventually(() => look(pool, `notes WHERE id = ${id}`)).toEqual([onReplica, '0'])
    await replay(false)
    await write(id)
    expect(await look(pool, `notes WHERE id = ${id}`)).toEqual([onPrimary, '1'])
    await replay(true)
  }

  // Another process moves a bucket, which raises the version.
  const read = () => look(pool, 'notes WHERE id = 0')
  await eventually(read).toEqual([onReplica, '1'])
  await replay(false)
  await primary.transaction((tx) => tx.query('UPDATE holdfast_shard SET version = version + 1'))
  await eventually(read).toEqual([onPrimary, '1'])
  expect(await read()).toEqual([onPrimary, '1'])
  await replay(true)
  await eventually(read).toEqual([onReplica, '1'])

  const upsideDown = { primary: shop.shard(1), replicas: [replica] }
  expect(() => readWriteSplit(node, 'upside down', upsideDown)).toThrow('list a readWriteSplit')
}
