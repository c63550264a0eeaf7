/**
 * Query builders and plain clients, in the form of `orms.mjs`. Those without `root` have no `ormDatabase`.
 */
import { requireIn } from './orms.mjs'

const poolOf = (require, { dialect, url }, max) =>
  dialect === 'postgres'
    ? new (require('pg').Pool)({ connectionString: url, max })
    : require('mysql2').createPool({ uri: url, connectionLimit: max })

/** Ends what `begin` gave as the work has ended. */
async function settled(begin, work, commit, rollBack) {
  const tx = await begin
  const result = await work(tx).catch(async (error) => {
    await rollBack(tx)
    throw error
  })
  await commit(tx)
  return result
}

const inSavepoint = (query) => (tx, work) =>
  settled(
    query(tx, 'SAVEPOINT own').then(() => tx),
    work,
    () => query(tx, 'RELEASE SAVEPOINT own'),
    () => query(tx, 'ROLLBACK TO SAVEPOINT own'),
  )

function kysely(place, max) {
  const require = requireIn(place.set)
  const { Kysely, MysqlDialect, PostgresDialect, SqliteDialect, sql } = require('kysely')
  const dialect =
    place.dialect === 'sqlite'
      ? new SqliteDialect({ database: new (require('better-sqlite3'))(place.url) })
      : new (place.dialect === 'postgres' ? PostgresDialect : MysqlDialect)({
          pool: poolOf(require, place, max),
        })
  const root = new Kysely({ dialect })
  const nested = inSavepoint((tx, text) => sql.raw(text).execute(tx))
  return {
    root,
    outside: [root],
    transact: (work) => root.transaction().execute(work),
    nested: (tx, work) => nested(tx.withoutPlugins(), work),
    insert: (tx, id) => sql`INSERT INTO items VALUES (${id}, 0)`.execute(tx),
    add: (tx, id) => sql`UPDATE items SET units = units + 1 WHERE id = ${id}`.execute(tx),
    items: () => root.selectFrom('items').selectAll().execute(),
    end: () => root.destroy(),
  }
}

function controlledKysely(place, max) {
  const orm = kysely(place, max)
  return {
    ...orm,
    transact: (work) =>
      settled(
        orm.root.startTransaction().execute(),
        work,
        (trx) => trx.commit().execute(),
        (trx) => trx.rollback().execute(),
      ),
    nested: (trx, work) =>
      settled(
        trx.savepoint('own').execute(),
        work,
        (inner) => inner.releaseSavepoint('own').execute(),
        (inner) => inner.rollbackToSavepoint('own').execute(),
      ),
  }
}

function drizzle(place, max, client = place.dialect === 'postgres' ? 'node-postgres' : 'mysql2') {
  const require = requireIn(place.set)
  const { drizzlePackage = 'drizzle-orm' } = place
  const { sql } = require(drizzlePackage)
  const pool = client === 'postgres-js' ? postgresJsOf(place, max) : poolOf(require, place, max)
  const root = require(`${drizzlePackage}/${client}`).drizzle({ client: pool })
  return {
    root,
    outside: [root],
    transact: (work) => root.transaction(work),
    nested: (tx, work) => tx.transaction(work),
    insert: async (tx, id) => tx.execute(sql`INSERT INTO items VALUES (${id}, 0)`),
    add: async (tx, id) => tx.execute(sql`UPDATE items SET units = units + 1 WHERE id = ${id}`),
    async items() {
      const found = await root.execute(sql`SELECT * FROM items`)
      return client === 'mysql2' ? found[0] : (found.rows ?? found)
    },
    end: () => (pool.promise?.() ?? pool).end(),
  }
}

const drizzle1 = (place, max, client) =>
  drizzle({ ...place, drizzlePackage: 'drizzle-orm-1' }, max, client)

function postgresJsOf({ url, set }, max) {
  const loaded = requireIn(set)('postgres')
  return (loaded.default ?? loaded)(url, { max, onnotice() {} })
}

function postgresJs(place, max) {
  const sql = postgresJsOf(place, max)
  return {
    transact: (work) => sql.begin(work),
    nested: (tx, work) => tx.savepoint(work),
    end: () => sql.end(),
  }
}

function byHand(pool, connect) {
  const query = (tx, text) => tx.query(text)
  const end = (text) => (tx) => query(tx, text).finally(() => tx.release())
  const begin = () => connect().then((tx) => query(tx, 'BEGIN').then(() => tx))
  return {
    transact: (work) => settled(begin(), work, end('COMMIT'), end('ROLLBACK')),
    nested: inSavepoint(query),
    end: () => pool.end(),
  }
}

function pg(place, max) {
  const pool = poolOf(requireIn(place.set), place, max)
  return byHand(pool, () => pool.connect())
}

function mysql2({ url, set }, max) {
  const name = set === 'previous' ? 'mysql2-2' : 'mysql2'
  const pool = requireIn(set)(`${name}/promise`).createPool({ uri: url, connectionLimit: max })
  return byHand(pool, () => pool.getConnection())
}

export const kyselys = { Kysely: kysely, 'Kysely with startTransaction': controlledKysely }
export const queryBuilders = { Kysely: kysely, Drizzle: drizzle, 'Drizzle 1': drizzle1 }

/** By dialect: all that are asynchronous. */
export const clients = {
  postgres: {
    ...kyselys,
    Drizzle: drizzle,
    'Drizzle over postgres.js': (place, max) => drizzle(place, max, 'postgres-js'),
    'Drizzle 1': drizzle1,
    'Drizzle 1 over postgres.js': (place, max) => drizzle1(place, max, 'postgres-js'),
    'postgres.js': postgresJs,
    pg,
  },
  mysql: { ...kyselys, Drizzle: drizzle, 'Drizzle 1': drizzle1, mysql2 },
  sqlite: kyselys,
}
