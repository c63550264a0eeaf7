/** Statements on the tables of `planner.ts`, with the outline of their plans on an atomic pool. A text is a refusal. */
type Outline = readonly string[] | string

interface ExpectedPlan {
  readonly sql: string
  readonly values?: unknown[]
  /** For both dialects. */
  readonly plan?: Outline
  readonly postgres?: Outline
  readonly mysql?: Outline
}

export const expectedPlans: readonly ExpectedPlan[] = [
  {
    sql: 'SELECT * FROM orders WHERE user_id = ?',
    values: [7],
    plan: ['read [7] in b', 'run b: SELECT * FROM orders WHERE user_id = ?'],
  },
  {
    sql: 'SELECT i.id FROM orders o JOIN items i ON i.order_id = o.id WHERE o.user_id = 8',
    plan: [
      'read [8] in a',
      'run a: SELECT i.id FROM orders o JOIN items i ON i.order_id = o.id WHERE o.user_id = 8',
    ],
  },
  {
    sql: 'SELECT kind FROM events WHERE user_id = 7 AND id = 3',
    plan: [
      'read [7] in b',
      'run b: SELECT kind FROM events_1 AS events WHERE user_id = 7 AND id = 3',
    ],
  },
  {
    sql: 'SELECT kind FROM events WHERE user_id = 7',
    postgres: [
      'read [7] in b',
      'run b: SELECT kind FROM (SELECT id, user_id, kind FROM events_0 AS events UNION ALL SELECT id, user_id, kind FROM events_1 AS events) AS events WHERE user_id = 7',
    ],
    mysql: [
      'read [7] in b',
      'run b: SELECT kind FROM (SELECT id, user_id, kind FROM events_0 AS events WHERE (user_id) IN ((7)) UNION ALL SELECT id, user_id, kind FROM events_1 AS events WHERE (user_id) IN ((7))) AS events WHERE user_id = 7',
    ],
  },
  { sql: 'SELECT name FROM products', plan: ['read [] in a', 'run a: SELECT name FROM products'] },
  { sql: 'SELECT 1', plan: ['tableless [] in a', 'run a: SELECT 1'] },
  { sql: 'SELECT * FROM notes', plan: ['unsharded [] in a', 'run a: SELECT * FROM notes'] },
  {
    sql: "UPDATE products SET name = 'x'",
    plan: [
      'broadcast [] in a,b',
      "run a: UPDATE products SET name = 'x'",
      'copy: Repeats the changes in the other databases.',
    ],
  },
  {
    sql: 'SELECT id FROM orders WHERE user_id IN (7, 8) LIMIT 5 OFFSET 10',
    plan: [
      'merge [7,8] in a,b',
      'run a: SELECT id FROM orders WHERE user_id IN (7, 8) LIMIT 15 OFFSET 0',
      'run b: SELECT id FROM orders WHERE user_id IN (7, 8) LIMIT 15 OFFSET 0',
      'merge: Concatenates the rows, skips 10, keeps 5.',
    ],
  },
  {
    sql: 'SELECT id FROM orders WHERE user_id IN (7, 9) ORDER BY cents',
    plan: [
      'merge [7,9] in b',
      'run b: SELECT id FROM orders WHERE user_id IN (7, 9) ORDER BY cents',
    ],
  },
  {
    sql: 'SELECT id FROM orders ORDER BY cents DESC LIMIT 3',
    plan: [
      'merge [all] in a,b',
      'run a: select orders.id as holdfast_1,orders.cents as holdfast_2 from orders order by 2 DESC limit 3',
      'run b: select orders.id as holdfast_1,orders.cents as holdfast_2 from orders order by 2 DESC limit 3',
      'merge: Gathers the rows in one database, sorts, keeps 3.',
    ],
  },
  {
    sql: 'SELECT status, avg(cents) FROM orders GROUP BY status',
    postgres: [
      'merge [all] in a,b',
      'run a: select orders.status as holdfast_1,sum((orders.cents) * 1::numeric) as holdfast_2,count(orders.cents) as holdfast_3 from orders group by 1 limit 10001',
      'run b: select orders.status as holdfast_1,sum((orders.cents) * 1::numeric) as holdfast_2,count(orders.cents) as holdfast_3 from orders group by 1 limit 10001',
      'merge: Gathers the rows in one database, combines the aggregates.',
    ],
    mysql: [
      'merge [all] in a,b',
      'run a: select orders.status as holdfast_1,sum(orders.cents) as holdfast_2,count(orders.cents) as holdfast_3 from orders group by 1 limit 10001',
      'run b: select orders.status as holdfast_1,sum(orders.cents) as holdfast_2,count(orders.cents) as holdfast_3 from orders group by 1 limit 10001',
      'merge: Gathers the rows in one database, combines the aggregates, sorts.',
    ],
  },
  {
    sql: 'SELECT id FROM orders WHERE cents > (SELECT max(cents) - 5 FROM orders)',
    plan: [
      'merge [all] in a,b',
      'subquery a: select max(orders.cents) as holdfast_1 from orders limit 10001',
      'subquery b: select max(orders.cents) as holdfast_1 from orders limit 10001',
      'run a: SELECT id FROM orders WHERE cents > (/* the rows of step 1 */)',
      'run b: SELECT id FROM orders WHERE cents > (/* the rows of step 1 */)',
      'merge: Concatenates the rows.',
    ],
  },
  {
    sql: 'SELECT cents FROM orders WHERE id = 3 LIMIT 1',
    plan: [
      'merge [all] in a,b',
      'run a: SELECT cents FROM orders WHERE id = 3 LIMIT 2',
      'run b: SELECT cents FROM orders WHERE id = 3 LIMIT 2',
      'merge: Concatenates the rows, keeps 2.',
      'check-unique: Fails if two rows have this primary key.',
    ],
  },
  {
    sql: "INSERT INTO orders VALUES (1, ?, 'new', 5)",
    values: [7],
    plan: ['write [7] in b', "run b: INSERT INTO orders VALUES (1, ?, 'new', 5)"],
  },
  {
    sql: "INSERT INTO users VALUES (7, 'a@example.com', NULL)",
    plan: [
      'write [7] in b',
      'check-unique: Looks in other shards for the new values of (email).',
      "run b: INSERT INTO users VALUES (7, 'a@example.com', NULL)",
    ],
  },
  {
    sql: 'INSERT INTO orders (id, user_id) VALUES (1, 7), (2, 8), (3, 7)',
    plan: [
      'write [7,8] in a,b',
      'run b: INSERT INTO orders (id, user_id) VALUES (1, 7), (3, 7)',
      'run a: INSERT INTO orders (id, user_id) VALUES (2, 8)',
    ],
  },
  {
    sql: 'INSERT INTO events (id, user_id) VALUES (1, 7), (2, 7)',
    postgres: [
      'write [7] in b',
      'run b: INSERT INTO events_1 AS events (id, user_id) VALUES (1, 7)',
      'run b: INSERT INTO events_0 AS events (id, user_id) VALUES (2, 7)',
    ],
    mysql: [
      'write [7] in b',
      'run b: INSERT INTO events_1 (id, user_id) VALUES (1, 7)',
      'run b: INSERT INTO events_0 (id, user_id) VALUES (2, 7)',
    ],
  },
  {
    sql: 'INSERT INTO orders (id, user_id) VALUES (1, 3 + 4)',
    plan: [
      'write [unknown] in a,b',
      'compute-keys: Lets a database compute the keys.',
      'run: Plans and runs the statement under those keys.',
    ],
  },
  {
    sql: 'INSERT INTO orders (id, user_id) SELECT id, user_id FROM items',
    postgres: [
      'write [unknown] in a,b',
      'select-rows: Runs the query of the INSERT as a read.',
      'run: Plans and runs the statement under those keys.',
    ],
    mysql:
      'The SELECT does not fix one shard key and table key for the new rows of orders. Select the rows first, and insert them with VALUES.',
  },
  {
    sql: 'UPDATE orders SET cents = 1 WHERE user_id = 7',
    plan: ['write [7] in b', 'run b: UPDATE orders SET cents = 1 WHERE user_id = 7'],
  },
  {
    sql: "UPDATE users SET email = 'b@example.com' WHERE id = 7",
    plan: [
      'write [7] in b',
      'check-unique: Looks in other shards for the new values of (email).',
      "run b: UPDATE users SET email = 'b@example.com' WHERE id = 7",
    ],
  },
  {
    sql: 'UPDATE orders SET cents = 1 WHERE user_id IN (7, 8)',
    plan: [
      'write [7,8] in a,b',
      'run a: UPDATE orders SET cents = 1 WHERE (user_id IN (7, 8)) AND (orders.user_id) IN ((8))',
      'run b: UPDATE orders SET cents = 1 WHERE (user_id IN (7, 8)) AND (orders.user_id) IN ((7))',
    ],
  },
  {
    sql: 'DELETE FROM events WHERE user_id = 7',
    postgres: [
      'write [7] in b',
      'run b: DELETE FROM events_0 AS events WHERE user_id = 7',
      'run b: DELETE FROM events_1 AS events WHERE user_id = 7',
    ],
    mysql: [
      'write [7] in b',
      'run b: DELETE FROM events_0 WHERE user_id = 7',
      'run b: DELETE FROM events_1 WHERE user_id = 7',
    ],
  },
  {
    sql: 'DELETE FROM orders WHERE id = 3',
    postgres: [
      'write [unknown] in a,b',
      'find-keys a: SELECT DISTINCT CAST(orders.user_id AS TEXT) AS holdfast_key FROM orders WHERE id = 3 LIMIT 10002',
      'find-keys b: SELECT DISTINCT CAST(orders.user_id AS TEXT) AS holdfast_key FROM orders WHERE id = 3 LIMIT 10002',
      'run: Plans and runs the statement under those keys.',
    ],
    mysql: [
      'write [unknown] in a,b',
      "find-keys a: SELECT *, NULL FROM (SELECT DISTINCT CONVERT(CONCAT_WS(' ', orders.user_id) USING utf8mb4) COLLATE utf8mb4_bin AS holdfast_key FROM orders WHERE id = 3 LIMIT 10002) AS found UNION ALL SELECT NULL, 'on' FROM DUAL WHERE @@sql_safe_updates",
      "find-keys b: SELECT *, NULL FROM (SELECT DISTINCT CONVERT(CONCAT_WS(' ', orders.user_id) USING utf8mb4) COLLATE utf8mb4_bin AS holdfast_key FROM orders WHERE id = 3 LIMIT 10002) AS found UNION ALL SELECT NULL, 'on' FROM DUAL WHERE @@sql_safe_updates",
      'run: Plans and runs the statement under those keys.',
    ],
  },
  {
    sql: 'SELECT id FROM orders WHERE user_id IN (7, 8, 9) ORDER BY user_id DESC FOR UPDATE',
    plan: [
      'write [7,8,9] in a,b',
      'run b: SELECT id FROM orders WHERE (user_id IN (7, 8, 9)) AND (orders.user_id) IN ((9)) ORDER BY user_id DESC FOR UPDATE',
      'run a: SELECT id FROM orders WHERE (user_id IN (7, 8, 9)) AND (orders.user_id) IN ((8)) ORDER BY user_id DESC FOR UPDATE',
      'run b: SELECT id FROM orders WHERE (user_id IN (7, 8, 9)) AND (orders.user_id) IN ((7)) ORDER BY user_id DESC FOR UPDATE',
    ],
  },
]
