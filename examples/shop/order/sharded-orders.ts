/**
 * The tables of the order service, sharded by order over several SQLite files: `SHOP_ORDER_SHARDS=a,b,c`. Every statement
 * of the service has the order as its first parameter, so its code stays as it is.
 */
import { DatabaseSync } from 'node:sqlite'
import { holdfast } from 'holdfast'
import type { ServiceContext } from 'holdfast/cli'
import { byHash, type Resharding, shards } from 'holdfast/data'
import { sqlite, sqliteDatabase } from 'holdfast/drivers/sqlite'
import { InvalidArgumentError, type SqlDatabase } from 'holdfast/ports'
import type { SqlRow, SqlStatement } from 'holdfast/runtime'
import type { Kysely } from 'kysely'
import type { OrderQueries } from '../audit/books.ts'
import { migrations } from '../shared/databases.ts'

type Book = Kysely<{
  book: Record<'order_id' | 'state', string> &
    Record<'total_cents' | 'pieces' | 'opened_at_ms', number>
}>
type Context = Pick<ServiceContext, 'dataFolder' | 'onStop'> &
  Partial<Pick<ServiceContext, 'observer'>>
type Connection = Parameters<typeof sqlite>[0]

export async function shardedOrders(
  { dataFolder, observer, onStop }: Context,
  names: readonly string[],
): Promise<SqlDatabase & OrderQueries & { readonly resharding: Resharding }> {
  // A node of its own, because `reshard.ts` shares the map with the shop, and no other records.
  const records = sqlite(`${dataFolder}/order-map.db`)
  const node = holdfast({ namespace: 'shop', records, ...(observer && { observe: [observer] }) })
  onStop(() => node.stop())

  async function open(name: string) {
    const path = `${dataFolder}/order-shard-${name}.db`
    await (await sqliteDatabase(node, { path, migrations: migrations.order })).close()
    return [name, sqlite(new DatabaseSync(path, { timeout: 5_000 }))] as const
  }

  const { shard, query, resharding } = shards(node, 'orders', {
    databases: Object.fromEntries(await Promise.all(names.map(open))),
    placement: byHash({ buckets: 256 }),
    tables: { book: 'order_id', letter: 'order_id', receipt: 'order_id' },
  })
  await node.start()
  return {
    resharding,
    dialect: 'sqlite',
    run: ({ statements }) =>
      shard(statements[0]?.parameters?.[0] as string).transaction((tx) => ({
        results: statements.map((statement) => execute(tx, statement)),
      })),
    late: (beforeMs) =>
      query((tables: Book) =>
        tables
          .selectFrom('book')
          .select(tables.fn.countAll().as('late'))
          .where('state', '=', 'open')
          .where('opened_at_ms', '<', beforeMs),
      ),
    ended: (after, limit) =>
      query((tables: Book) =>
        tables
          .selectFrom('book')
          .select(['order_id', 'state', 'total_cents', 'pieces', 'opened_at_ms'])
          .where('order_id', '>', after)
          .where('state', 'in', ['confirmed', 'rejected'])
          .orderBy('order_id')
          .limit(limit),
      ),
    listen: () => () => {},
    close: () => node.stop(),
  }
}

function execute(tx: Connection, { sql, parameters = [], expect }: SqlStatement) {
  const statement = tx.prepare(sql)
  if (sql.startsWith('SELECT'))
    return { rows: statement.all(...parameters) as SqlRow[], changes: 0 }
  const changes = Number(statement.run(...parameters).changes)
  if (changes === (expect ?? changes)) return { rows: [], changes }
  throw new InvalidArgumentError(`${sql} changed ${changes} rows; expected ${expect}`)
}
