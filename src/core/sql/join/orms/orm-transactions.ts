/**
 * How each ORM runs a callback in a transaction of its own.
 */
import { CapabilityMissingError, InvalidArgumentError } from '../../../errors/errors.ts'
import { shownValue } from '../../../options/arguments.ts'
import type { DatabaseTransactionOptions, SqlDialect } from '../../../ports/transaction.ts'
import { processWide } from '../../../runtime/modules/process-wide.ts'
import { drizzleKinds, requirePromiseApi } from '../drizzle.ts'
import { isKysely, kyselyDialect } from '../kysely.ts'
import { hasMethods, parseDialect } from '../runner.ts'
import { isKnex } from './knex.ts'
import { isMikroOrm } from './mikro-orm.ts'
import { isPrisma, prismaDialect } from './prisma.ts'
import { isPrisma8, prisma8Dialect } from './prisma-8.ts'
import { isSequelize } from './sequelize.ts'
import { isTypeorm, typeormType } from './typeorm.ts'

type Work = (tx: object) => Promise<unknown>

export interface OrmTransactions {
  readonly dialect: SqlDialect
  /** The ORM refuses statements after a rollback, so it is safe to roll back while the work still runs. */
  readonly refusesLateStatements: boolean
  /** Commits if the work resolves. `isolation` is never given for SQLite. */
  run(work: Work, options: DatabaseTransactionOptions): PromiseLike<unknown>
}

/** The methods of the ORMs, which differ in their arguments. */
type Calls = Readonly<Record<string, (...values: unknown[]) => Calls & PromiseLike<unknown>>>
const call = (target: unknown, method: string, ...values: unknown[]) =>
  Reflect.apply(Reflect.get(target as object, method), target, values) as Calls &
    PromiseLike<unknown>

/** Holdfast's own time limit replaces Prisma's: five seconds for the work, and two for a connection. */
const dayMs = 86_400_000

const prismaLevel = (isolation: string | undefined): string | undefined =>
  isolation?.replace(/(?:^| )(.)/g, (_, first: string) => first.toUpperCase())

/** @throws {InvalidArgumentError} the value is not a supported ORM, or is one of its transactions. */
export function ormTransactions(orm: object): OrmTransactions {
  const transactions = Object(orm) === orm ? detectOrm(orm) : undefined
  if (transactions !== undefined) return transactions
  throw new InvalidArgumentError(
    `orm is ${shownValue(orm)}; expected a PrismaClient, a DataSource of TypeORM, orm.em of MikroORM, or an instance of Knex, ` +
      'Sequelize, Kysely or Drizzle, and not one of their transactions',
  )
}

