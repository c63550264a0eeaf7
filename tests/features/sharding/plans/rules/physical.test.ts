/** The physical tables that a statement reads, and the SQL that makes several of them act as one. */
import { planTable, type Row, sqlOf, statementsOf } from './table.ts'

const tablesOf = (plan): string =>
  [...new Set(sqlOf(plan).match(/\b(events|tags|logs|visits)_\d/g))].sort().join(' ')

planTable(
  'table keys',
  tablesOf,
  Object.entries({
    'events WHERE user_id = 7 AND id = 4': 'events_0',
    'events WHERE user_id = 7 AND id IN (3, 5)': 'events_1',
    'events WHERE user_id = 7 AND id IN (3, 4)': 'events_0 events_1',
    'events WHERE user_id = 7 AND id = NULL': 'events_0',
    'events WHERE user_id = 7 AND id > 3': 'events_0 events_1',
    "events WHERE user_id = 7 AND id = '3x'": 'events_0 events_1',
    "events WHERE user_id = 7 AND (id = 3 OR kind = 'x')": 'events_0 events_1',
    'events WHERE id = 3': 'events_1',
    'logs WHERE user_id = 7 AND id IN (5, 3)': 'logs_0 logs_2',
    'visits WHERE user_id = 7': 'visits_1',
    'visits WHERE user_id IN (8, 12)': 'visits_0 visits_2',
    'visits WHERE id = 7': 'visits_0 visits_1 visits_2',
    'visits v JOIN users u ON u.id = v.user_id WHERE u.id = 8': 'visits_2',
    'events e JOIN tags t ON t.event_id = e.id AND t.user_id = e.user_id WHERE e.user_id = 7 AND e.id = 3':
      'events_1 tags_1',
    'events e JOIN tags t ON t.id = e.id AND t.user_id = e.user_id WHERE e.user_id = 7 AND e.id = 3':
      'events_1 tags_0 tags_1',
    'tags a JOIN tags b ON a.id = b.id WHERE a.user_id = 7 AND a.event_id = 3': 'tags_1',
    'events e LEFT JOIN tags t ON t.event_id = e.id AND t.user_id = 7 AND e.id = 3 WHERE e.user_id = 7':
      'events_0 events_1 tags_1',
  })
    .map(([from, expected]): Row => [`SELECT 1 FROM ${from}`, expected])
    .concat([
      [
        'WITH e AS (SELECT * FROM logs WHERE user_id = 7) SELECT 1 FROM e a, e b WHERE a.id = 3 AND b.id = 4',
        'logs_0 logs_1',
      ],
    ]),
)

const key = 'user_id = 7 AND id = 3'

