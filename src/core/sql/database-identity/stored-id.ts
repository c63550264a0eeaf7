/**
 * The random id that a database stores. It survives restarts and failovers, and a copy has it too: see `database-identity.ts`.
 */
import { ConfigurationError, CorruptDataError } from '../../errors/errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { HoldfastNode } from '../../ports/node.ts'
import type { SqlDialect } from '../../ports/transaction.ts'

export interface StoredId {
  readonly id: string
  /**
   * The error for a transaction that did not find `id`. The node's own tables may have been emptied or replaced, so this
   * also reads the id again, in the background: the node's connection may be waiting for that very transaction.
   */
  mismatch(consequence: string): ConfigurationError
}

/** @param readOrCreate reads the id, and stores `fresh` if there is none. The default uses `holdfast_database`. */
export async function loadStoredId(
  { runtime, observer }: HoldfastNode,
  database: DatabaseStore,
  signal: AbortSignal,
  readOrCreate: (database: DatabaseStore, fresh: string) => Promise<string> = readOrCreateId,
): Promise<StoredId> {
  // Never the previous id: a database that is still in use elsewhere may have it.
  const read = () => readOrCreate(database, runtime.random.id('database'))
  let id = await read()
  let isReading = false

  async function readAgain(): Promise<void> {
    isReading = true
    try {
      id = await read()
    } catch (error) {
      if (!signal.aborted)
        observer.event('taskFailed', { task: 'reading holdfast_database', error })
    } finally {
      isReading = false
    }
  }

  return {
    get id() {
      return id
    },
    mismatch(consequence) {
      if (!isReading && !signal.aborted) void readAgain()
      return otherDatabaseError(database.dialect, consequence)
    },
  }
}

export function otherDatabaseError(dialect: SqlDialect, consequence: string): ConfigurationError {
  return new ConfigurationError(
    `tx belongs to another database than the node, ${consequence}; give the node your database: ` +
      `holdfast({ database: ${driverCalls[dialect]} }). If its tables were just emptied or replaced, try again`,
  )
}

const driverCalls = {
  postgres: 'postgres(pool)',
  mysql: 'mysql(pool)',
  sqlite: 'sqlite(connection)',
}

/** @param fresh becomes the id if the database has none yet. */
async function readOrCreateId(database: DatabaseStore, fresh: string): Promise<string> {
  const isMysql = database.dialect === 'mysql'
  await database.run({
    text: `INSERT ${isMysql ? 'IGNORE ' : ''}INTO holdfast_database (one, id) VALUES (1, ?)${
      isMysql ? '' : ' ON CONFLICT DO NOTHING'
    }`,
    values: [fresh],
  })
  const { rows } = await database.run({
    text: 'SELECT id FROM holdfast_database WHERE one = 1',
    values: [],
  })
  const id = rows[0]?.id
  if (typeof id === 'string') return id
  throw new CorruptDataError(
    'the row of table holdfast_database was deleted while it was being read',
  )
}
