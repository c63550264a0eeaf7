/**
 * Each ORM as an application uses it, on a table `items (id, units)`. A place is `{ dialect, url }`; the URL of SQLite is
 * a path. With `set`, the packages come from that folder.
 */
import { createRequire } from 'node:module'
import { prismaClientPath } from './install.mjs'

export const requireIn = (set = '.') => createRequire(new URL(`${set}/`, import.meta.url))

/** The same clients, in the major line before the latest. */
export const fromPrevious = (clients) =>
  Object.fromEntries(
    Object.entries(clients).map(([name, open]) => [
      `${name} (previous)`,
      (place, max) => open({ ...place, set: 'previous' }, max),
    ]),
  )

function prisma7({ dialect, url }, max) {
  const require = requireIn('previous')
  const adapter = {
    postgres: () => new (require('@prisma/adapter-pg').PrismaPg)({ connectionString: url, max }),
    mysql() {
      const { hostname: host, port, username: user, password, pathname } = new URL(url)
      const options = { host, port: Number(port), user, password, database: pathname.slice(1) }
      const { PrismaMariaDb } = require('@prisma/adapter-mariadb')
      return new PrismaMariaDb({ ...options, connectionLimit: max, allowPublicKeyRetrieval: true })
    },
    sqlite: () => new (require('@prisma/adapter-better-sqlite3').PrismaBetterSqlite3)({ url }),
  }[dialect]()
  const { PrismaClient } = require(prismaClientPath(dialect))
  const transactionOptions = { maxWait: 60_000, timeout: 60_000 }
  const root = new PrismaClient({ adapter, transactionOptions })
  return {
    root,
    outside: [root, root.$extends({})],
    transact: (work) => root.$transaction(work),
    nested: (tx, work) => tx.$transaction(work),
    insert: (tx, id) => tx.item.create({ data: { id, units: 0 } }),
    add: (tx, id) => tx.item.update({ where: { id }, data: { units: { increment: 1 } } }),
    items: () => root.item.findMany(),
    end: () => root.$disconnect(),
  }
}

async function typeorm({ dialect, url, set }, max) {
  const require = requireIn(set)
  const { DataSource, EntitySchema } = require('typeorm')
  const columns = { id: { type: String, primary: true }, units: { type: Number } }
  const Item = new EntitySchema({ name: 'Item', tableName: 'items', columns })
  const place =
    dialect === 'sqlite'
      ? { type: 'better-sqlite3', database: url }
      : { type: dialect, url, poolSize: max, extra: { allowPublicKeyRetrieval: true } }
  const root = await new DataSource({ ...place, entities: [Item] }).initialize()
  const managerOf = (tx) => tx.manager ?? tx
  return {
    root,
    outside: [root, root.manager, root.createQueryRunner(), root.createQueryRunner().manager],
    transact: (work) => root.transaction(work),
    nested: (tx, work) => managerOf(tx).transaction(work),
    insert: (tx, id) => managerOf(tx).insert(Item, { id, units: 0 }),
    add: (tx, id) => managerOf(tx).increment(Item, { id }, 'units', 1),
    items: () => root.manager.find(Item),
    end: () => root.destroy(),
  }
}

async function typeormQueryRunner(place, max) {
  const orm = await typeorm(place, max)
  async function transact(work) {
    const runner = orm.root.createQueryRunner()
    await runner.startTransaction()
    try {
      const result = await work(runner)
      await runner.commitTransaction()
      return result
    } catch (error) {
      await runner.rollbackTransaction()
      throw error
    } finally {
      await runner.release()
    }
  }
  return { ...orm, transact }
}

function knexOf({ dialect, url, set }, max, sqliteClient, options) {
  const require = requireIn(set)
  const client = { postgres: 'pg', mysql: 'mysql2', sqlite: sqliteClient }[dialect]
  const place =
    dialect === 'sqlite'
      ? { connection: { filename: url }, useNullAsDefault: true }
      : { connection: url, pool: { min: 0, max } }
  return require('knex')({ client, ...place, ...options })
}

function knex(place, max) {
  // The harshest mapping of keys that `postProcessResponse` can do.
  const shout = (value) =>
    Array.isArray(value) || typeof value !== 'object' || value === null
      ? (value?.map?.(shout) ?? value)
      : Object.fromEntries(Object.entries(value).map(([key, one]) => [key.toUpperCase(), one]))
  const root = knexOf(place, max, 'sqlite3', { postProcessResponse: shout })
  return {
    root,
    outside: [root],
    transact: (work) => root.transaction(work),
    nested: (tx, work) => tx.transaction(work),
    insert: (tx, id) => tx('items').insert({ id, units: 0 }),
    add: (tx, id) => tx('items').where({ id }).increment('units', 1),
    items: async () => (await root('items')).map(({ ID, UNITS }) => ({ id: ID, units: UNITS })),
    end: () => root.destroy(),
  }
}

