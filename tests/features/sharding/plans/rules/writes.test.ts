/** Which keys a write or locking read fences, and which statements it becomes. */
import { keysOf, planTable, type Row, sqlOf, statementsOf, tables } from './table.ts'

const stray = /is not confined to their shard key/
const changesKey = /may change the shard key orders.user_id/
const random = /each compute other random values/
const notFixed = /does not fix one shard key and table key/

/** The keys, and the steps before the last. */
const routeOf = (plan): string =>
  [keysOf(plan), ...plan.steps.slice(0, -1).map(({ kind }) => kind)].join(', ')
const withoutChecks = (plan): string => routeOf(plan).replaceAll(', check-unique', '')

planTable('keys of an INSERT', withoutChecks, [
  ['INSERT INTO orders (user_id, id) VALUES (7, 8)', '7'],
  ['INSERT INTO orders (id, USER_ID) VALUES (?, ?), (?, ?)', '7 8', [1, '7', 2, 8n]],
  ["INSERT INTO orders VALUES (8, 7, 'x', 1)", '7'],
  ['INSERT INTO orders SET id = 8, user_id = 7', { mysql: '7' }],
  ['INSERT INTO orders (id, user_id) VALUES (1, 7), (2, 7.5)', 'unknown, compute-keys'],
  ['INSERT INTO events (id, user_id) VALUES (abs(1), 7)', 'unknown, compute-keys'],
  [
    'INSERT INTO orders (id, user_id) VALUES (1, 99999999999)',
    { mysql: /would not store 99999999999/ },
  ],
  ['INSERT INTO orders (id, user_id) SELECT id, 7 FROM products', '7'],
  ['INSERT INTO orders (id, user_id) SELECT id, user_id FROM items WHERE user_id = 7', '7'],
  [
    'INSERT INTO orders (id, user_id) SELECT i.id, o.user_id FROM items i JOIN orders o ON o.id = i.order_id WHERE i.user_id = 7',
    '7',
  ],
  ...[
    'orders (id, user_id) SELECT user_id, id FROM items WHERE user_id = 7',
    'orders (id, user_id) SELECT id, user_id FROM items WHERE user_id IN (7, 8)',
    'orders (id, user_id) SELECT id, user_id + 1 FROM items WHERE user_id = 7',
    'orders (id, user_id) SELECT 1, 7 UNION SELECT 2, 8',
    'events (id, user_id) SELECT id, user_id FROM items WHERE user_id = 7',
  ].map(
    (sql): Row => [`INSERT INTO ${sql}`, { postgres: 'unknown, select-rows', mysql: notFixed }],
  ),
  [
    'INSERT INTO orders (id, user_id) SELECT id, 7 FROM items WHERE user_id = 8',
    { postgres: 'unknown, select-rows', mysql: stray },
  ],
  ['INSERT INTO orders (id, user_id) SELECT id, user_id FROM items FOR UPDATE', notFixed],
  [
    'INSERT INTO orders (id, user_id) VALUES ((SELECT max(id) FROM items WHERE user_id = 7), 7)',
    '7',
  ],
  [
    'INSERT INTO orders (id, user_id) VALUES ((SELECT max(id) FROM items WHERE user_id = 8), 7)',
    stray,
  ],
  ['INSERT INTO orders (id, user_id) VALUES ((SELECT max(id) FROM items), 7)', stray],
  [
    'INSERT INTO events VALUES (1, 7, (SELECT max(kind) FROM events WHERE user_id = 7)), (2, 7, 1)',
    /reads events, and its rows go to several shards/,
  ],
  [
    'WITH r AS (SELECT random() AS n) INSERT INTO orders VALUES ((SELECT n FROM r), 7), ((SELECT n FROM r), 8)',
    { postgres: random },
  ],
  ['INSERT INTO orders VALUES ((SELECT random()), 7), (random(), 8)', { postgres: '7 8' }],
  [
    "INSERT INTO orders (id, user_id) VALUES (1, nextval('s'))",
    { postgres: 'unknown, compute-keys' },
  ],
  [
    "INSERT INTO orders (id, user_id, cents) VALUES (1, 7, nextval('s'))",
    { postgres: /count separately/ },
  ],
  [
    'INSERT INTO orders (id, user_id) VALUES (1, 7) RETURNING (SELECT name FROM users WHERE id = user_id)',
    { postgres: '7' },
  ],
])

