/** The rules of `check()` as a pure function of a catalog. */
import { describe, expect, it } from 'vitest'
import type { SchemaCatalog } from '../../../../src/features/sharding/check/catalog/catalog.ts'
import type { Code } from '../../../../src/features/sharding/check/catalog/objects.ts'
import {
  type CheckedSet,
  describeErrors,
  schemaFindings,
} from '../../../../src/features/sharding/check/check.ts'
import type { Counter, UniqueIndex } from '../../../../src/features/sharding/guard/uniqueness.ts'

const columns = {
  users: 'id placed',
  orders: 'id user_id payee total code audit',
  items: 'id user_id order_id cents',
  notes: 'id user_id order_id',
  plans: 'id price',
}
const tables = new Map(
  Object.entries({ users: ['id'], orders: ['user_id'], items: ['user_id'], notes: ['user_id'] }),
)
const set: CheckedSet = {
  tables,
  logicalTables: tables,
  tableShards: new Map(),
  broadcast: ['plans'],
  generatedIds: new Map([...tables.keys()].map((table) => [table, ['id']])),
  shards: new Map(Object.entries({ a: 1, b: 2 })),
}
const index = (table: string, parts: string, more: Partial<UniqueIndex> = {}): UniqueIndex => ({
  name: parts,
  table,
  columns: parts.split(','),
  isPrimary: false,
  isPlain: true,
  isExclusion: false,
  ...more,
})
const relation = (name: string, kind: 'table' | 'view' | 'sequence' = 'table') => ({
  schema: 'public',
  name,
  kind,
  isVisible: true,
})
const base: SchemaCatalog = {
  database: 'a',
  dialect: 'postgres',
  relations: [
    ...[...Object.keys(columns), 'audit', 'inbox'].map((name) => relation(name)),
    relation('open_orders', 'view'),
    relation('numbers', 'sequence'),
    { ...relation('orders'), schema: 'archive', isVisible: false },
  ],
  columns: Object.entries(columns).flatMap(([table, names]) =>
    names.split(' ').map((name, position) => ({
      table,
      name,
      position,
      type: name === 'code' ? 'text' : 'integer',
    })),
  ),
  code: [
    {
      kind: 'view',
      name: 'open_orders',
      schema: 'public',
      table: 'open_orders',
      body: 'SELECT * FROM orders',
    },
  ],
  references: [
    { child: ['items'], columns: ['order_id'], parent: ['orders'], parentColumns: ['id'] },
  ],
  indexes: [...tables.keys()].map((table) => index(table, 'id', { isPrimary: true })),
  counters: [],
  allCounters: [],
  samples: [],
  checkedByPool: [],
}

const trigger = (table: string, body: string, more: Partial<Code> = {}): Code => ({
  kind: 'trigger',
  name: 't',
  schema: 'public',
  table,
  body,
  ...more,
})

function found(changes: Partial<SchemaCatalog>, options: Partial<CheckedSet> = {}): string {
  const catalog = { ...base, ...changes, code: [...base.code, ...(changes.code ?? [])] }
  return schemaFindings({ ...set, ...options }, [catalog])
    .map(({ severity, id }) => `${severity === 'warning' ? '?' : ''}${id.replace(/:\w+\.t\b/, '')}`)
    .join(' ')
}

