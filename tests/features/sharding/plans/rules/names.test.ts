/** How a shard key reaches other tables through joins and subqueries, and which table a name means. */
import { keysOf, otherShards, planTable, prefixed, type Row } from './table.ts'

planTable(
  'joins',
  keysOf,
  prefixed('SELECT 1 FROM', [
    ['users u JOIN orders o ON o.user_id = u.id WHERE u.id = 7', '7'],
    ['users u, orders o WHERE o.user_id = u.id AND o.user_id = 7', '7'],
    ['users u JOIN orders o ON o.user_id = u.id AND u.id = 7', '7'],
    ['users u, orders o WHERE u.id = 7 AND o.user_id = 7', '7'],
    ['orders o JOIN items i ON i.order_id = o.id WHERE o.user_id = 7', '7'],
    ['orders o JOIN items i ON i.order_id = o.id WHERE i.user_id = 7', '7'],
    ['orders a JOIN orders b ON a.id = b.id WHERE a.user_id = 7', '7'],
    ['items a JOIN items b ON a.order_id = b.order_id WHERE a.user_id = 7', '7'],
    ['pages c JOIN pages p ON c.parent_id = p.id WHERE c.user_id = 7', '7'],
    ['orders JOIN items USING (user_id) WHERE user_id = 7', '7'],
    ['orders NATURAL JOIN pages WHERE user_id = 7', '7'],
    ['orders o JOIN products p ON p.id = o.user_id WHERE p.id = 7', '7'],
    ['orders o JOIN products p ON p.id = o.cents WHERE p.id = 7', 'all'],
    ['users u, orders o WHERE u.id = 7', otherShards],
    ['users u JOIN orders o ON o.cents = u.id WHERE u.id = 7', otherShards],
    ['users u JOIN orders o ON o.user_id = u.id OR o.cents = 1 WHERE u.id = 7', otherShards],
    ['users u JOIN orders o ON o.user_id > u.id WHERE u.id = 7', otherShards],
    ['orders o JOIN items i USING (id) WHERE o.user_id = 7', otherShards],
    // These columns lead to a broadcast row, to no known row, and to another user.
    ['items a JOIN items b ON a.product_id = b.product_id WHERE a.user_id = 7', otherShards],
    ['pages c JOIN pages p ON c.link_id = p.id WHERE c.user_id = 7', otherShards],
    ['messages m JOIN users u ON u.id = m.recipient_id WHERE m.user_id = 7', otherShards],
    ['messages m JOIN users u ON u.id = m.recipient_id WHERE u.id = 7', otherShards],
    // The condition of an outer join limits only its optional side.
    ['users u LEFT JOIN orders o ON o.user_id = u.id WHERE u.id = 7', '7'],
    ['users u LEFT JOIN orders o ON o.user_id = u.id WHERE o.user_id = 7', '7'],
    ['users u LEFT JOIN orders o ON o.user_id = u.id AND u.id = 7', 'all'],
    ['users u LEFT JOIN orders o ON o.user_id = u.id AND o.user_id = 7', 'all'],
    ['users u LEFT JOIN orders o ON o.user_id = u.id WHERE o.user_id = 7 OR o.id IS NULL', 'all'],
    ['users u LEFT JOIN orders o ON o.user_id = 7 WHERE u.id = 7', '7'],
    ['orders o RIGHT JOIN users u ON o.user_id = u.id WHERE u.id = 7', '7'],
    ['orders o RIGHT JOIN users u ON o.user_id = u.id AND u.id = 7', 'all'],
    ['orders o RIGHT JOIN users u ON o.user_id = 7 WHERE u.id = 7', '7'],
    ['orders LEFT JOIN items USING (user_id) WHERE user_id = 7', '7'],
    ['orders RIGHT JOIN items USING (user_id) WHERE user_id = 7', '7'],
    ['products p LEFT JOIN items i ON i.product_id = p.id AND i.user_id = 7', '7'],
    [
      'users u LEFT JOIN (orders o JOIN items i ON i.order_id = o.id) ON o.user_id = u.id WHERE u.id = 7',
      '7',
    ],
    [
      'users u LEFT JOIN orders o ON o.user_id = u.id LEFT JOIN items i ON i.order_id = o.id WHERE u.id = 7',
      '7',
    ],
    [
      'users u FULL JOIN orders o ON o.user_id = u.id AND u.id = 7 AND o.user_id = 7',
      { postgres: otherShards },
    ],
    ['orders FULL JOIN items USING (user_id) WHERE user_id = 7', { postgres: otherShards }],
  ]),
)

