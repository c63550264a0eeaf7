/** A statement outside a transaction waits for a schema change that rebuilds its table, as it does on one database. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { setTimeout } from 'node:timers/promises'
import { expect, it, onTestFinished, vi } from 'vitest'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { readLeaseMs } from '../../../../src/features/sharding/database/ownership.ts'
import { createShard } from '../../../../src/features/sharding/database/shard.ts'
import { type PoolFixture, rowsOf } from './fixture.ts'

const onPostgres = {
  lock: 'BEGIN; LOCK TABLE orders_1',
  waiting:
    "SELECT 1 FROM pg_stat_activity WHERE wait_event = 'relation' AND datname = current_database()",
  rebuild: 'ALTER TABLE orders_1 ALTER cents TYPE int USING cents + 0',
  unlock: 'COMMIT',
}
const onMysql = {
  lock: 'LOCK TABLES orders_1 WRITE',
  waiting:
    "SELECT 1 FROM information_schema.processlist WHERE state LIKE '%metadata lock' AND db = database()",
  rebuild: 'ALTER TABLE orders_1 FORCE, ALGORITHM = COPY',
  unlock: 'UNLOCK TABLES',
}
/** On MySQL, WITH gives each table shard its own statement, and they share a snapshot. */
const allIds = 'WITH w AS (SELECT id FROM orders) SELECT id FROM w ORDER BY id'

export function rebuildCases(fixture: PoolFixture): void {
  const { lock, waiting, rebuild, unlock } = fixture.engine === 'postgres' ? onPostgres : onMysql
  const untilBlocked = (pool) => vi.waitUntil(async () => (await rowsOf(pool, waiting))[0], 30_000)
  const duringRebuild = (work) =>
    fixture.withConnection(fixture.real.a, async (operator) => {
      await operator.query(lock)
      const result = work()
      result.catch(() => {})
      await untilBlocked(fixture.real.a)
      await operator.query(rebuild)
      await operator.query(unlock)
      return result
    })

  it.each([
    allIds,
    'SELECT id FROM orders ORDER BY id',
    'SELECT id FROM orders WHERE user_id = USER ORDER BY id',
    'UPDATE orders SET cents = cents + 1 WHERE user_id = USER',
    'UPDATE orders SET cents = cents + 1 WHERE user_id = USER AND id = USER1',
    'UPDATE orders SET cents = cents + 1 WHERE cents > 0',
    'UPDATE orders SET cents = cents + 1 WHERE user_id = USER AND id IN (SELECT order_id FROM order_items WHERE user_id = USER)',
    'INSERT INTO orders (id, user_id) VALUES (USER8, USER), (USER9, USER)',
    'DELETE FROM orders WHERE user_id = USER AND id > USER7',
  ])('%s', (text) =>
    duringRebuild(() =>
      fixture.same(text.replaceAll('USER', fixture.usersIn.a[0]), [], fixture.atomic),
    ),
  )

  it.each([
    ['the pool', () => rowsOf(fixture.pool, 'SELECT id FROM orders ORDER BY id')],
    ['query()', () => fixture.shop.query((t) => t.selectFrom('orders').select('id').orderBy('id'))],
  ])('a read of %s that is repeated after a move sees all rows', (_, read) =>
    fixture.withConnection(fixture.real.b, async (blocker) => {
      await blocker.query(lock)
      const rows = read()
      await untilBlocked(fixture.real.b)
      await fixture.real.b.query(
        'UPDATE holdfast_shard SET version = version + 1 WHERE scope IN (SELECT scope FROM holdfast_shard_bucket)',
      )
      await setTimeout(readLeaseMs + 50)
      expect(await duringRebuild(() => blocker.query(unlock).then(() => rows))).toEqual(
        await rowsOf(fixture.twin, allIds),
      )
    }),
  )

  it('the snapshot of a copy fails if its own table is rebuilt, but not if another is', async () => {
    const database = (fixture.engine === 'postgres' ? postgres : mysql)(fixture.real.a)
    const shard = createShard({ name: 'a', database }, fixture.node.runtime.timers, 60_000)
    function* copy() {
      yield shard.sql('SELECT id FROM users')
      return (yield shard.sql('SELECT id FROM orders_1')).rows
    }
    await expect(duringRebuild(() => shard.read(copy()))).rejects.toMatchObject({
      outcome: 'not-applied',
    })

    const besideRebuild = await fixture.withConnection(fixture.real.a, async (blocker) => {
      await blocker.query(lock)
      const rows = shard.read(copy())
      await untilBlocked(fixture.real.a)
      await fixture.real.a.query('TRUNCATE TABLE notes')
      await blocker.query(unlock)
      return rows
    })
    expect(besideRebuild).toEqual(await rowsOf(fixture.real.a, 'SELECT id FROM orders_1'))
  })

  it.each([
    ['nothing', 'SELECT 1'],
    [
      'an advisory lock',
      fixture.engine === 'postgres' ? 'SELECT pg_advisory_lock(1)' : "SELECT GET_LOCK('a', 1)",
    ],
  ])('a connection that holds %s sees all rows, and reports a repeated read', (_, first) =>
    fixture.withConnection(fixture.pool, async (connection) => {
      const reported = vi.fn()
      subscribe('holdfast:shardReadRepeated', reported)
      onTestFinished(() => void unsubscribe('holdfast:shardReadRepeated', reported))
      await connection.query(first)
      await duringRebuild(() => fixture.same(allIds, [], connection))
      // On Postgres this read is one statement for each database, which waits and needs no snapshot.
      expect(reported).toHaveBeenCalledTimes(fixture.engine === 'postgres' ? 0 : 1)
    }),
  )
}
