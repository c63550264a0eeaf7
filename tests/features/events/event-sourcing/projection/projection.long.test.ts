import { Kysely, MysqlDialect } from 'kysely'
import { createPool } from 'mysql2'
import { describe, expect } from 'vitest'
import { mariadb } from '../../../../../src/api/drivers/mariadb.ts'
import { mysql } from '../../../../../src/api/drivers/mysql.ts'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../../src/api/testing/engines.ts'
import { ormDatabase } from '../../../../../src/core/sql/join/orms/orm-database.ts'
import { cases, crashCases, serverCases } from './cases.ts'
import { onServer } from './on-server.ts'
import { mysqlPool, postgresPool } from './pools.ts'

const suite = engineSuiteWith(describe, { controlled: true })
const all = { ...cases, ...serverCases, ...crashCases }
const onMysql = {
  ...all,
  async 'CQ-3: an ORM can rebuild, although it lends no connection'(shop) {
    const orm = new Kysely({ dialect: new MysqlDialect({ pool: createPool(shop.url) }) })
    const { node, lines, show } = await shop.start({ into: ormDatabase(orm) })
    await show('ann')
    await lines.rebuild()
    await show('ann')
    await shop.expectExact()
    await node.stop()
    await orm.destroy()
  },
  async 'CQ-3: a rebuild may read another table in a join, but not assign to it'(shop) {
    const stock = `${shop.line}_stock`
    await shop.ask(
      `CREATE TABLE ${stock} (quantity INT, id INT PRIMARY KEY) SELECT 9 quantity, 1 id`,
    )
    let assignment = 'l.version = s.quantity'
    const { lines, show } = await shop.start({
      async apply(tx, label, _key, tables) {
        await tx.query(`INSERT INTO ${tables[shop.line]} (label) VALUES (?)`, [label])
        await tx.query(`UPDATE ${tables[shop.line]} l JOIN ${stock} s SET ${assignment}`)
      },
    })
    await show('ann')
    await lines.rebuild()
    assignment = 's.quantity = s.quantity - 1'
    await expect(lines.rebuild()).rejects.toThrow(`apply wrote ${stock}`)
    expect(await shop.ask(`SELECT quantity FROM ${stock}`)).toEqual([{ quantity: 9 }])
  },
  async 'CQ-3: a table that exists already is not taken over'(shop) {
    await shop.ask(`CREATE TABLE ${shop.line} ${shop.columns}`)
    await expect(shop.start()).rejects.toThrow('which already exists')
  },
}

suite('postgres', 'projections on Postgres', () => onServer(postgresServer, postgresPool, all))
suite('mysql', 'projections on MySQL', () => onServer(mysqlServer, mysqlPool(mysql), onMysql))
suite('mariadb', 'projections on MariaDB', () =>
  onServer(mariadbServer, mysqlPool(mariadb), onMysql),
)
