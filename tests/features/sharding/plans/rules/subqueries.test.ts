/** Subqueries that no database can answer alone. */
import { methodOf, planTable, type Row } from './table.ts'

const impliedOrder = /an order that only a subquery states/

planTable('subqueries that are merged first', methodOf, [
  ['SELECT id FROM orders WHERE cents > (SELECT avg(cents) FROM orders)', 'rows, concatenate'],
  ['SELECT id FROM users WHERE id IN (SELECT cents FROM orders)', 'rows, concatenate'],
  ['SELECT id FROM users WHERE id IN (SELECT user_id FROM orders LIMIT 3)', 'rows, concatenate'],
  ['SELECT id FROM users WHERE id IN (SELECT max(user_id) FROM orders)', 'rows, concatenate'],
  ['SELECT id FROM pages WHERE id NOT IN (SELECT parent_id FROM pages)', 'rows, concatenate'],
  ['SELECT parent_id IN (SELECT id FROM pages) FROM pages', 'rows, concatenate'],
  ['SELECT id FROM products WHERE id IN (SELECT product_id FROM items)', 'rows, anywhere'],
  ['SELECT (SELECT count(*) FROM orders), (SELECT count(*) FROM items)', 'rows, rows, anywhere'],
  [
    'SELECT id FROM orders UNION SELECT id FROM products UNION SELECT id FROM items',
    'rows, rows, anywhere',
  ],
  ['SELECT count(*) FROM (SELECT DISTINCT status FROM orders) t', 'rows, anywhere'],
  ['SELECT count(*) FROM (SELECT parent_id FROM pages GROUP BY parent_id) t', 'rows, anywhere'],
  ['SELECT count(*) FROM (SELECT user_id FROM orders GROUP BY user_id) t', 'gather, regroup'],
  [
    'SELECT 1 FROM users u JOIN (SELECT cents FROM orders) t ON t.cents = u.id',
    'rows, concatenate',
  ],
  [
    'WITH t AS (SELECT max(cents) AS m FROM orders) SELECT id FROM orders, t WHERE cents = m',
    'rows, concatenate',
  ],
  ['WITH unused AS (SELECT max(cents) FROM orders) SELECT id FROM users', 'concatenate'],
  [
    'SELECT id FROM products p WHERE EXISTS (SELECT 1 FROM items WHERE product_id = p.id)',
    'matches, anywhere',
  ],
  [
    'SELECT id FROM products p WHERE NOT EXISTS (SELECT 1 FROM items WHERE product_id = p.id)',
    'matches, anywhere',
  ],
  [
    'SELECT i.id FROM (SELECT id FROM orders LIMIT 3) o JOIN items i ON i.order_id = o.id',
    'page, concatenate',
  ],
  [
    'SELECT i.id FROM (SELECT DISTINCT id FROM orders LIMIT 3) o JOIN items i ON i.order_id = o.id',
    'rows, concatenate',
  ],
  [
    'SELECT 1 FROM (SELECT user_id FROM orders GROUP BY user_id LIMIT 3) o JOIN users ON id = user_id',
    'rows, concatenate',
  ],
  [
    'SELECT 1 FROM (SELECT user_id FROM orders WHERE rand() < random() LIMIT 3) o JOIN users ON id = user_id',
    'rows, concatenate',
  ],
  [
    'WITH o AS (SELECT id FROM orders LIMIT 3) SELECT 1 FROM o a JOIN o b USING (id)',
    'rows, anywhere',
  ],
  // The copies of a broadcast table could choose different rows, and each database would draw its own number.
  [
    'SELECT i.id FROM items i JOIN (SELECT id FROM products LIMIT 2) p ON p.id = i.product_id',
    'page, concatenate',
  ],
  [
    'SELECT i.id FROM items i JOIN (SELECT DISTINCT name FROM products LIMIT 2) p ON true',
    'rows, concatenate',
  ],
  [
    'SELECT (SELECT name FROM products WHERE id = i.product_id LIMIT 1) FROM items i',
    'concatenate',
  ],
  ['SELECT id FROM orders WHERE cents > (SELECT random())', { postgres: 'rows, concatenate' }],
  ['SELECT id FROM orders o WHERE cents > (SELECT random() * o.id)', { postgres: 'concatenate' }],
  ['SELECT id FROM orders WHERE cents > (SELECT rand())', { mysql: 'concatenate' }],
  [
    'WITH t AS (SELECT id, random() AS r FROM orders) SELECT 1 FROM t a JOIN t b USING (id)',
    { postgres: 'rows, anywhere' },
  ],
  [
    'SELECT id FROM orders WHERE cents > (SELECT max(cents) * random() FROM orders)',
    { postgres: /random value in a subquery that aggregates/ },
  ],
  ['SELECT id FROM orders, (VALUES (random())) t', { postgres: /random value in VALUES/ }],
  [
    'SELECT id FROM orders, generate_series(1, random()) t',
    { postgres: /random value in VALUES or in a function/ },
  ],
  ['SELECT id FROM orders, generate_series(1, id * random()) t', { postgres: 'concatenate' }],
  [
    'SELECT (WITH t AS (SELECT cents FROM orders) SELECT 1 WHERE 1 < (SELECT max(cents) FROM t))',
    /nested WITH/,
  ],
  ['SELECT (SELECT max(o.cents)) FROM orders o', /aggregate of the outer query/],
  ['SELECT (SELECT max(o.cents + p.id) FROM products p) FROM orders o', 'concatenate'],
  ['SELECT o.count FROM orders o', { postgres: /o.count, which is not a column/ }],
  ['SELECT @n + id FROM orders', { mysql: /the variable @n/ }],
  ['SELECT @@time_zone FROM orders', { mysql: 'concatenate' }],
  ['SELECT id FROM orders WHERE rownum() < 3', { mysql: /rownum/ }],
])

