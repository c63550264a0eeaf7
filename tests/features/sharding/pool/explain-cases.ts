/** `explain()`, and EXPLAIN through the pool. */
import { expect, it } from 'vitest'
import { type PoolFixture, rowsOf } from './fixture.ts'

export function explainMethodCases(shop: PoolFixture): void {
  const mark = shop.engine === 'postgres' ? '$1' : '?'

  it('explains a statement as plain data, and runs none of it', async () => {
    const [user] = shop.usersIn.b
    const plan = await shop.shop.explain(`DELETE FROM orders WHERE user_id = ${mark}`, [user])
    expect(plan).toMatchObject({ kind: 'write', keys: [String(user)], databases: ['b'] })
    expect(JSON.parse(JSON.stringify(plan))).toEqual(plan)
    const [{ sql, values }] = plan.steps.at(-1).statements
    expect([sql, values]).toEqual([expect.stringMatching(/orders_0/), [user]])
    await shop.expectSameTables()
  })

  it('reads a list of values as the pool does', async () => {
    const keys = [shop.usersIn.a[0], shop.usersIn.b[0]]
    const condition = shop.engine === 'postgres' ? '= ANY($1)' : 'IN (?)'
    const plan = await shop.shop.explain(`SELECT count(*) FROM users WHERE id ${condition}`, [keys])
    expect(plan).toMatchObject({ kind: 'merge', keys: keys.map(String), databases: ['a', 'b'] })
  })

  it.each([
    'DELETE FROM users WHERE id IN (7, 8)',
    'UPDATE orders SET user_id = 2 WHERE user_id = 1',
    'SELECT 1 FROM orders a JOIN orders b ON a.cents = b.cents',
    'SELECT 1 FROM orders JOIN notes USING (id)',
    'SELECT 1 FROM orders JOIN misspelled USING (id)',
    `SELECT 1 FROM orders WHERE user_id = ${mark}`,
  ])('throws the refusal of %s', async (sql) => {
    const { message, code } = await shop.pool.query(sql).catch((error) => error)
    expect(code).toBeDefined()
    await expect(shop.shop.explain(sql)).rejects.toMatchObject({ message, code })
  })

  it('checks its arguments', async () => {
    const { explain } = shop.shop
    const several = 'DELETE FROM users WHERE id IN (7, 8)'
    expect((await explain(several, [], { acrossShards: 'atomic' })).keys).toEqual(['7', '8'])
    await expect(explain(several, [], { acrossShards: 'yes' })).rejects.toThrow(/acrossShards/)
    await expect(explain('DROP TABLE notes')).rejects.toThrow(/Only one query or write/)
    await expect(explain('SELECT 1', 7)).rejects.toThrow(/expected an array/)
    await expect(explain('SELECT 1', [], { signal: AbortSignal.abort() })).rejects.toMatchObject({
      outcome: 'not-applied',
    })
  })
}

export function explainStatementCases(shop: PoolFixture): void {
  const isPostgres = shop.engine === 'postgres'
  const asJson = isPostgres ? 'EXPLAIN (FORMAT JSON)' : 'EXPLAIN FORMAT=JSON'
  const analyze = shop.engine === 'mariadb' ? 'ANALYZE' : 'EXPLAIN ANALYZE'
  const cells = async (text: string) => (await rowsOf(shop.pool, text)).flatMap(Object.values)

  it.each(
    isPostgres
      ? ['EXPLAIN', 'EXPLAIN (COSTS off, FORMAT YAML)', asJson]
      : ['EXPLAIN', 'DESCRIBE', asJson],
  )('answers %s of one key with the plan of its database', async (explain) => {
    const [user] = shop.usersIn.b
    for (const sql of ['SELECT name FROM users WHERE id = ?', 'DELETE FROM users WHERE id = ?']) {
      const expected = await shop.run(shop.real.b, `${explain} ${sql}`, [user])
      expect(await shop.run(shop.pool, `${explain} ${sql}`, [user])).toEqual(expected)
    }
    await shop.expectSameTables()
  })

  it('answers for several keys with its own steps and the plans of the databases', async () => {
    const sql = 'SELECT name, count(*) FROM users GROUP BY name'
    const text = (await cells(`EXPLAIN ${sql}`)).join('\n')
    expect(text).toMatch(/^Holdfast merge in a, b: No condition gives the values of users.id/)
    expect(text).toMatch(/ {3}a: select.*\n {6}.*users.* {3}b: select.*\n {6}.*users.*2\. merge/s)
    const [json] = await cells(`${asJson} ${sql}`)
    const { steps } = (isPostgres ? json[0] : JSON.parse(json)).Holdfast
    const own = isPostgres ? [{ Plan: expect.anything() }] : { query_block: expect.anything() }
    expect(steps[0].statements).toMatchObject([
      { database: 'a', plan: own },
      { database: 'b', plan: own },
    ])
    const staged = 'SELECT id FROM orders WHERE cents > (SELECT avg(cents) FROM orders)'
    expect((await cells(`${analyze} ${staged}`)).join('\n')).toMatch(/subquery.*(actual|r_rows)/s)
  })

  it('explains statements on other tables', async () => {
    for (const sql of [
      'SELECT 1',
      'DELETE FROM notes',
      'SELECT * FROM products',
      'DELETE FROM products',
    ])
      expect(await cells(`EXPLAIN ${sql}`)).not.toEqual([])
    if (!isPostgres) expect(await cells('EXPLAIN users')).toEqual(await cells('DESCRIBE users'))
    await shop.expectSameTables()
  })

  it('refuses to analyze a write that it cannot fence as one statement', async () => {
    const reason = /EXPLAIN ANALYZE executes/
    await shop.refused(`${analyze} DELETE FROM order_items`, reason, [], shop.atomic)
    await shop.refused(`${analyze} UPDATE products SET price = 1`, reason)
    await shop.refused(
      `${analyze} UPDATE users SET id = 99 WHERE id = 8`,
      /may change the shard key/,
    )
  })

  it.runIf(shop.engine !== 'mysql')('fences an analyzed write', async () => {
    const rename = (user: number) => `UPDATE users SET name = 'analyzed' WHERE id = ${user}`
    await shop.withConnection(shop.pool, async (connection) => {
      await connection.query('BEGIN')
      await connection.query(`${analyze} ${rename(1)}`)
      await expect(connection.query(`${analyze} ${rename(2)}`)).rejects.toThrow(
        /both the shard key/,
      )
      await connection.query('ROLLBACK')
    })
    await shop.expectSameTables()
    await shop.twin.query(rename(1))
    await shop.pool.query(`${analyze} ${rename(1)}`)
    await shop.expectSameTables()
  })
}
