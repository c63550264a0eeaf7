/** Empty databases, and processes that share one node store. */
import { randomUUID } from 'node:crypto'
import { mkdtempSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { byHash, shards } from '../../../../src/api/data.ts'
import { mariadb } from '../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../src/api/drivers/mysql.ts'
import { postgres } from '../../../../src/api/drivers/postgres.ts'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { holdfast } from '../../../../src/index.ts'
import { type Engine, rowsOf } from '../pool/shop.ts'

const require = createRequire(import.meta.url)

export async function emptyShop(engine: Engine, serverUrl: string, names = ['a', 'b']) {
  const isPostgres = engine === 'postgres'
  const connect = (url: string) =>
    isPostgres
      ? new (require('pg').Pool)({ connectionString: url, max: 3 }).on('error', () => {})
      : require('mysql2/promise').createPool({ uri: url, connectionLimit: 3 })
  const [admin, prefix] = [connect(serverUrl), `migrate_${randomUUID().slice(0, 8)}_`]
  const urlOf = (name) => Object.assign(new URL(serverUrl), { pathname: prefix + name }).href
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-migrate-'))
  const [real, nodes, events] = [{}, [], []]
  for (const name of names) {
    await admin.query(`CREATE DATABASE ${prefix}${name}`)
    real[name] = connect(urlOf(name))
  }
  onTestFinished(async () => {
    for (const node of nodes) await node.stop({ drainMs: 0 })
    for (const name of names) {
      await real[name].end()
      await admin.query(`DROP DATABASE ${prefix}${name}${isPostgres ? ' WITH (FORCE)' : ''}`)
    }
    await admin.end()
    rmSync(folder, { recursive: true, force: true })
  })
  function open(used = ['a', 'b'], wrap = (database, _name) => database, options = {}) {
    const node = holdfast({
      namespace: 'test',
      otherwise: sqlite(join(folder, 'node.db')),
      observe: [{ event: (event) => events.push(event) }],
    })
    nodes.push(node)
    const split = { key: 'user_id', tableShards: { count: 2, by: 'modulo' } }
    const shop = shards(node, 'shop', {
      databases: Object.fromEntries(
        used.map((name) => [name, wrap({ postgres, mysql, mariadb }[engine](real[name]), name)]),
      ),
      placement: byHash({ buckets: 6 }),
      tables: { users: 'id', orders: split, items: split },
      broadcast: ['products'],
      defaultDatabase: 'a',
      ...options,
    })
    return { node, shop }
  }
  /** The physical tables that have this column, such as `a.orders_0`. */
  async function tablesWith(column: string) {
    const text = `SELECT table_name AS t FROM information_schema.columns
      WHERE table_schema = ${isPostgres ? "'public'" : 'DATABASE()'} AND column_name = '${column}' ORDER BY 1`
    const found = await Promise.all(
      names.map(async (name) => (await rowsOf(real[name], text)).map(({ t }) => `${name}.${t}`)),
    )
    return found.flat()
  }
  return { ...open(), open, real, events, tablesWith, url: urlOf('a') }
}

/** For `open`: `around(database, text, send)` runs each statement. */
export const intercepted = (around) => (database, name) => ({
  dialect: database.dialect,
  transaction: database.transaction,
  async session() {
    const session = await database.session()
    const query = (statement, ...rest) =>
      around(name, statement.text ?? statement.sql ?? statement, () =>
        session.tx.query(statement, ...rest),
      )
    // The pool ends a transaction on MySQL this way.
    const ask = (text, ...rest) =>
      text === 'COMMIT' ? around(name, text, () => session.ask(text)) : session.ask(text, ...rest)
    return {
      ...session,
      tx: { query },
      ...(session.ask && database.dialect === 'mysql' && { ask }),
    }
  },
})

export const allOrders = ['a.orders_0', 'a.orders_1', 'b.orders_0', 'b.orders_1']

export const schema = `
  CREATE TABLE products (id int PRIMARY KEY, made timestamp(6) DEFAULT current_timestamp(6));
  INSERT INTO products (id) VALUES (1), (2);
  CREATE TABLE users (id int PRIMARY KEY, email varchar(20));
  INSERT INTO users (id, email) VALUES ${[1, 2, 3, 4, 5, 6, 7, 8].map((id) => `(${id}, 'u${id}')`)};
  CREATE TABLE orders (id int, user_id int NOT NULL, cents int, CONSTRAINT pk PRIMARY KEY (id),
    CONSTRAINT positive CHECK (orders.cents > 0), CONSTRAINT of_user FOREIGN KEY (user_id) REFERENCES users (id));
  INSERT INTO orders (id, user_id, cents) VALUES ${[1, 2, 3, 4, 5, 6, 7, 8].map((id) => `(${id}, ${id}, ${id})`)};
  CREATE TABLE items (id int PRIMARY KEY, user_id int NOT NULL, order_id int, product_id int,
    FOREIGN KEY (order_id) REFERENCES orders (id), FOREIGN KEY (product_id) REFERENCES products (id));
  CREATE INDEX by_cents ON orders (cents);
  CREATE TABLE notes (body varchar(20) PRIMARY KEY)`
