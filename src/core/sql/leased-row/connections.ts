/**
 * Finds the connection under a transaction, and ways to a second connection to the same server.
 *
 * A statement that waits for a row blocks its own connection, so only a second one can find and end the blocker. No client has
 * an API for this, so the functions here recognise each one by its shape: a connection of mysql2 has `promise`, and one of pg
 * has `escapeLiteral`.
 */

import { numberPlaceholders } from '../../runtime/text/sql-text.ts'
import { isKysely } from '../join/kysely.ts'
import { rowsAsObjects } from '../join/mysql2.ts'
import { isKnex } from '../join/orms/knex.ts'
import { isMikroOrm } from '../join/orms/mikro-orm.ts'
import { isPrisma } from '../join/orms/prisma.ts'
import { isPostgresJs } from '../join/postgres-clients.ts'
import { hasMethods, type Run, rowsOf } from '../join/runner.ts'
import { statementRunner } from '../join/statement-runner.ts'
import { guardKyselyOnPg } from './kysely-pg.ts'
import type { RowHolder } from './types.ts'

/** Runs a statement without values on MySQL, and returns its rows. */
export interface Ask {
  (text: string): Promise<ReturnType<typeof rowsOf>>
  /** The connection has had no earlier transaction. */
  readonly isNew?: boolean
}
/** On MySQL it runs the work in a transaction of its own. For a fence, that transaction must read uncommitted rows. */
export type SecondConnection<Session = Ask> = (
  work: (session: Session) => Promise<void>,
) => Promise<unknown>

/** The connection of pg or mysql2: the transaction itself, or that under a transaction of Drizzle, TypeORM or Sequelize. */
function connectionOf(tx: unknown): unknown {
  const { session, queryRunner = tx } = Object(tx)
  const client = session?.client ?? queryRunner?.databaseConnection ?? tx
  return [client?.connection, client].find(
    (candidate) => hasMethods(candidate, 'promise') || hasMethods(candidate, 'escapeLiteral'),
  )
}

const ignore = (): void => {}

/** pg and mysql2 emit `error` when their session is ended, which crashes a process that does not listen. The next statement fails. */
export function surviveTermination(tx: unknown): void {
  const connection = connectionOf(tx)
  if (!hasMethods(connection, 'on', 'listeners')) return
  if (!(connection.listeners('error') as unknown[]).includes(ignore)) connection.on('error', ignore)
}

/**
 * Whether the client would run the rest of a transaction on a new session, outside any transaction, if its session were ended.
 * postgres.js 3 does, and only its queries have a `canceller`. @returns `undefined` if the client is hidden.
 */
export function reconnectsInTransaction(tx: unknown): boolean | undefined {
  const client = Object(tx).session?.client ?? tx
  // A query is not sent until it is awaited.
  if (isPostgresJs(client)) return 'canceller' in Object(client).unsafe('')
  return isKysely(tx) || hasMethods(tx, 'holdfastRunner') ? undefined : false
}

const handleOf = (tx: unknown): unknown => (isMikroOrm(tx) ? tx.getTransactionContext() : tx)

/** `surviveTermination` for Kysely on Postgres. @returns whether its client is pg, or `undefined` for any other transaction. */
export function surviveUnderKysely(tx: unknown): Promise<boolean> | undefined {
  const handle = handleOf(tx)
  return isKysely(handle) ? guardKyselyOnPg(handle) : undefined
}

const connectionUnder = async (handle: unknown): Promise<unknown> =>
  connectionOf(isKnex(handle) ? await Object(handle.client).acquireConnection() : handle)

