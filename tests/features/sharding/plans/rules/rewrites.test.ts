/** Shorthands, aggregates and special types, which change the text of a query before it is merged. */
import { keysOf, methodOf, planTable, type Row, tables } from './table.ts'

const onPostgres = (rows: Record<string, string | RegExp>) =>
  Object.entries(rows).map(([sql, postgres]): Row => [sql, { postgres }])
const onMysql = (rows: Record<string, string | RegExp>) =>
  Object.entries(rows).map(([sql, mysql]): Row => [sql, { mysql }])

const twins = 'SELECT o.id, u.id, cents FROM orders o JOIN users u ON u.id = o.user_id'
const spanning = /window or DISTINCT ON that spans shards/

planTable('shorthands', methodOf, [
  ['SELECT rank() OVER w, id FROM orders WINDOW w AS (PARTITION BY user_id)', 'concatenate'],
  [
    'SELECT rank() OVER (v ORDER BY id) AS r, count(*) FROM orders GROUP BY id WINDOW w AS (PARTITION BY user_id), v AS (w) ORDER BY rank() OVER w',
    'gather, sort',
  ],
  ['SELECT rank() OVER missing FROM orders WINDOW w AS (PARTITION BY user_id)', /cannot have/],
  ['SELECT rank() OVER w FROM orders WINDOW w AS (v), v AS (w)', /cannot have/],
  ['SELECT rank() OVER w FROM orders WINDOW w AS (ORDER BY id)', spanning],
  ...onPostgres({
    'SELECT j.cents FROM (orders o JOIN products p ON p.id = o.cents) AS j ORDER BY 1':
      'gather, sort',
    [`SELECT * FROM (${twins}) x ORDER BY cents`]: 'gather, sort',
    [`SELECT x.*, p.* FROM (${twins}) x, products p ORDER BY cents`]: 'gather, sort',
    [`SELECT *, 1 AS n FROM products p, (${twins}) x (id) ORDER BY cents`]: 'gather, sort',
    [`WITH x AS (${twins}) SELECT * FROM x ORDER BY cents`]: 'gather, sort',
    [`SELECT *, to_json(x) FROM (${twins}) x`]: 'concatenate',
    [`SELECT * FROM (${twins}) x WHERE x.id = 1`]: 'concatenate',
  }),
])

planTable('aggregates and expressions', methodOf, [
  ['SELECT avg(cents), sum(DISTINCT cents), max(cents) - min(id) FROM orders', 'gather, regroup'],
  [
    'SELECT abs(cents + 1), count(*) FROM orders GROUP BY cents + 1 ORDER BY 2',
    { postgres: 'gather, regroup, sort' },
  ],
  ['SELECT cents + 1 AS c FROM orders ORDER BY c + ?, id DESC', 'gather, sort', [1]],
  [
    'SELECT user_id, count(*) FROM orders JOIN items USING (user_id) GROUP BY user_id, status ORDER BY 2',
    'gather, regroup, sort',
  ],
  ['SELECT (SELECT max(id) FROM products) AS m, count(*) FROM orders', 'gather, regroup'],
  [
    'SELECT (SELECT name FROM products WHERE id = cents) AS m FROM orders ORDER BY 1',
    'gather, sort',
  ],
  ['SELECT id AS x, id AS x FROM orders ORDER BY x', 'gather, sort'],
  ['SELECT id FROM orders ORDER BY 1.5, -id', 'gather, sort'],
  ...onMysql({
    'SELECT status, sum(cents) AS s FROM orders GROUP BY status HAVING s > 1':
      'gather, regroup, sort',
    'SELECT max(id) AS cents FROM orders GROUP BY cents, status HAVING cents > 1':
      'gather, regroup, sort',
    'SELECT max(id) AS cents FROM orders GROUP BY status HAVING cents > 1': 'gather, regroup, sort',
    'SELECT @@time_zone AS z, count(*) FROM orders': 'gather, regroup',
    'SELECT DISTINCT status FROM orders GROUP BY status, cents': 'gather, regroup, distinct',
    'SELECT id FROM tasks t JOIN logs USING (user_id, id) ORDER BY t.state': 'gather, sort',
  }),
  ...onPostgres({
    'SELECT json_agg(o ORDER BY id) FROM orders o': 'gather, regroup',
    'SELECT json_agg(o.*) FILTER (WHERE cents > 1) FROM orders o': 'gather, regroup',
    'SELECT array_agg((SELECT name FROM products WHERE id = cents)) FROM orders': 'gather, regroup',
    'SELECT array_agg((SELECT max(id) FROM products) + cents) FROM orders': 'gather, regroup',
    'SELECT array_agg(DISTINCT o) FROM orders o': 'gather, regroup',
    'SELECT jsonb_object_agg(o::text, o) FROM orders o': 'gather, regroup',
    'SELECT count(o.*), pg_catalog.max(id) FROM orders o': 'gather, regroup',
    'SELECT DISTINCT ON (user_id, 2) id, cents FROM orders ORDER BY user_id, 2':
      'gather, distinct, sort',
  }),
])

