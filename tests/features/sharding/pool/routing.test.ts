/** Which keys and physical tables a query is confined to. The shard key here has two columns. */
import { describe, expect, it } from 'vitest'
import { namesOf } from '../../../../src/features/sharding/routing/physical.ts'
import { planOf } from '../../../../src/features/sharding/routing/plan.ts'
import { shardKeysOf } from '../../../../src/features/sharding/routing/values.ts'
import { loadParser } from '../../../../src/features/sharding/sql/syntax/parser.ts'

const columns = ['id', 'org', 'post', 'region', 'title'].map((name, at) => ({
  name,
  type: at < 3 ? 'int' : 'varchar(9)',
  collation: { region: 'utf8mb4_bin', title: 'utf8mb4_general_ci' }[name] ?? '',
}))
const forBoth = (value) => new Map(['posts', 'likes'].map((table) => [table, value]))
const none = new Set()
const catalog = {
  tables: forBoth(columns),
  primaryKeys: forBoth(['id']),
  foreignKeys: [{ table: 'likes', columns: ['post'], parent: 'posts', parentColumns: ['id'] }],
  aggregates: new Set(['count']),
  schemas: none,
  invisible: none,
  views: none,
  userFunctions: none,
  quotingModes: none,
}
const router = {
  kinds: ['text', 'integer'],
  tableKinds: new Map([['posts', ['integer']]]),
  set: {
    shards: new Map([['a', { dialect: { name: 'mysql' } }]]),
    placement: { isHashed: true },
    tables: new Map(),
    logicalTables: forBoth(['region', 'org']),
    tableShards: new Map([['posts', { names: ['p0', 'p1', 'p2'], keys: ['id'], by: 'modulo' }]]),
    broadcast: [],
  },
}
const parse = await loadParser('mysql')
const plan = (from: string) => planOf(router, catalog, parse(`SELECT 1 FROM ${from}`)[0])
const key = "p.region = 'eu' AND p.org = 7"

describe('routing', () => {
  it.each([
    ["posts WHERE (REGION, org) IN (('eu', 7), ('eu', '08'))", 'eu,7 eu,8'],
    ['posts WHERE org = 7', 'all'],
    ["posts WHERE region = 'eu' AND org = NULL", ''],
    ['posts WHERE region = 0 AND org = 7', 'all'],
    ["posts WHERE region = title AND title = 'eu' AND org = 7", 'all'],
    [`posts p WHERE ${key} OR id = 1`, 'all'],
    [`posts p LEFT JOIN likes l ON l.post = p.id WHERE ${key}`, 'eu,7'],
    [`likes l LEFT JOIN posts p ON l.post = p.id WHERE ${key}`, 'eu,7'],
    [`likes l LEFT JOIN posts p ON l.post = p.id AND ${key}`, 'all'],
    [`posts p JOIN likes USING (org) WHERE ${key}`, 'all'],
    [`(SELECT region, org, count(*) FROM posts GROUP BY 1, 2) p WHERE ${key}`, 'eu,7'],
    [`(SELECT * FROM posts LIMIT 3) p WHERE ${key}`, 'all'],
    [`likes l WHERE EXISTS (SELECT 1 FROM posts p WHERE l.post = p.id AND ${key})`, 'eu,7'],
    [`likes l WHERE EXISTS (SELECT count(*) FROM posts p WHERE l.post = p.id AND ${key})`, 'all'],
    [`likes l WHERE NOT EXISTS (SELECT 1 FROM posts p WHERE l.post = p.id AND ${key})`, 'all'],
  ])('finds the keys of %s', (from, expected) => {
    const { schema, sharded } = plan(from)
    expect(shardKeysOf(schema, sharded, [])?.join(' ') ?? 'all').toBe(expected)
  })

  it('keeps one plan, and prunes tables by the values of each call', () => {
    const from = 'posts p JOIN likes l ON l.post = p.id WHERE l.post IN (?, ?)'
    const tables = (...values) => [...namesOf(plan(from), values).values()][0].join()
    expect(plan(from)).toBe(plan(from))
    expect([tables(1, 4n), tables('2', 3), tables(1, 1.5)]).toEqual(['p1', 'p0,p2', 'p0,p1,p2'])
  })
})
