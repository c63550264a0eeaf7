/** Reads of several steps, views and functions, and EXPLAIN. */
import { tables } from '../rules/table.ts'
import { type Answer, failure } from '../scripted.ts'
import { type Row, type Script, scriptTable } from './table.ts'

const postgres = (end: Row[1] = 'ok') => ({ postgres: end })
const mysql = (end: Row[1] = 'ok') => ({ mysql: end })
const rowIn = (database: string, ...rows: unknown[]): Answer => [new RegExp(`^${database}: `), rows]
const repeated = /in different shards have the same primary key/

scriptTable('one row by its primary key', [
  ['SELECT cents FROM orders WHERE id = 3', /\[ \[ 1 \] \]/, { answers: [rowIn('b', [1])] }],
  [
    'SELECT cents FROM orders WHERE id = 3 LIMIT 1',
    repeated,
    { answers: [rowIn('a', [1]), rowIn('b', [2])] },
  ],
  [
    'SELECT id FROM tags WHERE id = 3 AND user_id = 7',
    repeated,
    { keys: [7n], answers: [rowIn('b', [3], [3])] },
  ],
  [
    'SELECT id FROM visits v WHERE id = 3 AND id > 1',
    /\[ \[ 3 \] \]/,
    { keys: [7n], answers: [rowIn('b', [3])] },
  ],
  [
    'SELECT id FROM orders WHERE id = 3',
    /\[ \[ 3 \] \]/,
    { when: 'the row has another key', keys: [7n], answers: [rowIn('a', [3])] },
  ],
  ['SELECT id FROM orders WHERE id = 3', 'ok', { when: 'two keys', keys: [7n, 8n] }],
])