const nested = /nested WITH/
const most = 'cents > (SELECT max(cents) FROM t)'

planTable('common tables of a merged subquery', methodOf, [
  [
    `WITH t AS (SELECT cents FROM orders), s AS (SELECT id FROM orders WHERE ${most}) SELECT id FROM s`,
    'rows, concatenate',
  ],
  [
    'SELECT id FROM orders WHERE cents > (WITH t AS (SELECT cents FROM orders) SELECT max(cents) FROM t)',
    'rows, concatenate',
  ],
  [
    'WITH t AS (SELECT cents FROM orders) SELECT 1 WHERE 1 > (WITH s AS (SELECT 1) SELECT max(cents) FROM t)',
    nested,
  ],
  [
    `WITH s AS (SELECT 1) SELECT (WITH t AS (SELECT cents FROM orders) SELECT 1 WHERE 1 < (SELECT max(cents) FROM t))`,
    nested,
  ],
  [
    `WITH s AS (SELECT 1) SELECT (WITH t AS (SELECT cents FROM orders) SELECT 1 WHERE 1 < (SELECT max(cents) FROM t, s))`,
    nested,
  ],
])

planTable('names that the database chooses', keysOf, [
  // The inner table may have a column of that name.
  ['SELECT 1 FROM orders WHERE EXISTS (SELECT 1 FROM (SELECT 1 + 1) t WHERE user_id = 7)', 'all'],
  [
    'SELECT 1 FROM orders WHERE EXISTS (SELECT 1 FROM (SELECT 1 AS n, 2 + 2) t WHERE user_id = 7)',
    'all',
  ],
  [
    'SELECT 1 FROM orders WHERE EXISTS (SELECT 1 FROM (SELECT 1 + 1 AS n) t WHERE user_id = 7)',
    '7',
  ],
  [
    'SELECT 1 FROM orders WHERE EXISTS (SELECT 1 FROM products a JOIN products b USING (id) WHERE user_id = 7)',
    'all',
  ],
  [
    'SELECT 1 FROM orders WHERE EXISTS (SELECT 1 AS user_id FROM products GROUP BY user_id) AND user_id = 7',
    '7',
  ],
  [
    'SELECT 1 FROM orders o WHERE EXISTS (SELECT 1 FROM products O WHERE o.user_id = 7)',
    { mysql: 'all' },
  ],
  ['SELECT 1 FROM (SELECT user_id, user_id FROM orders) t WHERE user_id = 7', { postgres: 'all' }],
  [
    'SELECT 1 FROM (SELECT * FROM orders JOIN items USING (user_id)) t (a) WHERE a = 7',
    { postgres: 'all' },
  ],
  ['SELECT 1 FROM (orders o JOIN products p ON true) AS j (a, b) WHERE b = 7', { postgres: '7' }],
  [
    'SELECT 1 FROM (SELECT (o).*, user_id AS u FROM orders o) t (a, b) WHERE b = 7',
    { postgres: 'all' },
  ],
  ...onPostgres(
    Object.fromEntries(
      Object.entries({
        'id::text': '7',
        'abs(id)': '7',
        'trim(name)': 'all',
        'user_id(id)': 'all',
      }).map(([output, keys]) => [
        `SELECT 1 FROM orders WHERE EXISTS (SELECT 1 FROM (SELECT ${output} FROM products) t WHERE user_id = 7)`,
        keys,
      ]),
    ),
  ),
  [
    `SELECT 1 FROM orders WHERE user_id = 7 AND 1 IN (${Array(2_000).fill('(SELECT 1 FROM products)')})`,
    { mysql: /more than 2000 times/ },
  ],
])

