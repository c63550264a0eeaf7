import { requireIn } from '../orms.mjs'

export function open({ dialect, url, pool }) {
  const isPostgres = dialect === 'postgres'
  const db = requireIn()('knex')({
    client: isPostgres ? 'pg' : 'mysql2',
    ...(pool ? { connectionPool: pool } : { connection: url }),
  })
  return {
    calls: { ...reads(db, isPostgres), ...writes(db, isPostgres), ...transactions(db) },
    end: () => db.destroy(),
  }
}

const reads = (db, isPostgres) => ({
  'by key': () => db('users').where({ id: 2 }).first(),
  'by id': () => db('order_items').where({ id: 321 }).first(),
  pluck: () => db('orders').whereIn('user_id', [1, 4]).orderBy('id').pluck('id'),
  'empty list': () => db('orders').whereIn('user_id', []),
  tuples: () =>
    db('orders')
      .whereIn(
        ['user_id', 'id'],
        [
          [1, 11],
          [2, 22],
        ],
      )
      .orderBy('id'),
  'key or status': () =>
    db('orders').where({ user_id: 1 }).orWhere({ status: 'paid' }).orderBy('id'),
  search: () =>
    db('users')
      .whereILike('email', 'U%')
      .whereNot({ id: 2 })
      .orderBy('name', 'desc', 'last')
      .orderBy('id'),
  page: () =>
    db('orders')
      .orderBy(['status', { column: 'id', order: 'desc' }])
      .limit(6)
      .offset(4),
  relations: () =>
    db('orders as o')
      .join('order_items as i', 'i.order_id', 'o.id')
      .join('products as p', 'p.id', 'i.product_id')
      .where('o.id', 21)
      .orderBy('i.id'),
  'count by user': () =>
    db('users')
      .leftJoin('orders', 'users.id', 'user_id')
      .select('users.id', 'email')
      .count('orders.id as n')
      .groupBy('users.id')
      .orderBy('users.id'),
  'items by order': () =>
    db('orders')
      .join('order_items', 'orders.id', 'order_id')
      .select('orders.*')
      .sum('quantity as n')
      .where('orders.user_id', 2)
      .groupBy('orders.id')
      .orderBy('orders.id'),
  'not exists': () =>
    db('users').whereNotExists(db('orders').whereRaw('orders.user_id = users.id')),
  count: () => db('orders').count(),
  'count distinct': () => db('orders').countDistinct('status'),
  'count of a subquery': () =>
    db.count('* as n').from(db('orders').where('cents', '>', 100).as('found')),
  aggregate: () => db('orders').min('created_at').max('cents').avg('cents'),
  having: () =>
    db('order_items')
      .select('product_id')
      .sum('quantity as n')
      .groupBy('product_id')
      .havingRaw('sum(quantity) > ?', [5])
      .orderBy('product_id'),
  'by day': () =>
    db('orders')
      .select(db.raw('date(created_at) as day'))
      .count()
      .groupByRaw('date(created_at)')
      .orderBy('day')
      .limit(4),
  'above the average': () =>
    db('orders').where('cents', '>', db('orders').avg('cents')).orderBy('id'),
  json: () => db('users').jsonExtract('profile', '$.tier', 'tier').orderBy('id'),
  raw: () =>
    db
      .raw('select :column: from orders where user_id = :id order by 1', { column: 'cents', id: 3 })
      .then((result) => result.rows ?? result[0]),
  ...(isPostgres && {
    'distinct on': () => db('orders').distinctOn('user_id').orderBy(['user_id', 'cents']),
  }),
})

const writes = (db, isPostgres) => ({
  create: () => db('users').insert({ id: 10, email: 'e?' }, isPostgres ? '*' : undefined),
  batchInsert: () =>
    db.batchInsert(
      'orders',
      [14, 15, 16].map((id) => ({ id, user_id: 1 })),
      2,
    ),
  'update by id': () =>
    db('orders')
      .where({ id: 31 })
      .update({ created_at: new Date(1e12) }),
  increment: () => db('orders').where({ user_id: 2 }).increment('cents', 3),
  'update with a join': () =>
    (isPostgres
      ? db('orders').updateFrom('users').whereRaw('users.id = user_id')
      : db('orders').join('users', 'users.id', 'user_id')
    )
      .where({ email: 'u3@example.com' })
      .update({ status: 'held' }),
  upsert: () => db('orders').insert({ id: 41, user_id: 4, cents: 2 }).onConflict('id').merge(),
  'upsert of a user': () => db('users').insert({ id: 4, email: 'u' }).onConflict('id').merge(),
  ignore: () => db('users').insert({ id: 4, email: 'i' }).onConflict('id').ignore(),
  delete: () => db('orders').where({ user_id: 5 }).del(),
  broadcast: () => db('products').insert({ id: 1, name: 'p', price: 2 }).onConflict('id').merge(),
  unsharded: () =>
    db('notes')
      .insert({ id: 1 })
      .then(() => db('notes')),
  'error: unique': () => db('orders').insert({ id: 11, user_id: 1 }),
  'error: foreign key': () =>
    db('order_items').insert({ id: 113, order_id: 11, user_id: 1, product_id: 99, quantity: 1 }),
  'error: a product in use': () => db('products').where({ id: 2 }).del(),
})

const transactions = (db) => ({
  lock: () =>
    db.transaction(async (tx) => {
      const rows = await tx('orders').where({ user_id: 6 }).orderBy('id').forUpdate()
      return Promise.all(rows.map(({ id }) => tx('orders').where({ id }).decrement('cents', 1)))
    }),
  snapshot: () =>
    db.transaction(
      (tx) => Promise.all([tx('orders').count(), tx('users').orderBy('id').limit(2)]),
      { isolationLevel: 'repeatable read' },
    ),
  savepoint: () =>
    db.transaction(async (tx) => {
      await tx('orders').insert({ id: 74, user_id: 7 })
      await tx
        .transaction((inner) => inner('orders').insert({ id: 74, user_id: 7 }))
        .catch(() => {})
      return tx('orders').where({ id: 74 })
    }),
  'error: rollback': () =>
    db.transaction((tx) =>
      tx('users')
        .where({ id: 8 })
        .del()
        .then(() => Promise.reject(new Error('undo'))),
    ),
  'several keys': () =>
    db.transaction(async (tx) => {
      for (const id of [11, 21, 31, 41]) await tx('orders').where({ id }).increment('cents', 1)
    }),
})