planTable(
  'subqueries',
  keysOf,
  prefixed('SELECT 1 FROM', [
    ['users u WHERE id = 7 AND EXISTS (SELECT 1 FROM orders WHERE user_id = u.id)', '7'],
    ['users u WHERE id = 7 AND NOT EXISTS (SELECT 1 FROM orders WHERE user_id = u.id)', '7'],
    ['users u WHERE id = 7 ORDER BY (SELECT max(cents) FROM orders WHERE user_id = u.id)', '7'],
    ['users u WHERE EXISTS (SELECT 1 FROM orders WHERE user_id = u.id AND user_id = 7)', '7'],
    ['users u WHERE NOT EXISTS (SELECT 1 FROM orders WHERE user_id = u.id AND user_id = 7)', 'all'],
    [
      'users u WHERE EXISTS (SELECT 1 FROM orders WHERE user_id = u.id AND user_id = 7) OR id > 9',
      'all',
    ],
    // An aggregate has a row even if no order matches.
    [
      'users u WHERE EXISTS (SELECT max(id) FROM orders WHERE user_id = u.id AND user_id = 7)',
      'all',
    ],
    [
      'users u WHERE EXISTS (SELECT 1 FROM orders WHERE user_id = u.id AND user_id = 7 HAVING 1 = 1)',
      'all',
    ],
    [
      'users u WHERE EXISTS (SELECT json_arrayagg(id) FROM orders WHERE user_id = u.id AND user_id = 7)',
      { mysql: 'all' },
    ],
    ['users u WHERE id IN (SELECT user_id FROM orders WHERE user_id = 7)', '7'],
    ['users u WHERE id = ANY (SELECT user_id FROM orders) AND id = 7', '7'],
    ['users u WHERE id IN (SELECT user_id FROM orders) AND id = 7', '7'],
    ['users u WHERE (1, id) IN (SELECT cents, user_id FROM orders) AND id = 7', '7'],
    ['users u WHERE id NOT IN (SELECT user_id FROM orders) AND id = 7', '7'],
    ['users u WHERE id NOT IN (SELECT user_id FROM orders WHERE user_id = 7)', 'all'],
    ['users u WHERE id IN (SELECT cents FROM orders) AND id = 7', 'all'],
    ['users u WHERE id IN (SELECT user_id FROM orders ORDER BY cents LIMIT 3) AND id = 7', 'all'],
    ['users u WHERE id > ALL (SELECT user_id FROM orders) AND id = 7', 'all'],
    ['users u WHERE id = (SELECT max(user_id) FROM orders) AND id = 7', 'all'],
    // A null in any shard would decide these.
    ['pages WHERE id NOT IN (SELECT parent_id FROM pages) AND user_id = 7', 'all'],
    ['pages WHERE parent_id NOT IN (SELECT id FROM pages) AND user_id = 7', 'all'],
    [
      'users u WHERE u.id NOT IN (SELECT o.user_id FROM users v LEFT JOIN orders o ON o.user_id = v.id AND v.id = 7 WHERE v.id IN (7)) AND u.id = 8',
      '8 7',
    ],
    // The inner table hides the outer one's column and name.
    ['orders WHERE user_id = 7 AND EXISTS (SELECT 1 FROM items WHERE user_id = user_id)', 'all'],
    ['orders o WHERE EXISTS (SELECT 1 FROM items o WHERE o.user_id = 7)', 'all'],
    ['orders WHERE EXISTS (SELECT 1 FROM products WHERE user_id = 7)', '7'],
    ['orders WHERE EXISTS (SELECT 1 FROM (SELECT 7 AS user_id) t WHERE user_id = 7)', 'all'],
    [
      'orders WHERE EXISTS (SELECT 1 FROM unnest(ARRAY[7]) user_id WHERE user_id = 7)',
      { postgres: 'all' },
    ],
    ['users u, LATERAL (SELECT id FROM orders WHERE user_id = u.id LIMIT 1) o WHERE u.id = 7', '7'],
  ]),
)