const upsert = (assignment: string) => ({
  postgres: `INSERT INTO orders (id, user_id) VALUES (1, 7) ON CONFLICT (id) DO UPDATE SET ${assignment}`,
  mysql: `INSERT INTO orders (id, user_id) VALUES (1, 7) AS excluded ON DUPLICATE KEY UPDATE ${assignment}`,
})

planTable('assignments to a key', withoutChecks, [
  ['UPDATE orders SET user_id = 7 WHERE user_id = 7', '7'],
  ['UPDATE orders SET cents = 1, user_id = ? WHERE user_id = ?', '7', ['7', 7]],
  ['UPDATE orders SET user_id = user_id WHERE user_id IN (7, 8)', '7 8'],
  ['UPDATE orders SET user_id = 8 WHERE user_id = NULL', ''],
  ['UPDATE orders SET (cents, user_id) = (8, 7) WHERE user_id = 7', { postgres: '7' }],
  ['UPDATE orders SET (cents, user_id) = (7, 8) WHERE user_id = 7', { postgres: changesKey }],
  [
    'UPDATE orders SET (cents, user_id) = (SELECT 7, 7) WHERE user_id = 7',
    { postgres: changesKey },
  ],
  ['UPDATE orders o SET o.USER_ID = 8 WHERE user_id = 7', { mysql: changesKey }],
  [
    'UPDATE orders SET cents = 8, user_id = cents WHERE user_id = 7 AND cents = user_id',
    { mysql: changesKey },
  ],
  ...['9', 'NULL', 'DEFAULT', 'cents', 'user_id + 0'].map(
    (value): Row => [
      `UPDATE orders SET cents = 1, user_id = ${value} WHERE user_id = 7`,
      changesKey,
    ],
  ),
  ['UPDATE orders SET user_id = 7 WHERE user_id IN (7, 8)', changesKey],
  ['UPDATE events SET id = 3 WHERE user_id = 7 AND id = 3', '7'],
  ['UPDATE events SET id = 5 WHERE user_id = 7 AND id = 3', /may change the table key events.id/],
  ['UPDATE events SET id = 3 WHERE user_id = 7', /may change the table key events.id/],
  ...Object.entries({
    'user_id = excluded.user_id': '7',
    'user_id = 7': '7',
    'cents = excluded.id': '7',
    'user_id = 8': changesKey,
    'user_id = excluded.id': changesKey,
  }).flatMap(([assignment, expected]) =>
    Object.entries(upsert(assignment)).map(([dialect, sql]): Row => [sql, { [dialect]: expected }]),
  ),
  [upsert('user_id = VALUES(user_id)').mysql, { mysql: '7' }],
  [upsert('user_id = VALUES(id)').mysql, { mysql: changesKey }],
  [upsert('user_id = abs(user_id)').mysql, { mysql: changesKey }],
])

