/** The routes of statements, without a server. */
import { describe, expect, it } from 'vitest'
import { expectedPlans } from './expected-plans.ts'
import { createPlanner, outline } from './planner.ts'

describe.each(['postgres', 'mysql'] as const)('plans on %s', async (dialect) => {
  const explain = await createPlanner(dialect)

  it.each(expectedPlans)('$sql', ({ sql, values, ...outlines }) => {
    const expected = outlines[dialect] ?? outlines.plan
    const actual = () => outline(explain(sql, values, { acrossShards: 'atomic' }))
    if (typeof expected === 'string') expect(actual).toThrow(expected)
    else expect(actual()).toEqual(expected)
  })

  it('gives each statement the values that remain in it', () => {
    const sql = 'INSERT INTO orders (id, user_id) VALUES (?, ?), (?, ?)'
    const [{ statements }] = explain(sql, [1, 7, 2, 8], { acrossShards: 'atomic' }).steps
    expect(statements.map(({ database, values }) => [database, values])).toEqual([
      ['b', [1, 7]],
      ['a', [2, 8]],
    ])
  })

  it('says which table lacks a condition on its key', () => {
    const { reason } = explain('SELECT id FROM users WHERE id = 7 UNION SELECT id FROM orders')
    expect(reason).toBe('No condition gives the values of orders.user_id.')
  })

  it('hides the rows of moving buckets only in a database that has some', async () => {
    const moving = await createPlanner(dialect, { moving: ['b'] })
    const [{ statements }] = moving('SELECT count(*) FROM orders').steps
    expect(statements.map(({ sql }) => sql.includes('holdfast_shard_copied'))).toEqual([
      false,
      true,
    ])
  })

  it.each([
    ['DELETE FROM orders WHERE user_id IN (7, 9)', /both the shard key 7 and the shard key 9/],
    ['UPDATE orders SET user_id = 8 WHERE user_id = 7', /may change the shard key/],
    ['INSERT INTO orders VALUES (1)', /no value for orders.user_id/],
    [
      'SELECT 1 FROM orders a JOIN orders b ON a.cents = b.cents',
      /needs rows of orders from other/,
    ],
    ['SELECT rank() OVER (ORDER BY cents) FROM orders', /window or DISTINCT ON that spans shards/],
    [
      'SELECT 1 FROM orders, notes WHERE user_id = 7',
      /combines the sharded table orders with notes/,
    ],
  ])('refuses %s', (sql, reason) => {
    expect(() => explain(sql)).toThrow(reason)
  })
})