planTable('the order of a subquery', methodOf, [
  ['SELECT id FROM (SELECT id FROM orders ORDER BY cents LIMIT 5) t', 'rows, anywhere'],
  [
    'SELECT id FROM (SELECT * FROM (SELECT id FROM orders ORDER BY cents) s) t',
    { postgres: 'rows, anywhere' },
  ],
  [
    'SELECT array_agg(id) FROM (SELECT id FROM orders ORDER BY cents) t',
    { postgres: 'rows, anywhere' },
  ],
  ['SELECT max(id) FROM (SELECT id FROM orders ORDER BY cents) t', 'gather, regroup'],
  ['SELECT id FROM (SELECT id FROM orders ORDER BY cents) t ORDER BY id', 'gather, sort'],
  ...Object.entries({
    'id, cents FROM orders ORDER BY cents DESC LIMIT 5': 'page, gather, sort',
    'id, cents AS c FROM orders ORDER BY 2 LIMIT 5': 'page, gather, sort',
    'id, cents AS c FROM orders ORDER BY orders.cents LIMIT 5': 'page, gather, sort',
    'id, cents + 1 AS c FROM orders ORDER BY cents + 1 LIMIT 5': 'page, gather, sort',
    'id FROM orders ORDER BY cents LIMIT 1': 'page, concatenate',
    'id FROM orders ORDER BY cents LIMIT 2': impliedOrder,
    'id FROM orders ORDER BY cents': { postgres: impliedOrder, mysql: 'concatenate' },
  }).map(
    ([inner, expected]): Row => [
      `SELECT i.id FROM (SELECT ${inner}) o JOIN items i ON i.order_id = o.id`,
      expected,
    ],
  ),
  [
    'SELECT array_agg(i.id) FROM (SELECT id FROM orders ORDER BY id) o JOIN items i ON i.order_id = o.id',
    { postgres: impliedOrder },
  ],
  [
    'SELECT array_agg(i.id ORDER BY o.id) FROM (SELECT id FROM orders ORDER BY id) o JOIN items i ON i.order_id = o.id',
    { postgres: 'gather, regroup' },
  ],
  [
    'SELECT i.id FROM items i LEFT JOIN (SELECT id FROM orders ORDER BY cents) o ON i.order_id = o.id',
    'concatenate',
  ],
])
