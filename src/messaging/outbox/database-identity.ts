/**
 * Database identity: a random id in a table of its own. A message that is written in another database than the one that
 * the relay reads would never be sent, and nobody would hear of it.
 */
import { CorruptDataError } from '../../errors.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'

/** @param fresh becomes the id if the database has none yet. */
export async function identityOf(database: DatabaseStore, fresh: string): Promise<string> {
  const ignored = database.dialect === 'mysql'
  await database.run({
    text: `INSERT ${ignored ? 'IGNORE ' : ''}INTO holdfast_database (one, id) VALUES (1, ?)${
      ignored ? '' : ' ON CONFLICT DO NOTHING'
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
