/** Counts requests on the sockets of the real connections. */
import { expect, it, onTestFinished, vi } from 'vitest'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

/** Calls the work with every connection that a real pool may have. */
async function onEachConnection({ engine, real }: PoolFixture, work) {
  const take = (pool) => (engine === 'postgres' ? pool.connect() : pool.getConnection())
  const all = await Promise.all([real.a, real.b].flatMap((pool) => range(5).map(() => take(pool))))
  try {
    return await Promise.all(all.map(work))
  } finally {
    for (const connection of all) connection.release()
  }
}

/** The least of several calls, which leaves out the periodic checks of the buckets and the catalog. */
function countRoundTrips({ real }: PoolFixture) {
  const watched = new Set()
  let count = 0
  function watch(client) {
    const { stream } = client.connection ?? client
    if (watched.has(stream)) return
    watched.add(stream)
    const { write } = stream
    let askedAtBytes = -1
    const spy = vi.spyOn(stream, 'write').mockImplementation((...values) => {
      const isLeaseCheck = String(values[0]).includes('FROM holdfast_shard WHERE')
      if (askedAtBytes !== stream.bytesRead && !isLeaseCheck) count++
      askedAtBytes = stream.bytesRead
      return write.apply(stream, values)
    })
    onTestFinished(() => spy.mockRestore())
  }
  for (const pool of [real.a, real.b]) {
    pool.on('acquire', watch)
    onTestFinished(() => void pool.off('acquire', watch))
  }
  return async (call: (at: number) => Promise<unknown>) => {
    const counts: number[] = []
    for (const at of range(10)) {
      count = 0
      await call(at)
      counts.push(count)
    }
    return Math.min(...counts)
  }
}

export function roundTripCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  const insert = (id: number) =>
    fixture.run(fixture.pool, 'INSERT INTO orders (id, user_id) VALUES (?, ?)', [id, 2])

  it('reads by key and inserts a row in one round trip each', async () => {
    const { run, pool } = fixture
    const count = countRoundTrips(fixture)
    const read = 'SELECT * FROM orders WHERE id = ? AND user_id = ?'
    expect(await count(() => run(pool, read, [21, 2]))).toBe(1)
    expect(await count((at) => insert(1_000 + at))).toBe(1)
  })

  it('applies settings to a read in few round trips, and leaves none behind', async () => {
    const count = countRoundTrips(fixture)
    const [set, shown] = isPostgres
      ? ["SET TIME ZONE 'Asia/Tokyo'", "current_setting('timezone')"]
      : [
          "SET NAMES utf8mb4 COLLATE utf8mb4_bin, time_zone = '+09:00', sql_mode = '', unique_checks = 0, group_concat_max_len = 9999, @mine = 1.5",
          `CONCAT_WS(' ', @@character_set_results, @@collation_connection, @@time_zone, @@sql_mode, @@unique_checks,
            @@group_concat_max_len, @mine IS NULL)`,
        ]
    const onReal = () => onEachConnection(fixture, (one) => rowsOf(one, `SELECT ${shown} AS shown`))
    const before = await onReal()
    await fixture.withConnection(fixture.pool, async (session) => {
      await session.query(set)
      const read = () => rowsOf(session, `SELECT ${shown} AS shown FROM users WHERE id = 2`)
      expect(await count(read)).toBe(isPostgres ? 1 : 3)
      expect(String((await read())[0].shown)).toMatch(/Tokyo|\+09:00/)
      await expect(session.query('SELECT missing FROM users WHERE id = 2')).rejects.toThrow()
    })
    expect(await onReal()).toEqual(before)
  })

  it.runIf(isPostgres)('writes after the prepared fence has been discarded', async () => {
    for (const id of range(12, 2_000)) await insert(id)
    await onEachConnection(fixture, async (one) => {
      const fences = "SELECT name FROM pg_prepared_statements WHERE name LIKE 'holdfast_fence%'"
      for (const { name } of await rowsOf(one, fences)) await one.query(`DEALLOCATE ${name}`)
    })
    expect(await countRoundTrips(fixture)((at) => insert(3_000 + at))).toBe(1)
    expect(await rowsOf(fixture.pool, 'SELECT id FROM orders WHERE id > 3000')).toHaveLength(10)
  })
}
