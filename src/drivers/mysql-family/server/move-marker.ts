/**
 * What a node and `holdfast move` know of each other on MariaDB or MySQL. See `shared/connection/move-guard.ts`.
 */
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import {
  requireNotMoved,
  servesMovablePorts,
  trackMarkReadings,
} from '../../shared/connection/move-guard.ts'
import { scopeOf } from '../../shared/names.ts'
import { errnoOf } from './errors.ts'
import { coreConnection, type Mysql2PoolConnection, queryRows, type Rows } from './mysql2.ts'

/** The table is missing, or not yet readable. The first call of a store creates it, or reports what is missing. */
const unreadableCodes: readonly unknown[] = [1146, 1142, 1046]
/** MariaDB's Galera and the strict mode of Percona XtraDB Cluster refuse named locks with these. */
const unsupportedCodes: readonly unknown[] = [1235, 1105]

/**
 * The name of a connection's lock, which is a format between releases. Its parameter is the namespace. Named locks are exclusive
 * and span the server, so it includes the connection and the database.
 */
export const presenceLock = (connectionId: string): string =>
  `concat('holdfast_node_', crc32(ifnull(database(), '')), '_', crc32(?), '_', ${connectionId})`

export interface MoveGuard {
  /** Reads the mark with which the node opens its stores. */
  open(database: DatabaseStore): Promise<string | undefined>
  /** Checks the mark if `open` could not read it, because the server was down. @throws {ConfigurationError} */
  ensureChecked(database: DatabaseStore): Promise<void>
  /** @throws {ConfigurationError} */
  beforeStatement(connection: Mysql2PoolConnection, isDirect: boolean): Promise<void> | undefined
  mayHaveMoved(): boolean
}

export function createMoveGuard(context: DriverContext, ownsPool: boolean): MoveGuard {
  const { namespace } = context
  const isNeeded = servesMovablePorts(context)
  const readings = trackMarkReadings(context.runtime.clock)
  let known: { readonly mark: string | undefined } | undefined

  async function readMark(query: (text: string, values: string[]) => Promise<Rows>) {
    if (!isNeeded) return undefined
    const text = `select value from holdfast_record where space = ? and name = 'move'`
    try {
      const [row] = await query(text, [scopeOf(namespace, '')])
      return row && String(row.value)
    } catch (error) {
      if (unreadableCodes.includes(errnoOf(error))) return undefined
      throw error
    }
  }
  const readMarkIn = (database: DatabaseStore) =>
    readMark(async (text, values) => (await database.run({ text, values })).rows)

  async function lockAndRead(connection: Mysql2PoolConnection, isDirect: boolean): Promise<void> {
    const query = (text: string, values: string[]) => queryRows(connection, text, values)
    if (isNeeded && ownsPool && isDirect) {
      const text = `do get_lock(${presenceLock('connection_id()')}, 0)`
      await query(text, [namespace]).catch((error: unknown) => {
        if (!unsupportedCodes.includes(errnoOf(error))) throw error
      })
    }
    if (known !== undefined) await requireNotMoved(context, known.mark, await readMark(query))
  }

  return {
    async open(database) {
      known = { mark: await readMarkIn(database) }
      return known.mark
    },
    async ensureChecked(database) {
      if (known !== undefined) return
      await requireNotMoved(context, undefined, await readMarkIn(database))
      known = { mark: undefined }
    },
    beforeStatement: (connection, isDirect) =>
      readings.renew(coreConnection(connection), () => lockAndRead(connection, isDirect)),
    mayHaveMoved: () => isNeeded && readings.isOld(),
  }
}
