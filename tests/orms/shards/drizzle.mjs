import {
  and,
  avg,
  between,
  count,
  countDistinct,
  desc,
  eq,
  exists,
  gt,
  inArray,
  isNull,
  like,
  max,
  or,
  relations,
  sql,
  sum,
} from 'drizzle-orm'

function schemaOf(core) {
  const { pgTable, mysqlTable: table = pgTable, integer, int = integer, text } = core
  const users = table('users', {
    id: int().primaryKey(),
    email: text(),
    name: text(),
    profile: (core.jsonb ?? core.json)(),
  })
  const orders = table('orders', {
    id: int().primaryKey(),
    user_id: int(),
    status: text(),
    cents: int(),
    created_at: (core.datetime ?? core.timestamp)(),
  })
  const items = table('order_items', {
    id: core.bigint({ mode: 'number' }).primaryKey(),
    order_id: int(),
    user_id: int(),
    product_id: int(),
    quantity: int(),
  })
  const products = table('products', {
    id: int().primaryKey(),
    name: text(),
    price: core.decimal(),
  })
  const parent = (one, target, field) => one(target, { fields: [field], references: [target.id] })
  return {
    users,
    orders,
    items,
    products,
    notes: table('notes', { id: int().primaryKey(), body: text() }),
    ofUsers: relations(users, ({ many }) => ({ orders: many(orders) })),
    ofOrders: relations(orders, ({ one, many }) => ({
      user: parent(one, users, orders.user_id),
      items: many(items),
    })),
    ofItems: relations(items, ({ one }) => ({
      order: parent(one, orders, items.order_id),
      product: parent(one, products, items.product_id),
    })),
  }
}

export async function open({ engine, dialect, url, pool }) {
  const isPostgres = dialect === 'postgres'
  const { drizzle } = await (isPostgres
    ? import('drizzle-orm/node-postgres')
    : import('drizzle-orm/mysql2'))
  const schema = schemaOf({
    ...(await (isPostgres ? import('drizzle-orm/pg-core') : import('drizzle-orm/mysql-core'))),
  })
  const db = drizzle(pool ?? url, { schema, mode: 'default' })
  // Drizzle's relational queries need LATERAL, which MariaDB lacks.
  const calls = {
    ...reads(db, schema),
    ...(engine !== 'mariadb' && relational(db.query, schema)),
    ...writes(db, schema, isPostgres),
    ...transactions(db, schema),
  }
  return { calls, end: () => db.$client.end() }
}

const reads = (db, { users, orders, items, products }) => ({
  'by key': () => db.select().from(users).where(eq(users.id, 2)),
  'by id': () => db.query.orders.findFirst({ where: eq(orders.id, 32) }),
  'by keys': () =>
    db
      .select()
      .from(orders)
      .where(inArray(orders.user_id, [1, 2, 5]))
      .orderBy(orders.id),
  search: () =>
    db
      .select()
      .from(users)
      .where(or(like(users.email, 'u1%'), isNull(users.name)))
      .orderBy(users.name),
  page: () => db.select().from(orders).orderBy(desc(orders.cents)).limit(5).offset(3),
  dates: () =>
    db
      .select()
      .from(orders)
      .where(between(orders.created_at, new Date('2024-02-01'), new Date('2024-02-15')))
      .orderBy(orders.id),
  join: () =>
    db
      .select()
      .from(orders)
      .innerJoin(items, eq(items.order_id, orders.id))
      .innerJoin(products, eq(products.id, items.product_id))
      .where(eq(orders.user_id, 3))
      .orderBy(items.id),
  'left join': () =>
    db
      .select()
      .from(users)
      .leftJoin(orders, eq(orders.user_id, users.id))
      .orderBy(desc(users.id), orders.id)
      .limit(6),
  count: () => db.$count(orders, eq(orders.status, 'paid')),
  'count in a column': () =>
    db
      .select({ id: users.id, orders: db.$count(orders, eq(orders.user_id, users.id)) })
      .from(users)
      .orderBy(users.id),
  aggregate: () =>
    db
      .select({
        sum: sum(orders.cents),
        mean: avg(orders.cents),
        last: max(orders.created_at),
        users: countDistinct(orders.user_id),
      })
      .from(orders),
  groups: () =>
    db
      .select({ status: orders.status, n: count() })
      .from(orders)
      .groupBy(orders.status)
      .having(gt(count(), 1))
      .orderBy(orders.status),
  revenue: () =>
    db
      .select({ name: products.name, total: sql`sum(${items.quantity} * ${products.price})` })
      .from(items)
      .innerJoin(products, eq(products.id, items.product_id))
      .groupBy(products.name)
      .orderBy(products.name),
  distinct: () => db.selectDistinct({ status: orders.status }).from(orders).orderBy(orders.status),
  exists: () =>
    db
      .select()
      .from(users)
      .where(
        exists(
          db
            .select()
            .from(orders)
            .where(and(eq(orders.user_id, users.id), gt(orders.cents, 730))),
        ),
      )
      .orderBy(users.id),
  with() {
    const mine = db.$with('mine').as(db.select().from(orders).where(eq(orders.user_id, 2)))
    return db.with(mine).select().from(mine).orderBy(mine.id)
  },
  prepared() {
    const query = db
      .select()
      .from(orders)
      .where(eq(orders.id, sql.placeholder('id')))
      .prepare('order')
    return Promise.all([11, 22, 33].map((id) => query.execute({ id })))
  },
})

