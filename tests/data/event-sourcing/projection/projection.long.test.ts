import { Kysely, MysqlDialect } from 'kysely'
import { createPool } from 'mysql2'
import { describe, expect } from 'vitest'
import { mariadb } from '../../../../src/drivers/mariadb/index.ts'
import { mysql } from '../../../../src/drivers/mysql/index.ts'
import { ormDatabase } from '../../../../src/primitives/join/orms/orm-database.ts'
import {
  engineSuiteWith,
  mariadbServer,
  mysqlServer,
  postgresServer,
} from '../../../../src/testing/engines/index.ts'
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
