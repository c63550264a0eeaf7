/**
 * Plans statements without a server, from a catalog that is written by hand.
 *
 * Integer keys go to the databases by their remainder: with `a` and `b`, even keys are in `a` and odd ones in `b`.
 */
import { dialects } from '../../../../src/features/sharding/database/dialects.ts'
import { parseDefinition } from '../../../../src/features/sharding/definition.ts'
import { logicalCatalog } from '../../../../src/features/sharding/query/logical-catalog.ts'
import {
  describeRoute,
  scopeOf,
} from '../../../../src/features/sharding/routing/explain/describe.ts'
import type { StatementPlan } from '../../../../src/features/sharding/routing/explain/types.ts'
import { planOf } from '../../../../src/features/sharding/routing/plan.ts'
import { routeOf } from '../../../../src/features/sharding/routing/route.ts'
import { loadParser } from '../../../../src/features/sharding/sql/syntax/parser.ts'

export type Dialect = 'postgres' | 'mysql'

export interface TableSpec {
  /** As `'id int, note text null'`, or with `generated` or `invisible` last. A column is NOT NULL unless it says `null`. The first is the primary key. */
  readonly columns: string
  /** Absent for a broadcast table. */
  readonly key?: string | readonly string[]
  readonly tableShards?: { readonly count: number; readonly key?: string }
  readonly primaryKey?: readonly string[]
  readonly unique?: readonly (readonly string[])[]
  readonly indexes?: readonly IndexSpec[]
  /** As `{ order_id: 'orders.id' }`. */
  readonly references?: Readonly<Record<string, string>>
  /** The SQL of defaults and generated columns, or `null` if no query can predict it. */
  readonly defaults?: Readonly<Record<string, string | null>>
  /** The body of a BEFORE trigger. */
  readonly trigger?: string
}

/** A unique index that is more than a list of columns. In SQL, columns have backticks. */
export interface IndexSpec {
  readonly on: readonly string[]
  readonly where?: string
  readonly prefixLength?: number
  /** Of an exclusion constraint. */
  readonly operator?: string
  readonly isDeferrable?: boolean
  readonly areNullsEqual?: boolean
}

export interface PlannerOptions {
  readonly tables?: Readonly<Record<string, TableSpec>>
  readonly databases?: readonly string[]
  /** The databases whose buckets are in a move. */
  readonly moving?: readonly string[]
  /** The types of the shard key. */
  readonly kinds?: readonly ('integer' | 'text')[]
  readonly generatedIds?: readonly string[]
  readonly guard?: boolean
  readonly rowsMax?: number
  /** More rows of the catalog, as in `catalog-facts.ts`. */
  readonly facts?: readonly unknown[]
}

export interface CallOptions {
  readonly acrossShards?: 'refuse' | 'atomic'
  /** The keys that an open transaction has written. */
  readonly keys?: readonly (readonly (bigint | string)[])[]
}

export const shopTables: Readonly<Record<string, TableSpec>> = {
  users: { columns: 'id int, email text, name text null', key: 'id', unique: [['email']] },
  orders: {
    columns: 'id int, user_id int, status text, cents int',
    key: 'user_id',
    references: { user_id: 'users.id' },
  },
  items: {
    columns: 'id int, order_id int, user_id int, product_id int',
    key: 'user_id',
    references: { order_id: 'orders.id', product_id: 'products.id' },
  },
  pages: {
    columns: 'id int, user_id int, parent_id int null, link_id int null',
    key: 'user_id',
    references: { parent_id: 'pages.id' },
  },
  events: {
    columns: 'id int, user_id int, kind text',
    key: 'user_id',
    tableShards: { count: 2, key: 'id' },
  },
  products: { columns: 'id int, name text' },
}

function tableFacts(dialect: Dialect, table: string, spec: TableSpec): unknown[] {
  const columns = spec.columns
    .split(/,\s+/)
    .map((column) => /^(\S+) (.*?)( null)?( generated)?( invisible)?$/.exec(column).slice(1))
  const types = dialect === 'postgres' ? { int: 'integer' } : { text: 'varchar(40)' }
  const collation = dialect === 'postgres' ? 'default' : 'utf8mb4_bin'
  const printed = (sql?: string) => (dialect === 'postgres' ? sql?.replaceAll('`', '') : sql)
  const key = (names: readonly string[], ...details: string[]) =>
    names.map((name, at) => ['key', table, name, at + 1, ...details])
  const index = (name: string, { on, where, prefixLength, operator, ...flags }: IndexSpec) =>
    on.map((part, at) => [
      'unique',
      table,
      name,
      at + 1,
      name === 'PRIMARY',
      /^\w+$/.test(part) && !operator ? part : null,
      printed(part),
      prefixLength,
      operator,
      null,
      printed(where),
      flags.isDeferrable,
      flags.areNullsEqual,
    ])
  const unique = (on: readonly string[], name: string) => [...key(on, name), ...index(name, { on })]
  return [
    ...columns.map(([name, type, ...flags], at) => {
      const own = /^(text|char)/.test(type) ? collation : null
      return ['column', table, name, at + 1, types[type] ?? type, own, ...flags.map(Boolean)]
    }),
    ...unique(spec.primaryKey ?? [columns[0][0]], 'PRIMARY'),
    ...(spec.unique ?? []).flatMap((names) => unique(names, `${table}_${names.join('_')}_key`)),
    ...(spec.indexes ?? []).flatMap((one, at) => index(`${table}_index${at}`, one)),
    ...Object.entries(spec.references ?? {}).flatMap(([column, parent]) =>
      key([column], `${column}_fkey`, ...parent.split('.')),
    ),
    ...Object.entries(spec.defaults ?? {}).map(([name, sql]) => [
      'default',
      table,
      name,
      0,
      printed(sql),
      true,
    ]),
    ...(spec.trigger ? [['before', table, '', 0, spec.trigger]] : []),
  ]
}

