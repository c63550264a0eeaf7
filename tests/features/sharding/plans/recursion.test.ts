/** A recursive query has one shard key only if each step provably stays under it. */
import { describe, expect, it } from 'vitest'
import { createPlanner } from './planner.ts'

const tree = (first: string, step: string, rest = 'SELECT * FROM t') =>
  `WITH RECURSIVE t AS (SELECT ${first} UNION ALL SELECT ${step}) ${rest}`
const root = 'id FROM pages WHERE user_id = 7 AND id = 1'
const children = 'p.id FROM pages p JOIN t ON p.parent_id = t.id'

const ofOneKey = {
  down: tree(root, children),
  up: tree(
    'id, parent_id FROM pages WHERE user_id = 7',
    'p.id, p.parent_id FROM pages p, t WHERE p.id = t.parent_id',
  ),
  'up, by the parent alone': tree(root, 'p.parent_id FROM pages p JOIN t ON p.id = t.id'),
  'with stars and a depth': tree(
    'pages.*, 0 AS depth FROM pages WHERE user_id = 7',
    'p.*, depth + 1 FROM t JOIN pages p ON p.parent_id = t.id',
  ),
  'by the key': tree(
    'user_id, link_id FROM pages WHERE user_id = 7',
    'p.user_id, p.link_id FROM pages p JOIN t ON p.user_id = t.user_id AND p.id = t.link_id',
  ),
  'joined afterwards': tree(root, children, 'SELECT * FROM t JOIN pages USING (id)'),
  'with a column that is passed on': tree(
    'id, id AS top FROM pages WHERE user_id = 7',
    'p.id, t.top FROM pages p JOIN t ON p.parent_id = t.id',
    'SELECT p.id FROM t JOIN pages p ON p.id = t.top',
  ),
  'with a list of columns': `WITH RECURSIVE t (n) AS (SELECT ${root} UNION SELECT p.id FROM pages p JOIN t ON p.parent_id = n) SELECT * FROM t`,
  'in a DELETE': `DELETE FROM pages WHERE id IN (${tree(root, children, 'SELECT id FROM t')})`,
}

const everyRoot = 'id FROM pages WHERE parent_id IS NULL'
const countsAll = 'SELECT id FROM t WHERE (SELECT count(*) FROM t) > 5'

const ofAnyKey = {
  'a key that only one use has': `SELECT * FROM pages WHERE user_id = 7 AND id IN (${tree(everyRoot, children, countsAll)})`,
  'no foreign key': tree(root, 'p.id FROM pages p JOIN t ON p.link_id = t.id'),
  'a step that gives another column': tree(
    root,
    'p.link_id FROM pages p JOIN t ON p.parent_id = t.id',
  ),
  'a computed step': tree(root, 'p.id + 1 FROM pages p JOIN t ON p.parent_id = t.id'),
  'a computed start': tree('id + 1 AS id FROM pages WHERE user_id = 7', children),
  'a start without a key': tree('id FROM pages WHERE id = 1', children),
  'a start with two keys': tree('id FROM pages WHERE user_id IN (7, 8)', children),
  'a second start': tree(root, `2 UNION ALL SELECT ${children}`),
  'an outer join': tree(root, 'p.id FROM pages p LEFT JOIN t ON p.parent_id = t.id'),
  'an alternative': tree(root, `${children} OR p.link_id = t.id`),
  'swapped columns': tree(
    'id, link_id FROM pages WHERE user_id = 7',
    't.link_id, p.id FROM pages p JOIN t ON p.parent_id = t.id',
  ),
  'a claim that rests on a broken one': tree(
    'id, id AS other FROM pages WHERE user_id = 7',
    't.other, p.link_id FROM pages p JOIN t ON p.parent_id = t.id',
  ),
  'the id of another table': tree('id FROM orders WHERE user_id = 7', children),
  'a later join by a broken column': tree(
    root,
    'id + 1 FROM t WHERE id < 9',
    'SELECT * FROM t JOIN pages USING (id)',
  ),
}

describe.each(['postgres', 'mysql'] as const)('recursive queries on %s', async (dialect) => {
  const explain = await createPlanner(dialect)

  it.each(Object.entries(ofOneKey))('finds the key: %s', (_, sql) => {
    expect(explain(sql)).toMatchObject({ keys: ['7'], databases: ['b'] })
  })

  it.each(Object.entries(ofAnyKey))('refuses %s', (_, sql) => {
    expect(() => explain(sql)).toThrow(/WITH RECURSIVE over a sharded table/)
  })

  it('does not confine the steps to the physical table of the first row', async () => {
    const pages = {
      columns: 'id int, user_id int, parent_id int null',
      key: 'user_id',
      tableShards: { count: 2, key: 'id' },
    }
    const split = await createPlanner(dialect, { tables: { pages } })
    const sql = tree(
      'id, user_id FROM pages WHERE user_id = 7 AND id = 1',
      'p.id, p.user_id FROM pages p JOIN t ON p.user_id = t.user_id AND p.parent_id = t.id',
    )
    const [{ statements }] = split(sql).steps
    expect(statements[0].sql.match(/pages_\d/g)).toEqual(['pages_1', 'pages_0', 'pages_1'])
  })
})