describe('OR-4: code of a sharded table', () => {
  it.each([
    ["NEW.audit := 'INSERT INTO audit'; -- FROM audit\n /* UPDATE audit */", ''],
    [
      'SELECT audit, extract(day FROM audit) INTO audit FROM orders WHERE id = NEW.id FOR UPDATE NOWAIT',
      '',
    ],
    ['IF NEW.audit IS DISTINCT FROM audit THEN NEW.code := replace(audit, 1, 2); END IF', ''],
    ['WITH audit (n) AS MATERIALIZED (SELECT 1) SELECT * FROM audit, unnest(a), pg_class', ''],
    ['CREATE TEMP TABLE IF NOT EXISTS work (n int); INSERT INTO work VALUES (1)', ''],
    ['SELECT price FROM plans', ''],
    ['UPDATE users SET placed = placed + 1 WHERE id = COALESCE(NEW.user_id, OLD.user_id)', ''],
    ['DELETE FROM items i WHERE i.order_id = OLD.id AND (cents = 1 OR cents = 2)', ''],
    ['SELECT 1 FROM orders o JOIN items i ON i.order_id = o.id WHERE o.user_id = NEW.user_id', ''],
    [
      'SELECT 1 FROM (orders JOIN notes USING (user_id)) WHERE (orders.user_id, total) = (NEW.user_id, 1)',
      '',
    ],
    ['SELECT 1 FROM open_orders WHERE user_id = owner', ''],
    [
      'INSERT INTO notes VALUES (1, NEW.user_id, 2) ON CONFLICT (id) DO UPDATE SET order_id = 3',
      '',
    ],
    ['INSERT INTO notes (user_id) SELECT user_id FROM items WHERE order_id = NEW.id', ''],
    ['INSERT INTO audit VALUES (1)', 'unsharded-table:audit'],
    ['INSERT INTO "archive"."orders" SELECT NEW.*', 'unsharded-table:archive.orders'],
    ['INSERT INTO missing VALUES (1)', 'unsharded-table:missing'],
    [
      'IF EXISTS (SELECT FROM plans p JOIN plans q ON p.id = q.id, audit) THEN END IF',
      'unsharded-table:audit',
    ],
    ['FOR r IN SELECT 1 FROM plans LOOP DELETE FROM ONLY audit; END LOOP', 'unsharded-table:audit'],
    [
      'MERGE INTO audit USING plans ON true WHEN MATCHED THEN UPDATE SET a = 1',
      'unsharded-table:audit',
    ],
    ['TRUNCATE audit', 'unsharded-table:audit'],
    ['UPDATE plans SET price = 1', 'broadcast-write:plans'],
    ['SELECT count(*) INTO n FROM orders', 'cross-key:orders'],
    ['SELECT count(*) FROM open_orders', 'cross-key:orders'],
    [
      'UPDATE orders SET total = (SELECT count(*) FROM orders) WHERE id = NEW.id',
      'cross-key:orders',
    ],
    ['SELECT 1 FROM orders WHERE code = NEW.code', 'cross-key:orders'],
    ['SELECT 1 FROM orders WHERE user_id = 7', 'cross-key:orders'],
    ['UPDATE notes SET user_id = NEW.user_id', 'cross-key:notes'],
    ['UPDATE users SET placed = 1 WHERE id = NEW.payee', 'cross-key:users'],
    ['INSERT INTO notes (id, user_id) VALUES (1, NEW.payee)', 'cross-key:notes'],
    ['SELECT 1 FROM items JOIN notes USING (user_id)', 'cross-key:items cross-key:notes'],
    ['SELECT 1 FROM orders WHERE user_id = NEW.user_id OR total > 1', '?cross-key:orders'],
    ['DELETE FROM notes WHERE order_id = OLD.id', '?cross-key:notes'],
    ["EXECUTE format('SELECT %I', 1)", 'dynamic-sql'],
    ['EXECUTE $q$SELECT 1$q$', 'dynamic-sql'],
    ["PERFORM query_to_xml('SELECT 1', true, true, '')", 'dynamic-sql'],
    ["PERFORM nextval('numbers_' || NEW.user_id)", 'dynamic-sql'],
    ['REFRESH MATERIALIZED VIEW report', 'dynamic-sql'],
    ["PERFORM pg_notify('a', 'b')", '?notification'],
  ])('%s', (body, expected) => {
    expect(found({ code: [trigger('orders', `BEGIN ${body}; END`)] })).toBe(expected)
  })

  it.each([
    ['UPDATE', 'INSERT notes SET user_id = NEW.payee', 'cross-key:notes'],
    ['UPDATE', 'INSERT notes SET id = 1, user_id = NEW.user_id ON DUPLICATE KEY UPDATE id = 2', ''],
    ['UPDATE', 'UPDATE plans p JOIN users u ON u.id = NEW.user_id SET u.placed = p.price', ''],
    [
      'UPDATE',
      'UPDATE users u JOIN plans p SET p.price = 1 WHERE u.id = NEW.user_id',
      'broadcast-write:plans',
    ],
    [
      'UPDATE',
      '# INSERT INTO audit\n INSERT IGNORE INTO `other`.`log` VALUES (1)',
      'unsharded-table:other.log',
    ],
    ['UPDATE', 'CALL hidden()', 'unreadable-code:hidden'],
    ['INSERT', 'INSERT INTO audit VALUES (1)', 'unsharded-table:audit'],
    ['INSERT', 'REPLACE INTO audit VALUES (1)', 'unsharded-table:audit trigger-on-move'],
    [
      'INSERT',
      'INSERT INTO audit VALUES (1) ON DUPLICATE KEY UPDATE n = 1',
      'unsharded-table:audit trigger-on-move',
    ],
    ['DELETE', "SIGNAL SQLSTATE '45000'", 'trigger-on-move'],
    ['INSERT', 'SET NEW.created_at = NOW()', '?trigger-on-move'],
    ['INSERT', 'IF @holdfast_resharding IS NULL THEN SET NEW.created_at = NOW(); END IF', ''],
    ['UPDATE', 'SET NEW.updated_at = NOW()', ''],
    ['DELETE', "IF @holdfast_resharding IS NULL THEN SIGNAL SQLSTATE '45000'; END IF", ''],
  ])('on MySQL, after %s: %s', (event, body, expected) => {
    expect(found({ dialect: 'mysql', code: [trigger('orders', body, { event })] })).toBe(expected)
  })
})

