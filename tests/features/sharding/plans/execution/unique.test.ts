/** What a write asks the other shards about its unique values, and what it makes of their answers. */
import { keySeparator } from '../../../../../src/features/sharding/map/shard-key.ts'
import { type Answer, failure } from '../scripted.ts'
import { type Row, range, scriptTable } from './table.ts'

const columns = 'id int, org int, email text null, n int null'
const table = (more: object) => ({ columns, key: 'org', ...more })
const tables = {
  plain: table({ unique: [['email']] }),
  pairs: table({ unique: [['email', 'n']], defaults: { n: '1' } }),
  twice: table({ unique: [['email'], ['n']], defaults: { n: null } }),
  local: table({ unique: [['email', 'org']], primaryKey: ['org', 'id'] }),
  split: table({
    unique: [
      ['org', 'email'],
      ['id', 'n'],
    ],
    tableShards: { count: 2, key: 'id' },
  }),
  folded: table({ indexes: [{ on: ['lower(`email`)', 'n'] }] }),
  partial: table({ indexes: [{ on: ['email'], where: '`n` > 0' }] }),
  computed: table({
    columns: `${columns}, live text null generated`,
    defaults: { live: 'upper(`email`)' },
    unique: [['live']],
  }),
  nulls: table({ indexes: [{ on: ['email', 'n'], areNullsEqual: true }] }),
  rooms: table({ indexes: [{ on: ['n'], operator: '&&' }] }),
  later: table({ indexes: [{ on: ['email'], isDeferrable: true }] }),
  prefixed: table({ indexes: [{ on: ['email'], prefixLength: 3 }] }),
  opaque: table({ indexes: [{ on: ['cast(opaque as char array)'] }] }),
  triggered: table({
    unique: [['email']],
    indexes: [{ on: ['lower(`email`)'] }],
    trigger: 'NEW.email := 1',
  }),
  children: table({ unique: [['n', 'email']], references: { n: 'plain.id' } }),
  priced: table({ unique: [['n', 'email']], references: { n: 'products.id' } }),
  folders: table({
    indexes: [{ on: ['n', 'email'], areNullsEqual: true }],
    references: { n: 'folders.id' },
  }),
  products: { columns: 'id int, name text' },
}

const clash = (kind = 'stored', times = Infinity): Answer => [
  /^b: .*holdfast_kind/,
  [[kind, 'ann', 'other']],
  times,
]
const duplicate = /duplicate key value violates unique constraint|Duplicate entry 'ann'/
const evaluated = (...rows: (string | null)[][]): Answer => [
  /SELECT CONCAT\(holdfast_at\)/,
  rows,
  1,
]
const text = (value: string) => `utf8mb4 utf8mb4_bin ${Buffer.from(value).toString('hex')}`
const postgres = (end: Row[1] = 'ok') => ({ postgres: end })
const mysql = (end: Row[1] = 'ok') => ({ mysql: end })
const dropped = { tables: { ...tables, plain: table({}) } }
const unknownColumn: Answer = [/holdfast_kind/, failure({ code: '42703' }, 'no such column')]