const typed = (database: string, field: object): Answer => [
  new RegExp(`^${database}: SELECT`),
  { fields: [{ name: 'id', ...field }] },
  1,
]
const literals = (...rows: object[]): Answer => [/as holdfast_out_0 from \(select \* from/, rows]
const page =
  'SELECT i.id FROM (SELECT o.id FROM orders o WHERE cents > 1 ORDER BY o.id DESC LIMIT 3) o JOIN items i ON i.order_id = o.id'
const key = (id: string, user: string) => ({ holdfast_out_0: id, holdfast_out_1: user })
const clock: Answer[] = [
  [/as holdfast_0(,.*)?$/, [{ holdfast_0: "'2024'::timestamptz", holdfast_1: "'2025'::date" }], 1],
  [/ as t0/, [{ t0: '2024', t1: '2025' }]],
]
const prepared = { request: { isPrepared: true } }
const withColumn = {
  tables: {
    ...tables,
    orders: { ...tables.orders, columns: `${tables.orders.columns}, note text` },
  },
}

scriptTable('merges', [
  [
    'SELECT id FROM orders LIMIT 2 OFFSET 1',
    /\[ \[ 2 \], \[ 3 \] \]/,
    { answers: [rowIn('a', [1], [2]), rowIn('b', [3], [4])] },
  ],
  [
    'SELECT id FROM orders',
    'ok',
    {
      when: 'the types differ',
      answers: [
        typed('a', { dataTypeID: 23, columnType: 3 }),
        typed('b', { dataTypeID: 20, columnType: 8 }),
      ],
    },
  ],
  [
    'SELECT id FROM orders',
    postgres(),
    {
      when: 'a custom type',
      answers: [typed('a', { dataTypeID: 20_000 }), typed('b', { dataTypeID: 30_000 })],
    },
  ],
  ['SELECT id FROM orders WHERE user_id IN (7, 9) ORDER BY id', 'ok'],
  [
    'SELECT rank() OVER (ORDER BY id) FROM orders WHERE user_id IN (7, 9)',
    /window or DISTINCT ON that spans/,
  ],
  ['SELECT id, kind FROM events ORDER BY id LIMIT 2', 'ok'],
  ['SELECT id FROM events', mysql()],
  [
    'SELECT status, count(*) + ? FROM orders GROUP BY 1 HAVING count(*) > 1',
    'ok',
    {
      values: [1],
      request: { options: { name: 'n' } },
      answers: [[/as named/, { fields: [{ name: 'status' }, { name: '?column?' }] }]],
    },
  ],
  [
    "SELECT NULL, 'text', 1, cents + ?, id AS n FROM orders ORDER BY id",
    mysql(),
    { values: [1], ...prepared },
  ],
  ['SELECT count(*) FROM orders', mysql(), prepared],
  [
    'SELECT count(*) FROM orders',
    mysql(/^ok \[ \[ 5 \] \]/),
    {
      request: { options: { rowsAsArray: true } },
      answers: [[/holdfast_out_0/, [{ holdfast_out_0: 5 }]]],
    },
  ],
  [
    'SELECT count(*) AS n FROM orders',
    mysql(/^ok \[ \{ n: 5 \} \]/),
    {
      request: { options: { typeCast: false } },
      answers: [[/holdfast_out_0/, [{ holdfast_out_0: 5 }]]],
    },
  ],
  [
    'SELECT count(*) FROM orders',
    mysql(/nestTables/),
    { request: { options: { nestTables: true } } },
  ],
  [
    'SELECT count(*) FROM orders',
    mysql(/typeCast: false/),
    { request: { isPrepared: true, options: { typeCast: false } } },
  ],
  [
    'SELECT * FROM orders ORDER BY id',
    postgres(),
    { when: 'a column is new', migrated: withColumn },
  ],
  [
    'SELECT * FROM events WHERE user_id = 7',
    postgres(),
    { when: 'the catalog is old', migrated: {} },
  ],
  [
    'SELECT id FROM events WHERE user_id = 7',
    postgres(),
    { when: 'the catalog is old', migrated: {} },
  ],
  ['SELECT state FROM tasks WHERE user_id = 7', 'ok'],
  [
    'SELECT state FROM tasks WHERE user_id = 7 ORDER BY id',
    mysql(),
    {
      when: 'too many rows to merge',
      shop: { rowsMax: 1 },
      answers: [[/select .* limit 2/, [{}, {}]]],
    },
  ],
  [
    'SELECT state FROM tasks WHERE user_id = 7 ORDER BY id',
    mysql(/gone/),
    { answers: [[/./, failure({}, 'gone'), 1]] },
  ],
  [
    'SELECT now() AS t, current_date AS d FROM orders WHERE status < now()',
    'ok',
    { answers: clock },
  ],
  ['SELECT localtime AS t, utc_timestamp() AS u FROM orders', mysql(), { answers: clock }],
  ['SELECT now() FROM orders', 'ok', { answers: clock }],
  [
    'SELECT DISTINCT ON (user_id, now()) 1 FROM orders GROUP BY user_id, current_date',
    postgres(),
    { answers: clock },
  ],
  ['SELECT now() AS t FROM orders WHERE user_id IN (7, 9)', 'ok'],
  [
    'SELECT $1, $2 AS b, $3 AS c FROM orders WHERE id > $1 AND cents = $2',
    postgres(),
    { values: [1, 2, 3], answers: [[/as types/, [{ types: '["integer","bigint"]' }]]] },
  ],
  ['SELECT id FROM events WHERE id > (SELECT max(cents) AS m FROM orders)', mysql(), prepared],
  [
    'SELECT (SELECT max(id) AS m FROM events) AS m, (SELECT min(id) AS n FROM orders) AS n',
    postgres(),
    { request: { options: { name: 'n' } } },
  ],
  [
    "SELECT id, NULL AS a, 'x' AS b, ? AS c FROM orders UNION SELECT 1, 2, 3, 4",
    postgres(),
    { values: [1] },
  ],
  ['SELECT DISTINCT 1 AS a FROM orders UNION SELECT 1', postgres()],
  [page, postgres(), { answers: [literals(key('1', '7'), key('2', '8'), key('NULL::int', '9'))] }],
  [page, mysql(), { answers: [[/holdfast_out_0/, [key('1', '7'), key('2', '8')]]] }],
  [
    'SELECT i.id FROM (SELECT id FROM orders LIMIT 3) o JOIN items i ON i.order_id = o.id',
    postgres(),
  ],
  [
    'SELECT id FROM products p WHERE EXISTS (SELECT 1 FROM items WHERE product_id = p.id)',
    'ok',
    { answers: [[/where exists/, [{ holdfast_out_0: '1' }]]] },
  ],
  [
    'SELECT p.id, i.id FROM products p LEFT JOIN items i ON i.product_id = p.id WHERE p.id > 1',
    'ok',
  ],
  [
    'WITH q AS (SELECT 1) SELECT p.id FROM (SELECT id FROM products) p LEFT JOIN items i ON i.product_id = p.id JOIN q ON true',
    postgres(),
  ],
  ['SELECT 1 AS n FROM orders o JOIN pages p ON p.link_id = o.id', postgres(/from other shards/)],
  [
    'SELECT 1 AS n FROM orders o JOIN pages p ON p.link_id = o.id',
    postgres(),
    {
      when: 'the foreign key is new',
      migrated: {
        tables: { ...tables, pages: { ...tables.pages, references: { link_id: 'orders.id' } } },
      },
    },
  ],
  ['SELECT 1 FROM other.orders', mysql(/not known as a shard/)],
  ['SELECT 1 FROM orders_0, events_0', /physical table/],
  ['SELECT 1 FROM orders', mysql(/ANSI_QUOTES/), { shop: { facts: [['mode', 'ANSI_QUOTES']] } }],
])

const fields = (...types: [string, number][]): Answer => [
  /./,
  { fields: types.map(([name, columnType]) => ({ name, columnType })) },
]
const flags = {
  columns: 'id int, user_id int, done tinyint(1), t tinyint, s smallint, m mediumint, b bigint',
  key: 'user_id',
  tableShards: { count: 2, key: 'id' },
}
const everyType = fields(['done', 1], ['t', 8], ['s', 8], ['m', 8], ['b', 8], ['id', 8])

scriptTable(
  'integer types of MySQL',
  (
    [
      [
        'SELECT done, t FROM flags WHERE user_id = 7 FOR UPDATE',
        /'done', columnType: 1, type: 1, columnLength: 1 /,
      ],
      ['SELECT done FROM flags WHERE user_id = 7 AND id = 1', /'done', columnType: 1 /],
      [
        'SELECT f.* FROM (SELECT * FROM flags) f WHERE user_id = 7 FOR UPDATE',
        /'id', columnType: 3/,
      ],
      [
        'SELECT (SELECT max(s) FROM flags WHERE user_id = 7) AS s, (SELECT done FROM flags WHERE user_id = 7) AS done FOR UPDATE',
        /'s', columnType: 2/,
      ],
      [
        'SELECT max(s) OVER () AS s, sum(m) AS m, t, id AS t FROM (SELECT * FROM flags) f WHERE user_id = 7 FOR UPDATE',
        /'s', columnType: 8/,
      ],
      [
        'SELECT s, m FROM flags WHERE user_id = 7 UNION (SELECT s, t FROM flags WHERE user_id = 7 FOR UPDATE)',
        /'s', columnType: 2.*'m', columnType: 8/,
      ],
      ['SELECT id FROM orders WHERE user_id = 7 AND cents > (SELECT 1)', /'id', columnType: 8/],
      ['SELECT id FROM orders WHERE cents > (SELECT 1)', /'id', columnType: 3/],
    ] as const
  ).map(([sql, end]): Row => [sql, mysql(end), { answers: [everyType] }]),
  { tables: { ...tables, flags } },
)

/** A view of both engines, as their catalogs show it. */
function view(name: string, sql: string, obstacle: string | null = null): Answer[] {
  const words = new RegExp(`(relname|table_name)\\) = '${name}'`)
  return [
    [words, [[sql]]],
    [/AS obstacle/, [[sql, obstacle]], 1],
    [
      /AS place/,
      [
        ['0', sql, 'shop'],
        ['1', 'id'],
        ['2', 'user_id'],
      ],
      1,
    ],
  ]
}
const live = (
  sql = 'SELECT id AS id, user_id AS user_id FROM orders',
  obstacle?: string,
): Script => ({ answers: view('live', sql, obstacle) })
const body = (...texts: (string | null)[]): Script => ({
  answers: [[/(proname|routine_name)\) = 'f'/, texts.map((text) => [text])]],
})
const mayUse = /may use .*, and would run in only one database/
const oneKey = /so it can only be in a query of one shard key/
const alone = { databases: ['a'] }
const noBuckets = { isStoredOwner: () => false }

