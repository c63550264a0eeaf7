/**
 * Detects which SQL client or ORM a transaction belongs to, and returns its statement runner.
 *
 * Detection is by shape, because two copies of a package have different classes, and no client has to be installed. Pools are
 * rejected, because their statements do not form one transaction.
 */
import { shownValue } from '../../options/arguments.ts'
import { drizzleKinds, drizzleRunner } from './drizzle.ts'
import { isKysely, kyselyRunner } from './kysely.ts'
import { isMysql2, mysql2Runner } from './mysql2.ts'
import { isKnex, knexRunner } from './orms/knex.ts'
import { isMikroOrm, mikroOrmRunner } from './orms/mikro-orm.ts'
import { isPrisma, prismaRunner } from './orms/prisma.ts'
import { isPrisma8, prisma8Runner } from './orms/prisma-8.ts'
import { isSequelizeObject, sequelizeRunner } from './orms/sequelize.ts'
import { isTypeorm, typeormRunner } from './orms/typeorm.ts'
import { isPg, isPostgresJs, pgRunner, postgresJsRunner } from './postgres-clients.ts'
import { hasMethods, noTransactionError, type StatementRunner } from './runner.ts'
import { isSyncSqlite, syncSqliteRunner } from './sync-sqlite.ts'

/** @throws {InvalidArgumentError} the value is not a transaction of a supported client. */
export function statementRunner(tx: unknown): StatementRunner {
  const isObject = (typeof tx === 'object' && tx !== null) || typeof tx === 'function'
  if (!isObject) throw noTransactionError(shownValue(tx))
  if (hasMethods(tx, 'holdfastRunner')) return tx.holdfastRunner() as StatementRunner
  // Wrappers first: a wrapper may have methods of what it wraps.
  if (isPrisma(tx)) return prismaRunner(tx)
  if (isPrisma8(tx)) return prisma8Runner(tx)
  if (isKysely(tx)) return kyselyRunner(tx)
  if (isKnex(tx)) return knexRunner(tx)
  if (isMikroOrm(tx)) return mikroOrmRunner(tx)
  if (isTypeorm(tx)) return typeormRunner(tx)
  if (isSequelizeObject(tx)) return sequelizeRunner(tx)
  const drizzle = drizzleKinds(tx)
  if (drizzle.length > 0) return drizzleRunner(tx, drizzle)
  if (isPostgresJs(tx)) return postgresJsRunner(tx)
  // mysql2 has a `prepare` of its own, which means something else.
  if (isMysql2(tx)) return mysql2Runner(tx)
  if (isPg(tx)) return pgRunner(tx)
  if (isSyncSqlite(tx)) return syncSqliteRunner(tx)
  throw noTransactionError(hasMethods(tx, 'then') ? 'a promise' : shownValue(tx))
}
