import { Kysely, MysqlDialect, PostgresDialect, sql } from 'kysely'
import * as mysqlJson from 'kysely/helpers/mysql'
import * as postgresJson from 'kysely/helpers/postgres'
import { requireIn } from '../orms.mjs'

export function open({ engine, url, pool }) {
  const require = requireIn()
  const isPostgres = engine === 'postgres'
  const dialect = isPostgres
    ? new PostgresDialect({ pool: pool ?? new (require('pg').Pool)({ connectionString: url }) })
    : new MysqlDialect({ pool: pool?.pool ?? require('mysql2').createPool(url) })
  const db = new Kysely({ dialect })
  // MariaDB has no correlated derived tables.
  const queries = {
    ...reads(db),
    ...(engine !== 'mariadb' && nested(db, isPostgres ? postgresJson : mysqlJson)),
    ...writes(db, isPostgres),
  }
  const calls = Object.entries(queries).map(([name, query]) => [name, () => query.execute()])
  return { calls: { ...Object.fromEntries(calls), ...transactions(db) }, end: () => db.destroy() }
}

function reads(db) {
  const [users, orders, { fn }] = [db.selectFrom('users'), db.selectFrom('orders'), db]
  const totals = orders.select(['user_id', fn.sum('cents').as('total')]).groupBy('user_id')
  return {
    'by key': users.selectAll().where('id', '=', 2),
    'by id': orders.selectAll().where('id', '=', 32),
    'by a key as text': orders.selectAll().where('user_id', '=', '3').orderBy('id'),
    page: orders.select('id').orderBy('created_at', 'desc').limit(5).offset(2),
    keyset: orders
      .selectAll()
      .where((eb) => eb(eb.refTuple('cents', 'id'), '>', eb.tuple(300, 0)))
      .orderBy('cents')
      .orderBy('id')
      .limit(4),
    join: orders
      .innerJoin('users', 'users.id', 'user_id')
      .selectAll('orders')
      .select('email')
      .orderBy('cents')
      .limit(5),
    'anti join': users
      .leftJoin('orders', 'users.id', 'user_id')
      .select('email')
      .where('orders.id', 'is', null),
    'in a subquery': users
      .selectAll()
      .where('id', 'in', orders.select('user_id').where('cents', '>', 730))
      .orderBy('id'),
    'scalar subquery': users
      .select([
        'id',
        orders.select(fn.max('cents').as('top')).whereRef('user_id', '=', 'users.id').as('top'),
      ])
      .orderBy('id'),
    count: orders.select(fn.countAll().as('n')),
    'empty aggregate': orders
      .select([fn.coalesce(fn.sum('cents'), sql.lit(0)).as('sum'), fn.min('status').as('first')])
      .where('cents', '<', 0),
    'top users': totals.orderBy('total', 'desc').orderBy('user_id').limit(3),
    'by month': orders
      .select([sql`extract(month from created_at)`.as('m'), fn.avg('cents').as('mean')])
      .groupBy('m')
      .orderBy('m'),
    case: orders.select((eb) =>
      fn.sum(eb.case().when('status', '=', 'paid').then(1).else(0).end()).as('paid'),
    ),
    with: db
      .with('totals', () => totals)
      .selectFrom('totals')
      .innerJoin('users', 'users.id', 'user_id')
      .select(['email', 'total'])
      .orderBy('email'),
    window: orders
      .select([
        'id',
        fn
          .sum('cents')
          .over((over) => over.orderBy('id'))
          .as('running'),
      ])
      .where('user_id', '=', 2)
      .orderBy('id'),
    'window by user': orders
      .select([
        'id',
        fn
          .agg('rank')
          .over((over) => over.partitionBy('user_id').orderBy('cents'))
          .as('place'),
      ])
      .orderBy('id'),
    union: orders
      .select('id')
      .where('user_id', '=', 2)
      .unionAll(users.select('id').where('id', '=', 2))
      .orderBy('id'),
    'sales of every product': db
      .selectFrom('products')
      .leftJoin('order_items', 'product_id', 'products.id')
      .select(['products.id', fn.sum('quantity').as('sold')])
      .groupBy('products.id')
      .orderBy('products.id'),
    'no table': db.selectNoFrom(sql.lit(1).as('one')),
  }
}