planTable('keys of UPDATE and DELETE', withoutChecks, [
  ['DELETE FROM orders', 'unknown, find-keys'],
  ['DELETE FROM orders WHERE user_id = 7 OR cents = 1', 'unknown, find-keys'],
  ['DELETE FROM orders WHERE user_id = ?', 'unknown, find-keys', ['7x']],
  ['DELETE FROM items WHERE order_id IN (SELECT id FROM orders WHERE user_id = 7)', '7'],
  [
    'DELETE FROM items WHERE order_id IN (SELECT id FROM orders WHERE cents = 7)',
    'unknown, find-keys',
  ],
  ['DELETE FROM items WHERE product_id IN (SELECT id FROM products) AND user_id = 7', '7'],
  ['DELETE FROM items WHERE user_id = 7 AND id IN (SELECT cents FROM orders)', stray],
  [
    'DELETE FROM items WHERE user_id = 7 AND id IN (SELECT id FROM orders WHERE user_id = 8)',
    stray,
  ],
  [
    'UPDATE users SET name = (SELECT max(status) FROM orders WHERE user_id = users.id) WHERE id IN (7, 8)',
    '7 8',
  ],
  ['UPDATE users SET name = (SELECT max(status) FROM orders) WHERE id = 7', stray],
  [
    'UPDATE items SET id = 1 FROM orders o WHERE o.id = order_id AND o.user_id = 7',
    { postgres: '7' },
  ],
  ['DELETE FROM items USING orders o WHERE o.user_id = 7', { postgres: stray }],
  [
    'UPDATE orders o JOIN items i ON o.id = order_id SET product_id = 1 WHERE o.user_id = 7',
    { mysql: '7' },
  ],
  [
    'UPDATE orders o JOIN items i ON o.id = order_id SET i.id = 1, o.id = 1 WHERE o.user_id = 7',
    { mysql: /exactly one table/ },
  ],
  [
    'UPDATE items i JOIN products p ON p.id = product_id SET name = 1 WHERE user_id = 7',
    { mysql: /write to the broadcast table products/ },
  ],
  [
    'UPDATE items SET order_id = 1 WHERE user_id = 7 RETURNING (SELECT 1 FROM pages WHERE user_id = order_id)',
    { postgres: stray },
  ],
  ['DELETE FROM orders WHERE user_id = 7 LIMIT 1', { mysql: '7' }],
  [
    'DELETE FROM orders WHERE user_id IN (7, 9) LIMIT 1',
    { mysql: /LIMIT cannot choose among rows of several shard keys/ },
  ],
  [
    'DELETE FROM orders WHERE user_id IN (7, 9) ORDER BY id RETURNING id',
    { mysql: /RETURNING cannot follow ORDER BY/ },
  ],
  ['DELETE FROM orders WHERE rand() < random()', random],
  ['DELETE FROM orders WHERE user_id IN (7, 8) AND rand() < random()', '7 8'],
  ['UPDATE orders SET cents = (SELECT random()) WHERE user_id IN (7, 8)', { postgres: random }],
  ['UPDATE events SET kind = (SELECT random()) WHERE user_id = 7', { postgres: random }],
  ['UPDATE orders SET cents = (SELECT random()) WHERE user_id = 7', { postgres: '7' }],
  // The statement for one physical table would see what that for another has done.
  ['DELETE FROM events WHERE user_id = 7 ORDER BY id LIMIT 1', { mysql: '7, select-rows' }],
  [
    'DELETE FROM events WHERE user_id = 7 AND id < (SELECT max(id) FROM events WHERE user_id = 7)',
    '7, select-rows',
  ],
  ['DELETE FROM events e WHERE user_id = 7 AND EXISTS (SELECT 1 FROM events WHERE id = e.id)', '7'],
  [
    'DELETE FROM events WHERE user_id = 7 AND id < (SELECT max(id) FROM logs WHERE user_id = 7)',
    '7',
  ],
  [
    'UPDATE events SET kind = (SELECT max(kind) FROM events WHERE user_id = 7) WHERE user_id = 7',
    /reads events outside of WHERE/,
  ],
  [
    'DELETE FROM events USING events o WHERE events.user_id = 7 AND o.user_id = 7',
    { postgres: /reads events outside of WHERE/ },
  ],
])

planTable(
  'cascades between physical tables',
  withoutChecks,
  [
    [
      'DELETE FROM events WHERE user_id = 7 AND id < (SELECT max(id) FROM remarks WHERE user_id = 7)',
      '7, select-rows',
    ],
    [
      "UPDATE events SET kind = '' WHERE user_id = 7 AND id < (SELECT max(id) FROM remarks WHERE user_id = 7)",
      '7',
    ],
    [
      'DELETE FROM prices WHERE user_id = 7 AND n < (SELECT max(n) FROM prices WHERE user_id = 7)',
      /needs a primary key of integers/,
    ],
  ],
  {
    tables: {
      ...tables,
      remarks: { ...tables.tags, references: { event_id: 'events.id' } },
      prices: {
        columns: 'id float, user_id int, n int',
        key: 'user_id',
        tableShards: { count: 2, key: 'n' },
      },
    },
  },
)

const sorts = /cannot sort, limit or group rows of several shard keys/
const orderOf = (plan): string =>
  statementsOf(plan)
    .map((line) => line[0] + (/ IN \(\((.*?)\)\)/.exec(line)?.[1] ?? ''))
    .join(' ')

