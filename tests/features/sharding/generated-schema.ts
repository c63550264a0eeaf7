/** A seeded schema of two tables with the same shard key, and its rows. */
import { type ColumnType, columnTypes, preparations } from './column-types.ts'
import type { Engine } from './fixture.ts'
import { seeded } from './random-query.ts'

export interface Column extends ColumnType {
  readonly table: 'orders' | 'items'
  readonly name: string
}

export interface Schema {
  readonly statements: readonly string[]
  readonly columns: readonly Column[]
  readonly keys: readonly (string | number)[]
  /** The values of each row. The third column of an item is its `line`. */
  rowsOf(key: string | number): Readonly<Record<'orders' | 'items', readonly unknown[][]>>
}

export function generatedSchema(engine: Engine, seed: number): Schema {
  const { below, pick } = seeded(seed)
  const isMysql = engine === 'mariadb' || engine === 'mysql'
  const isTextKey = below(3) === 0
  const keyType = isTextKey
    ? `VARCHAR(20) ${isMysql ? 'COLLATE utf8mb4_bin' : ''}`
    : pick(['INT', 'BIGINT', ...(isMysql ? ['INT UNSIGNED'] : [])])
  const keys = Array.from({ length: pick([2, 12, 12, 24]) }, (_, at) => (isTextKey ? `k${at}` : at))
  const types = columnTypes[engine]
  // Half of the columns go round the list, so that a few seeds reach every type.
  const columns = Array.from({ length: 8 }, (_, at) => ({
    ...(at % 2 ? pick(types) : (types[(seed * 4 + at / 2) % types.length] as ColumnType)),
    table: at < 6 ? ('orders' as const) : ('items' as const),
    name: `c${at}`,
    nullPercent: pick([0, 15, 15, 85]),
  }))
  const of = (table: string) => columns.filter((column) => column.table === table)
  const declared = (table: string) =>
    of(table).map(({ name, sql, nullPercent }) => `${name} ${sql} ${nullPercent ? '' : 'NOT '}NULL`)
  const values = (table: string) =>
    of(table).map(({ values, nullPercent }) => (below(100) < nullPercent ? 'NULL' : pick(values)))
  const hidden = isMysql && below(2) === 0 ? ', hidden INT DEFAULT 1 INVISIBLE' : ''
  return {
    columns,
    keys,
    statements: [
      ...(preparations[engine] ?? []),
      `CREATE TABLE orders (owner ${keyType}, id INT PRIMARY KEY, ${declared('orders')}${hidden})`,
      `CREATE TABLE items (owner ${keyType}, order_id INT, line INT, ${declared('items')})`,
    ],
    rowsOf(key) {
      const owner = isTextKey ? `'${key}'` : key
      const ids = Array.from({ length: 1 + below(5) }, (_, at) => at * 100 + keys.indexOf(key))
      const orders = ids.map((id) => [owner, id, ...values('orders')])
      return { orders, items: ids.map((_, line) => [owner, pick(ids), line, ...values('items')]) }
    },
  }
}