/** As `secondConnections`, for Postgres. */
export async function secondPostgresConnections(
  tx: unknown,
  holder: RowHolder,
): Promise<readonly SecondConnection<Run>[]> {
  const handle = handleOf(tx)
  const own = await connectionUnder(handle)
  const found = hasMethods(own, 'escapeLiteral') ? [copyOfPg(own)] : []
  const prisma = isPrisma(tx) ? Object(tx)._originalClient : undefined
  const { database } = holder
  const runIn =
    (other: unknown): Run =>
    async (sent) =>
      statementRunner(other).run(sent)
  if (database !== undefined) {
    found.push((work) => database.transaction((other) => work(runIn(other))))
  } else if (hasMethods(prisma, '$transaction')) {
    found.push(async (work) => prisma.$transaction((other: unknown) => work(runIn(other))))
  } else if (isMikroOrm(tx) && isKysely(handle)) {
    const builder = Object(tx).getConnection().getClient().transaction()
    found.push((work) => builder.execute((other: unknown) => work(runIn(other))))
  }
  found.push(async (work) => {
    const store = await holder.store?.()
    if (store?.dialect === 'postgres') await work((sent) => store.run(sent))
  })
  return found
}

/** Connects with the settings of a client of pg, outside its pool. */
function copyOfPg(original: object): SecondConnection<Run> {
  const { constructor: Client, connectionParameters, password } = Object(original)
  return async (work) => {
    const copy = new Client({ ...connectionParameters, password, connectionTimeoutMillis: 10_000 })
    copy.on('error', ignore)
    try {
      await copy.connect()
      await work(async ({ text, values }) => {
        const { rows } = await copy.query(numberPlaceholders(text, '$'), values)
        return { rows: rowsOf(rows), changed: 0 }
      })
    } finally {
      copy.end(ignore)
    }
  }
}

/**
 * The ways to a second connection on MySQL, the best first: a copy of the transaction's connection, then the application's
 * pool, which may have none free, and last the node's database, which may be another server.
 */
export async function secondConnections(
  tx: unknown,
  holder: RowHolder,
): Promise<readonly SecondConnection[]> {
  const handle = handleOf(tx)
  const own = await connectionUnder(handle)
  const found: SecondConnection[] = hasMethods(own, 'promise') ? [copyOf(own)] : []
  const { database } = holder
  const prisma = isPrisma(tx) ? Object(tx)._originalClient : undefined
  if (database !== undefined) {
    found.push((work) => database.transaction(through(work), { isolation: 'read committed' }))
  } else if (hasMethods(prisma, '$transaction')) {
    const options = { isolationLevel: 'ReadUncommitted' }
    found.push(async (work) => prisma.$transaction(through(work), options))
  } else if (isMikroOrm(tx) && isKysely(handle)) {
    const builder = Object(tx).getConnection().getClient().transaction()
    found.push((work) => builder.setIsolationLevel('read uncommitted').execute(through(work)))
  }
  const ofNode: SecondConnection = async (work) => {
    const { dialect, session } = (await holder.store?.()) ?? {}
    if (dialect !== 'mysql' || session === undefined) return
    const { ask, release } = await session()
    await readUncommitted(ask, work).finally(() => release(false))
  }
  return [...found, ofNode]
}

const through =
  (work: (ask: Ask) => Promise<void>) =>
  (tx: unknown): Promise<void> => {
    if (isPrisma(tx)) return work(async (text) => rowsOf(await tx.$queryRawUnsafe(text)))
    const runner = statementRunner(tx)
    return work(async (text) => (await runner.run({ text, values: [] })).rows)
  }

/** The caller closes the connection, which ends the transaction. */
async function readUncommitted(ask: Ask, work: (ask: Ask) => Promise<void>): Promise<void> {
  await ask('SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED')
  await ask('BEGIN')
  await work(ask)
}

/** Connects with the settings of a connection of mysql2, outside its pool. */
function copyOf(original: object): SecondConnection {
  let { constructor: Connection, config } = Object(original)
  // A pooled connection is of a subclass that needs a pool.
  while (hasMethods(Connection.prototype, 'release')) Connection = Object.getPrototypeOf(Connection)
  return async (work) => {
    const settings = Object.getOwnPropertyDescriptors(config)
    const copy = new Connection({ config: Object.create(Object.getPrototypeOf(config), settings) })
    copy.on('error', ignore)
    const ask: Ask = (sql) =>
      new Promise((resolve, reject) => {
        copy.query({ sql, ...rowsAsObjects }, (error: unknown, rows: unknown) =>
          error ? reject(error) : resolve(rowsOf(rows)),
        )
      })
    await readUncommitted(Object.assign(ask, { isNew: true }), work).finally(() => copy.end(ignore))
  }
}