planTable('one physical table', sqlOf, [
  [
    `SELECT events.kind FROM events WHERE ${key}`,
    `SELECT events.kind FROM events_1 AS events WHERE ${key}`,
  ],
  [
    `SELECT e.* FROM events e WHERE ${key} FOR UPDATE SKIP LOCKED`,
    `SELECT e.* FROM events_1 e WHERE ${key} FOR UPDATE SKIP LOCKED`,
  ],
  [
    `SELECT 'events' AS events FROM events /* events */ WHERE ${key}`,
    `SELECT 'events' AS events FROM events_1 AS events /* events */ WHERE ${key}`,
  ],
  [
    `SELECT public.events.id FROM public.events WHERE ${key}`,
    { postgres: `SELECT events.id FROM public.events_1 AS events WHERE ${key}` },
  ],
  [
    `SELECT 1 FROM ONLY events TABLESAMPLE system (5) WHERE ${key}`,
    { postgres: `SELECT 1 FROM ONLY events_1 AS events TABLESAMPLE system (5) WHERE ${key}` },
  ],
  // Each database of MySQL has its own name, and each physical table its own indexes.
  [
    `SELECT shop.orders.id FROM shop.orders WHERE ${key}`,
    { mysql: `SELECT orders.id FROM orders WHERE ${key}` },
  ],
  [
    `SELECT 1 FROM events PARTITION (p) USE INDEX (i) WHERE ${key}`,
    { mysql: `SELECT 1 FROM events_1 PARTITION (p) AS events WHERE ${key}` },
  ],
  [
    `SELECT 1 FROM orders USE INDEX (i) WHERE ${key}`,
    { mysql: `SELECT 1 FROM orders USE INDEX (i) WHERE ${key}` },
  ],
  [
    `DELETE FROM events WHERE events.id = 3 AND user_id = 7`,
    {
      postgres: 'DELETE FROM events_1 AS events WHERE events.id = 3 AND user_id = 7',
      mysql: 'DELETE FROM events_1 WHERE events_1.id = 3 AND user_id = 7',
    },
  ],
  [
    'INSERT INTO events VALUES (3, 7, 1) ON DUPLICATE KEY UPDATE kind = events.kind',
    { mysql: 'INSERT INTO events_1 VALUES (3, 7, 1) ON DUPLICATE KEY UPDATE kind = events_1.kind' },
  ],
  // MySQL names an output by its text.
  [
    'SELECT (SELECT count(*) FROM visits WHERE user_id = 7), 1',
    {
      postgres: 'SELECT (SELECT count(*) FROM visits_1 AS visits WHERE user_id = 7), 1',
      mysql:
        'SELECT (SELECT count(*) FROM visits_1 AS visits WHERE user_id = 7) AS (SELECT count(*) FROM visits WHERE user_id = 7), 1',
    },
  ],
])