planTable(
  'locking reads',
  orderOf,
  Object.entries({
    'id FROM orders WHERE user_id = 7 ORDER BY cents LIMIT 1': 'b',
    'id FROM orders WHERE user_id IN (7, 8)': 'a8 b7',
    'id FROM orders WHERE user_id IN (10, 9, 8) ORDER BY user_id, cents DESC': 'a8 b9 a10',
    'user_id AS u FROM orders WHERE user_id IN (9, 10, 8) ORDER BY u desc': 'a10 b9 a8',
    '1 FROM users u JOIN orders o ON o.user_id = u.id WHERE u.id IN (8, 7) ORDER BY o.user_id':
      'b7 a8',
    '1 FROM orders o RIGHT JOIN users u ON o.user_id = u.id WHERE u.id IN (7, 8)': 'a8 b7',
    'id FROM orders WHERE user_id IN (7, 8) ORDER BY cents': sorts,
    'id FROM orders WHERE user_id IN (7, 8) LIMIT 1': sorts,
    'count(*) FROM orders WHERE user_id IN (7, 8)': sorts,
    'DISTINCT cents FROM orders WHERE user_id IN (7, 8)': sorts,
    '1 FROM users u, orders o WHERE u.id = 7 AND o.user_id = 8': stray,
    '1 FROM products p LEFT JOIN items i ON i.product_id = p.id': stray,
  }).map(([query, expected]): Row => [`SELECT ${query} FOR UPDATE`, expected]),
)

planTable(
  'locking reads of text keys',
  orderOf,
  [["SELECT 1 FROM posts WHERE owner IN ('a', 'B') ORDER BY owner FOR UPDATE", sorts]],
  { tables: { posts: { columns: 'id int, owner text', key: 'owner' } }, kinds: ['text'] },
)

const unnamed = /has a write in WITH, and does not name one shard key/
const removal = 'WITH gone AS (DELETE FROM items WHERE user_id = 7 RETURNING id)'

planTable(
  'writes in WITH',
  withoutChecks,
  Object.entries({
    [`${removal} SELECT * FROM gone`]: '7',
    [`${removal} UPDATE orders SET cents = 1 WHERE user_id = 7`]: '7',
    [`${removal} INSERT INTO events VALUES (1, 7), (3, 7)`]: '7',
    [`${removal} SELECT 1 FROM orders WHERE user_id = 7`]: '7',
    [`${removal} SELECT 1 FROM orders WHERE user_id = 8`]: stray,
    [`${removal} SELECT 1 FROM orders`]: stray,
    [`${removal} UPDATE orders SET user_id = 8 WHERE user_id = 7`]: changesKey,
    [`${removal} UPDATE orders SET cents = 1 WHERE user_id = 8`]: unnamed,
    [`${removal} UPDATE orders SET cents = 1`]: unnamed,
    [`${removal} DELETE FROM events WHERE user_id = 7`]: unnamed,
    [`${removal} INSERT INTO events VALUES (1, 7), (2, 7)`]: unnamed,
    [`${removal} INSERT INTO orders SELECT 1, id FROM gone`]: unnamed,
    // The outer condition does not limit the write.
    'WITH gone AS (DELETE FROM items RETURNING *) SELECT 1 FROM gone WHERE user_id = 7': unnamed,
  }).map(([sql, postgres]): Row => [sql, { postgres }]),
)

planTable('checks of primary keys', routeOf, [
  ['DELETE FROM orders WHERE id IN (1, 2) AND user_id IN (7, 8)', '7 8, check-unique'],
  ['DELETE FROM tags WHERE id = 1 AND user_id = 7', '7, check-unique'],
  ['SELECT 1 FROM orders WHERE id = 1 AND user_id IN (7, 8) FOR UPDATE', '7 8, check-unique'],
  ['DELETE FROM orders WHERE id = 1 AND user_id = 7', '7'],
  ['DELETE FROM orders WHERE id > 1 AND user_id IN (7, 8)', '7 8'],
  ['DELETE FROM users WHERE id IN (7, 8)', '7 8'],
  ['DELETE FROM events WHERE id IN (1, 2) AND user_id = 7', '7'],
])

