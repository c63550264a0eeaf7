/** How the rows of several databases are combined, and what each must send for that. */
import { methodOf, otherShards, planTable, type Row, sqlOf, tables } from './table.ts'

const spanning = /window or DISTINCT ON that spans shards/

/** MariaDB sorts by GROUP BY. */
const grouped = (postgres: string, mysql: string) => ({ postgres, mysql: `${mysql}, sort` })

planTable('pages', methodOf, [
  ['SELECT id FROM orders', 'concatenate'],
  ['SELECT id FROM orders LIMIT 0', 'concatenate, keeps 0'],
  ['SELECT id FROM orders LIMIT ? OFFSET ?', 'concatenate, skips 20, keeps 5', [5, '20']],
  ['SELECT id FROM orders ORDER BY id LIMIT 20, 5', { mysql: 'gather, sort, skips 20, keeps 5' }],
  [
    'SELECT id FROM orders ORDER BY id LIMIT 18446744073709551615 OFFSET 2',
    { mysql: 'gather, sort, skips 2' },
  ],
  ['SELECT id FROM orders ORDER BY id OFFSET 2', { postgres: 'gather, sort, skips 2' }],
  [
    'SELECT id FROM orders ORDER BY id OFFSET 2 ROWS FETCH FIRST 3 ROWS ONLY',
    { postgres: 'gather, sort, skips 2, keeps 3' },
  ],
  ['SELECT id FROM orders LIMIT NULL', { postgres: 'concatenate' }],
  ['SELECT id FROM orders LIMIT ? OFFSET ?', { postgres: 'concatenate' }, [null, null]],
  ['SELECT id FROM orders LIMIT ?::text::bigint', { postgres: 'concatenate, keeps 5' }, [5n]],
  ['SELECT id FROM orders LIMIT 2 + 3', { postgres: /this LIMIT or OFFSET/ }],
  ...[-1, 1.5, '5 rows'].map(
    (value): Row => ['SELECT id FROM orders LIMIT ?', /this LIMIT or OFFSET/, [value]],
  ),
  [
    'SELECT id FROM orders ORDER BY cents FETCH FIRST 3 ROWS WITH TIES',
    { postgres: /cannot have/ },
  ],
  ['SELECT id FROM orders WHERE user_id IN (7, 9) ORDER BY id LIMIT 5 OFFSET 2', 'whole'],
  ['SELECT rank() OVER (ORDER BY id) FROM orders WHERE user_id IN (7, 9)', spanning],
])

