import { requireIn } from '../orms.mjs'

export async function open({ engine, url, pool }) {
  const typeorm = requireIn()('typeorm')
  const isPostgres = engine === 'postgres'
  const [int, text] = [{ type: Number }, { type: String, nullable: true }]
  const entity = (name, tableName, columns, relations) =>
    new typeorm.EntitySchema({
      name,
      tableName,
      columns: { id: { ...int, primary: true }, ...columns },
      relations,
    })
  const many = (target, inverseSide) => ({
    type: 'one-to-many',
    target,
    inverseSide,
    cascade: true,
  })
  const one = (target, name) => ({ type: 'many-to-one', target, joinColumn: { name } })
  const entities = [
    entity(
      'User',
      'users',
      { email: text, name: text, profile: { type: isPostgres ? 'jsonb' : 'json', nullable: true } },
      { orders: many('Order', 'user') },
    ),
    entity(
      'Order',
      'orders',
      {
        user_id: int,
        status: { type: String, default: 'new' },
        cents: { ...int, default: 0 },
        created_at: { type: Date },
      },
      { user: one('User', 'user_id'), items: many('Item', 'order') },
    ),
    entity(
      'Item',
      'order_items',
      {
        id: { type: 'bigint', primary: true },
        order_id: int,
        user_id: int,
        product_id: int,
        quantity: int,
      },
      { order: one('Order', 'order_id'), product: one('Product', 'product_id') },
    ),
    entity('Product', 'products', { name: text, price: { type: 'decimal' } }),
    entity('Note', 'notes', { body: text }),
  ]
  const db = await new typeorm.DataSource({
    type: engine,
    url,
    driver: pool?.driver,
    entities,
  }).initialize()
  const repositories = entities.map((schema) => db.getRepository(schema))
  return {
    calls: { ...reads(repositories, typeorm), ...writes(repositories), ...transactions(db) },
    end: () => db.destroy(),
  }
}

const order = { id: 'ASC' }

const reads = ([users, orders, items], { In, IsNull, Like, MoreThan }) => ({
  'by key': () => users.findOneBy({ id: 2 }),
  'by id': () => orders.findOneByOrFail({ id: 32 }),
  'by ids': () => items.find({ where: { id: In(['111', '222']) }, order }),
  search: () => users.find({ where: [{ email: Like('u1%') }, { name: IsNull() }], order }),
  relations: () =>
    users.find({
      where: { id: 3 },
      relations: { orders: { items: { product: true } } },
      order: { orders: { items: order } },
    }),
  'one with relations': () =>
    users.findOne({ where: { id: 3 }, relations: { orders: true }, order: { orders: order } }),
  'relations by id': () => orders.findOne({ where: { id: 42 }, relations: { user: true } }),
  'relations by queries': () =>
    orders.find({
      where: { status: 'paid' },
      relations: { user: true },
      relationLoadStrategy: 'query',
      order,
    }),
  page: () => orders.findAndCount({ order: { cents: 'DESC' }, skip: 2, take: 5 }),
  'page with relations': () =>
    orders.findAndCount({
      relations: { user: true },
      order: { created_at: 'DESC' },
      skip: 2,
      take: 5,
    }),
  'filter by child': () => users.find({ where: { orders: { cents: MoreThan(730) } }, order }),
  dates: () => orders.countBy({ created_at: MoreThan(new Date('2024-02-14')) }),
  'exists by key': () => orders.existsBy({ user_id: 8 }),
  exists: () => users.existsBy({ email: 'u5@example.com' }),
  sum: () => orders.sum('cents', { user_id: 2 }),
  aggregate: () => orders.average('cents'),
  groups: () =>
    orders
      .createQueryBuilder('o')
      .select('o.status', 'status')
      .addSelect('COUNT(*)', 'n')
      .groupBy('o.status')
      .orderBy('o.status')
      .getRawMany(),
  builder: () =>
    orders
      .createQueryBuilder('o')
      .innerJoinAndSelect('o.items', 'i', 'i.quantity > :least', { least: 1 })
      .where('o.user_id IN (:...ids)', { ids: [1, 2, 3] })
      .orderBy('i.id')
      .getMany(),
  'relation loader': () => orders.createQueryBuilder().relation('user').of(21).loadOne(),
})

const writes = ([users, orders, , products, notes]) => ({
  create: () => users.save({ id: 10, email: 'e', profile: { a: [1] } }),
  'nested create': () =>
    users.save({
      id: 11,
      email: 'n',
      orders: [111, 112, 113].map((id) => ({
        id,
        cents: id,
        items: [{ id: `${id}0`, user_id: 11, product_id: 1, quantity: 1 }],
      })),
    }),
  'several rows': () =>
    orders
      .insert([14, 15, 16].map((id) => ({ id, user_id: 1, cents: id })))
      .then(({ identifiers }) => identifiers),
  'update by id': () => orders.update(31, { created_at: new Date(1e12) }),
  'save of a loaded entity': async () =>
    orders.save({ ...(await orders.findOneBy({ id: 32 })), cents: 1 }),
  async 'save with loaded relations'() {
    const [user] = await users.find({
      where: { id: 2 },
      relations: { orders: true },
      order: { orders: order },
    })
    user.orders[0].status = 'held'
    user.orders.push({ id: 24 })
    return users.save(user)
  },
  increment: () => orders.increment({ user_id: 3 }, 'cents', 2),
  upsert: () => orders.upsert({ id: 41, user_id: 4, cents: 2 }, ['id']),
  'upsert of a user': () => users.upsert({ id: 12, email: 'u' }, ['id']),
  remove: async () => orders.remove(await orders.findOneBy({ id: 51 })),
  delete: () => orders.delete([52, 53]),
  broadcast: () => products.save({ id: 1, price: '9.99' }),
  unsharded: () => notes.save({ id: 1, body: 'n' }),
  'error: unique': () => orders.insert({ id: 11, user_id: 1 }),
  'error: foreign key': () => orders.save({ id: 991, user_id: 99 }),
  'several keys': () => users.save([20, 21, 22, 23].map((id) => ({ id, email: 'e' }))),
})

const transactions = (db) => ({
  lock: () =>
    db.transaction(async (tx) => {
      const found = await tx.findOne('Order', {
        where: { id: 61 },
        lock: { mode: 'pessimistic_write' },
      })
      return tx.save('Order', { ...found, cents: found.cents + 1 })
    }),
  serializable: () => db.transaction('SERIALIZABLE', (tx) => tx.save('User', { id: 6, name: 's' })),
  savepoint: () =>
    db.transaction(async (tx) => {
      await tx.update('User', 7, { name: 'kept' })
      await tx.transaction((inner) => inner.delete('User', 7)).catch(() => {})
      return tx.findOneBy('User', { name: 'kept' })
    }),
  'error: rollback': () =>
    db.transaction((tx) => tx.delete('User', 8).then(() => Promise.reject(new Error('undo')))),
  raw: () => db.query('SELECT count(*) AS n, max(id) AS last FROM order_items'),
})