planTable('statements of a write', statementsOf, [
  [
    'DELETE FROM orders WHERE user_id = 7 OR user_id = 8 OR user_id = 9',
    [
      'a: DELETE FROM orders WHERE (user_id = 7 OR user_id = 8 OR user_id = 9) AND (orders.user_id) IN ((8))',
      'b: DELETE FROM orders WHERE (user_id = 7 OR user_id = 8 OR user_id = 9) AND (orders.user_id) IN ((7),(9))',
    ],
  ],
  [
    'DELETE FROM orders WHERE user_id = NULL',
    ['a: DELETE FROM orders WHERE (user_id = NULL) AND 1 = 0'],
  ],
  [
    'UPDATE items SET id = 1 WHERE order_id IN (SELECT id FROM orders WHERE user_id = 7)',
    [
      'b: UPDATE items SET id = 1 WHERE (order_id IN (SELECT id FROM orders WHERE user_id = 7)) AND (items.user_id) IN ((7))',
    ],
  ],
  [
    'UPDATE orders o JOIN users u ON u.id = o.user_id AND u.id = 7 SET cents = 1',
    {
      mysql: [
        'b: UPDATE orders o JOIN users u ON u.id = o.user_id AND u.id = 7 SET cents = 1 WHERE (o.user_id) IN ((7))',
      ],
    },
  ],
  [
    'DELETE FROM logs l WHERE user_id = 7 AND id IN (3, 5) AND EXISTS (SELECT 1 FROM logs m WHERE m.id = l.id)',
    [0, 2].map(
      (at) =>
        `b: DELETE FROM logs_${at} l WHERE (user_id = 7 AND id IN (3, 5) AND EXISTS (SELECT 1 FROM logs_${at} m WHERE m.id = l.id)) AND (l.user_id) IN ((7))`,
    ),
  ],
  [
    'INSERT INTO visits (id, user_id) VALUES (1, 7), (2, 8), (3, 9), (4, 13) RETURNING id',
    {
      postgres: [
        'b: INSERT INTO visits_1 AS visits (id, user_id) VALUES (1, 7), (4, 13) RETURNING id',
        'a: INSERT INTO visits_2 AS visits (id, user_id) VALUES (2, 8) RETURNING id',
        'b: INSERT INTO visits_0 AS visits (id, user_id) VALUES (3, 9) RETURNING id',
      ],
    },
  ],
  // Only its order tells which rows an upsert has returned.
  [
    'INSERT INTO users VALUES (7), (9), (8), (11) ON CONFLICT (id) DO NOTHING RETURNING id',
    {
      postgres: ['b: (7), (9)', 'a: (8)', 'b: (11)'].map((line) =>
        line.replace(
          /\(.*/,
          'INSERT INTO users VALUES $& ON CONFLICT (id) DO NOTHING RETURNING id',
        ),
      ),
    },
  ],
])

planTable(
  'the query for the keys of a write',
  (plan) =>
    sqlOf(plan)
      .replace(/.*AS holdfast_key /, '')
      .replace(/\) AS found.*/, ''),
  [
    [
      'UPDATE orders o SET cents = ? WHERE status = ?',
      'FROM orders o WHERE status = ? LIMIT 3',
      [1, 'x'],
    ],
    ['DELETE FROM orders', 'FROM orders LIMIT 3'],
    [
      'DELETE FROM items USING orders o WHERE o.id = order_id',
      { postgres: 'FROM items, orders o WHERE o.id = order_id LIMIT 3' },
    ],
    [
      'DELETE i FROM items i JOIN orders o ON o.id = order_id',
      { mysql: 'FROM items i JOIN orders o ON o.id = order_id LIMIT 3' },
    ],
    [
      'SELECT id FROM orders WHERE cents = 1 ORDER BY id LIMIT 1 FOR UPDATE',
      'FROM orders WHERE cents = 1 LIMIT 3',
    ],
    ['DELETE FROM events WHERE id = 3', 'FROM events_1 AS events WHERE id = 3 LIMIT 3'],
  ],
  {},
  {},
)

planTable(
  'a pool that refuses several keys',
  keysOf,
  [
    ['DELETE FROM orders WHERE user_id IN (7, 7)', '7'],
    ['SELECT 1 FROM orders WHERE user_id IN (7, 8)', '7 8'],
    ...[
      'INSERT INTO orders VALUES (1, 7), (2, 9)',
      'DELETE FROM orders WHERE user_id IN (7, 9)',
      'SELECT 1 FROM orders WHERE user_id IN (7, 9) FOR SHARE',
    ].map((sql): Row => [sql, /both the shard key 7 and the shard key 9/]),
  ],
  {},
  {},
)