function objection(place, max) {
  const { Model, knexSnakeCaseMappers } = requireIn(place.set)('objection')
  const root = knexOf(place, max, 'better-sqlite3', knexSnakeCaseMappers())
  class Item extends Model {
    static tableName = 'items'
  }
  Item.knex(root)
  return {
    root,
    outside: [Item.knex()],
    transact: (work) => Item.transaction(work),
    nested: (tx, work) => Item.transaction(tx, work),
    insert: (tx, id) => Item.query(tx).insert({ id, units: 0 }),
    add: (tx, id) => Item.query(tx).findById(id).increment('units', 1),
    items: () => Item.query(),
    end: () => root.destroy(),
  }
}

function sequelize({ dialect, url, set }, max, flavour = dialect) {
  const require = requireIn(set)
  const { Sequelize, DataTypes } = require('sequelize')
  const options = { logging: false, pool: { max } }
  const root =
    dialect === 'sqlite'
      ? new Sequelize({ ...options, dialect, storage: url, transactionType: 'IMMEDIATE' })
      : new Sequelize(url.replace(/^\w+/, flavour), options)
  const fields = { id: { type: DataTypes.STRING, primaryKey: true }, units: DataTypes.INTEGER }
  const Item = root.define('Item', fields, { tableName: 'items', timestamps: false })
  return {
    root,
    outside: [root],
    transact: (work) => root.transaction(work),
    nested: (transaction, work) => root.transaction({ transaction }, work),
    insert: (transaction, id) => Item.create({ id, units: 0 }, { transaction }),
    add: (transaction, id) => Item.increment('units', { where: { id }, transaction }),
    items: () => Item.findAll({ raw: true }),
    end: () => root.close(),
  }
}

/** Never flushes by itself: that is left to Holdfast and to the commit. */
async function mikroOrm({ dialect, url, set }, max) {
  const require = requireIn(set)
  const driver = { postgres: 'postgresql', mysql: 'mysql', sqlite: 'sqlite' }[dialect]
  const { MikroORM, EntitySchema, LockMode } = require(`@mikro-orm/${driver}`)
  const properties = { id: { type: 'string', primary: true }, units: { type: 'number' } }
  const Item = new EntitySchema({ name: 'Item', tableName: 'items', properties })
  const place = dialect === 'sqlite' ? { dbName: url } : { clientUrl: url, pool: { min: 0, max } }
  const orm = await MikroORM.init({ ...place, entities: [Item], ensureDatabase: false })
  return {
    root: orm.em,
    outside: [orm.em, orm.em.fork()],
    transact: (work) => orm.em.fork().transactional(work),
    nested: (em, work) => em.transactional(work),
    insert: async (em, id) => void em.create(Item, { id, units: 0 }),
    async add(em, id) {
      const item = await em.findOneOrFail(Item, id, { lockMode: LockMode.PESSIMISTIC_WRITE })
      item.units += 1
    },
    items: () => orm.em.fork().findAll(Item),
    end: () => orm.close(),
  }
}

function prisma8({ url }, max) {
  const require = requireIn()
  const {
    defineContract,
    postgres15,
    postgresDriver,
  } = require('@prisma/orm-postgres/contract-builder')
  const contract = defineContract(
    { requiredCapabilities: [...postgres15, ...postgresDriver] },
    () => ({ models: {} }),
  )
  const pool = new (require('pg').Pool)({ connectionString: url, max })
  const root = require('@prisma/orm-postgres/runtime').default({ contract, pg: pool })
  const execute = (tx, statement) => tx.execute(statement.affectedCount().build())
  return {
    root,
    outside: [root],
    transact: (work) => root.transaction(work),
    nested: (tx, work) => tx.transaction(work),
    insert: (tx, id) => execute(tx, tx.raw.sql`INSERT INTO items VALUES (${id}, 0)`),
    add: (tx, id) => execute(tx, tx.raw.sql`UPDATE items SET units = units + 1 WHERE id = ${id}`),
    items: async () => (await pool.query('SELECT * FROM items')).rows,
    end: () => root.close().then(() => pool.end()),
  }
}

/** Those that work on every database. */
export const orms = {
  'Prisma 7': prisma7,
  TypeORM: typeorm,
  'TypeORM with a QueryRunner': typeormQueryRunner,
  Knex: knex,
  Objection: objection,
  Sequelize: sequelize,
  MikroORM: mikroOrm,
}

/** Prisma 8 has a stable release only for Postgres. */
export const ormsOn = (dialect) => ({
  ...orms,
  ...(dialect === 'postgres' && { 'Prisma 8': prisma8 }),
})

export const itemsTable = 'CREATE TABLE items (id VARCHAR(100) PRIMARY KEY, units INT NOT NULL)'
