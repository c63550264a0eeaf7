/** Each ORM takes the pool of shards without a cast. */

import { drizzle as drizzleMysql } from 'drizzle-orm/mysql2'
import { drizzle } from 'drizzle-orm/node-postgres'
import { holdfast } from 'holdfast'
import { byHash, type Shards, shards } from 'holdfast/data'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import knex from 'knex'
import { MysqlDialect, PostgresDialect } from 'kysely'
import { Sequelize } from 'sequelize'
import { DataSource } from 'typeorm'
import { PrismaMariaDb } from '../previous/node_modules/@prisma/adapter-mariadb/dist/index.js'
import { PrismaPg } from '../previous/node_modules/@prisma/adapter-pg/dist/index.js'

const node = holdfast({ namespace: 'shop' })
const options = { placement: byHash({ buckets: 8 }), tables: { users: 'id' } }
const onPostgres = shards(node, 'p', { ...options, databases: { a: postgres('') } })
const onMysql = shards(node, 'm', { ...options, databases: { a: mysql('') } })
export const widened: Shards<unknown>[] = [onPostgres, onMysql]

drizzle(onPostgres.pool())
new PrismaPg(onPostgres.pool())
new PostgresDialect({ pool: onPostgres.pool() })
knex({ client: 'pg', connectionPool: onPostgres.pool() })
new DataSource({ type: 'postgres', driver: onPostgres.pool().driver })
new Sequelize({ dialect: 'postgres', dialectModule: onPostgres.pool().driver })

drizzleMysql(onMysql.pool())
new PrismaMariaDb(onMysql.pool().mariadb)
new MysqlDialect({ pool: onMysql.pool().pool })
knex({ client: 'mysql2', connectionPool: onMysql.pool() })
new DataSource({ type: 'mysql', driver: onMysql.pool().driver })
new Sequelize({ dialect: 'mysql', dialectModule: onMysql.pool().driver })

// @ts-expect-error: a pool of pg
onPostgres.pool().getConnection()
// @ts-expect-error: a pool of mysql2
onMysql.pool().totalCount
