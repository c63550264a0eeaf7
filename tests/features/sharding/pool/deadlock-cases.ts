/** Waits that span several connections of one transaction. */
import { setTimeout } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { readLeaseMs } from '../../../../src/features/sharding/database/ownership.ts'
import { urgentSessions } from '../../../../src/features/sharding/database/shard.ts'
import { type PoolFixture, range, rowsOf } from './fixture.ts'
import { names, rename } from './transaction-cases.ts'

/** InnoDB refreshes this table only if it has not been read for 100 ms. */
const untilLockWait = (pool, verb: string) =>
  vi.waitUntil(async () => {
    await setTimeout(200)
    const text = `SELECT 1 FROM information_schema.innodb_trx WHERE trx_state = 'LOCK WAIT' AND trx_query LIKE '${verb}%'`
    return (await rowsOf(pool, text)).length > 0
  }, 100_000)

export function deadlockCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'

  it('fails a transaction that waits for a migration which waits for it', async () => {
    const { pool, shop, real, usersIn } = fixture
    const waiting = isPostgres
      ? "SELECT 1 FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'relation'"
      : "SELECT 1 FROM information_schema.processlist WHERE db = DATABASE() AND state LIKE '%metadata lock'"
    await fixture.withConnection(pool, async (connection) => {
      await connection.query('BEGIN')
      await connection.query(rename(usersIn.b[0], 'lost'))
      const migration = shop.migrate('ALTER TABLE users ADD extra int')
      await vi.waitUntil(async () => (await rowsOf(real.b, waiting)).length > 0, 100_000)
      await expect(
        connection.query("UPDATE users SET name = 'x' WHERE name = 'lost'"),
      ).rejects.toMatchObject({ code: isPostgres ? '40P01' : 'ER_LOCK_DEADLOCK' })
      await migration
      await connection.query('ROLLBACK')
    })
    await shop.migrate('ALTER TABLE users DROP COLUMN extra')
    await fixture.expectSameTables()
  })

  it('limits the lock waits of a session with an advisory lock in another database', async () => {
    await fixture.withConnection(fixture.pool, async (connection) => {
      await connection.query(
        `SELECT ${isPostgres ? 'pg_advisory_lock(91)' : 'GET_LOCK(MD5(RAND()), 0)'}`,
      )
      await connection.query('BEGIN')
      await connection.query(rename(fixture.usersIn.b[0], 'x'))
      const seconds = isPostgres
        ? "extract(epoch FROM current_setting('lock_timeout')::interval)"
        : '@@innodb_lock_wait_timeout'
      const [row] = await rowsOf(connection, `SELECT ${seconds} AS seconds`)
      expect([2, 3, 4]).toContain(Math.floor(row.seconds))
    })
  })

  /** Runs a write outside a transaction, which loses a deadlock after its first row. */
  async function loseDeadlock(rivalsFirst = 'SELECT 1') {
    const { pool, real, usersIn } = fixture
    const [user] = usersIn.a
    const lock = (at) =>
      `SELECT 1 FROM order_items_0 WHERE order_id = ${user}2 AND id = ${user}2${at} FOR UPDATE`
    const write = `UPDATE order_items SET quantity = quantity + 1 WHERE user_id = ${user} AND id IN (${user}21, ${user}22)`
    let written: Promise<unknown> | undefined
    await fixture.withConnection(real.a, async (rival) => {
      await rival.query('BEGIN')
      await rival.query(rivalsFirst)
      // The transaction that has written less is the victim.
      await rival.query(`INSERT INTO notes VALUES ${range(100, 1_000).map((id) => `(${id}, '')`)}`)
      await rival.query(lock(2))
      written = fixture.run(pool, write).catch((error) => error)
      await untilLockWait(real.a, 'UPDATE')
      await rival.query(lock(1))
      await rival.query('ROLLBACK')
    })
    return { write, result: await written }
  }

  it.runIf(!isPostgres)('repeats a write outside a transaction that loses a deadlock', async () => {
    const { write, result } = await loseDeadlock()
    expect(result).toEqual(await fixture.run(fixture.twin, write))
    await fixture.expectSameTables()
  })

  async function createMyisamLog() {
    const { a } = fixture.real
    await a.query('CREATE TABLE item_log (id serial PRIMARY KEY, item bigint) ENGINE = MyISAM')
    onTestFinished(() => a.query('DROP TABLE item_log'))
  }

  it.runIf(!isPostgres)('repeats no write beside a table without transactions', async () => {
    await createMyisamLog()
    expect((await loseDeadlock()).result).toMatchObject({ code: 'ER_LOCK_DEADLOCK' })
    await fixture.expectSameTables()
  })

  // MySQL refuses such a trigger's write under `enforce_gtid_consistency`.
  it.runIf(fixture.engine === 'mariadb')('repeats no write of a trigger to MyISAM', async () => {
    const { a } = fixture.real
    await createMyisamLog()
    await a.query(
      'CREATE TRIGGER log_item AFTER UPDATE ON order_items_0 FOR EACH ROW INSERT INTO item_log (item) VALUES (NEW.id)',
    )
    onTestFinished(() => a.query('DROP TRIGGER log_item'))
    // InnoDB spares a transaction that alone has written to such a table.
    await loseDeadlock('INSERT INTO item_log (item) VALUES (0)')
    expect(await rowsOf(a, 'SELECT id FROM item_log WHERE item > 0')).toHaveLength(1)
  })

  it.runIf(fixture.engine === 'mariadb')(
    'repeats a schema change that waits for a foreign key check of a transaction which waits for it',
    async () => {
      const { shop, real, usersIn } = fixture
      await fixture.withConnection(real.a, async (rival) => {
        await rival.query('BEGIN')
        await rival.query(`INSERT INTO orders_0 (id, user_id) VALUES (1000, ${usersIn.a[0]})`)
        const migration = shop.migrate('ALTER TABLE users ADD extra int')
        await untilLockWait(real.a, 'ALTER')
        await rival.query('SELECT id FROM users')
        await rival.query('ROLLBACK')
        await migration
      })
      await shop.migrate('ALTER TABLE users DROP COLUMN extra')
      await fixture.expectSameTables()
    },
  )

  if (!isPostgres) return

  it('checks its buckets without a second connection, which a pooler may not have', async () => {
    await fixture.withConnection(fixture.pool, async (connection) => {
      await connection.query('BEGIN')
      const rows = await rowsOf(connection, names)
      const spy = vi.spyOn(urgentSessions, 'get')
      spy.mockReturnValue(() => Promise.reject(new Error('the pooler is full')))
      onTestFinished(() => spy.mockRestore())
      const outlastLease = () => connection.query(`SELECT pg_sleep(${readLeaseMs / 1_000})`)
      await outlastLease()
      expect(await rowsOf(connection, names)).toEqual(rows)
      await outlastLease()
      await connection.query(rename(1, 'x'))
    })
  })
}