scriptTable(
  'views and functions',
  [
    ['SELECT id FROM live WHERE user_id = 7', 'ok', live()],
    ['SELECT l.id FROM public.live l', postgres(), live()],
    [
      'SELECT l.id FROM shop.live l WHERE user_id = 7',
      mysql(),
      live(
        'SELECT shop.orders.id AS x, user_id FROM shop.orders UNION SELECT 1, 2 FROM shop.products',
      ),
    ],
    ['SELECT id FROM other.live', mysql(mayUse), live()],
    [
      'SELECT id FROM fresh WHERE user_id = 7',
      'ok',
      { answers: view('fresh', 'SELECT id AS id, user_id AS user_id FROM orders') },
    ],
    [
      'DELETE FROM items WHERE user_id = 7 AND order_id IN (SELECT id FROM live WHERE user_id = 7)',
      postgres(),
      live(),
    ],
    ['SELECT id FROM live WHERE user_id = 7', postgres(), live(undefined, 'is a security barrier')],
    [
      'SELECT id FROM live WHERE user_id IN (7, 8)',
      postgres(oneKey),
      live(undefined, 'is a security barrier'),
    ],
    [
      'DELETE FROM items WHERE user_id = 7 AND id IN (SELECT id FROM live WHERE user_id = 7)',
      postgres(oneKey),
      live(undefined, 'is a security barrier'),
    ],
    ...["WHERE status = '?'", 'ORDER BY id', 'WHERE status = current_user()'].map(
      (rest): Row => [
        'SELECT id FROM live',
        mysql(oneKey),
        live(`SELECT id AS id, user_id AS user_id FROM orders ${rest}`),
      ],
    ),
    [
      'WITH Orders AS (SELECT 1) SELECT id FROM live',
      postgres(mayUse),
      live('SELECT id FROM "orders"'),
    ],
    ['WITH t AS (SELECT 1) SELECT id FROM live WHERE user_id = 7', postgres(), live()],
    ['SELECT id FROM live', postgres(mayUse), live('SELECT id FROM events_0')],
    ['SELECT id FROM live TABLESAMPLE system (1)', postgres(mayUse), live()],
    ['SELECT id FROM live FOR UPDATE', mayUse, live()],
    ['DELETE FROM live', mayUse, live('SELECT id FROM products')],
    ['SELECT id FROM live', 'ok', live('SELECT id FROM products')],
    [
      'SELECT id FROM live',
      postgres(/no current copy of products/),
      { ...live('SELECT id FROM products'), router: noBuckets },
    ],
    ['SELECT id FROM live', postgres(/gone/), { answers: [[/AS obstacle/, failure({}, 'gone')]] }],
    ['SELECT f()', 'ok', body('SELECT 1')],
    ['SELECT f() FROM orders WHERE user_id = 7', mysql(), body('RETURN 1')],
    ...['SELECT 1 FROM notes', 'PERFORM 1 FROM notes', 'TABLE notes', 'extract(day FROM x)'].map(
      (text): Row => ['SELECT f()', mysql(), body(text)],
    ),
    ...['INSERT', 'UPDATE', 'DELETE', 'TRUNCATE', 'MERGE', 'REPLACE'].map(
      (word): Row => [
        'SELECT f()',
        { postgres: word === 'REPLACE' ? 'ok' : mayUse, mysql: word === 'MERGE' ? 'ok' : mayUse },
        { when: word, ...body(`${word} Products`) },
      ],
    ),
    ['SELECT f()', mysql(), { when: 'it writes', ...body('DELETE FROM notes') }],
    ...[
      ['SELECT 1', 'x.Orders'],
      ['EXECUTE x'],
      ['CALL p()'],
      ['SELECT 1', null],
      [],
      ['SELECT g()'],
    ].map(
      (texts): Row => ['SELECT f()', mysql(mayUse), { when: String(texts), ...body(...texts) }],
    ),
    [
      'SELECT f()',
      mysql(/view live may use orders/),
      { answers: [...body('SELECT 1 FROM live').answers, ...live().answers] },
    ],
    [
      'SELECT f() FROM orders',
      mysql(/combines the sharded table orders with a table in f\(\)/),
      body('SELECT 1 FROM notes'),
    ],
  ],
  {
    facts: [
      ['view', 'live'],
      ['function', 'f'],
      ['function', 'g'],
    ],
  },
)

