import { generatePrismaClient, prismaClientPath } from '../install.mjs'
import { requireIn } from '../orms.mjs'

const models = `model User {
  id Int @id
  email String
  name String?
  profile Json?
  orders Order[]
  @@map("users")
}
model Order {
  id Int @id
  user_id Int
  status String @default("new")
  cents Int @default(0)
  created_at DateTime @default(dbgenerated())
  user User @relation(fields: [user_id], references: [id])
  items Item[]
  @@map("orders")
}
model Item {
  id BigInt @id
  order_id Int
  user_id Int
  product_id Int
  quantity Int
  order Order @relation(fields: [order_id], references: [id], onDelete: Cascade)
  product Product @relation(fields: [product_id], references: [id])
  @@map("order_items")
}
model Product {
  id Int @id
  name String
  price Decimal
  items Item[]
  @@map("products")
}
model Note {
  id Int @id
  body String?
  @@map("notes")
}
`

export async function open({ dialect, url, pool }) {
  await generatePrismaClient(`shop-${dialect}`, dialect, models)
  const require = requireIn('previous')
  const adapter =
    dialect === 'postgres'
      ? new (require('@prisma/adapter-pg').PrismaPg)(pool ?? url)
      : new (require('@prisma/adapter-mariadb').PrismaMariaDb)(
          pool?.mariadb ?? `${url}?connectionLimit=3&connectTimeout=60000&acquireTimeout=90000`,
        )
  const { PrismaClient } = require(prismaClientPath(`shop-${dialect}`))
  const db = new PrismaClient({
    adapter,
    errorFormat: 'minimal',
    transactionOptions: { maxWait: 90_000, timeout: 90_000 },
  })
  return {
    calls: { ...reads(db), ...writes(db, dialect), ...transactions(db) },
    end: () => db.$disconnect(),
  }
}

const orderBy = { id: 'asc' }

const reads = ({ user, order, item, product }) => ({
  'by key': () => user.findUnique({ where: { id: 2 } }),
  'by id': () => order.findUniqueOrThrow({ where: { id: 32 } }),
  'by email': () => user.findFirst({ where: { email: 'u5@example.com' } }),
  batched: () => Promise.all([1, 2, 3, 99].map((id) => user.findUnique({ where: { id } }))),
  relations: () =>
    user.findUnique({
      where: { id: 3 },
      include: { orders: { orderBy, include: { items: { orderBy, include: { product: true } } } } },
    }),
  'list with relations': () =>
    user.findMany({ orderBy, take: 5, include: { orders: { orderBy, take: 2 } } }),
  page: () =>
    order.findMany({ orderBy: { created_at: 'desc' }, skip: 3, take: 5, include: { user: true } }),
  cursor: () => order.findMany({ orderBy, cursor: { id: 31 }, skip: 1, take: 4 }),
  'cursor by date': () =>
    order.findMany({
      where: { user_id: 3 },
      orderBy: [{ created_at: 'asc' }, orderBy],
      cursor: { id: 31 },
      skip: 1,
      take: 4,
    }),
  search: () =>
    user.findMany({ where: { OR: [{ name: { contains: 'r 2' } }, { name: null }] }, orderBy }),
  some: () => user.findMany({ where: { orders: { some: { cents: { gt: 730 } } } }, orderBy }),
  every: () => order.findMany({ where: { items: { every: { product_id: { gt: 2 } } } }, orderBy }),
  'filter by parent': () =>
    item.findMany({ where: { order: { user: { email: 'u2@example.com' } } }, orderBy }),
  'order by parent': () =>
    order.findMany({ orderBy: [{ user: { email: 'desc' } }, orderBy], take: 4 }),
  'relation count': () =>
    user.findMany({ orderBy, include: { _count: { select: { orders: true } } } }),
  'relation count of one': () =>
    order.findMany({ where: { user_id: 2 }, orderBy, include: { _count: true } }),
  'order by count': () =>
    user.findMany({ orderBy: [{ orders: { _count: 'asc' } }, orderBy], take: 3 }),
  'products that were sold': () =>
    product.findMany({ where: { items: { some: { quantity: 2 } } }, orderBy }),
  count: () => order.count({ where: { status: 'paid' } }),
  aggregate: () =>
    order.aggregate({
      _sum: { cents: true },
      _avg: { cents: true },
      _max: { created_at: true },
      _count: true,
    }),
  groups: () =>
    order.groupBy({
      by: ['status'],
      _sum: { cents: true },
      having: { cents: { _sum: { gt: 10 } } },
      orderBy: { status: 'asc' },
    }),
  distinct: () => order.findMany({ distinct: ['status'], orderBy }),
  'json filter': () => user.findMany({ where: { profile: { equals: { tier: 1 } } }, orderBy }),
})

