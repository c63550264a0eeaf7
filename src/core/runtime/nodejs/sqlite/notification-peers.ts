/**
 * The table of processes that want change notifications. It is in the SQLite file itself, so every writer can find them. A
 * copied or restored file has at worst some stale addresses.
 */
import type { SqlStatement } from '../../sql.ts'
import type { SyncDatabase, SyncStatement } from '../../sqlite/sqlite.ts'
import { peersMax } from './notification-sockets.ts'

const REGISTER =
  'INSERT OR IGNORE INTO holdfast_peer (address, version, pid, boot) VALUES (?1, 1, ?2, ?3)'
/** With a bare parameter as its limit, SQLite would prepare the statement again for every run. */
const OTHERS =
  'SELECT address FROM holdfast_peer WHERE boot = ?1 AND version = 1 ORDER BY address LIMIT ?2 + 0'

export interface NotificationPeers {
  /** The statements that register this process and delete the rows of earlier boots. */
  registration(address: string): readonly SqlStatement[]
  removal(address: string): readonly SqlStatement[]
  /**
   * Reads all addresses, inside a transaction. It also registers this process again, in case a peer that could not reach it
   * has removed it. Otherwise it would get no notifications until it restarts.
   */
  addresses(
    database: SyncDatabase,
    ownAddress: string | undefined,
    hasTopics: boolean,
  ): readonly string[]
}

export function notificationPeers(bootId: string, pid: number): NotificationPeers {
  let prepared:
    | {
        readonly database: SyncDatabase
        readonly register: SyncStatement
        readonly others: SyncStatement
      }
    | undefined

  const row = (address: string) => [address, BigInt(pid), bootId] as const

  return {
    registration: (address) => [
      { sql: 'DELETE FROM holdfast_peer WHERE boot <> ?1', parameters: [bootId] },
      { sql: REGISTER, parameters: row(address) },
    ],
    removal: (address) => [
      { sql: 'DELETE FROM holdfast_peer WHERE address = ?1', parameters: [address] },
    ],
    addresses(database, ownAddress, hasTopics) {
      if (ownAddress === undefined && !hasTopics) return []
      if (prepared?.database !== database) {
        const register = database.prepare(REGISTER)
        prepared = { database, register, others: database.prepare(OTHERS) }
      }
      if (ownAddress !== undefined) prepared.register.run(row(ownAddress))
      if (!hasTopics) return []
      const { rows } = prepared.others.run([bootId, BigInt(peersMax)])
      return rows.map(({ address }) => String(address))
    },
  }
}
