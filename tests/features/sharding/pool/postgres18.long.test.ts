/** The syntax that Postgres 18 has added. */
import { describe, expect, it, onTestFinished } from 'vitest'
import { shards } from '../../../../src/api/data.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { engineSuiteWith, postgresProfile } from '../../../../src/api/testing/engines.ts'
import { holdfast } from '../../../../src/index.ts'
import { openShop, rowsOf } from './shop.ts'

engineSuiteWith(describe, { controlled: true })('postgres18', 'shards on Postgres 18', () => {
  it('checks a primary key WITHOUT OVERLAPS, and runs RETURNING WITH', async () => {
    const server = await postgresProfile('newest')
    onTestFinished(() => server.stop())
    const { shop, usersIn, close, definition, folder, node } = await openShop(
      'postgres',
      server.url,
      {
        schema: [
          'CREATE TABLE stays (user_id int NOT NULL, room int4range, nights int4range, PRIMARY KEY (room, nights WITHOUT OVERLAPS))',
        ],
        shards: { tables: { stays: 'user_id' } },
      },
    )
    onTestFinished(close)
    const pool = shop.pool()
    const stay = ([user], nights) =>
      pool.query(`INSERT INTO stays VALUES (${user}, '[1,1]', '${nights}')`)
    await stay(usersIn.a, '[1,5)')
    await expect(stay(usersIn.b, '[4,6)')).rejects.toMatchObject({ code: '23P01' })
    await stay(usersIn.b, '[5,6)')
    await expect(
      pool.query('ALTER TABLE stays ADD UNIQUE (nights, room WITHOUT OVERLAPS)'),
    ).rejects.toThrow('would miss conflicts')

    const update = `UPDATE orders SET cents = cents + 1 WHERE user_id = 2
      RETURNING WITH (OLD AS earlier, NEW AS later) later.cents - earlier.cents AS added`
    expect(await rowsOf(pool, update)).toEqual(Array(3).fill({ added: 1 }))

    const problems: string[] = []
    const event = (name, { problem }) =>
      void (name === 'shardUniquenessLimited' && problems.push(problem))
    const otherwise = sqlite(`${folder}/node.db`)
    await using next = holdfast({ namespace: node.namespace, otherwise, observe: [{ event }] })
    shards(next, 'shop', definition)
    await next.start()
    expect(problems).toEqual([])
  })
})
