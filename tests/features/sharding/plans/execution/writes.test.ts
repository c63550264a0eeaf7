/** Writes that first need keys or rows from a database, and those whose parts are combined. */
import { tables } from '../rules/table.ts'
import type { Answer } from '../scripted.ts'
import { type Row, range, scriptTable } from './table.ts'

const keysIn = (database: string, ...keys: (string | null)[]): Answer => [
  new RegExp(`^${database}: .*holdfast_key`),
  keys.map((key) => [key]),
]
const seven = { answers: [keysIn('b', '7')] }
const sevenAndEight = [keysIn('a', '8', null), keysIn('b', '7', '7')]
const ids = (...texts: string[]): Answer => [/^b: SELECT (ROW|CONCAT_WS)/, texts.map((id) => [id])]
const repeated = /Rows of \w+ in different shards have the same primary key/
const safeMode: Answer = [/^a: .*holdfast_key/, [[null, 'on']]]

scriptTable('keys that are looked up', [
  ['DELETE FROM orders WHERE cents = ?', 'ok', { values: [1], ...seven }],
  ['DELETE FROM orders', 'ok', { when: 'no row matches' }],
  ['DELETE FROM orders WHERE id = 1', 'ok', { when: 'in a transaction', keys: [7n] }],
  ['UPDATE orders SET cents = 1', 'ok', { answers: sevenAndEight }],
  ['UPDATE orders SET user_id = 7 WHERE id = 1', 'ok', seven],
  ['UPDATE orders SET user_id = 8 WHERE id = 1', /may change the shard key/, seven],
  [
    'DELETE FROM orders',
    /more than 10000 shard keys/,
    { answers: [keysIn('a', ...range(10_001).map(String))] },
  ],
  ['DELETE FROM orders WHERE id = 1', repeated, { answers: [...sevenAndEight, ids('1', '01')] }],
  ['DELETE FROM orders WHERE id IN (1, 2)', 'ok', { answers: [...sevenAndEight, ids('1', '2')] }],
  [
    'DELETE FROM orders WHERE id IN (1, 2)',
    repeated,
    { answers: [...sevenAndEight, ids('1', '1')] },
  ],
  ['DELETE FROM tags WHERE id = 1 AND user_id = 7', 'ok', { answers: [ids('1')] }],
  ['DELETE FROM tags WHERE id = 1 AND user_id = 7', repeated, { answers: [ids('1', '1')] }],
  [
    'DELETE FROM tags USING users u WHERE tags.id = 1 AND user_id = 7 AND u.id = 7',
    { postgres: 'ok' },
  ],
  ['SELECT 1 FROM orders WHERE cents = 1 FOR UPDATE', 'ok', seven],
  ['SELECT 1 FROM tags WHERE id = 1 FOR UPDATE', 'ok', { when: 'no row matches' }],
  [
    'SELECT 1 FROM tags WHERE id = 1 FOR UPDATE',
    repeated,
    { answers: [keysIn('b', '7'), ids('1', '1')] },
  ],
  [
    'SELECT 1 FROM orders o, products p WHERE o.id = 1 FOR UPDATE',
    'ok',
    { answers: sevenAndEight },
  ],
  [
    'SELECT user_id FROM orders ORDER BY user_id FOR UPDATE',
    /\[ \[ 7 \], \[ 8 \] \]/,
    { answers: [...sevenAndEight, [/^a/, [[8]]], [/^b/, [[7]]]] },
  ],
  [
    'DELETE FROM orders WHERE cents = 1',
    { mysql: 'ok' },
    { when: 'safe mode', answers: [safeMode, keysIn('b', '7')] },
  ],
  [
    'DELETE FROM orders WHERE cents = 1',
    { mysql: 'ok' },
    { when: 'safe mode, no row', answers: [safeMode] },
  ],
  [
    'DELETE FROM events WHERE id < (SELECT max(id) FROM events e WHERE e.user_id = events.user_id)',
    { mysql: /sql_safe_updates cannot check it/ },
    { answers: [safeMode, keysIn('b', '7')] },
  ],
])

const chosen: Answer = [
  /AS holdfast_1/,
  [
    ['3', '3'],
    ['4', '4'],
    ['5', '5'],
  ],
]
const below = 'user_id = 7 AND id < (SELECT max(id) FROM events WHERE user_id = 7)'