const special = {
  columns:
    'id int, user_id int, secret int invisible, code int(4) unsigned zerofill, done tinyint(1), body longtext, bits bit(2)',
  key: 'user_id',
  tableShards: { count: 2, key: 'id' },
}
const locked = (output: string) => `SELECT ${output} FROM special WHERE user_id = 7 FOR UPDATE`
const padded = /ZEROFILL column loses its zeros/

planTable(
  'types that a union of MySQL changes',
  methodOf,
  onMysql({
    ...Object.fromEntries(
      ['code', 'done', 'body', 'bits', '*'].map((output) => [
        `SELECT ${output} FROM special WHERE user_id = 7 ORDER BY id`,
        'gather, sort',
      ]),
    ),
    'SELECT secret FROM special WHERE user_id = 7 ORDER BY id': '',
    'SELECT done, rank() OVER (ORDER BY id) FROM special WHERE user_id = 7': '',
    [locked('*')]: '',
    [locked('code + 1, code > 1, max(code), count(code)')]: '',
    [locked('concat(code)')]: padded,
    [locked("code LIKE '0%'")]: padded,
    [locked('CAST(code AS char)')]: padded,
    "SELECT CAST(state AS char), state = 'new' FROM tasks WHERE user_id = 7 FOR UPDATE": '',
    'SELECT state = true FROM tasks WHERE user_id = 7 FOR UPDATE': /ENUM or SET column loses/,
    'SELECT t.state AS s FROM tasks t WHERE user_id = 7 ORDER BY s, id FOR UPDATE': '',
    'SELECT done FROM (SELECT DISTINCT done FROM special) t': /type tinyint\(1\) in a subquery/,
    'SELECT * FROM (SELECT DISTINCT state FROM tasks) t UNION SELECT 1': 'rows, anywhere',
    'SELECT count(*) FROM (SELECT DISTINCT bits FROM special) t': /type bit\(2\) in a subquery/,
    'SELECT 1 FROM special NATURAL JOIN orders WHERE orders.user_id = 7 ORDER BY 1': '',
  }),
  { tables: { ...tables, special } },
)

const stepsOf = ({ steps }): string => steps.map(({ kind }) => kind).join(', ')

planTable('checks of unique values', stepsOf, [
  ["INSERT INTO users VALUES (7, 'ann')", 'check-unique, run'],
  ["UPDATE users SET name = 1, EMAIL = 'ann' WHERE id = 7", 'check-unique, run'],
  ['UPDATE users SET name = 1 WHERE id = 7', 'run'],
  ['DELETE FROM users WHERE id = 7', 'run'],
  [
    'INSERT INTO orders VALUES (1, 7) ON CONFLICT (id) DO NOTHING',
    { postgres: 'check-unique, run' },
  ],
  ['SELECT 1 FROM tags WHERE id = 1 AND user_id = NULL FOR UPDATE', 'run'],
])

planTable(
  'sequences',
  keysOf,
  onPostgres({
    "INSERT INTO orders VALUES (nextval('s'), 7)": '7',
    "INSERT INTO orders VALUES (nextval('s') + 1, 7)": /count separately/,
    "INSERT INTO events VALUES (abs(nextval('s')), 7)": 'unknown',
    "INSERT INTO orders SELECT nextval('s'), 7": /count separately/,
    "UPDATE orders SET id = nextval('s') WHERE user_id = 7": /count separately/,
  }),
  { facts: [['counter', 'orders', 'id', 0, '64']] },
)