const stored = { storedTables: (table: string) => [table] }
const guardRefusal = (table: string): Answer => [
  /DELETE/,
  failure({}, `the shard guard refused a changed shard key in ${table}`),
]
const elsewhere = /Another process shards or broadcasts notes/

scriptTable('tables that are not sharded', [
  ['SELECT 1 FROM notes a, notes b', 'ok'],
  ['SELECT 1 FROM notes FOR UPDATE', mysql()],
  ['DELETE FROM notes', mysql(), { shop: alone }],
  ['DELETE FROM notes', mysql(), { when: 'it was sharded before', shop: alone, router: stored }],
  ['DELETE FROM other.notes', mysql(), { shop: alone, router: stored }],
  [
    'SELECT 1 FROM notes',
    mysql(elsewhere),
    { router: stored, answers: [[/^b: /, [{ name: 'id', type: 'int' }]]] },
  ],
  ['DELETE FROM notes', mysql(elsewhere), { shop: alone, answers: [guardRefusal('notes')] }],
  ...['orders', 'products'].map(
    (table): Row => [
      'DELETE FROM notes',
      mysql(/^the shard guard refused/),
      { shop: alone, answers: [guardRefusal(table)] },
    ],
  ),
  [
    'DELETE FROM notes',
    mysql(/foreign key of orders refers to notes/),
    { shop: { tables: { orders: { ...tables.orders, references: { cents: 'notes.id' } } } } },
  ],
  ['SELECT 1 FROM notes, products', mysql(/no current copy of products/), { router: noBuckets }],
  ['SELECT 1 FROM notes', mysql(), { router: noBuckets }],
  [
    'SELECT 1 FROM orders, nots',
    mysql(/no such table/),
    { answers: [[/1 = 0/, failure({}, 'no such table')]] },
  ],
  ['SELECT 1 FROM products', 'ok'],
  ['DELETE FROM shop.products', mysql()],
  ["SELECT nextval('s')", postgres()],
  ['SELECT 1', 'ok'],
])