/** The rows of each database's catalog. */
export function factsOf(dialect: Dialect, { tables = shopTables, facts = [] }: PlannerOptions) {
  const physical = (table: string, count = 0) =>
    count ? Array.from({ length: count }, (_, at) => `${table}_${at}`) : [table]
  return [
    ...Object.entries(tables).flatMap(([table, spec]) =>
      physical(table, spec.tableShards?.count).flatMap((name) => tableFacts(dialect, name, spec)),
    ),
    ...'count sum avg min max array_agg json_agg jsonb_object_agg'
      .split(' ')
      .map((name) => ['aggregate', name]),
    ['schema', dialect === 'postgres' ? 'public' : 'shop'],
    ...facts,
  ]
}

export function createRouter(
  dialect: Dialect,
  options: PlannerOptions,
  shardOf = (name: string) => ({
    name,
    scope: 'test/shop',
    dialect: dialects[dialect],
    database: {},
  }),
) {
  const { tables = shopTables, databases = ['a', 'b'], moving = [], kinds = ['integer'] } = options
  const sharded = Object.entries(tables).flatMap(([name, { key, tableShards }]) =>
    key ? [[name, { key, tableShards: tableShards && { ...tableShards, by: 'modulo' } }]] : [],
  )
  const input = {
    tables: Object.fromEntries(sharded),
    broadcast: Object.keys(tables).filter((name) => !tables[name].key),
    generatedIds: options.generatedIds,
  }
  const definition = parseDefinition({}, 'of the test', input, kinds.length)
  const views = databases.map((name, bucket) => ({
    shard: shardOf(name),
    version: 1,
    buckets: new Map([[bucket, { state: 'owned' }]]),
    isMoving: moving.includes(name),
  }))
  const numberOf = (part) => (typeof part === 'bigint' ? Math.abs(Number(part)) : part.length)
  const router = {
    kinds,
    owners: databases,
    tableKinds: new Map([...definition.tableShards.keys()].map((table) => [table, ['integer']])),
    bucketOf: (key) => numberOf(key.at(-1)) % databases.length,
    allBuckets: () => [...databases.keys()],
    set: {
      ...definition,
      name: 'shop',
      shards: new Map(views.map(({ shard }) => [shard.name, shard])),
      placement: { isHashed: true },
      defaultDatabase: databases[0],
      rowsMax: options.rowsMax ?? 10_000,
      guard: options.guard,
    },
  }

  function viewsOf(scope) {
    if (scope === undefined) return []
    if (scope === 'all') return views
    if (scope === 'any' || scope.length === 0) return views.slice(0, 1)
    return views.filter((_, bucket) => scope.some((key) => router.bucketOf(key) === bucket))
  }
  return { router, views, viewsOf }
}

export function numbered(dialect: Dialect, sql: string): string {
  let count = 0
  return dialect === 'postgres' ? sql.replaceAll('?', () => `$${++count}`) : sql
}

/** @returns a synchronous `explain`, which takes `?` for each value in both dialects. */
export async function createPlanner(dialect: Dialect, options: PlannerOptions = {}) {
  const parse = await loadParser(dialect)
  const { router, viewsOf } = createRouter(dialect, options)
  const catalog = logicalCatalog(router.set, dialect, [factsOf(dialect, options)])

  return (sql: string, values: unknown[] = [], call: CallOptions = {}): StatementPlan => {
    const text = numbered(dialect, sql)
    // Plans are cached by catalog, and a test that is repeated with a mutant needs a new one.
    const plan = planOf(router, { ...catalog }, parse(text)[0])
    const bound = { plan, request: { text, values } }
    const route = routeOf(bound, { keys: call.keys ?? [] })
    return describeRoute(bound, route, viewsOf(scopeOf(route)), call.acrossShards === 'atomic')
  }
}

/** A plan in few lines, without quotes around names and with `?` for each value, so that both dialects can share it. */
export function outline({ kind, keys, databases, steps }: StatementPlan): string[] {
  const plain = (sql: string) =>
    sql.replaceAll(/["`]/g, '').replaceAll(/\$\d+/g, '?').replaceAll(/\s+/g, ' ')
  return [
    `${kind} [${keys}] in ${databases}`,
    ...steps.flatMap((step) =>
      step.statements.length === 0
        ? `${step.kind}: ${step.description}`
        : step.statements.map(({ database, sql }) => `${step.kind} ${database}: ${plain(sql)}`),
    ),
  ]
}
