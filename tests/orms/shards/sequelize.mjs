import { requireIn } from '../orms.mjs'

export function open({ dialect, url, pool }) {
  const { Sequelize, DataTypes, Op } = requireIn()('sequelize')
  const { INTEGER, BIGINT, STRING, DATE, DECIMAL } = DataTypes
  const db = new Sequelize(url, { dialectModule: pool?.driver, logging: false })
  const model = (name, tableName, fields) =>
    db.define(
      name,
      { id: { type: INTEGER, primaryKey: true }, ...fields },
      { tableName, timestamps: false },
    )
  const User = model('user', 'users', {
    email: STRING,
    name: STRING,
    profile: dialect === 'postgres' ? DataTypes.JSONB : DataTypes.JSON,
  })
  const Order = model('order', 'orders', { status: STRING, cents: INTEGER, created_at: DATE })
  const Item = model('item', 'order_items', {
    id: { type: BIGINT, primaryKey: true },
    user_id: INTEGER,
    quantity: INTEGER,
  })
  const Product = model('product', 'products', { name: STRING, price: DECIMAL })
  const Note = model('note', 'notes', { body: STRING })
  for (const [parent, child] of [
    [User, Order],
    [Order, Item],
    [Product, Item],
  ]) {
    parent.hasMany(child, { foreignKey: `${parent.name}_id` })
    child.belongsTo(parent, { foreignKey: `${parent.name}_id` })
  }
  Order.belongsToMany(Product, {
    through: { model: Item, unique: false },
    foreignKey: 'order_id',
    otherKey: 'product_id',
  })
  const context = { db, Op, User, Order, Item, Product, Note }
  return {
    calls: { ...reads(context), ...writes(context), ...transactions(context) },
    end: () => db.close(),
  }
}

const order = [['id', 'ASC']]

const reads = ({ db, Op, User, Order, Item, Product }) => ({
  authenticate: () => db.authenticate(),
  'by key': () => User.findByPk(2),
  'by id': () => Order.findByPk(32, { include: User }),
  'by email': () => User.findOne({ where: { email: 'u5@example.com' } }),
  dates: () => Order.findAll({ where: { created_at: { [Op.gt]: new Date('2024-03-14') } }, order }),
  'json filter': () => User.findAll({ where: { profile: { tier: 1 } }, order }),
  relations: () =>
    User.findByPk(3, {
      include: { model: Order, include: { model: Item, include: Product } },
      order: [[Order, Item, 'id']],
    }),
  'many to many': () => Order.findByPk(21, { include: Product, order: [[Product, 'id']] }),
  'relations by email': () =>
    User.findOne({ where: { email: 'u5@example.com' }, include: Order, order: [[Order, 'id']] }),
  'list with relations': () =>
    User.findAll({ include: Order, order: [...order, [Order, 'id']], limit: 3, offset: 1 }),
  separate: () => User.findAll({ include: { model: Order, separate: true, order }, order }),
  'filter by child': () =>
    User.findAll({ include: { model: Order, where: { status: 'paid' } }, order }),
  page: () =>
    Order.findAndCountAll({ include: User, order: [['cents', 'DESC']], limit: 5, offset: 2 }),
  getters: () =>
    User.findByPk(2).then((user) =>
      Promise.all([user.getOrders({ order }), user.countOrders(), user.hasOrder(21)]),
    ),
  'count distinct': () => User.count({ include: Order, distinct: true }),
  aggregate: () => Promise.all([Order.sum('cents'), Order.max('created_at')]),
  groups: () =>
    Order.findAll({
      attributes: ['status', [db.fn('avg', db.col('cents')), 'mean']],
      group: 'status',
      order: ['status'],
    }),
  raw: () =>
    db.query('SELECT * FROM orders WHERE user_id = $1 ORDER BY id', { bind: [2], type: 'SELECT' }),
})

const row = (id, user_id) => ({ id, user_id, status: 'new', cents: id, created_at: new Date(1e12) })

const writes = ({ User, Order, Product, Note }) => ({
  create: () => User.create({ id: 10, email: "o'hara?\\", profile: { a: [1] } }),
  'nested create': () =>
    User.create({ id: 11, email: 'n', orders: [row(111), row(112)] }, { include: Order }),
  bulkCreate: () =>
    Order.bulkCreate([14, 15, 16].map((id) => ({ ...row(id, 1), status: "it's ?" }))),
  'bulk upsert': () => Order.bulkCreate([row(21, 2), row(24, 2)], { updateOnDuplicate: ['cents'] }),
  findOrCreate: () => User.findOrCreate({ where: { email: 'f' }, defaults: { id: 12 } }),
  'error: findOrCreate with a taken id': () =>
    Order.findOrCreate({ where: { cents: -1 }, defaults: { id: 11, user_id: 1 } }),
  'findOrCreate twice at once': async () => {
    const call = () => User.findOrCreate({ where: { id: 14 }, defaults: { email: '$1' } })
    const first = call()
    // At REPEATABLE READ, the loser of this race sometimes fails on one database too.
    if (User.sequelize.getDialect() !== 'postgres') await first
    const both = await Promise.all([first, call()])
    return both.map(([{ email }, isNew]) => [email, isNew]).sort()
  },
  'update by id': () => Order.update({ cents: 5 }, { where: { id: 31 } }),
  'update by key': () => Order.update({ status: 'paid' }, { where: { user_id: 3 } }),
  'save of a loaded entity': async () => (await Order.findByPk(32)).set({ cents: 1 }).save(),
  increment: async () => (await (await Order.findByPk(33)).increment('cents')).reload(),
  upsert: () => Order.upsert(row(41, 4)),
  'upsert twice': async () => [
    await User.upsert({ id: 13, email: 'u' }),
    await User.upsert({ id: 13, email: 'u' }),
  ],
  destroy: async () => (await Order.findByPk(51)).destroy(),
  delete: () => Order.destroy({ where: { user_id: 5 } }),
  broadcast: () => Product.create({ id: 6, name: 'p', price: '1.50' }),
  unsharded: () => Note.create({ id: 1, body: 'n' }),
  'error: unique': () => Order.create(row(11, 1)),
  'error: foreign key': () => Order.create(row(991, 99)),
  'several keys': () => Order.bulkCreate([1, 2, 3, 4].map((user) => row(10 * user + 9, user))),
})

const transactions = ({ db, User, Order }) => ({
  lock: () =>
    db.transaction(async (transaction) =>
      (await Order.findByPk(61, { lock: true, transaction })).update({ cents: 1 }, { transaction }),
    ),
  isolation: () =>
    db.transaction({ isolationLevel: 'READ COMMITTED' }, async (transaction) =>
      (await User.findByPk(6, { transaction })).createOrder(row(64), { transaction }),
    ),
  savepoint: () =>
    db.transaction(async (transaction) => {
      await Order.create(row(74, 7), { transaction })
      await db
        .transaction({ transaction }, (inner) => Order.create(row(74, 7), { transaction: inner }))
        .catch(() => {})
      return Order.count({ transaction })
    }),
  'error: rollback': () =>
    db.transaction((transaction) =>
      User.destroy({ where: { id: 8 }, transaction }).then(() => Promise.reject(new Error('undo'))),
    ),
})