planTable('groups, DISTINCT and windows', methodOf, [
  ['SELECT count(*) FROM orders', 'gather, regroup'],
  ['SELECT 1 FROM orders HAVING count(*) > 1', 'gather, regroup'],
  ['SELECT 1 FROM orders ORDER BY count(*)', 'gather, regroup, sort'],
  ['SELECT status FROM orders GROUP BY status', grouped('gather, regroup', 'gather, regroup')],
  ['SELECT count(*) FROM orders GROUP BY user_id', grouped('concatenate', 'gather')],
  ['SELECT count(*) FROM orders GROUP BY status, user_id', grouped('concatenate', 'gather')],
  ['SELECT count(*) FROM orders GROUP BY id', grouped('concatenate', 'gather')],
  ['SELECT count(*) FROM items GROUP BY order_id', grouped('concatenate', 'gather')],
  ['SELECT count(*) FROM items GROUP BY product_id', grouped('gather, regroup', 'gather, regroup')],
  [
    'SELECT count(*) FROM orders GROUP BY user_id % 2',
    grouped('gather, regroup', 'gather, regroup'),
  ],
  // Every shard can have a group of nulls.
  ['SELECT count(*) FROM pages GROUP BY parent_id', grouped('gather, regroup', 'gather, regroup')],
  [
    'SELECT count(*) FROM users u LEFT JOIN orders o ON o.user_id = u.id GROUP BY o.user_id',
    grouped('gather, regroup', 'gather, regroup'),
  ],
  [
    'SELECT count(*) FROM messages GROUP BY recipient_id',
    grouped('gather, regroup', 'gather, regroup'),
  ],
  [
    'SELECT user_id FROM orders GROUP BY user_id ORDER BY sum(cents) LIMIT 3',
    'gather, sort, keeps 3',
  ],
  ['SELECT DISTINCT user_id, status FROM orders', 'concatenate'],
  ['SELECT DISTINCT status FROM orders', 'gather, distinct'],
  ['SELECT DISTINCT parent_id FROM pages', 'gather, distinct'],
  ['SELECT DISTINCT count(*) FROM orders GROUP BY user_id', 'gather, distinct'],
  ['SELECT DISTINCT ON (user_id) cents FROM orders', { postgres: 'concatenate' }],
  ['SELECT DISTINCT ON (user_id) user_id FROM orders', { postgres: 'concatenate' }],
  ['SELECT DISTINCT ON (status) user_id FROM orders', { postgres: spanning }],
  ['SELECT DISTINCT ON (user_id) cents AS user_id FROM orders', { postgres: spanning }],
  ['SELECT rank() OVER (PARTITION BY status, user_id ORDER BY id) FROM orders', 'concatenate'],
  ['SELECT rank() OVER (PARTITION BY order_id) FROM items ORDER BY 1', 'gather, sort'],
  ['SELECT rank() OVER (PARTITION BY status ORDER BY user_id) FROM orders', spanning],
  ['SELECT rank() OVER (PARTITION BY parent_id) FROM pages', spanning],
  ['SELECT rank() OVER (PARTITION BY user_id), sum(cents) OVER () FROM orders', spanning],
  ['SELECT id FROM orders ORDER BY rank() OVER (ORDER BY cents)', spanning],
  ['SELECT id, count(*) OVER () FROM orders', 'rows, concatenate'],
  ['SELECT id, COUNT( 1 ) OVER ( ) + 1 AS n FROM orders LIMIT 3', 'rows, concatenate, keeps 3'],
  ['SELECT id, count(cents) OVER () FROM orders', spanning],
  ['SELECT status, count(*) OVER () FROM orders GROUP BY status', spanning],
  ['SELECT count(*) OVER () FROM orders WHERE rand() < random()', spanning],
  ['SELECT count(*) OVER () FROM orders TABLESAMPLE system (5)', { postgres: spanning }],
  [
    'SELECT user_id, count(*) FROM orders GROUP BY ROLLUP (user_id)',
    { postgres: /ROLLUP|GROUPING/ },
  ],
  ['SELECT user_id, count(*) FROM orders GROUP BY user_id WITH ROLLUP', { mysql: /ROLLUP/ }],
])