planTable('derived tables', keysOf, [
  ...prefixed('SELECT 1 FROM', [
    ['(SELECT * FROM orders) t WHERE user_id = 7', '7'],
    ['(SELECT o.* FROM (SELECT * FROM orders) o) t WHERE t.user_id = 7', '7'],
    ['(SELECT user_id AS owner FROM orders) t WHERE owner = 7', '7'],
    ['(SELECT cents, user_id FROM orders) t (a, b) WHERE b = 7', '7'],
    ['(SELECT DISTINCT user_id, cents FROM orders) t WHERE user_id = 7', '7'],
    ['(SELECT user_id, sum(cents) AS s FROM orders GROUP BY user_id) t WHERE user_id = 7', '7'],
    ['(SELECT user_id AS u, sum(cents) AS s FROM orders GROUP BY u) t WHERE u = 7', '7'],
    ['(SELECT sum(cents) AS s, user_id FROM orders GROUP BY 2) t WHERE user_id = 7', '7'],
    ['(SELECT * FROM orders WHERE user_id = 7 LIMIT 3) t', '7'],
    ['(SELECT cents AS user_id FROM orders) t WHERE user_id = 7', 'all'],
    ['(SELECT user_id, cents FROM orders) t (cents, user_id) WHERE user_id = 7', 'all'],
    ['(SELECT user_id + 1 AS user_id FROM orders) t WHERE user_id = 7', 'all'],
    [
      '(SELECT user_id, count(*) AS n FROM orders GROUP BY cents) t WHERE user_id = 7',
      { mysql: /neither grouped/ },
    ],
    [
      '(SELECT user_id, count(*) AS n FROM orders) t WHERE user_id = 7',
      { mysql: /neither grouped/ },
    ],
    // Which rows these keep depends on the rows of other keys.
    ['(SELECT * FROM orders LIMIT 3) t WHERE user_id = 7', 'all'],
    ['(SELECT * FROM orders OFFSET 3) t WHERE user_id = 7', { postgres: 'all' }],
    [
      '(SELECT user_id, rank() OVER (ORDER BY cents) AS r FROM orders) t WHERE user_id = 7',
      /window/,
    ],
    ['(SELECT DISTINCT ON (cents) * FROM orders) t WHERE user_id = 7', { postgres: /DISTINCT ON/ }],
    ['orders t (user_id, id) WHERE user_id = 7', { postgres: 'all' }],
    ['orders t (a, b) WHERE b = 7', { postgres: '7' }],
  ]),
  ['WITH t AS (SELECT * FROM orders) SELECT 1 FROM t WHERE user_id = 7', '7'],
  [
    'WITH t (a) AS (SELECT user_id FROM orders), s AS (SELECT * FROM t) SELECT 1 FROM s WHERE a = 7',
    '7',
  ],
  [
    'WITH t AS (SELECT * FROM orders) SELECT id FROM t WHERE user_id = 7 UNION SELECT id FROM t',
    'all',
  ],
  ['WITH orders AS (SELECT 7 AS user_id FROM items) SELECT 1 FROM orders WHERE user_id = 7', 'all'],
  ['WITH orders AS (SELECT * FROM orders) SELECT 1 FROM orders WHERE user_id = 7', '7'],
  ['WITH RECURSIVE t AS (SELECT * FROM orders) SELECT 1 FROM t WHERE user_id = 7', '7'],
  [
    'WITH RECURSIVE t AS (SELECT id FROM pages WHERE user_id = 7 UNION SELECT p.id FROM pages p, t WHERE p.parent_id = t.id AND p.user_id = 7) SELECT 1 FROM t',
    '7',
  ],
  [
    'WITH RECURSIVE t AS (SELECT id FROM pages WHERE user_id = 7 UNION SELECT p.id FROM pages p, t WHERE p.link_id = t.id) SELECT 1 FROM t',
    /WITH RECURSIVE over a sharded table/,
  ],
  ['SELECT id FROM orders WHERE user_id = 7 UNION SELECT id FROM items WHERE user_id = 7', '7'],
  ['SELECT id FROM orders WHERE user_id = 7 EXCEPT SELECT id FROM items WHERE user_id = 8', '7 8'],
  ['SELECT id FROM orders WHERE user_id = 7 UNION SELECT id FROM items', 'all'],
  ['SELECT (SELECT count(*) FROM items) FROM orders WHERE user_id = 7', 'all'],
  [
    'SELECT 1 FROM orders WHERE user_id = 7 GROUP BY cents HAVING cents > (SELECT count(*) FROM items)',
    'all',
  ],
  ['SELECT 1 FROM orders WHERE user_id = 7 ORDER BY (SELECT count(*) FROM items)', 'all'],
  ['SELECT cents AS user_id FROM orders GROUP BY cents HAVING user_id = 7', { mysql: 'all' }],
])

