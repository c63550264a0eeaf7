/**
 * One statement on a `Database`, outside the user's transactions: for creating tables, and for reads.
 */
import { hasErrorCode } from '../../errors/client-error.ts'
import { describeError } from '../../errors/describe-error.ts'
import { InvalidArgumentError, isHoldfastError } from '../../errors/errors.ts'
import type { Database, PartAnswer, PartStatement } from '../../ports/transaction.ts'
import type { MigratedDatabase } from '../../runtime/migrations/sql-target.ts'

/** What `ormDatabase` has in place of `session`, because an ORM does not lend its connections. */
export interface RunsAlone {
  runAlone(statement: PartStatement): Promise<PartAnswer['rows']>
}

const runsAlone = (database: object): database is RunsAlone => 'runAlone' in database

/** Errors are those of the client. */
export async function runAlone(
  database: Database<unknown>,
  text: string,
  ...values: (string | number)[]
): Promise<PartAnswer['rows']> {
  if (runsAlone(database)) return database.runAlone({ text, values })
  const session = await database.session()
  try {
    const rows = await session.ask(text, ...values)
    session.release(true)
    return rows
  } catch (error) {
    session.release(false)
    throw error
  }
}

/** A missing privilege or schema on Postgres, a missing privilege on MySQL, and a read-only file on SQLite. */
const deniedCodes = /^(42501|3F000|1044|1142|1143|1227|SQLITE_READONLY)$/

/** The migrator would retry a client's error, because its outcome is unknown. */
function throwClassified(cause: unknown): never {
  if (isHoldfastError(cause) || !hasErrorCode(cause, deniedCodes)) throw cause
  const described = describeError(cause)
  throw new InvalidArgumentError((described.cause ?? described).message, { cause })
}

/** For `ensureSchema`. Through an ORM on MySQL it takes no lock, so each statement must be safe to run concurrently. */
export function migratedDatabase(database: Database<unknown>): MigratedDatabase {
  const { dialect, migrate, schema } = database
  return {
    dialect,
    migrate,
    schema,
    run: async ({ text }) => ({ rows: await runAlone(database, text).catch(throwClassified) }),
    session: runsAlone(database) ? undefined : () => database.session(),
  }
}