const relational = (query, { users, orders, items }) => ({
  relations: () =>
    query.users.findFirst({
      where: eq(users.id, 3),
      with: {
        orders: {
          orderBy: orders.id,
          with: { items: { orderBy: items.id, with: { product: true } } },
        },
      },
    }),
  'list with relations': () =>
    query.users.findMany({
      orderBy: users.id,
      limit: 5,
      with: { orders: { orderBy: orders.id, limit: 2 } },
    }),
  'relations by id': () =>
    query.orders.findFirst({
      where: eq(orders.id, 42),
      with: { user: true, items: { orderBy: items.id } },
    }),
})

function writes(db, { users, orders, items, products, notes }, isPostgres) {
  const returning = (query) => (isPostgres ? query.returning() : query)
  const upsert = (table, row, set) =>
    db
      .insert(table)
      .values(row)
      [isPostgres ? 'onConflictDoUpdate' : 'onDuplicateKeyUpdate']({ target: table.id, set })
  return {
    create: () =>
      returning(db.insert(users).values({ id: 10, email: "o'hara?\\", profile: { a: [1] } })),
    'several rows': () =>
      returning(
        db
          .insert(orders)
          .values([14, 15, 16].map((id) => ({ id, user_id: 1, created_at: new Date(1e12) }))),
      ),
    'update by key': () => db.update(orders).set({ status: 'held' }).where(eq(orders.user_id, 2)),
    'update by id': () =>
      returning(
        db
          .update(orders)
          .set({ cents: sql`${orders.cents} + ${5}` })
          .where(eq(orders.id, 31)),
      ),
    'update of nothing': () =>
      returning(db.update(orders).set({ cents: 1 }).where(eq(orders.id, 999))),
    async 'update with the whole row'() {
      const [row] = await db.select().from(orders).where(eq(orders.id, 32))
      return db
        .update(orders)
        .set({ ...row, cents: 3 })
        .where(eq(orders.id, row.id))
    },
    'upsert of a user': () => upsert(users, { id: 4, email: 'u' }, { name: 'u' }),
    upsert: () => upsert(orders, { id: 41, user_id: 4 }, { cents: 2 }),
    delete: () => returning(db.delete(orders).where(eq(orders.id, 51))),
    'delete by a subquery': () =>
      db
        .delete(items)
        .where(
          inArray(
            items.order_id,
            db.select({ id: orders.id }).from(orders).where(eq(orders.user_id, 5)),
          ),
        ),
    broadcast: () => returning(db.insert(products).values({ id: 6, name: 'p', price: '1.50' })),
    unsharded: () => db.insert(notes).values({ id: 1 }),
    'error: unique': () => db.insert(orders).values([18, 11].map((id) => ({ id, user_id: 1 }))),
    'error: foreign key': () => db.delete(users).where(eq(users.id, 1)),
    'several keys': () =>
      returning(db.insert(users).values([20, 21, 22, 23].map((id) => ({ id, email: 'e' })))),
  }
}

const transactions = (db, { users, orders, items }) => ({
  checkout: () =>
    db.transaction(async (tx) => {
      await tx.insert(orders).values({ id: 64, user_id: 6 })
      await tx
        .insert(items)
        .values({ id: 641, order_id: 64, user_id: 6, product_id: 1, quantity: 1 })
      return tx.$count(items)
    }),
  lock: () =>
    db.transaction(
      async (tx) => {
        const [{ cents }] = await tx.select().from(orders).where(eq(orders.id, 61)).for('update')
        return tx
          .update(orders)
          .set({ cents: cents + 1 })
          .where(eq(orders.id, 61))
      },
      { isolationLevel: 'repeatable read' },
    ),
  'read only': () => db.transaction((tx) => tx.$count(orders), { accessMode: 'read only' }),
  'error: rollback': () =>
    db.transaction((tx) =>
      tx
        .delete(orders)
        .where(eq(orders.user_id, 6))
        .then(() => tx.rollback()),
    ),
  savepoint: () =>
    db.transaction(async (tx) => {
      await tx.update(users).set({ name: 'kept' }).where(eq(users.id, 7))
      await tx
        .transaction((inner) =>
          inner
            .delete(orders)
            .where(eq(orders.id, 71))
            .then(() => inner.rollback()),
        )
        .catch(() => {})
      return tx.$count(orders, eq(orders.user_id, 7))
    }),
})