describe('OR-4: other code', () => {
  it.each([
    ['plans', 'NEW.price := 1', ''],
    ['plans', 'INSERT INTO notes (user_id) SELECT id FROM users', ''],
    ['plans', 'UPDATE plans SET price = (SELECT count(*) FROM users)', 'cross-key:users'],
    ['plans', 'INSERT INTO audit VALUES (1)', 'unsharded-table:audit'],
    ['audit', 'SELECT price FROM plans; INSERT INTO inbox VALUES (1)', ''],
    ['audit', 'UPDATE plans SET price = 1', 'unsharded-code:plans'],
    ['audit', 'SELECT 1 FROM open_orders', 'unsharded-code:orders'],
  ])('on %s: %s', (table, body, expected) => {
    expect(found({ code: [trigger(table, body)] })).toBe(expected)
  })

  it('follows recursive functions, and the triggers of the tables that are written', () => {
    const recursive: Code = {
      kind: 'function',
      name: 'again',
      schema: 'public',
      isVisible: true,
      body: 'SELECT again() FROM orders',
    }
    const code = [
      trigger('audit', 'INSERT INTO inbox VALUES (1)'),
      trigger('inbox', 'SELECT again()'),
      recursive,
    ]
    expect(found({ code })).toBe('unsharded-code:orders unsharded-code:orders')
  })

  it('gives the triggers of all table shards one id', () => {
    const names = ['orders_0', 'orders_1']
    const shards = {
      table: 'orders',
      names,
      nextName: undefined,
      keys: ['user_id'],
      by: 'hash',
      inShardKey: [0],
    } as const
    const code = names.map((name) =>
      trigger(name, 'INSERT INTO audit VALUES (1)', { name: `on_${name}` }),
    )
    const relations = [...base.relations, ...names.map((name) => relation(name))]
    expect(
      found({ code, relations, references: [] }, { tableShards: new Map([['orders', shards]]) }),
    ).toBe('unsharded-table:orders.on_orders:audit')
  })

  it.each([
    ['audit', 'orders', 'foreign-key:audit.id:orders'],
    ['plans', 'orders', 'foreign-key:plans.id:orders'],
    ['orders', 'audit', '?foreign-key:orders.id:audit'],
    ['orders', 'plans', ''],
    ['audit', 'plans', ''],
  ])('a foreign key from %s to %s', (child, parent, expected) => {
    const references = [
      { child: [child], columns: ['id'], parent: [parent], parentColumns: ['id'] },
    ]
    expect(found({ references })).toBe(expected)
    // Moving the parents would damage the children, so that error cannot be accepted.
    const accept = [expected.replace('?', '')]
    expect(found({ references }, { accept })).toBe(expected.startsWith('?') ? '' : expected)
  })
})