/** Writes a union of two like branches as `<the first>`, without its alias. */
const unionOf = (plan): string =>
  sqlOf(plan)
    .replaceAll(
      /\((\(?SELECT (?:(?!\(SELECT 1).)*?)_0 (AS .*?) UNION ALL \1_1 \2\) AS \w+/g,
      '<$1 $2>',
    )
    .replaceAll(/(FROM \w+) AS \w+/g, '$1')
const own = 'WHERE (user_id) IN ((7))'
/** On MySQL each branch repeats the key. */
const both = (sql: string) => ({ postgres: sql, mysql: sql.replace('>', ` ${own}>`) })

planTable('a union of physical tables', unionOf, [
  [
    'SELECT count(*) FROM events WHERE user_id = 7',
    both('SELECT count(*) FROM <SELECT id, user_id FROM events> WHERE user_id = 7'),
  ],
  [
    'SELECT * FROM events WHERE user_id = 7',
    both('SELECT * FROM <SELECT id, user_id, kind FROM events> WHERE user_id = 7'),
  ],
  [
    'SELECT to_json(e) FROM events e WHERE user_id = 7',
    { postgres: 'SELECT to_json(e) FROM <SELECT id, user_id, kind FROM events> WHERE user_id = 7' },
  ],
  [
    'SELECT 1 FROM events WHERE user_id = 7 AND id IN (3, 4) ORDER BY 1',
    {
      mysql: `SELECT 1 FROM <SELECT id, user_id FROM events ${own} AND (id) IN ((3),(4))> WHERE user_id = 7 AND id IN (3, 4) ORDER BY 1`,
    },
  ],
  [
    'SELECT 1 FROM events FORCE INDEX (i) WHERE user_id = 7',
    { mysql: `SELECT 1 FROM <SELECT id, user_id FROM events ${own}> WHERE user_id = 7` },
  ],
  [
    'SELECT 1 FROM events PARTITION (p) WHERE user_id = 7',
    { mysql: /PARTITION \(p\) cannot be applied to the shards of events/ },
  ],
  [
    'SELECT 1 FROM events TABLESAMPLE system (5) WHERE user_id = 7',
    { postgres: /cannot be applied/ },
  ],
  // A union has no primary key, on which other columns could depend.
  [
    'SELECT kind FROM events WHERE user_id = 7 GROUP BY id',
    both(
      'SELECT kind FROM <SELECT id, user_id, kind FROM events> WHERE user_id = 7 GROUP BY id, events.kind',
    ),
  ],
  [
    'SELECT e.* FROM events e WHERE user_id = 7 GROUP BY e.id, kind',
    both(
      'SELECT e.* FROM <SELECT id, user_id, kind FROM events> WHERE user_id = 7 GROUP BY e.id, kind, e.user_id',
    ),
  ],
  [
    'SELECT id, max(kind) FROM events WHERE user_id = 7 GROUP BY 1',
    both(
      'SELECT id, max(kind) FROM <SELECT id, user_id, kind FROM events> WHERE user_id = 7 GROUP BY 1',
    ),
  ],
  [
    'SELECT kind FROM events WHERE user_id = 7 GROUP BY user_id',
    {
      mysql: `SELECT kind FROM <SELECT id, user_id, kind FROM events ${own}> WHERE user_id = 7 GROUP BY user_id`,
    },
  ],
  [
    'SELECT doc FROM tasks WHERE user_id = 7 GROUP BY id',
    { postgres: /json column doc cannot be grouped/ },
  ],
  // Locks move into the branches.
  [
    'SELECT 1 FROM events WHERE user_id = 7 FOR UPDATE',
    {
      postgres: `SELECT 1 FROM <SELECT * FROM (SELECT id, user_id FROM events ${own} FOR UPDATE) AS events> WHERE user_id = 7`,
      mysql: `SELECT 1 FROM <(SELECT id, user_id FROM events ${own} FOR UPDATE)> WHERE user_id = 7 FOR UPDATE`,
    },
  ],
  [
    'SELECT 1 FROM events e, users u WHERE user_id = 7 AND u.id = 7 FOR NO KEY UPDATE',
    {
      postgres: `SELECT 1 FROM <SELECT * FROM (SELECT id, user_id FROM events ${own} FOR NO KEY UPDATE) AS e>, users u WHERE user_id = 7 AND u.id = 7 FOR NO KEY UPDATE OF u`,
    },
  ],
  [
    'SELECT 1 FROM events e, users u WHERE user_id = 7 AND u.id = 7 FOR SHARE OF u',
    both(
      'SELECT 1 FROM <SELECT id, user_id FROM events>, users u WHERE user_id = 7 AND u.id = 7 FOR SHARE OF u',
    ),
  ],
  ...['SKIP LOCKED', 'NOWAIT'].map(
    (mode): Row => [
      `SELECT 1 FROM events WHERE user_id = 7 FOR UPDATE ${mode}`,
      /cannot span several physical tables/,
    ],
  ),
  // A union of MySQL turns an enum into text.
  [
    'UPDATE users SET name = (SELECT id FROM tasks WHERE user_id = 7 ORDER BY state DESC LIMIT 1) WHERE id = 7',
    {
      mysql: `UPDATE users SET name = (SELECT id FROM <SELECT id, user_id, state FROM tasks ${own}> WHERE user_id = 7 ORDER BY FIELD(LOWER(state), 'new','done') DESC LIMIT 1) WHERE (id = 7) AND (users.id) IN ((7))`,
    },
  ],
  ...[
    'id FROM tasks WHERE user_id = 7 ORDER BY flags',
    'state + 1 FROM tasks WHERE user_id = 7',
    'sum(state) FROM tasks WHERE user_id = 7',
    'CAST(state AS signed) FROM tasks WHERE user_id = 7',
    'rank() OVER (ORDER BY state) FROM tasks WHERE user_id = 7',
  ].map(
    (query): Row => [
      `UPDATE users SET name = (SELECT ${query}) WHERE id = 7`,
      { mysql: /ENUM or SET column loses its order/ },
    ],
  ),
  [
    "SELECT id FROM events WHERE user_id = 7 AND MATCH (kind) AGAINST ('x' IN BOOLEAN MODE) FOR UPDATE",
    { mysql: /union of physical tables, which MATCH cannot search/ },
  ],
])

const hintsOf = (plan): string =>
  sqlOf(plan)
    .match(/SELECT \/\*\+.*?\*\//g)
    ?.join() ?? ''
const outerJoin = (table: string, subquery: string) =>
  `SELECT 1 FROM users u LEFT JOIN ${table} e ON e.user_id = u.id AND e.id IN (${subquery} id FROM products) WHERE u.id = 7`

planTable('semijoins inside an outer join, which MySQL gets wrong over a union', hintsOf, [
  [outerJoin('events', 'SELECT'), { postgres: '', mysql: 'SELECT /*+ NO_SEMIJOIN() */' }],
  [outerJoin('events', '/* x */ SELECT'), { mysql: 'SELECT /*+ NO_SEMIJOIN() */' }],
  [
    outerJoin('events', 'WITH one AS (SELECT 1) -- x\n SELECT'),
    { mysql: 'SELECT /*+ NO_SEMIJOIN() */' },
  ],
  [
    outerJoin('events', 'SELECT /*+ SEMIJOIN() */'),
    { mysql: 'SELECT /*+ NO_SEMIJOIN() SEMIJOIN() */' },
  ],
  [outerJoin('orders', 'SELECT'), ''],
  [outerJoin('events', 'SELECT').replace('LEFT ', ''), ''],
])

/** For each statement, its physical tables. */
const branchesOf = (plan): string =>
  statementsOf(plan)
    .filter((line) => line.startsWith('a'))
    .map((line) =>
      line
        .split(/union all(?= \(?select)/)
        .map((part) => part.match(/\b(events|tags|logs)_\d/g).join('+'))
        .join(' | '),
    )
    .join('; ')

planTable(
  'a query for each physical table, in place of a union',
  branchesOf,
  Object.entries({
    'count(*) FROM events': 'events_0 | events_1',
    'count(*) FROM logs WHERE id IN (3, 5)': 'logs_0 | logs_2',
    'count(*) FROM events e JOIN tags t ON t.event_id = e.id AND t.user_id = e.user_id':
      'events_0+tags_0 | events_1+tags_1',
    'count(*) FROM events e JOIN tags t USING (user_id)': 'events_0+events_1+tags_0+tags_1',
    'count(*) FROM events e JOIN logs l USING (user_id, id)':
      'events_0+events_1+logs_0+logs_1+logs_2',
    'rank() OVER (PARTITION BY user_id) FROM events ORDER BY 1': 'events_0+events_1',
  }).map(([query, mysql]): Row => [`SELECT ${query}`, { mysql }]),
)

/** In each database, the aliases whose rows of moving buckets are hidden. */
const hiddenOf = (plan): string[] =>
  statementsOf(plan).map(
    (line) =>
      `${line[0]}:${[...line.matchAll(/shard_key = \D*?(\w+)\.(?:user_)?id\b.*? AND state IN \('arriving', 'left'\)/g)].map(([, alias]) => ` ${alias}`).join('')}`,
  )

planTable(
  'buckets in a move',
  hiddenOf,
  [
    ['SELECT 1 FROM orders', ['a:', 'b: orders']],
    ['SELECT count(*) FROM users u JOIN orders o ON o.user_id = u.id, products', ['a:', 'b: u o']],
    ['SELECT 1 FROM events', ['a:', 'b: events events']],
    ['SELECT 1 FROM orders WHERE user_id = 7', ['b:']],
    ['DELETE FROM orders WHERE cents = 1', ['a:', 'b: orders']],
  ],
  { moving: ['b'] },
)

/** MySQL would otherwise merge the derived table into its query, and give `min` and `max` a wider type. */
planTable(
  'extremes of a table in a move',
  (plan) => String(sqlOf(plan).includes('HAVING true')),
  [
    ['SELECT max(cents) FROM orders', { postgres: 'false', mysql: 'true' }],
    ['SELECT min(o.CENTS + 1) FROM orders o', { mysql: 'true' }],
    ['SELECT max(status), sum(cents) FROM orders', { mysql: 'false' }],
  ],
  { moving: ['a'] },
)