function detectOrm(orm: object): OrmTransactions | undefined {
  if (isPrisma(orm)) {
    if (!hasMethods(orm, '$connect')) return undefined
    const run: OrmTransactions['run'] = (work, { isolation, signal }) =>
      call(orm, '$transaction', work, {
        isolationLevel: prismaLevel(isolation),
        ...(signal && { timeout: dayMs, maxWait: dayMs }),
      })
    return { dialect: prismaDialect(orm), refusesLateStatements: true, run }
  }
  if (isPrisma8(orm)) {
    if (orm.invalidated !== undefined) return undefined
    const run: OrmTransactions['run'] = (work, { isolation, signal }) =>
      call(orm, 'transaction', work, {
        ...(isolation && { isolationLevel: prismaLevel(isolation) }),
        ...(signal && { timeout: dayMs }),
      })
    return { dialect: prisma8Dialect(orm), refusesLateStatements: true, run }
  }
  if (isKysely(orm)) {
    if (orm.isTransaction) return undefined
    const run: OrmTransactions['run'] = (work, { isolation }) => {
      const builder = call(orm, 'transaction')
      return call(
        isolation ? call(builder, 'setIsolationLevel', isolation) : builder,
        'execute',
        work,
      )
    }
    return { dialect: kyselyDialect(orm), refusesLateStatements: false, run }
  }
  if (isKnex(orm)) {
    if (orm.isTransaction) return undefined
    const run: OrmTransactions['run'] = (work, { isolation }) =>
      call(orm, 'transaction', work, { isolationLevel: isolation })
    return { dialect: parseDialect('Knex', orm.client.dialect), refusesLateStatements: true, run }
  }
  if (isMikroOrm(orm)) {
    // A fork has no entities of an attempt that was rolled back, and is in no transaction.
    const run: OrmTransactions['run'] = (work, { isolation }) =>
      call(call(orm, 'fork'), 'transactional', work, { isolationLevel: isolation })
    // Version 6 is built on Knex, and version 7 on Kysely.
    const builder: unknown = ['getKnex', 'getKysely']
      .filter((method) => hasMethods(orm, method))
      .map((method) => call(orm, method))[0]
    if (isKysely(builder))
      return { dialect: kyselyDialect(builder), refusesLateStatements: false, run }
    const name = isKnex(builder) ? builder.client.dialect : 'a database without SQL'
    return { dialect: parseDialect('MikroORM', name), refusesLateStatements: true, run }
  }
  if (isTypeorm(orm))
    return hasMethods(orm, 'createQueryRunner') ? typeormTransactions(orm) : undefined
  if (isSequelize(orm)) {
    const run: OrmTransactions['run'] = (work, { isolation }) =>
      call(
        orm,
        'transaction',
        { ...(isolation && { isolationLevel: isolation.toUpperCase() }) },
        work,
      )
    return {
      dialect: parseDialect('Sequelize', orm.getDialect()),
      refusesLateStatements: true,
      run,
    }
  }
  return drizzleTransactions(orm)
}

/** The database client under a transaction, or a promise of it. Prisma and Kysely keep theirs private. */
export function clientOf(tx: object): unknown {
  if (isPrisma(tx) || isPrisma8(tx) || isKysely(tx)) return undefined
  if (isMikroOrm(tx)) return clientOf(call(tx, 'getTransactionContext'))
  if (isKnex(tx)) return call(tx.client, 'acquireConnection')
  if (hasMethods(tx, 'getConnectionIfExists')) return call(tx, 'getConnectionIfExists') // Sequelize 7
  // TypeORM, Drizzle, then Sequelize.
  const { queryRunner, session, connection } = Object(tx)
  return queryRunner?.databaseConnection ?? session?.client ?? connection
}

const lastTransactions = processWide(
  'join.typeormTurns',
  () => new WeakMap<object, Promise<unknown>>(),
)

function typeormTransactions(dataSource: object): OrmTransactions {
  const dialect = parseDialect('TypeORM', typeormType(dataSource))
  const run: OrmTransactions['run'] = (work, { isolation }) =>
    call(dataSource, 'transaction', ...(isolation ? [isolation.toUpperCase(), work] : [work]))
  if (dialect !== 'sqlite') return { dialect, refusesLateStatements: false, run }
  // TypeORM has one connection to SQLite, and would nest concurrent transactions in each other.
  return {
    dialect,
    refusesLateStatements: false,
    run(work, options) {
      const next = Promise.resolve(lastTransactions.get(dataSource)).then(() => run(work, options))
      lastTransactions.set(
        dataSource,
        next.catch(() => {}),
      ) // its caller gets the failure
      return next
    },
  }
}

function drizzleTransactions(db: object): OrmTransactions | undefined {
  const kinds = drizzleKinds(db)
  requirePromiseApi(kinds)
  if (kinds.some((kind) => kind.endsWith('Transaction'))) return undefined
  if (kinds.includes('BaseSQLiteDatabase')) {
    throw new CapabilityMissingError(
      'ormDatabase() does not support Drizzle on SQLite; expected sqlite(connection) with the connection that Drizzle uses',
    )
  }
  const dialect = kinds.some((kind) => /^Pg(?:Async)?Database$/.test(kind)) ? 'postgres' : 'mysql'
  if (dialect === 'mysql' && !kinds.includes('MySqlDatabase')) return undefined
  const run: OrmTransactions['run'] = (work, { isolation }) =>
    call(db, 'transaction', work, isolation && { isolationLevel: isolation })
  return { dialect, refusesLateStatements: false, run }
}