describe('OR-6: unique values', () => {
  const code = index('orders', 'code')
  const primary = index('orders', 'code', { name: 'PRIMARY', isPrimary: true })
  const random: Code = {
    kind: 'default',
    name: 'code',
    schema: 'public',
    table: 'orders',
    body: 'gen_random_uuid()',
  }
  it.each<[string, Partial<SchemaCatalog>, Partial<CheckedSet>, string]>([
    ['with the key', { indexes: [index('orders', 'user_id,code')] }, {}, ''],
    ['with a foreign key', { indexes: [index('items', 'order_id,cents')] }, {}, ''],
    ['checked by the pool', { indexes: [code], checkedByPool: [code] }, {}, ''],
    ['not checked', { indexes: [code] }, {}, 'unique-index:orders.code'],
    [
      'without the guard',
      { indexes: [code], checkedByPool: [code] },
      { guard: false },
      '?unique-index:orders.code',
    ],
    [
      'an integer key',
      {},
      { generatedIds: new Map() },
      '?primary-key:orders.id ?primary-key:items.id ?primary-key:notes.id',
    ],
    ['a text key', { indexes: [primary] }, {}, 'primary-key:orders.code'],
    ['a text key with a second index', { indexes: [primary, code], checkedByPool: [code] }, {}, ''],
    ['a text key with a random default', { indexes: [primary], code: [random] }, {}, ''],
    [
      'a generated id',
      { indexes: [primary] },
      { generatedIds: new Map([['orders', ['code']]]) },
      '',
    ],
  ])('%s', (_, changes, options, expected) => {
    expect(found(changes, options)).toBe(expected)
  })

  const drawing = (prefix: string): Code =>
    trigger('orders', `NEW.code := '${prefix}' || nextval('numbers')`)
  it.each<[string, Partial<Counter>, string, boolean]>([
    ['the same offset', { next: 65n }, 'A', true],
    ['another offset', { next: 2n }, 'A', false],
    ['a large gap', { next: 64_000_001n }, 'A', true],
    ['a range of its own', { next: 64_000_001n, start: 64_000_001n }, 'A', false],
    ['a prefix of its own', {}, 'B', false],
  ])('a computed value with %s in the second database', (_, changes, prefix, repeats) => {
    const counter: Counter = {
      database: 'a',
      dialect: 'postgres',
      table: 'orders',
      column: 'code',
      name: 'numbers',
      next: 1n,
      start: 1n,
      increment: 64n,
      max: 2n ** 62n,
      isIndirect: true,
    }
    const a = { ...base, indexes: [code], code: [drawing('A')], allCounters: [counter] }
    const b = {
      ...a,
      database: 'b',
      code: [drawing(prefix)],
      allCounters: [{ ...counter, database: 'b', ...changes }],
    }
    expect(schemaFindings(set, [a, b]).map(({ id }) => id)).toEqual(
      repeats ? ['sequence:orders.code'] : [],
    )
  })
})

it('OR-4: the reason of a refusal counts all errors, and names as many as fit', () => {
  const references = Array.from({ length: 40 }, (_, at) => ({
    child: [`log_${at}`],
    columns: ['id'],
    parent: ['orders'],
    parentColumns: ['id'],
  }))
  const errors = schemaFindings(set, [{ ...base, references }])
  const reason = describeErrors(errors)
  const named = errors.filter(({ id }) => reason.includes(id)).length
  expect(reason.length).toBeLessThanOrEqual(500)
  expect(named).toBeGreaterThan(10)
  expect(reason).toMatch(new RegExp(`40 errors.*and ${40 - named} more. Call check\\(\\)`))
})