scriptTable(
  'unique values of an INSERT',
  [
    ['INSERT INTO plain VALUES (1, 7, ?), (2, 7, NULL)', 'ok', { values: ['ann'] }],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann'), (2, 8, lower('ANN'))",
      duplicate,
      { answers: [clash()] },
    ],
    ['INSERT INTO plain VALUES (1, 7, ?), (2, 7, DEFAULT)', 'ok', { values: [null] }],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      'ok',
      { when: 'without the guard', shop: { guard: false } },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      'ok',
      { when: 'one database', shop: { databases: ['a'] } },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      'ok',
      { when: 'a generated id', shop: { generatedIds: ['plain.id', 'plain.email'] } },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      'ok',
      { when: 'in a move', shop: { moving: ['b'] } },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      postgres(),
      { when: 'the index was dropped', migrated: dropped, answers: [clash()] },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      postgres(),
      { when: 'its column was dropped', migrated: dropped, answers: [unknownColumn] },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      postgres(/no such column/),
      { answers: [unknownColumn] },
    ],
    [
      "INSERT INTO plain VALUES (1, 7, 'ann')",
      postgres(/gone/),
      { migrated: dropped, answers: [[/holdfast_kind/, failure({}, 'gone')]] },
    ],
    ...['rand()', 'tenant()', 'unnest(1)', 'lastval()', 'last_insert_id()', '@n', 'id'].map(
      (value): Row => [
        `INSERT INTO plain VALUES (1, 7, ${value})`,
        mysql(),
        { answers: [[/routine_definition/, [['RETURN 1']]]] },
      ],
    ),
    ["INSERT INTO pairs (org, email) VALUES (7, 'ann')", 'ok'],
    ["INSERT INTO twice (org, email) VALUES (7, 'ann')", postgres()],
    ["INSERT INTO local VALUES (1, 7, 'ann')", 'ok'],
    ["INSERT INTO split VALUES (1, 7, 'ann', 5)", 'ok'],
    ["INSERT INTO children VALUES (1, 7, 'ann', 5)", 'ok'],
    ["INSERT INTO priced VALUES (1, 7, 'ann', 5)", postgres(duplicate), { answers: [clash()] }],
    // Rows without a parent can be in any database.
    ["INSERT INTO folders VALUES (1, 7, 'ann', NULL)", postgres(duplicate), { answers: [clash()] }],
    [
      'INSERT INTO nulls VALUES (1, 7, NULL, 5), (2, 8, NULL, 5)',
      postgres(duplicate),
      { answers: [clash('repeated')] },
    ],
    [
      'INSERT INTO rooms VALUES (1, 7, NULL, 5), (2, 8, NULL, 5)',
      postgres(/violates exclusion constraint/),
      { answers: [evaluated(['0', '5'], ['1', '5']), clash()] },
    ],
    ["INSERT INTO later VALUES (1, 7, 'ann')", postgres(duplicate), { answers: [clash()] }],
    ["INSERT INTO later VALUES (1, 7, 'ann')", postgres(), { when: 'in a transaction', keys: [] }],
    ["INSERT INTO opaque VALUES (1, 7, 'ann')", 'ok'],
    ["INSERT INTO triggered VALUES (1, 7, 'ann')", postgres()],
    [
      "INSERT INTO partial VALUES (1, 7, 'ann', 0), (2, 8, 'bob', 1)",
      postgres(),
      { answers: [evaluated(['1', "'bob'::text"])] },
    ],
    [
      "INSERT INTO folded VALUES (1, 7, 'Ann', NULL)",
      postgres(),
      { answers: [evaluated(['0', "'ann'::text", 'NULL::integer'])] },
    ],
    ["INSERT INTO computed (org, email) VALUES (7, 'ann')", 'ok'],
    [
      "INSERT INTO prefixed VALUES (1, 7, 'ann')",
      mysql(),
      { answers: [evaluated(['0', text('ann')])] },
    ],
    [
      'INSERT INTO folded VALUES (1, 7, 1, 1), (2, 7, 2, 2), (3, 7, 3, 3), (4, 7, 4, 4)',
      mysql(),
      {
        answers: [
          evaluated(
            ['0', 'binary binary FF', text('-12.5e+10').replace('utf8mb4', 'binary')],
            [
              '1',
              text("12:00 '").replace('utf8mb4', 'binary'),
              text('1-2').replace('utf8mb4', 'binary'),
            ],
            [
              '2',
              text('1e10').replace('utf8mb4', 'binary'),
              text('7').replace('utf8mb4', 'binary'),
            ],
            ['3', null, text('a')],
          ),
        ],
      },
    ],
    [
      `INSERT INTO plain VALUES ${range(501).map((id) => `(${id}, ${7 + 2 * (id % 2)}, ${id})`)}`,
      'ok',
    ],
  ],
  {
    tables,
    facts: [
      ['function', 'tenant'],
      ['set', 'unnest'],
    ],
  },
)