planTable('joins of all keys', methodOf, [
  ...[
    'users u JOIN orders o ON o.user_id = u.id',
    'users u, orders o WHERE o.cents > 1 AND u.id = o.user_id',
    'items i, users u, orders o WHERE i.order_id = o.id AND o.user_id = u.id',
    'orders JOIN items USING (user_id)',
    'orders a LEFT JOIN items b USING (user_id) JOIN pages c USING (user_id)',
    'users u LEFT JOIN orders o ON o.user_id = u.id LEFT JOIN items i ON i.order_id = o.id',
    'orders o RIGHT JOIN users u ON o.user_id = u.id',
    'products p JOIN items i ON i.product_id = p.id',
    'items i LEFT JOIN products p ON i.product_id = p.id',
    'pages c JOIN pages p ON c.parent_id = p.id',
    'users u JOIN (SELECT user_id, count(*) AS n FROM orders GROUP BY user_id) o ON o.user_id = u.id',
    'pages p JOIN (SELECT parent_id FROM pages GROUP BY parent_id) c ON c.parent_id = p.id',
    'users u, LATERAL (SELECT id FROM orders WHERE user_id = u.id ORDER BY id LIMIT 1) o',
    'users u WHERE EXISTS (SELECT 1 FROM orders WHERE user_id = u.id)',
    'users u WHERE 1 < (SELECT count(*) FROM orders WHERE user_id = u.id)',
    'users u WHERE 1 IN (SELECT id FROM orders WHERE user_id = u.id UNION SELECT id FROM items WHERE user_id = u.id)',
    'users WHERE id IN (SELECT user_id FROM orders)',
    'users WHERE id NOT IN (SELECT user_id FROM orders)',
    'pages WHERE link_id = 1 OR parent_id IN (SELECT id FROM pages)',
    '(SELECT DISTINCT user_id FROM orders) t',
    'orders WHERE cents IN (SELECT id FROM products)',
  ].map((from): Row => [`SELECT 1 FROM ${from}`, 'concatenate']),
  ...[
    'users, orders',
    'users u JOIN orders o ON o.cents = u.id',
    'users u JOIN orders o ON o.user_id = u.id OR o.id = 1',
    'users u JOIN orders o ON o.user_id >= u.id',
    'users u JOIN orders o ON o.user_id = o.user_id',
    'users u LEFT JOIN orders o ON o.user_id = u.id JOIN items i ON i.id = o.id',
    'users u JOIN items i ON true LEFT JOIN orders o ON o.user_id = u.id AND i.user_id = u.id',
    'users u JOIN orders o ON o.user_id = u.id AND EXISTS (SELECT 1 FROM items WHERE id = o.id)',
    'users u WHERE EXISTS (SELECT 1 FROM orders WHERE cents = u.id)',
    'users u WHERE 1 IN (SELECT id FROM orders WHERE user_id = u.id UNION SELECT id FROM items WHERE id = u.id)',
    'users u, LATERAL (SELECT id FROM orders WHERE cents = u.id) o',
    'items i RIGHT JOIN products p ON i.product_id = p.id',
    'products p WHERE 1 < (SELECT count(*) FROM items WHERE product_id = p.id)',
    'products p WHERE EXISTS (SELECT 1 FROM items WHERE product_id = p.id HAVING count(*) > 1)',
    'products p, products q WHERE EXISTS (SELECT 1 FROM items WHERE product_id IN (p.id, q.id))',
  ].map((from): Row => [`SELECT 1 FROM ${from}`, otherShards]),
  [
    'SELECT p.id, i.id FROM products p LEFT JOIN items i ON i.product_id = p.id',
    'gather, unmatched',
  ],
  [
    'SELECT p.id FROM products p LEFT JOIN items i ON i.product_id = p.id LEFT JOIN orders o ON o.id = i.order_id',
    'gather, unmatched',
  ],
  [
    'SELECT p.id FROM (SELECT * FROM products) p LEFT JOIN items i ON i.product_id = p.id',
    'gather, unmatched',
  ],
  [
    'SELECT 1 FROM (SELECT name FROM products) p LEFT JOIN orders o ON o.status = p.name',
    otherShards,
  ],
])

planTable('reads by primary key', methodOf, [
  ['SELECT cents FROM orders WHERE id = 3', 'concatenate, one row'],
  [
    'SELECT cents FROM orders WHERE cents > 1 AND id IN (?) LIMIT ?',
    'concatenate, keeps 2, one row',
    [3, 1],
  ],
  ['SELECT cents FROM orders WHERE id = 3 LIMIT 5', 'concatenate, keeps 5, one row'],
  ['SELECT kind FROM events WHERE id = 3', { postgres: 'concatenate, one row' }],
  ['SELECT id FROM tags WHERE id = 3 AND user_id = 7', 'one row'],
  ['SELECT cents FROM orders WHERE id = 3 AND user_id = 7', ''],
  // InnoDB returns these in the order of the primary key.
  [
    'SELECT cents FROM orders WHERE id IN (3, 4)',
    { postgres: 'concatenate', mysql: 'gather, sort' },
  ],
  [
    'SELECT cents FROM orders WHERE id = 3 OR id = 4',
    { postgres: 'concatenate', mysql: 'gather, sort' },
  ],
  ['SELECT cents FROM orders WHERE id = 3 OR cents = 4', 'concatenate'],
  ['SELECT cents FROM orders WHERE id > 3', 'concatenate'],
  ['SELECT cents FROM orders WHERE id = cents', 'concatenate'],
  ['SELECT count(*) FROM orders WHERE id = 3', 'gather, regroup'],
  ['SELECT DISTINCT cents FROM orders WHERE id = 3', 'gather, distinct'],
  ['SELECT cents FROM orders WHERE id = 3 ORDER BY cents LIMIT 1', 'gather, sort, keeps 1'],
  ['SELECT 1 FROM orders o, products p WHERE o.id = 3', 'concatenate'],
])

