/**
 * Stores the owner of each ambiguous name, as the length of its namespace. Nothing here is encrypted, because the namespaces
 * may have different secrets.
 */
import { errorMessage } from '../../errors/describe-error.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { RecordStore } from '../../ports/record-store.ts'
import { joinedNamesSpace as space } from '../../ports/transfer/transfer.ts'
import type { JoinedName } from './joined-name.ts'

export interface Owners {
  /** @param own the length of the caller's namespace. */
  find(name: JoinedName, own: number): Promise<number | undefined>
  /** @returns the owner, which is the caller if there was none. */
  claim(name: JoinedName, own: number): Promise<number | undefined>
}

const keyOf = ({ kind, text }: JoinedName, part: number | 'owner'): string =>
  `${kind}/${part}/${text}`

/** Release 0.3 writes only a record for each user of a name, which expires after 90 days. */
export function ownersInRecords(records: RecordStore): Owners {
  async function recorded(name: JoinedName): Promise<number | undefined> {
    const found = await records.get(space, keyOf(name, 'owner'))
    return found && Number(found.value)
  }
  async function earlierUser(name: JoinedName, own: number): Promise<number | undefined> {
    for (const split of new Set([own, ...name.splits]))
      if (await records.get(space, keyOf(name, split))) return split
    return undefined
  }
  const create = (key: string, value: string) =>
    records.put({ space, key, expected: 'absent', value })
  return {
    find: async (name, own) => (await recorded(name)) ?? earlierUser(name, own),
    async claim(name, own) {
      const known = await recorded(name)
      if (known !== undefined) return known
      const owner = (await earlierUser(name, own)) ?? own
      if ((await create(keyOf(name, 'owner'), String(owner))) === undefined) return recorded(name)
      await create(keyOf(name, owner), 'true')
      return owner
    },
  }
}

/** For a SQLite connection of the user's, which has no records. */
export function ownersInTable(database: DatabaseStore): Owners {
  async function find(name: JoinedName): Promise<number | undefined> {
    const text = 'SELECT owner FROM holdfast_name_owner WHERE name = ?'
    try {
      const [row] = (await database.run({ text, values: [keyOf(name, 'owner')] })).rows
      return row && Number(row.owner)
    } catch (error) {
      if (/no such table/.test(errorMessage(error))) return undefined
      throw error
    }
  }
  return {
    find,
    async claim(name, own) {
      const known = await find(name)
      if (known !== undefined) return known
      if (database.migrate !== false) {
        const text =
          'CREATE TABLE IF NOT EXISTS holdfast_name_owner (name TEXT PRIMARY KEY, owner INTEGER NOT NULL)'
        await database.run({ text, values: [] })
      }
      const text = 'INSERT OR IGNORE INTO holdfast_name_owner (name, owner) VALUES (?, ?)'
      await database.run({ text, values: [keyOf(name, 'owner'), own] })
      return find(name)
    },
  }
}