const typed = (types: string[]) => ({
  tables: {
    typed: {
      columns: `id int, org int, ${types.map((type, at) => `c${at} ${type}`).join(', ')}`,
      key: 'org',
      unique: [types.map((_, at) => `c${at}`)],
    },
  },
})
const ofMysql = [
  'char(2)',
  'binary(2)',
  'varbinary(9)',
  'blob',
  'bit(1)',
  'tinyint',
  'bigint unsigned',
  'point',
]
const times = ['date', 'datetime(3)', 'timestamp', 'time', 'decimal(9,2)', 'json', 'double', 'year']
const before = (...texts: (string | null)[]): Answer => [/^b: .*holdfast_place/, [['7', ...texts]]]

scriptTable('unique values of each type', [
  ...[ofMysql, times].flatMap((types): Row[] => [
    ['INSERT INTO typed VALUES (1, 7, 1, 2, 3, 4, 5, 6, 7, 8)', mysql(), { shop: typed(types) }],
    [
      'UPDATE typed SET c0 = 1 WHERE org = 7',
      mysql(),
      { shop: typed(types), answers: [before(...range(16).map(String))] },
    ],
  ]),
  [
    'UPDATE typed SET c0 = 1 WHERE org = 7',
    postgres(),
    {
      shop: typed(['character varying(20)', 'bit(1)', 'varbinary']),
      answers: [before(...range(6).map(String))],
    },
  ],
])

const printed = (...texts: (string | null)[]): Answer => [
  /holdfast_value_0|AS holdfast_0$/,
  [texts],
  1,
]
const own = 'FROM local WHERE org = 7'

scriptTable(
  'unique values from queries',
  [
    [
      `INSERT INTO pairs (org, email) SELECT 7, ? ${own}`,
      duplicate,
      { values: ['ann'], answers: [printed('1', 'ann', '1'), clash()] },
    ],
    [`INSERT INTO pairs SELECT * ${own}`, postgres(), { answers: [printed('1', 'ann', null)] }],
    [
      `INSERT INTO plain SELECT 1, 7, ?, p.* FROM (SELECT 1 AS n) p`,
      postgres(),
      { values: ['ann'] },
    ],
    [`INSERT INTO twice SELECT id, org, email ${own}`, postgres()],
    [`INSERT INTO plain SELECT id, org, random() ${own}`, postgres()],
    [`INSERT INTO plain SELECT id, org, email ${own} FOR UPDATE`, 'ok'],
    [`WITH r AS (SELECT random() AS x) INSERT INTO plain SELECT 1, 7, x FROM r`, postgres()],
    [`WITH r AS (SELECT 1 AS x) INSERT INTO plain SELECT 1, 7, x FROM r`, postgres()],
    [
      `INSERT INTO pairs VALUES (1, 7, (SELECT email ${own}), 1), (2, 7, 'bob', (SELECT n ${own}))`,
      'ok',
      { answers: [[/AS holdfast_1$/, [['ann', '2']], 1]] },
    ],
    [
      `INSERT INTO plain VALUES (1, 7, (SELECT rand() ${own})), (2, 7, concat(id, (SELECT email ${own})))`,
      mysql(),
    ],
    [`WITH x AS (INSERT INTO plain VALUES (1, 7, (SELECT email ${own}))) SELECT 1`, postgres()],
    [
      "WITH x AS (DELETE FROM local WHERE org = 7) INSERT INTO plain VALUES (1, 7, 'ann')",
      postgres(duplicate),
      { answers: [clash()] },
    ],
    [
      "WITH x AS (DELETE FROM plain WHERE org = 7) INSERT INTO plain VALUES (1, 7, 'ann')",
      postgres(),
      { answers: [clash()] },
    ],
  ],
  { tables },
)

const changes = (...rows: (string | null)[][]): Answer => [/^b: .*holdfast_place/, rows]
const annToBob = changes(['7', 'ann', 'bob'])