const writes = ({ user, order, product, note }, dialect) => ({
  create: () => user.create({ data: { id: 10, email: "o'hara?\\", profile: { tags: ['ü'] } } }),
  'nested create': () =>
    user.create({
      data: {
        id: 11,
        email: 'n',
        orders: {
          create: [111, 112].map((id) => ({
            id,
            items: {
              create: { id: 10 * id, user_id: 11, quantity: 1, product: { connect: { id: 1 } } },
            },
          })),
        },
      },
      include: { orders: { orderBy } },
    }),
  connect: () =>
    order.create({ data: { id: 14, created_at: new Date(1e12), user: { connect: { id: 1 } } } }),
  connectOrCreate: () =>
    order.create({
      data: {
        id: 121,
        user: { connectOrCreate: { where: { id: 12 }, create: { id: 12, email: 'c' } } },
      },
    }),
  createMany: () =>
    order.createMany({
      data: [23, 24, 25].map((id) => ({ id, user_id: 2 })),
      skipDuplicates: true,
    }),
  ...(dialect === 'postgres' && {
    createManyAndReturn: () =>
      order.createManyAndReturn({ data: [26, 27, 28].map((id) => ({ id, user_id: 2 })) }),
  }),
  'update by id': () => order.update({ where: { id: 31 }, data: { cents: { increment: 5 } } }),
  'nested update': () =>
    user.update({
      where: { id: 3 },
      data: {
        name: 'x',
        orders: { update: { where: { id: 32 }, data: { cents: 1 } }, delete: { id: 33 } },
      },
    }),
  updateMany: () => order.updateMany({ where: { user_id: 4 }, data: { status: 'held' } }),
  'upsert of a user': () =>
    user.upsert({ where: { id: 13 }, create: { id: 13, email: 'u' }, update: { name: 'u' } }),
  upsert: () =>
    order.upsert({ where: { id: 41 }, create: { id: 41, user_id: 4 }, update: { cents: 2 } }),
  delete: () => order.delete({ where: { id: 51 } }),
  deleteMany: () => order.deleteMany({ where: { user: { email: 'u5@example.com' } } }),
  broadcast: () => product.update({ where: { id: 1 }, data: { price: '9.99' } }),
  unsharded: () => note.create({ data: { id: 1, body: 'n' } }),
  'error: not found': () => order.update({ where: { id: 999 }, data: { cents: 1 } }),
  'error: unique': () => order.create({ data: { id: 11, user_id: 1 } }),
  'error: foreign key': () => order.create({ data: { id: 991, user_id: 99 } }),
  'several keys': () => order.updateMany({ where: { status: 'sent' }, data: { status: 'done' } }),
})

const transactions = (db) => ({
  batch: () =>
    db.$transaction([
      db.order.count(),
      db.order.create({ data: { id: 64, user_id: 6 } }),
      db.order.count(),
    ]),
  serializable: () =>
    db.$transaction(
      async (tx) => {
        const { price } = await tx.product.findUnique({ where: { id: 2 } })
        await tx.$queryRaw`SELECT id FROM users WHERE id = ${6} FOR UPDATE`
        return tx.order.create({ data: { id: 65, user_id: 6, cents: price * 100 } })
      },
      { isolationLevel: 'Serializable' },
    ),
  'error: rollback': () =>
    db.$transaction(async (tx) => {
      await tx.order.delete({ where: { id: 61 } })
      throw new Error('undo')
    }),
  savepoint: () =>
    db.$transaction(async (tx) => {
      await tx
        .$transaction((inner) => inner.user.create({ data: { id: 7, email: 'd' } }))
        .catch(() => {})
      return tx.user.update({ where: { id: 7 }, data: { name: 'kept' } })
    }),
  raw: () =>
    db.$queryRaw`SELECT status, count(*) AS n, sum(cents) AS cents FROM orders WHERE cents > ${5} GROUP BY 1 ORDER BY 1`,
})