const nested = (db, { jsonArrayFrom, jsonObjectFrom }) => ({
  relations: db
    .selectFrom('users')
    .select([
      'id',
      jsonArrayFrom(
        db
          .selectFrom('orders')
          .select(['id', 'cents'])
          .whereRef('user_id', '=', 'users.id')
          .orderBy('id')
          .limit(5),
      ).as('orders'),
    ])
    .where('id', '=', 3),
  'list with relations': db
    .selectFrom('orders')
    .select([
      'id',
      jsonObjectFrom(
        db.selectFrom('users').select('email').whereRef('users.id', '=', 'orders.user_id'),
      ).as('user'),
    ])
    .orderBy('id')
    .limit(7),
})

function writes(db, isPostgres) {
  const [insert, update] = [db.insertInto('orders'), db.updateTable('orders')]
  const rows = insert.values([41, 44].map((id) => ({ id, user_id: 4, cents: id })))
  return {
    create: db.insertInto('users').values({ id: 10, email: 'e', profile: '{"a": 1}' }),
    'several rows': insert.values([
      { id: 14, user_id: 1, cents: 4 },
      { id: 15, user_id: 1, created_at: new Date(1e12) },
    ]),
    'insert with a subquery': insert.values({
      id: 16,
      user_id: 1,
      cents: db.selectFrom('products').select('price').where('id', '=', 2),
    }),
    'update by id': update
      .set((eb) => ({ cents: eb('cents', '*', 2) }))
      .where('id', 'in', [31, 32]),
    'update by email': db
      .updateTable('users')
      .set({ name: 'x' })
      .where('email', '=', 'u2@example.com'),
    'update from children': update
      .set({
        cents: db
          .selectFrom('order_items')
          .select(db.fn.sum('quantity').as('n'))
          .whereRef('order_id', '=', 'orders.id'),
      })
      .where('user_id', '=', 2),
    upsert: isPostgres
      ? rows
          .onConflict((on) => on.column('id').doUpdateSet({ cents: sql`excluded.cents` }))
          .returningAll()
      : rows.onDuplicateKeyUpdate({ cents: sql`values(cents)` }),
    ignore: isPostgres ? rows.onConflict((on) => on.doNothing()) : rows.ignore(),
    delete: db.deleteFrom('order_items').where('id', '=', 511),
    broadcast: db.updateTable('products').set({ price: sql`price * 2` }),
    'error: unique': db.insertInto('users').values({ id: 1, email: 'e' }),
    'error: not null': update.set({ status: null }).where('id', '=', 11),
    'error: unknown column': db.selectFrom('orders').select('missing').orderBy('id'),
    'several keys': db.deleteFrom('order_items').where('product_id', '=', 5),
  }
}

const transactions = (db) => ({
  lock: () =>
    db
      .transaction()
      .setIsolationLevel('read committed')
      .execute(async (tx) => {
        const { id } = await tx
          .selectFrom('orders')
          .select('id')
          .where('user_id', '=', 6)
          .orderBy('id')
          .limit(1)
          .forUpdate()
          .skipLocked()
          .executeTakeFirst()
        return tx.updateTable('orders').set({ status: 'taken' }).where('id', '=', id).execute()
      }),
  serializable: () =>
    db
      .transaction()
      .setIsolationLevel('serializable')
      .execute(async (tx) => {
        const rows = await tx.selectFrom('orders').select('id').where('user_id', '=', 6).execute()
        return tx
          .insertInto('orders')
          .values({ id: 61 + rows.length, user_id: 6 })
          .execute()
      }),
  'error: rollback': () =>
    db.transaction().execute(async (tx) => {
      await tx.deleteFrom('orders').where('id', '=', 71).execute()
      await tx.deleteFrom('users').where('id', '=', 7).execute()
    }),
  async savepoint() {
    const tx = await db.startTransaction().execute()
    try {
      const inner = await tx.savepoint('before').execute()
      await inner.deleteFrom('orders').where('user_id', '=', 7).execute()
      await inner.rollbackToSavepoint('before').execute()
      return await tx.deleteFrom('orders').where('id', '=', 72).execute()
    } finally {
      await tx.commit().execute()
    }
  },
})