scriptTable(
  'rows that are chosen first',
  [
    [
      `UPDATE events SET kind = ? WHERE ${below} AND kind = ?`,
      'ok',
      { values: ['x', 'y'], answers: [chosen] },
    ],
    [`DELETE FROM events WHERE ${below}`, 'ok', { when: 'no row matches' }],
    [
      'DELETE FROM events WHERE user_id = 7 ORDER BY kind DESC, id LIMIT ?',
      { mysql: 'ok' },
      { values: [3], answers: [chosen] },
    ],
    [
      'UPDATE events SET kind = 1 LIMIT 3',
      { mysql: 'ok' },
      { answers: [keysIn('b', '7'), chosen] },
    ],
    [
      'DELETE FROM labels WHERE user_id = 7 LIMIT 1',
      { mysql: 'ok' },
      { answers: [[/AS holdfast_1/, [['3', "it's", '07']]]] },
    ],
    [
      'DELETE FROM visits WHERE user_id IN (7, 8) AND id < (SELECT max(id) FROM visits v WHERE v.user_id = visits.user_id)',
      'ok',
    ],
  ],
  {
    tables: {
      ...tables,
      labels: {
        columns: 'name text, user_id int, n int',
        key: 'user_id',
        primaryKey: ['name', 'n'],
        tableShards: { count: 2, key: 'n' },
      },
    },
  },
)

const time: Answer[] = [
  [/to_json/, [["'2024-01-01'::timestamptz", "'2024-01-01'::date"]]],
  [/@@timestamp/, [['1700.5']]],
]
const split = 'WHERE user_id IN (7, 8)'

scriptTable(
  'one time for all parts',
  (
    [
      [
        `UPDATE orders SET status = now() ${split} AND status < current_date AND status <> now()`,
        'ok',
      ],
      [`DELETE FROM orders ${split} AND status < now() RETURNING id, now()`, { postgres: 'ok' }],
      ['UPDATE orders SET status = now() WHERE user_id IN (7, 9)', 'ok', { when: 'one database' }],
      ['UPDATE events SET kind = now() WHERE user_id = 7', 'ok'],
      [`UPDATE orders SET status = now() ${split}`, 'ok', { when: 'in a transaction', keys: [] }],
      ['INSERT INTO orders VALUES (1, 7, now()), (2, 8, now())', 'ok'],
      ['INSERT INTO orders VALUES (1, 7, now()), (2, 9, now())', 'ok', { when: 'one database' }],
      ['INSERT INTO pages VALUES (1, 7, now()), (2, 8, 1)', 'ok'],
      [`UPDATE pages SET link_id = 1 ${split}`, 'ok'],
      [`UPDATE pages SET link_id = now() ${split}`, { postgres: 'ok' }],
      [`UPDATE pages SET link_id = now(), parent_id = DEFAULT ${split}`, { postgres: 'ok' }],
      [`DELETE FROM pages ${split}`, 'ok'],
      [
        `WITH t AS (SELECT 1)\n UPDATE  /*+ NO_ICP(pages) */ pages SET link_id = 1 ${split}`,
        { mysql: 'ok' },
      ],
      [
        `UPDATE pages SET link_id = 1 ${split}`,
        { mysql: 'ok' },
        { when: 'MariaDB', answers: [[/@@timestamp/, [['1700.5', 'yes']]]] },
      ],
      [
        `UPDATE pages SET link_id = 1 ${split}`,
        { mysql: 'ok' },
        { when: 'a secure timestamp', answers: [] },
      ],
    ] as Row[]
  ).map(([sql, end, script]): Row => [sql, end, { answers: time, ...script }]),
  { facts: [['clock', 'pages']] },
)

const returned = (database: string, ...all: number[]): Answer => [
  new RegExp(`^${database}: INSERT`),
  all.map((id) => [id]),
]
const insertIds: Answer[] = [
  [/^a: INSERT/, { insertId: 2 }],
  [/^b: INSERT/, { insertId: 3, affectedRows: 2, info: 'Records: 2  Duplicates: 0  Warnings: 0' }],
]
const consecutive = { mysql: /AUTO_INCREMENT ids would not be consecutive/ }