const typed = (type: string, kind: string) => ({
  tables: { posts: { columns: `id int, owner ${type}`, key: 'owner' } },
  kinds: [kind],
})

for (const [type, kind, fitting, others] of [
  ['tinyint', 'integer', ['127', '-128'], ['128', '-129']],
  ['smallint', 'integer', ['32767'], ['32768']],
  ['mediumint', 'integer', ['8388607'], ['8388608']],
  ['bigint', 'integer', ['9223372036854775807'], []],
  ['varchar(2)', 'text', ['上海', '😀😀'], ['abc']],
  ['date', 'date', ['2024-02-29'], ['2023-02-29']],
] as const) {
  const row = (value: string, mysql): Row => [
    `INSERT IGNORE INTO posts VALUES (1, '${value}')`,
    { mysql },
  ]
  planTable(
    `keys that a ${type} would cut`,
    keysOf,
    [
      ...fitting.map((value) => row(value, value)),
      ...others.map((value) => row(value, /key column posts.owner would not store/)),
    ],
    typed(type, kind),
  )
}

planTable(
  'keys that no database can compute beforehand',
  withoutChecks,
  [
    ['INSERT INTO orders DEFAULT VALUES', { postgres: /no value for orders.user_id/ }],
    [
      'INSERT INTO orders (id) VALUES (1)',
      { postgres: 'unknown, compute-keys', mysql: /no value for orders.user_id/ },
    ],
    ['INSERT INTO orders VALUES (1, DEFAULT)', /no value for orders.user_id/],
    [
      'INSERT INTO orders VALUES (7, id)',
      { mysql: /takes the key orders.user_id from another column/ },
    ],
    [
      'INSERT INTO orders VALUES (1, (SELECT 7 FROM products))',
      { postgres: 'unknown, compute-keys', mysql: /from another column/ },
    ],
    [
      'INSERT INTO orders VALUES (1, abs(unnest(ARRAY[7, 8])))',
      { postgres: /function that returns a set/ },
    ],
    ['INSERT INTO orders VALUES (1, 7), (2, 8) LIMIT 1', { postgres: 'unknown, select-rows' }],
    [
      `${removal} INSERT INTO orders VALUES (1, 3 + 4)`,
      { postgres: /no value for orders.user_id/ },
    ],
    [
      'WITH o AS (INSERT INTO orders VALUES (1, 3 + 4)) SELECT 1',
      { postgres: /no value for orders.user_id/ },
    ],
    [
      `${removal} INSERT INTO orders VALUES (1, 7) RETURNING (SELECT name FROM users WHERE id = user_id)`,
      { postgres: '7' },
    ],
  ],
  { facts: [['set', 'unnest']] },
)

planTable('the reason of a plan', ({ reason }) => reason, [
  [
    'SELECT 1 FROM users u JOIN orders o ON o.user_id = u.id WHERE u.id = 7',
    'It confines users, orders to one shard key.',
  ],
  ['DELETE FROM orders WHERE user_id IN (7, 8)', 'It confines orders to 2 shard keys.'],
  [
    'SELECT 1 FROM orders WHERE user_id = NULL',
    'No shard key can meet its conditions, so any database can answer.',
  ],
  ['DELETE FROM orders', 'No condition gives the values of orders.user_id.'],
  ['SELECT 1 FROM products', 'It reads only broadcast tables, so any database can answer.'],
  ['DELETE FROM products', 'Every database has a copy of a broadcast table.'],
  ['SELECT 1 FROM notes', 'notes is not sharded, so it is in the default database.'],
  ['SELECT 1', 'It uses no table of yours, so any database can answer.'],
  ["SELECT nextval('s')", { postgres: 'Sequences are in the default database.' }],
  ['INSERT INTO orders VALUES (1, 3 + 4)', 'A key of a new row is not a plain value.'],
  [
    'INSERT INTO orders SELECT id, id FROM products',
    { postgres: 'The query does not fix the keys of the new rows.' },
  ],
])
