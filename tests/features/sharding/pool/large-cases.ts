/** Long statements give what one database gives. `large-statements.ts` measures their memory. */
import { expect, it } from 'vitest'
import { type PoolFixture, range, rowsOf } from './fixture.ts'

export function largeCases(fixture: PoolFixture): void {
  const isPostgres = fixture.engine === 'postgres'
  const ids = range(2_500, 1_000)
  const into = 'INSERT INTO orders (id, user_id, status, cents) VALUES'
  const statusOf = (id: number) => ["'it''s),('", "lower('PAID')", 'DEFAULT', "'new'"][id % 4]
  const rows = ids.map((id) => `(${id}, ${1 + (id % 8)},  ${statusOf(id)},  -${id})`)
  const clear = () => fixture.same('DELETE FROM orders WHERE id >= 1000', [], fixture.atomic)

  it('places each row of a long INSERT, and of an upsert of the same rows', async () => {
    await fixture.same(`${into} ${rows} ${isPostgres ? 'RETURNING id' : ''}`, [], fixture.atomic)
    const upsert = isPostgres ? 'ON CONFLICT (id) DO UPDATE SET' : 'ON DUPLICATE KEY UPDATE'
    await fixture.same(`${into} ${rows} ${upsert} cents = 1`, [], fixture.atomic)
    await clear()
  })

  it('gives each row of a long INSERT its own parameters', async () => {
    const values = range(5_000, 1_000).map((id) => [id, 1 + (id % 8), id % 9 ? 'new' : "'?\\", id])
    await fixture.same(
      `${into} ${values.map(() => '(?, ?, ?, ?) ')}`,
      values.flat(),
      fixture.atomic,
    )
    await clear()
    if (isPostgres) return
    await fixture.same(`${into} ?`, [values], fixture.atomic)
    await clear()
  })

  it('refuses one row of another key, or with the id of another key, far inside a long INSERT', async () => {
    const own = ids.map((id) => `(${id}, 1, 'a long text', 100000)`)
    await fixture.refused(`${into} ${own.with(1_700, "(2700, 2, 'new', 1)")}`, /shard key/)
    const upsert = isPostgres ? 'ON CONFLICT (id) DO NOTHING' : 'ON DUPLICATE KEY UPDATE cents = 1'
    const withRow = (row: string) => `${into} ${own.with(2_400, row)} ${upsert}`
    await fixture.refused(withRow("(21, 1, 'new', 1)"), /another shard key/, [], fixture.atomic)
    await fixture.refused(withRow("(1001, 2, 'new', 1)"), /different keys/, [], fixture.atomic)
  })

  it.runIf(isPostgres)('gives all rows of a long split INSERT one time', async () => {
    const times = ids.map((id) => `(${id}, ${1 + (id % 8)}, date_trunc('microseconds', now()))`)
    const text = `INSERT INTO orders (id, user_id, created_at) VALUES ${times} RETURNING created_at::text`
    const { atomic } = await fixture.open({
      tableShards: 0,
      schema: ['ALTER TABLE orders ALTER created_at TYPE timestamp, ALTER created_at DROP DEFAULT'],
    })
    expect(new Set((await rowsOf(atomic, text)).map((row) => row.created_at)).size).toBe(1)
  })

  it.each(['UNION ALL', 'UNION'])('answers 510 branches of %s', async (operator) => {
    const branches = (userOf: (at: number) => number) =>
      range(510).map((at) => `SELECT id + ${at % 7} AS n FROM users WHERE id = ${userOf(at)}`)
    await fixture.same(`${branches(() => 2).join(` ${operator} `)} ORDER BY n`)
    await fixture.same(`${branches((at) => 1 + (at % 8)).join(` ${operator} `)} ORDER BY n`)
  })

  it('answers long chains of operators and of CASE arms', async () => {
    const chain = (make: (at: number) => string, separator: string) =>
      range(1_000).map(make).join(separator)
    for (const user of ['user_id = 2', 'user_id > 2']) {
      const select = (output: string, where = 'true') =>
        fixture.same(`SELECT ${output} AS n FROM orders WHERE ${user} AND (${where}) ORDER BY id`)
      await select(
        'id',
        chain((at) => `id = ${2 * at}`, ' OR '),
      )
      await select(
        'id',
        chain((at) => `id <> ${2 * at}`, ' AND '),
      )
      await select(range(450).join(' + '))
      await select(`CASE ${chain((at) => `WHEN id = ${at} THEN ${-at}`, ' ')} END`)
    }
  })
}