scriptTable('the result of a split INSERT', [
  [
    'INSERT INTO orders VALUES (1, 7), (2, 8), (3, 7) RETURNING id',
    /\[ \[ 1 \], \[ 2 \], \[ 3 \] \]/,
    { answers: [returned('a', 2), returned('b', 1, 3)] },
  ],
  [
    'INSERT INTO users VALUES (7), (8), (9) ON CONFLICT (id) DO UPDATE SET name = 1 WHERE false RETURNING id',
    { postgres: /\[ \[ 8 \] \]/ },
    { answers: [returned('a', 8)], shop: { guard: false } },
  ],
  [
    'INSERT INTO users VALUES (7), (8), (9) ON CONFLICT (id) DO UPDATE SET name = 1 RETURNING id',
    { postgres: 'ok' },
    { shop: { guard: false } },
  ],
  [
    'INSERT INTO users VALUES (7), (8), (9) ON CONFLICT (id) DO NOTHING',
    { postgres: 'ok' },
    { shop: { guard: false } },
  ],
  [
    'INSERT INTO orders VALUES (1, 7), (3, 7), (2, 8)',
    { mysql: /3 rows, insertId 2 Records: 3 {2}Duplicates: 0/ },
    { answers: insertIds },
  ],
  [
    'INSERT INTO orders VALUES (2, 8), (1, 7), (3, 7)',
    { mysql: /insertId 3/ },
    { answers: insertIds },
  ],
  [
    'INSERT INTO orders VALUES (1, 7), (2, 8)',
    { mysql: /insertId 1 .*Duplicates: 1/ },
    {
      answers: [
        [/^a/, { affectedRows: 0 }],
        [/^b/, { insertId: 1 }],
      ],
    },
  ],
  ...['NULL', 'DEFAULT', '0'].map(
    (id): Row => [
      `INSERT INTO orders VALUES (1, 7), (${id}, 8)`,
      consecutive,
      { answers: insertIds },
    ],
  ),
  ['INSERT INTO orders (user_id) VALUES (7), (8)', consecutive, { answers: insertIds }],
  [
    'INSERT INTO orders (user_id) VALUES (7), (8)',
    { mysql: 'ok' },
    { when: 'without AUTO_INCREMENT' },
  ],
])