scriptTable(
  'unique values of an UPDATE',
  [
    [
      'UPDATE plain SET n = 1, EMAIL = ? WHERE org = ?',
      duplicate,
      { values: ['bob', 7], answers: [annToBob, clash()] },
    ],
    [
      'UPDATE plain SET email = email WHERE org = 7',
      'ok',
      { answers: [changes(['7', 'ann', 'ann'], ['7', 'bob', null])] },
    ],
    [
      'UPDATE plain SET email = n WHERE org IN (7, 9)',
      'ok',
      {
        when: 'rows pass their values on',
        answers: [changes(['7', 'ann', 'cy'], ['9', null, 'ann'], ['9', 'dee', 'bob'])],
      },
    ],
    [
      'UPDATE plain SET email = n WHERE org IN (7, 9)',
      postgres(),
      {
        when: 'rows swap their values',
        answers: [changes(['7', 'ann', 'bob'], ['9', 'bob', 'ann'])],
      },
    ],
    ['UPDATE plain SET email = 1', postgres(), { answers: [[/^b: .*holdfast_key FROM/, [['7']]]] }],
    ['UPDATE plain SET n = 1 WHERE org = 7', 'ok'],
    ['DELETE FROM plain WHERE org = 7', 'ok'],
    ['UPDATE plain SET email = 1 WHERE org = NULL', 'ok'],
    ['UPDATE plain SET email = concat(1, rand(), random()) WHERE org = 7', 'ok'],
    ['UPDATE plain SET n = 1, email = n WHERE org = 7', 'ok'],
    ['UPDATE plain SET email = n, n = 1 WHERE org = 7 ORDER BY id DESC, n LIMIT 2', mysql()],
    ['UPDATE plain SET email = 1 WHERE org = 7 ORDER BY rand() LIMIT 1', mysql()],
    ['UPDATE plain SET email = 1, email = 2 WHERE org = 7', mysql()],
    [
      'UPDATE IGNORE plain SET email = 1 WHERE org = 7',
      mysql(/UPDATE IGNORE meets the same email/),
      { answers: [annToBob, clash()] },
    ],
    [
      'UPDATE pairs SET n = DEFAULT WHERE org = 7',
      postgres(),
      { answers: [changes(['7', 'ann', null, '2', '1'])] },
    ],
    ['UPDATE pairs SET email = 1, n = random() WHERE org = 7', postgres()],
    ['UPDATE twice SET n = DEFAULT WHERE org = 7', postgres()],
    [
      'UPDATE nulls SET email = NULL WHERE org = 7',
      postgres(),
      { answers: [changes(['7', 'ann', null, null, null])] },
    ],
    [
      'UPDATE folded SET email = 1 WHERE org = 7',
      'ok',
      { answers: [changes(['7', null, '1', null, null])] },
    ],
    ["UPDATE pairs SET (n, email) = ROW (2, 'x') WHERE org = 7", postgres()],
    ["UPDATE plain SET (email) = ROW('x') WHERE org = 7", postgres()],
    ["UPDATE plain SET (n, email) = ((2, 'x')) WHERE org = 7", postgres()],
    ["UPDATE plain SET (n, email) = (SELECT 2, 'x') WHERE org = 7", postgres()],
    ["UPDATE plain SET email[1] = 'x' WHERE org = 7", postgres()],
    [
      'UPDATE split SET email = 1 WHERE org = 7 AND id = 3',
      postgres(),
      { answers: [changes([`7${keySeparator}3`, '7', null, 'ann', 'bob'])] },
    ],
    [
      'UPDATE partial SET n = n + 1 WHERE org = 7',
      postgres(),
      {
        when: 'one row stays in the index, and one enters it',
        answers: [
          changes(['7', 'ann', null, '1', '2'], ['7', 'bob', null, '0', '1']),
          evaluated(['0', "'ann'"], ['1', "'bob'"]),
          evaluated(['0', "'ann'"]),
        ],
      },
    ],
  ],
  { tables },
)

const met = (...row: (string | null)[]): Answer => [/holdfast_updates/, [row]]
const ann = "VALUES (1, 7, 'ann', 5)"
const byId = {
  generatedIds: Object.keys(tables)
    .slice(0, -1)
    .map((name) => `${name}.id`),
}
const onId = (name: string, rest: string) =>
  `INSERT INTO ${name} ${ann} ON CONFLICT (id) DO UPDATE SET ${rest}`