/** Without the aliases of the partial columns. */
const partialOf = (plan) =>
  sqlOf(plan)
    .replaceAll(/ as holdfast_\d+/g, '')
    .replaceAll('orders.', '')

planTable('partial queries', partialOf, [
  ['SELECT id FROM orders LIMIT 5 OFFSET 10', 'SELECT id FROM orders LIMIT 15 OFFSET 0'],
  ['SELECT id FROM orders LIMIT 10, 5', { mysql: 'SELECT id FROM orders LIMIT 0, 15' }],
  ['SELECT id FROM orders OFFSET 10', { postgres: 'SELECT id FROM orders OFFSET 0' }],
  [
    'SELECT id FROM orders ORDER BY id LIMIT 5 OFFSET 10',
    'select id from orders order by 1 limit 15',
  ],
  [
    'SELECT id FROM orders WHERE cents > 1 ORDER BY 1',
    'select id from orders where cents > 1 order by 1 limit 10001',
  ],
  [
    'SELECT id FROM orders ORDER BY cents DESC NULLS LAST, id NULLS FIRST LIMIT 1',
    { postgres: 'select id,cents from orders order by 2 DESC NULLS LAST,1 NULLS FIRST limit 1' },
  ],
  // In ORDER BY an alias hides a column, and in GROUP BY a column hides an alias.
  [
    'SELECT cents AS id FROM orders ORDER BY id LIMIT 1',
    'select cents from orders order by 1 limit 1',
  ],
  [
    'SELECT cents AS id FROM orders ORDER BY orders.id LIMIT 1',
    'select cents,id from orders order by 2 limit 1',
  ],
  [
    'SELECT max(id) AS cents FROM orders GROUP BY cents',
    'select cents,max(id) from orders group by 1 limit 10001',
  ],
  ['SELECT cents AS c FROM orders GROUP BY c', 'select cents from orders group by 1 limit 10001'],
  ['SELECT id AS x, cents AS x FROM orders ORDER BY x', /the name x, which several outputs have/],
  ['SELECT id FROM orders ORDER BY 2', /this position/],
  ['SELECT id FROM orders ORDER BY ?', { mysql: /this position/ }, [1]],
  [
    'SELECT * FROM orders ORDER BY 4 LIMIT 1',
    'select id,user_id,status,cents from orders order by 4 limit 1',
  ],
  ['SELECT * FROM orders JOIN items USING (user_id) ORDER BY 1', /\* over USING/],
  ['SELECT DISTINCT status FROM orders LIMIT 2', 'select distinct status from orders limit 2'],
  // HAVING and LIMIT wait for the merge, unless each group is in one database.
  [
    'SELECT status FROM orders GROUP BY status HAVING count(*) > 1 ORDER BY min(cents) LIMIT 2',
    'select status,count(*),min(cents) from orders group by 1 limit 10001',
  ],
  [
    'SELECT user_id FROM orders GROUP BY user_id HAVING count(*) > 1 ORDER BY 1 LIMIT 2',
    'select user_id from orders group by 1 having count(*) > 1 order by 1 limit 2',
  ],
  [
    'SELECT count(DISTINCT user_id) FROM orders',
    'select count(distinct user_id) from orders limit 10001',
  ],
  ['SELECT count(DISTINCT status) FROM orders', 'select status from orders group by 1 limit 10001'],
  [
    'SELECT count(*) FILTER (WHERE cents > 1) FROM orders',
    { postgres: 'select count(*) filter (where cents > 1) from orders limit 10001' },
  ],
  [
    'SELECT array_agg(id ORDER BY cents) FROM orders',
    { postgres: 'select id,cents from orders limit 10001' },
  ],
  [
    'SELECT 1 WHERE EXISTS (SELECT id FROM orders)',
    'select id from orders limit 1; SELECT 1 WHERE EXISTS (/* the rows of step 1 */)',
  ],
  [
    'SELECT count(*) OVER () AS n FROM orders WHERE cents > 1',
    'select count(*) from orders where cents > 1 limit 10001; SELECT (/* the rows of step 1 */) AS n FROM orders WHERE cents > 1',
  ],
])