const computed = (...texts: (string | null)[]): Answer => [/CAST\(CAST\(/, [texts], 1]
const byDefault = (sql: string): Answer => [/pg_attrdef/, [[sql]]]
const noValue = /gives no value for \w+\.\w+, which chooses/
const byType = (type: string, kind: string) => ({
  tables: { posts: { columns: `id int, owner ${type}`, key: 'owner' } },
  kinds: [kind],
})
const autoIncrement: Answer = [/auto_increment/, [[1]]]

scriptTable('keys that a database computes', [
  [
    'INSERT INTO orders VALUES (?, ? + 4), (2, 8), (3, abs(9))',
    'ok',
    { values: [1, 3], answers: [computed('7', '9')] },
  ],
  ['INSERT INTO events VALUES (1 + 2, 3 + 4)', 'ok', { answers: [computed('7'), computed('3')] }],
  ['INSERT INTO events VALUES (1 + 2, 7)', 'ok', { answers: [computed('3')] }],
  ['INSERT INTO visits VALUES (1, 3 + 4)', 'ok', { answers: [computed('7')] }],
  ['INSERT INTO orders VALUES (1, 3 + NULL)', noValue, { answers: [computed(null)] }],
  ['INSERT INTO orders VALUES (1, 7.5)', /the key orders.user_id/, { answers: [computed('7.5')] }],
  [
    'INSERT INTO orders VALUES (1, 1e11)',
    { mysql: /would not store/ },
    { answers: [computed('100000000000')] },
  ],
  [
    'INSERT INTO orders VALUES (1, (SELECT max(id) FROM users WHERE id = 8))',
    { postgres: 'ok' },
    { answers: [computed('7')] },
  ],
  [
    'INSERT INTO orders (id) VALUES (1), (2)',
    { postgres: 'ok' },
    { answers: [byDefault('tenant()'), computed('7', '7')] },
  ],
  [
    'INSERT INTO events (id, user_id) VALUES (DEFAULT, 7), (1 + 2, 7)',
    { postgres: 'ok' },
    { keys: [9n], answers: [byDefault('5'), computed('5', '3')] },
  ],
  [
    'INSERT INTO orders (id) VALUES (1)',
    { postgres: noValue },
    { answers: [byDefault("nextval('s')")] },
  ],
  ['INSERT INTO orders (id) VALUES (1)', { postgres: noValue }, { when: 'without a default' }],
  [
    "INSERT INTO posts VALUES (1, lower('A'))",
    'ok',
    { shop: byType('text', 'text'), answers: [computed("o'neil\\")] },
  ],
  [
    'INSERT INTO posts VALUES (1, current_date)',
    'ok',
    { shop: byType('date', 'date'), answers: [computed('2024-02-29')] },
  ],
  [
    `INSERT INTO orders VALUES ${range(1_001).map(() => '(1, 7.0)')}`,
    { postgres: 'ok' },
    { answers: [computed(...range(1_000).map(() => '7')), computed('9')] },
  ],
  [
    'INSERT INTO events VALUES (0, 7)',
    { postgres: 'ok', mysql: /events.id would not store 0/ },
    { answers: [autoIncrement] },
  ],
  [
    'INSERT INTO orders VALUES (1, 7), (2, 0)',
    { mysql: /orders.user_id would not store 0/ },
    { answers: [autoIncrement] },
  ],
  ['INSERT INTO orders VALUES (1, 0)', { mysql: 'ok' }],
])

const selected = (...rows: (string | null)[][]): Answer => [/holdfast_new/, rows]
const onPostgres = (rows: Row[]) =>
  rows.map(([sql, postgres, script]): Row => [sql, { postgres }, script])

scriptTable(
  'rows that are selected first',
  onPostgres([
    [
      'INSERT INTO orders SELECT id, id, name FROM products WHERE id > ?',
      'ok',
      { values: [1], answers: [selected(['7', '7', "it's"], ['8', '8', null])] },
    ],
    [
      'INSERT INTO events SELECT id, id FROM products RETURNING (SELECT 1 FROM visits WHERE user_id = 7)',
      'ok',
      { when: 'no row' },
    ],
    [
      'INSERT INTO orders SELECT id, id FROM products',
      /more than 2 rows to distribute/,
      { answers: [selected(['1', '1'], ['2', '2'], ['3', '3'])] },
    ],
    [
      'WITH p AS (SELECT id FROM products) INSERT INTO orders SELECT id, id FROM p',
      'ok',
      { answers: [selected(['7', '7'])] },
    ],
    [
      'WITH p AS (SELECT id FROM products) INSERT INTO orders SELECT id, (SELECT 7 FROM p) FROM p',
      'ok',
      { answers: [selected(['7', '7'])] },
    ],
    [
      'WITH p AS (SELECT 1) INSERT INTO orders SELECT id, id FROM products RETURNING (SELECT * FROM p)',
      'ok',
      { answers: [selected(['7', '7'])] },
    ],
    [
      'INSERT INTO orders (user_id, id) SELECT * FROM unnest(?, ?)',
      'ok',
      { values: [[7], [1]], answers: [selected(['7', '1'])] },
    ],
    [
      'INSERT INTO readings (id, user_id, data) SELECT ?, 7, ? UNION ALL SELECT 2, 8, ?',
      'ok',
      { values: [1, Buffer.from('a'), 'b'] },
    ],
    ['INSERT INTO readings SELECT * FROM unnest(1)', 'ok'],
    [
      'INSERT INTO readings (user_id, level) SELECT id, 1 FROM products',
      /these settings change floats or times/,
      { answers: [[/current_setting/, [[1]]]] },
    ],
    ['INSERT INTO readings (user_id, at) SELECT id, now() FROM products', 'ok'],
  ]),
  {
    rowsMax: 2,
    tables: {
      ...tables,
      readings: {
        columns:
          'id bigint, user_id smallint, data bytea, level real, at timestamp(3) with time zone, day date, sum numeric(9,2), spot point, span interval',
        key: 'user_id',
      },
    },
  },
)