const planned: Answer[] = [
  [/^a: EXPLAIN/, [{ plan: 'Sort\n  Scan\n' }]],
  [/^b: EXPLAIN/, [{ id: 1, key: null, table: 'orders' }]],
]
const asJson: Answer[] = [
  [/^a: EXPLAIN/, [{ plan: '{"cost": 1}' }]],
  [/^b: EXPLAIN/, [{ plan: [{ cost: 2 }] }]],
]
const cannotAnalyze = /EXPLAIN ANALYZE executes the statement/

scriptTable('EXPLAIN', [
  [
    'EXPLAIN SELECT id FROM orders WHERE user_id = ?',
    'ok',
    { values: [7], request: { options: { rowMode: 'array' } } },
  ],
  ['EXPLAIN DELETE FROM orders WHERE user_id = 7', 'ok'],
  ['EXPLAIN DELETE FROM events WHERE user_id = 7', postgres()],
  ['EXPLAIN DELETE FROM orders WHERE user_id IN (7, 9)', postgres()],
  ['EXPLAIN SELECT id FROM orders WHERE user_id IN (7, 9)\n  ORDER BY id', postgres()],
  ['EXPLAIN SELECT id FROM orders', 'ok', { answers: planned }],
  ['EXPLAIN (FORMAT JSON) SELECT id FROM orders', postgres(), { answers: asJson }],
  [
    'EXPLAIN FORMAT=JSON SELECT id FROM orders',
    mysql(),
    { answers: [[/^a: EXPLAIN/, [{ plan: Buffer.from('{"cost": 1}') }]]], ...prepared },
  ],
  [
    'EXPLAIN ANALYZE SELECT id FROM orders WHERE cents > (SELECT max(cents) FROM orders)',
    postgres(),
  ],
  ['EXPLAIN INSERT INTO orders VALUES (1, 3 + 4)', postgres()],
  [
    'EXPLAIN INSERT INTO orders VALUES (1, 0)',
    mysql(/would not store 0/),
    { answers: [[/auto_increment/, [[1]]]] },
  ],
  ['EXPLAIN DELETE FROM products', postgres()],
  ['EXPLAIN SELECT born FROM tasks WHERE user_id = 7', mysql()],
  [
    'EXPLAIN SELECT kind FROM events WHERE user_id = 7 AND MATCH (kind) AGAINST (1) ORDER BY id',
    mysql(),
  ],
  ['EXPLAIN DELETE FROM notes', mysql(), { shop: alone }],
  ['EXPLAIN SELECT 1 FROM notes, products', mysql(/no current copy/), { router: noBuckets }],
  ['EXPLAIN ANALYZE DELETE FROM notes', mysql(), { shop: alone }],
  ['EXPLAIN SELECT 1', 'ok'],
  ["EXPLAIN SELECT nextval('s')", postgres()],
  [
    'EXPLAIN ANALYZE DELETE FROM orders WHERE id = 1',
    postgres(),
    { answers: [[/^b: .*holdfast_key/, [['7']]]] },
  ],
  ['EXPLAIN ANALYZE DELETE FROM orders', postgres(), { when: 'no row matches' }],
  ['EXPLAIN ANALYZE SELECT 1 FROM orders WHERE user_id = 7 FOR UPDATE', postgres()],
  [
    'EXPLAIN ANALYZE INSERT INTO users VALUES (3 + 4, 1)',
    postgres(),
    { answers: [[/CAST\(CAST/, [['7']]]] },
  ],
  ['EXPLAIN ANALYZE DELETE FROM events WHERE user_id = 7', cannotAnalyze],
  ['EXPLAIN ANALYZE DELETE FROM products', cannotAnalyze],
])
