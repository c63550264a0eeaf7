/**
 * Creates the pool that an ORM takes in place of that of pg or mysql2.
 */
import type { Pool as Mysql2Pool } from 'mysql2/promise'
import type { Pool as PgPool } from 'pg'
import { CapabilityMissingError } from '../../../../core/errors/errors.ts'
import { requireInteger } from '../../../../core/options/arguments.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import type { Database } from '../../../../core/ports/transaction.ts'
import { createMysqlPool } from './facades/mysql.ts'
import { createPgPool } from './facades/pg.ts'
import { sessionQueues } from './sessions.ts'
import type { PoolSession } from './types.ts'

interface WithDriver {
  /** Replaces the module pg or mysql2: `driver` of TypeORM, and `dialectModule` of Sequelize. */
  readonly driver: object
}

interface WithMariadb {
  /** The same pool for Prisma on MySQL and MariaDB: `new PrismaMariaDb(pool.mariadb)`. */
  readonly mariadb: { readonly connectionLimit: number }
}

/** A `pg.Pool` on Postgres, and a promise pool of mysql2 on MySQL and MariaDB. `end()` leaves the pools of the databases open. */
export type SqlPool<Tx> = Tx extends { query(text: string): Promise<readonly unknown[]> }
  ? Mysql2Pool & WithDriver & WithMariadb
  : PgPool & WithDriver

export interface PoolDefinition {
  readonly node: HoldfastNode
  readonly databases: readonly Database<unknown>[]
  /** The maximum number of sessions. Default: 10 for each database. */
  readonly max?: number | undefined
  openSession(): PoolSession
}

/** @throws {CapabilityMissingError} on SQLite and postgres.js. */
export function createPool<Tx>(definition: PoolDefinition): SqlPool<Tx> {
  const { node, databases, max = 10 * databases.length, openSession } = definition
  requireInteger('max of the pool', max, 1, 10_000)
  const dialect = databases[0]?.dialect
  if (dialect === 'sqlite') {
    throw new CapabilityMissingError(
      'pool() needs Postgres, MySQL or MariaDB; on SQLite use transaction() and query()',
    )
  }
  const clients = databases.map((database) => database.underlyingClient?.())
  if (clients.some((client) => 'unsafe' in Object(client))) {
    throw new CapabilityMissingError(
      'pool() does not work over postgres.js; give postgres() a URL or a pg.Pool',
    )
  }
  const context = { client: clients[0], max, open: sessionQueues(node, openSession) }
  return (dialect === 'postgres' ? createPgPool(context) : createMysqlPool(context)) as SqlPool<Tx>
}
