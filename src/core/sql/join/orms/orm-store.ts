/**
 * The port `database` through an ORM on SQLite. Holdfast must not open that file itself: the ORM has its own copy of the
 * SQLite library, and two copies in one process do not see each other's locks, which corrupts the file.
 */

import { hasErrorCode, messagesOf } from '../../../errors/client-error.ts'
import { errorMessage } from '../../../errors/describe-error.ts'
import {
  CapabilityMissingError,
  ClosedError,
  InvalidArgumentError,
  isHoldfastError,
  StoreBusyError,
} from '../../../errors/errors.ts'
import type { DriverStores } from '../../../ports/driver.ts'
import type { Database, PartAnswer, PartStatement } from '../../../ports/transaction.ts'
import type { Timers } from '../../../runtime/clock.ts'
import type { TopicSubscribers } from '../../../runtime/notifier.ts'
import { sleep } from '../../../runtime/sleep.ts'
import { runSync, type SyncSqlite } from '../../../runtime/sqlite/sqlite.ts'
import { statementRunner } from '../statement-runner.ts'
import { isTypeorm, typeormType } from './typeorm.ts'

type RunAlone = (statement: PartStatement) => Promise<PartAnswer>

export interface OrmStoreOptions {
  readonly orm: object
  readonly database: Database<unknown>
  readonly topics: TopicSubscribers
  readonly timers: Timers
}

/** @throws {CapabilityMissingError} the database is a server. */
export function ormStore({
  orm,
  database,
  topics,
  timers,
}: OrmStoreOptions): DriverStores<'database'> {
  const { dialect, migrate = true } = database
  if (dialect !== 'sqlite') {
    const driver = dialect === 'postgres' ? 'postgres(url)' : 'mysql(url) or mariadb(url)'
    throw new CapabilityMissingError(
      `ormDatabase() can be the node's database only on SQLite; expected ${driver} with the URL that your ORM uses, ` +
        'so that background work never waits for the pool of the ORM',
    )
  }
  // Some ORMs would put a statement without a transaction into the one that is open on their only connection.
  const runAlone: RunAlone = isTypeorm(orm)
    ? betweenTransactions(orm, timers)
    : (statement) => database.transaction((tx) => statementRunner(tx).run(statement))
  let isClosed = false
  async function run(statement: PartStatement): Promise<PartAnswer> {
    if (isClosed) throw new ClosedError('the node was stopped')
    return runAlone(statement).catch((error: unknown) => {
      throw storeError(error)
    })
  }
  return {
    database: { dialect, migrate, run, listen: topics.add, notify: topics.notify },
    async close() {
      isClosed = true
    },
  }
}

const pauseMs = 2
const openMaxMs = 5_000

/** TypeORM would even nest a transaction of ours in the user's, so this uses its connection directly. */
function betweenTransactions(dataSource: object, timers: Timers): RunAlone {
  if (typeormType(dataSource) !== 'better-sqlite3') {
    throw new CapabilityMissingError(
      "ormDatabase() cannot be the node's database with this SQLite driver of TypeORM; expected type: 'better-sqlite3'",
    )
  }
  const { driver } = dataSource as { readonly driver: { databaseConnection?: SyncSqlite } }
  return async (statement) => {
    for (let waitedMs = 0; waitedMs < openMaxMs; waitedMs += pauseMs) {
      const connection = driver.databaseConnection
      if (connection?.inTransaction === false) return runSync(connection, statement)
      await sleep(timers, pauseMs, { background: true })
    }
    throw new StoreBusyError(
      `the DataSource has been in a transaction, or not initialized, for ${openMaxMs} ms`,
    )
  }
}

function storeError(cause: unknown): unknown {
  if (isHoldfastError(cause)) return cause
  const message = errorMessage(cause)
  return hasErrorCode(cause, /^SQLITE_(BUSY|LOCKED)/) || messagesOf(cause).includes('is locked')
    ? new StoreBusyError(`another connection is writing to the file: ${message}`, { cause })
    : new InvalidArgumentError(`SQLite refused the statement: ${message}`, { cause })
}