const onDuplicate = (rest: string, alias = '') =>
  `INSERT INTO plain ${ann} ${alias} ON DUPLICATE KEY UPDATE ${rest}`

scriptTable(
  'unique values of an upsert',
  [
    [onId('plain', 'email = excluded.email'), postgres()],
    [onId('plain', 'n = 1'), postgres(duplicate), { when: 'it inserts', answers: [clash()] }],
    [
      onId('plain', 'n = 1'),
      postgres(),
      { when: 'it updates', answers: [clash(), met('0', null)] },
    ],
    [
      onId('plain', 'email = plain.email || excluded.n || 1 WHERE plain.n > excluded.id'),
      postgres(),
      { answers: [met('0', 'yes', 'ann', 'bob')] },
    ],
    [
      onId('plain', "email = 'bob' WHERE false"),
      postgres(),
      { answers: [met('0', null, 'ann', 'bob')] },
    ],
    [onId('pairs', 'email = excluded.email, n = 2'), postgres()],
    [onId('split', 'email = excluded.email'), postgres()],
    ...['(SELECT 1)', 'random()', 'to_json(excluded.*)', 'excluded.live', 'missing'].map(
      (value): Row => [
        onId('computed', `email = ${value}`),
        postgres(),
        { answers: [met('0', null)] },
      ],
    ),
    [
      onId('plain', 'email = (SELECT 1)'),
      postgres(/has the same email as a row of another key/),
      { answers: [clash(), met('0', null)] },
    ],
    [
      onDuplicate('email = concat(VALUES(n), email)'),
      mysql(),
      { answers: [met('0', 'yes', 'ann', 'bob')] },
    ],
    [onDuplicate('email = new.email', 'AS new'), mysql()],
    [onDuplicate('n = 1, email = n'), mysql()],
  ],
  { tables, ...byId },
)

const otherKey = /conflicts on .* with a row that has another shard key/
const found = (...keys: string[]): Answer => [
  /^a: SELECT to_jsonb.*LIMIT 2$/,
  keys.map((key) => [key]),
]
const locked: Answer = [/FOR KEY SHARE/, [['8']]]
const meetsEight = { answers: [clash('stored', 1), found('8'), locked] }
const onEmail = 'ON CONFLICT (email) DO'

