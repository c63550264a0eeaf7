/** The shard keys to which a query is confined. Too few would lose rows, and too many would cost a database's availability. */
import { keysOf, otherShards, planTable, prefixed, type Row } from './table.ts'

planTable(
  'conditions',
  keysOf,
  prefixed('SELECT cents FROM orders WHERE', [
    ['user_id = 7', '7'],
    ['7 = user_id', '7'],
    ['user_id = -7', '-7'],
    ['(((orders.user_id) = (7)))', '7'],
    ['user_id IN (7, 8, 7)', '7 8'],
    ['user_id IN (7, NULL)', '7'],
    ['user_id = NULL', ''],
    ['user_id = 7 OR user_id = 8', '7 8'],
    ['user_id = 7 OR user_id = 7', '7'],
    ['(user_id = 7 AND cents = 1) OR (cents = 2 AND user_id IN (8, 9))', '7 8 9'],
    ['cents = 1 AND (user_id = 7 OR (user_id = 8 OR user_id = 9))', '7 8 9'],
    ['user_id IN (7, 8, 9) AND user_id = 8', '8'],
    ['user_id = 8 AND user_id IN (7, 8, 9)', '8'],
    ["user_id = 'x' AND user_id = 8", '8'],
    ['(cents, user_id) = (1, 7)', '7'],
    ['(cents, user_id) IN ((1, 7), (id, 8))', '7 8'],
    ['user_id = cents AND cents = 7', '7'],
    ['cents = id AND 7 = id AND cents = user_id', '7'],
    ['user_id IN (cents) AND cents = 7', '7'],
    ['user_id = 7 OR cents = 1', 'all'],
    ['cents = 1 OR user_id = 7', 'all'],
    ['user_id = 7 AND cents = 1 OR cents = 2', 'all'],
    ["user_id = 7 OR user_id = 'x'", 'all'],
    ['user_id = 7 XOR cents = 1', { mysql: 'all' }],
    ['user_id = 7 || cents = 1', { mysql: 'all' }],
    ['NOT user_id = 7', 'all'],
    ['NOT (user_id = 7 AND cents = 1)', 'all'],
    ['user_id NOT IN (7)', 'all'],
    ['user_id <> 7', 'all'],
    ['user_id >= 7', 'all'],
    ['user_id BETWEEN 7 AND 8', 'all'],
    ['user_id IS NULL', 'all'],
    ['(user_id = 7) IS NOT TRUE', 'all'],
    ['(user_id = 7) = false', 'all'],
    ['CASE WHEN user_id = 7 THEN false ELSE true END', 'all'],
    ['coalesce(user_id = 7, true)', 'all'],
    ['user_id + 1 = 8', 'all'],
    ['user_id = 7 + 1', 'all'],
    ['abs(user_id) = 7', 'all'],
    ['user_id IN (7, cents)', 'all'],
    ['user_id IN (cents, id) AND cents = 7', 'all'],
    ['(cents, user_id) IN ((1, 7), (2, id))', 'all'],
    ['(user_id = cents OR id = 1) AND cents = 7', 'all'],
    ["user_id = status AND status = '7'", 'all'],
    ['cents = 7', 'all'],
    ['USER_ID = 7', '7'],
    ['"USER_ID" = 7', { postgres: 'all' }],
    ['user_id = ANY (ARRAY[7, 8])', { postgres: '7 8' }],
    ["user_id = ANY ('{7,8}')", { postgres: '7 8' }],
    ["user_id = ANY ('{{7},{8}}')", { postgres: 'all' }],
    ['user_id = ANY (ARRAY[7, cents])', { postgres: 'all' }],
    ['user_id <> ANY (ARRAY[7])', { postgres: 'all' }],
    ['user_id <> ALL (ARRAY[7])', { postgres: 'all' }],
    ['user_id = ALL (?)', { postgres: 'all' }, [[]]],
    ['user_id = ANY (?::int[])', { postgres: '7 8' }, [[7, null, '8']]],
    ['user_id = ANY (?)', { postgres: '' }, [[]]],
    ['user_id = ANY (?)', { postgres: 'all' }, [[[7], [8]]]],
  ]),
)

planTable(
  'values of an integer key',
  keysOf,
  prefixed('SELECT cents FROM orders WHERE', [
    ['cents = ? AND user_id = ?', '7', [8, 7]],
    ['user_id = ?', '7', [7n]],
    ['user_id = ?', '7', ['7']],
    ['user_id = ?', '', [null]],
    ['user_id = ?', '', [undefined]],
    ['user_id = 9007199254740993', '9007199254740993'],
    ["user_id = '007'", '7'],
    // The database would round, parse or reject these.
    ['user_id = ?', 'all', [7.5]],
    ['user_id = ?', 'all', [2 ** 53]],
    ['user_id = ?', 'all', [true]],
    ['user_id = ?', 'all', [new Date(0)]],
    ['user_id = ?', 'all', [Buffer.from('7')]],
    ['user_id IN (?, ?)', 'all', [7, '8abc']],
    ['user_id = 7.0', 'all'],
    ['user_id = 7e0', 'all'],
    ["user_id = ' 7'", 'all'],
    ['user_id = true', 'all'],
    ['user_id = CAST(7 AS signed)', { mysql: '7' }],
    ['user_id = CAST(-7 AS unsigned)', { mysql: 'all' }],
    ['user_id = CAST(77 AS char(1))', { mysql: 'all' }],
    ['user_id = 0x37', { mysql: 'all' }],
    ...[
      'int',
      'int8',
      'integer',
      'smallint',
      'bigint',
      'numeric',
      'pg_catalog.int4',
      'text::int',
    ].map((type): Row => [`user_id = '7'::${type}`, { postgres: '7' }]),
    ...[
      'numeric(1, -1)',
      'real',
      'bit(2)::int',
      'varchar(1)::int',
      'interval',
      'app.int',
      'point',
    ].map((type): Row => [`user_id = 77::${type}`, { postgres: 'all' }]),
  ]),
)

