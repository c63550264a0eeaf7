/**
 * Creates the tables of joined parts in the user's database, where they are missing.
 */
import { ConfigurationError, isHoldfastError, outcomeOf } from '../../errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { PartStatement, PartTables } from '../../ports/transaction.ts'

/**
 * Makes the tables if they are not there. Looks first: even where nothing is to be done, making them can wait for
 * every open transaction, and needs rights that the user may not have.
 */
export async function ensureTables(
  database: Pick<DatabaseStore, 'dialect' | 'run'>,
  probe: string,
  tables: PartTables,
): Promise<void> {
  const look = { text: `SELECT 1 FROM ${probe} WHERE 1 = 0`, values: [] }
  if (await isAnswered(database, look)) return
  let failure: unknown
  for (const statement of tables[database.dialect]) {
    await database.run({ text: statement, values: [] }).catch((error: unknown) => {
      // No rights; or another process makes it at this moment. Anything else says nothing about the table.
      if (outcomeOf(error) !== 'invalid') throw error
      failure = error
    })
  }
  // Another process may have been faster.
  if (await isAnswered(database, look)) return
  const name = database.dialect === 'mysql' ? 'mariadb' : database.dialect
  throw new ConfigurationError(
    `table ${probe} is missing and could not be made; "npx holdfast tables ${name}" prints it: ${failure}`,
    { cause: failure },
  )
}

async function isAnswered(
  database: Pick<DatabaseStore, 'run'>,
  look: PartStatement,
): Promise<boolean> {
  try {
    await database.run(look)
    return true
  } catch (error) {
    if (isHoldfastError(error) && error.code === 'invalid-argument') return false
    throw error
  }
}

/** All callers share one opening. One that has failed is tried again by the next caller. */
export function openedOnce<Opened>(open: () => Promise<Opened>): () => Promise<Opened> {
  let opening: Promise<Opened> | undefined
  return () => {
    opening ??= open().catch((error: unknown) => {
      opening = undefined
      throw error
    })
    return opening
  }
}