scriptTable(
  'conflicts of an upsert',
  [
    [`INSERT INTO local ${ann} ON CONFLICT DO NOTHING`, postgres()],
    [`INSERT INTO twice ${ann} ON CONFLICT DO NOTHING`, postgres()],
    [`INSERT INTO twice ${ann} ON CONFLICT ON CONSTRAINT twice_n_key DO NOTHING`, postgres()],
    [`INSERT INTO split ${ann} ON CONFLICT ON CONSTRAINT split_id_n_key DO NOTHING`, postgres()],
    [`INSERT INTO pairs ${ann} ON CONFLICT (n, email COLLATE "C") DO NOTHING`, postgres()],
    [`INSERT INTO folded ${ann} ON CONFLICT (n, lower(email)) DO NOTHING`, postgres()],
    [`INSERT INTO partial ${ann} ON CONFLICT (email) WHERE n > 0 DO UPDATE SET id = 2`, postgres()],
    [
      `INSERT INTO partial ${ann} ${onEmail} UPDATE SET id = 2 WHERE true`,
      postgres(),
      { when: 'an index that the catalog lacks' },
    ],
    [
      `INSERT INTO local ${ann} ON CONFLICT (lower(email)) DO NOTHING`,
      postgres(/can conflict on an expression/),
    ],
    [
      `INSERT INTO computed ${ann} ON CONFLICT (live, n) DO NOTHING`,
      postgres(/can conflict on an expression/),
    ],
    [`INSERT INTO later ${ann} ON CONFLICT DO NOTHING`, postgres(), { keys: [] }],
    ["INSERT INTO twice (org, email) VALUES (7, 'ann') ON CONFLICT (n) DO NOTHING", postgres()],
    [
      "INSERT INTO twice VALUES (1, 7, 'ann', DEFAULT) ON CONFLICT (email, n) DO NOTHING",
      postgres(),
    ],
    [
      "INSERT INTO folded VALUES (1, 7, 'ann', id), (2, 7, id, 5) ON DUPLICATE KEY UPDATE id = id",
      mysql(/leaves different parts of/),
    ],
    ["INSERT INTO pairs VALUES (1, 7, 'ann', id) ON DUPLICATE KEY UPDATE id = id", mysql()],
    [
      `INSERT INTO plain VALUES (1, 7, (SELECT name FROM products)) ${onEmail} NOTHING`,
      postgres(/takes email from a subquery/),
    ],
    ["INSERT IGNORE INTO plain SELECT 1, 7, 'ann'", mysql(/selects its rows/)],
    [`INSERT INTO plain SELECT 1, 7, 'ann' ${onEmail} NOTHING`, postgres()],
    [
      `INSERT INTO plain ${ann}, (2, 8, 'ann', 5) ${onEmail} NOTHING`,
      postgres(/has rows with the same email and different keys/),
      { answers: [clash('repeated')] },
    ],
    [`REPLACE INTO plain ${ann}`, mysql(otherKey), meetsEight],
    // One row of Postgres runs under the key of the row that it meets.
    [
      `INSERT INTO plain VALUES (1, ?, ?::text) ${onEmail} UPDATE SET n = excluded.id`,
      postgres(),
      { values: [7, 'ann'], ...meetsEight },
    ],
    [
      `INSERT INTO plain (id, email) VALUES (1, 'ann') ${onEmail} NOTHING`,
      postgres(),
      { answers: [[/pg_attrdef/, [['7']]], [/CAST\(CAST/, [['7']]], ...meetsEight.answers] },
    ],
    [
      `INSERT INTO plain ${ann} ${onEmail} NOTHING`,
      postgres(/^not-applied.*has just changed/),
      { answers: [clash(), found('8')] },
    ],
    [
      `INSERT INTO plain ${ann} ${onEmail} NOTHING`,
      postgres(otherKey),
      { when: 'the row is gone', answers: [clash()] },
    ],
    [
      `INSERT INTO plain ${ann} ${onEmail} NOTHING`,
      postgres(otherKey),
      { when: 'two rows have the value', answers: [clash(), found('8', '10')] },
    ],
    [
      `INSERT INTO plain ${ann} ${onEmail} NOTHING`,
      postgres(/gone/),
      { answers: [[/holdfast_kind/, failure({}, 'gone')], found('8'), locked] },
    ],
    [
      `INSERT INTO twice ${ann} ${onEmail} UPDATE SET n = 6`,
      postgres(duplicate),
      { answers: [clash(), found('8'), locked] },
    ],
    [
      `INSERT INTO partial ${ann} ON CONFLICT (email) WHERE n > 0 DO NOTHING`,
      postgres(),
      { answers: [evaluated(['0', "'ann'"]), evaluated(['0', "'ann'"]), ...meetsEight.answers] },
    ],
    ...[
      `INSERT INTO plain ${ann} ${onEmail} UPDATE SET n = excluded.org`,
      `INSERT INTO plain ${ann} ${onEmail} UPDATE SET n = 1, org = 7`,
      `INSERT INTO plain ${ann} ${onEmail} UPDATE SET n = f(excluded)`,
      `INSERT INTO plain VALUES (1, 7, lower('A')) ${onEmail} NOTHING`,
      `INSERT INTO plain ${ann}, (2, 7, 'bob', 5) ${onEmail} NOTHING`,
      `INSERT INTO plain ${ann} ${onEmail} NOTHING RETURNING (SELECT 1 ${own})`,
      `INSERT INTO split ${ann} ON CONFLICT (id, n) DO NOTHING`,
      `WITH x AS (INSERT INTO plain ${ann} ${onEmail} NOTHING) SELECT 1`,
      `WITH x AS (DELETE FROM local WHERE org = 7) INSERT INTO plain ${ann} ${onEmail} NOTHING`,
    ].map((sql): Row => [sql, postgres(otherKey), meetsEight]),
  ],
  { tables },
)