const byKind = (type: string) => ({
  tables: { posts: { columns: `id int, owner ${type}, title text`, key: 'owner' } },
  kinds: [type],
})
const posts = (rows: Row[]) => prefixed('SELECT title FROM posts WHERE', rows)
const uuid = '0b7e1c52-5d1f-4c2a-9a0e-3f6d8b1a2c4d'

planTable(
  'values of a text key',
  keysOf,
  posts([
    ["owner = 'ann'", 'ann'],
    ["owner IN ('o''neil', '上海')", "o'neil 上海"],
    ['owner = ?', 'Ann', ['Ann']],
    ["owner = title AND title = 'ann'", 'ann'],
    // MySQL compares these as numbers, so 7 equals '07'.
    ['owner = 7', { mysql: 'all' }],
    ['owner = ?', { postgres: '7', mysql: 'all' }, [7]],
    ["owner = 'ann' COLLATE utf8mb4_general_ci", { mysql: 'all' }],
    ["owner = 'a' 'nn'", { mysql: 'ann' }],
    ["owner LIKE 'ann'", 'all'],
    ["lower(owner) = 'ann'", 'all'],
    ...['text', 'varchar', 'character varying', 'pg_catalog.text'].map(
      (type): Row => [`owner = 'ann'::${type}`, { postgres: 'ann' }],
    ),
    ...['varchar(1)', 'char', 'citext', 'int::text'].map(
      (type): Row => [`owner = '07'::${type}`, { postgres: 'all' }],
    ),
    ['owner = ANY (?::text[])', { postgres: 'ann bob' }, [['ann', 'bob']]],
    [`owner = ANY ('{"a,b"}')`, { postgres: 'all' }],
  ]),
  byKind('text'),
)

planTable(
  'values of a UUID key',
  keysOf,
  posts([
    ['owner = ?', { postgres: uuid }, [uuid]],
    ['owner = ?::uuid', { postgres: uuid }, [uuid]],
    ['owner = ANY (?::text[]::uuid[])', { postgres: uuid }, [`{${uuid}}`]],
    ['owner = ?::varchar(8)::uuid', { postgres: 'all' }, [uuid]],
    ['owner = ?', { postgres: 'all' }, ['not one']],
  ]),
  byKind('uuid'),
)

planTable(
  'values of a date key',
  keysOf,
  posts([
    ["owner = '2024-02-29'", '2024-02-29'],
    ["owner = CAST('2024-02-29' AS date)", '2024-02-29'],
    ["owner = CAST('2024-02-29' AS timestamptz)", { postgres: 'all' }],
    ["owner = 'today'", 'all'],
    ['owner = ?', 'all', [new Date(0)]],
  ]),
  byKind('date'),
)

const many = (count: number) => Array.from({ length: count }, (_, at) => at + 1)
const composite = {
  tables: {
    posts: { columns: 'id int, region text, org int', key: ['region', 'org'] },
    likes: {
      columns: 'id int, region text, org int, post int',
      key: ['region', 'org'],
      references: { post: 'posts.id' },
    },
  },
  kinds: ['text', 'integer'],
} as const

planTable(
  'keys of two columns',
  keysOf,
  prefixed('SELECT p.id FROM posts p', [
    ["WHERE org = 7 AND region = 'eu'", 'eu,7'],
    ["WHERE region IN ('eu', 'us') AND org IN (7, 8)", 'eu,7 eu,8 us,7 us,8'],
    ["WHERE (org, region) = (7, 'eu')", 'eu,7'],
    ["WHERE region = 'eu'", 'all'],
    ['WHERE org = 7', 'all'],
    ["WHERE region = 'eu' OR org = 7", 'all'],
    ["JOIN likes l USING (region, org) WHERE p.region = 'eu' AND l.org = 7", 'eu,7'],
    ["JOIN likes l ON l.post = p.id WHERE p.region = 'eu' AND l.org = 7", 'eu,7'],
    ['JOIN likes l ON (l.region, l.org) = (p.region, p.org)', 'all'],
    ["JOIN likes l ON l.org = p.org WHERE p.region = 'eu' AND p.org = 7", otherShards],
    ['JOIN likes l ON l.region = p.region', otherShards],
    [
      'JOIN posts q ON q.id = p.id JOIN likes l ON l.region = p.region AND l.org = q.id',
      otherShards,
    ],
  ]),
  composite,
)

planTable(
  'many keys',
  ({ keys }) => String(keys === 'all' ? keys : keys.length),
  [100, 101].map(
    (count): Row => [
      `SELECT id FROM posts WHERE region IN (${many(100).map((at) => `'r${at}'`)}) AND org IN (${many(count)})`,
      count === 100 ? '10000' : 'all',
    ],
  ),
  composite,
)