planTable('types that a merge on MySQL would change', methodOf, [
  [
    'SELECT state + count(*) FROM tasks GROUP BY state',
    { mysql: /state, of the type enum.* with an aggregate/ },
  ],
  [
    'SELECT count(*) FROM tasks GROUP BY state HAVING state = 1 OR count(*) > 1',
    { mysql: /with an aggregate/ },
  ],
  [
    "SELECT count(*) FROM tasks GROUP BY state HAVING state = 'new' OR count(*) > 1",
    { mysql: 'gather, regroup, sort' },
  ],
  [
    'SELECT count(*) FROM tasks GROUP BY state HAVING state IN (?) OR count(*) > 1',
    { mysql: 'gather, regroup, sort' },
    ['new'],
  ],
  [
    'SELECT count(*) FROM tasks GROUP BY state HAVING state IN (?) OR count(*) > 1',
    { mysql: /with an aggregate/ },
    [1],
  ],
  [
    'SELECT count(*) FROM tasks GROUP BY state HAVING state IS NULL OR count(*) > 1',
    { mysql: 'gather, regroup, sort' },
  ],
  [
    'SELECT state FROM (SELECT DISTINCT state FROM tasks) t',
    { mysql: /type enum.* in a subquery that must be merged/ },
  ],
  ['SELECT count(*) FROM (SELECT DISTINCT state FROM tasks) t', { mysql: 'rows, anywhere' }],
  [
    'SELECT count(*) FROM (SELECT DISTINCT born FROM tasks) t',
    { mysql: /type year in a subquery/ },
  ],
  ...Object.entries({
    "SELECT id FROM orders WHERE MATCH (status) AGAINST ('x') AND user_id = 7": '',
    "SELECT id FROM orders WHERE MATCH (status) AGAINST ('x') ORDER BY id": 'gather, sort',
    "SELECT id FROM orders WHERE MATCH (status) AGAINST ('x' IN BOOLEAN MODE)": 'concatenate',
    "SELECT count(*) FROM orders WHERE cents = 1 OR MATCH (status) AGAINST ('x') > 0":
      'gather, regroup',
    "SELECT 1 FROM orders, products WHERE MATCH (name) AGAINST ('x')": 'concatenate',
    "SELECT id FROM orders WHERE MATCH (status) AGAINST ('x')": /scores of MATCH/,
    "SELECT id FROM orders WHERE MATCH (status) AGAINST ('x') > 1 ORDER BY id": /scores of MATCH/,
    "SELECT MATCH (status) AGAINST ('x') FROM orders ORDER BY id": /scores of MATCH/,
    "SELECT id FROM orders WHERE MATCH (status) AGAINST ('x' WITH QUERY EXPANSION) ORDER BY id":
      /scores of MATCH/,
    "SELECT id FROM events WHERE MATCH (kind) AGAINST ('x') AND user_id = 7": /scores of MATCH/,
    "DELETE FROM orders WHERE MATCH (status) AGAINST ('x') LIMIT 1": /scores of MATCH/,
  }).map(([sql, mysql]): Row => [sql, { mysql }]),
])

planTable(
  'a foreign key to a unique column',
  methodOf,
  [
    ['SELECT 1 FROM users u JOIN aliases a ON a.email = u.email', 'concatenate'],
    ['SELECT 1 FROM users u JOIN aliases a ON a.email = u.email WHERE u.id = 7', ''],
    ['SELECT 1 FROM users u JOIN aliases a ON a.email = u.name', otherShards],
    ['SELECT DISTINCT email FROM users', 'concatenate'],
  ],
  {
    tables: {
      users: tables.users,
      aliases: {
        columns: 'id int, user_id int, email text',
        key: 'user_id',
        references: { email: 'users.email' },
      },
    },
  },
)