planTable(
  'kinds of tables',
  ({ kind, databases }) => `${kind} in ${databases}`,
  [
    ['SELECT 1 FROM orders WHERE user_id = 7', 'read in b'],
    ['SELECT 1 FROM orders WHERE user_id = 9', 'read in a'],
    ['SELECT 1 FROM orders WHERE user_id IN (7, 8)', 'merge in b,c'],
    ['SELECT 1 FROM orders', 'merge in a,b,c'],
    ['SELECT 1 FROM public.orders WHERE user_id = 7', { postgres: 'read in b' }],
    ['SELECT 1 FROM shop.orders WHERE user_id = 7', { mysql: 'read in b' }],
    [
      'SELECT 1 FROM archive.orders WHERE user_id = 7',
      { postgres: 'unsharded in a', mysql: /not known as a shard/ },
    ],
    ['SELECT 1 FROM "Orders" WHERE user_id = 7', { postgres: 'unsharded in a' }],
    ['SELECT 1 FROM Orders WHERE user_id = 7', { postgres: 'read in b', mysql: /only in case/ }],
    ['SELECT 1 FROM Products', { mysql: /only in case/ }],
    ['WITH t AS (SELECT 1) SELECT 1 FROM T', { mysql: /only in case/ }],
    ['SELECT 1 FROM events_1', /events_1 is a physical table of events/],
    ['WITH events_1 AS (SELECT 1) SELECT 1 FROM events', /hides the physical table events_1/],
    ['WITH orders AS (SELECT 1) SELECT 1 FROM orders', 'tableless in a'],
    ['SELECT 1 FROM information_schema.tables', 'tableless in a'],
    ['SELECT 1 FROM pg_class', { postgres: 'tableless in a', mysql: 'unsharded in a' }],
    ['SELECT 1 FROM orders, information_schema.tables WHERE user_id = 7', 'read in b'],
    ['SELECT 1 FROM notes, products', 'unsharded in a'],
    [
      'SELECT 1 FROM notes WHERE id IN (SELECT id FROM orders WHERE user_id = 7)',
      /combines the sharded table orders with notes/,
    ],
    ['SELECT 1 FROM products', 'read in a'],
    ['SELECT 1 FROM products FOR UPDATE', 'broadcast in a,b,c'],
    ['DELETE FROM products', 'broadcast in a,b,c'],
    ['DELETE FROM notes WHERE id IN (SELECT id FROM products)', 'unsharded in a'],
    [
      'DELETE FROM products WHERE id IN (SELECT id FROM notes)',
      /combines the broadcast table products with notes/,
    ],
    [
      'DELETE FROM products WHERE id IN (SELECT product_id FROM items)',
      /write to the broadcast table products cannot use the sharded table items/,
    ],
    ["SELECT nextval('s')", { postgres: 'unsharded in a' }],
    [
      "SELECT nextval('s') FROM orders WHERE user_id = 7",
      { postgres: /count separately in each database of orders/ },
    ],
    [
      "SELECT query_to_xml('SELECT * FROM orders', true, true, '')",
      { postgres: /reads tables that a string names/ },
    ],
    ['SELECT ctid FROM orders WHERE user_id = 7', { postgres: 'read in b' }],
    ...['orders', 'orders WHERE user_id IN (7, 10)', 'events WHERE user_id = 7'].map(
      (from): Row => [
        `SELECT ctid FROM ${from}`,
        { postgres: /ctid identifies a row only in one physical table/ },
      ],
    ),
  ],
  { databases: ['a', 'b', 'c'] },
)
