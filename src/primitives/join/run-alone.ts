/**
 * One statement on a `Database`, outside the user's transactions: for creating tables, and for reads.
 */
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

/** For `ensureSchema`. Through an ORM on MySQL it takes no lock, so each statement must be safe to run concurrently. */
export function migratedDatabase(database: Database<unknown>): MigratedDatabase {
  const { dialect, migrate, schema } = database
  return {
    dialect,
    migrate,
    schema,
    run: async ({ text }) => ({ rows: await runAlone(database, text) }),
    session: runsAlone(database) ? undefined : () => database.session(),
  }
}
