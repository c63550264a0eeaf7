/**
 * Branches of two-phase commits on MariaDB and MySQL: XA transactions, and recovery by `XA RECOVER`.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import type { BranchId, BranchStore } from '../../core/ports/database-store.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { RunSql } from '../shared/branches/branch-markers.ts'
import { sqlBranches } from '../shared/branches/sql-branches.ts'
import { type Mysql2Pool, toMysqlError } from './client.ts'
import { type Mysql2Transaction, mysqlSession } from './database.ts'
import type { Product } from './server/errors.ts'
import { corePool } from './server/mysql2.ts'
import { isSupportedVersion } from './server/preflight.ts'
import { createSparePool } from './server/spare-connections.ts'
import type { UrlPool } from './server/url-pool.ts'

const unknownXid = 1397
const resourceManagerError = 1401
const unknownThread = 1094

export function mysqlBranches(
  pool: Mysql2Pool,
  runtime: Runtime,
  { migrate, product }: { readonly migrate: boolean; readonly product: Product },
): BranchStore<Mysql2Transaction> {
  /** `XA RECOVER` lists the whole server, so the format of an xid names the database. `check` sets it. */
  let format = 0
  /** The default of MySQL. MariaDB has no such setting, and frees a prepared branch only when its connection closes. */
  let detaches = false
  const xid = ({ key, label }: BranchId): string => `'${key}', '${label}', ${format}`
  const inner = (pool as { pool?: { config?: { connectionLimit?: number } } }).pool
  return sqlBranches(runtime, {
    dialect: 'mysql',
    migrate,
    pool: inner ?? pool,
    // 0 means no limit.
    poolSize: (inner?.config?.connectionLimit ?? 10) || Number.POSITIVE_INFINITY,
    connect: () => mysqlSession(pool),
    async copyPool() {
      const core = corePool('unwrap' in pool ? await (pool as UrlPool).unwrap() : pool)
      const copy = core && createSparePool(core)
      return copy && (() => mysqlSession(copy))
    },
    error: (cause) => toMysqlError(cause, 'sent', product),
    async check(query) {
      format = await checkServerAndGetFormat(query)
      const [setting] = await query(`SHOW VARIABLES LIKE 'xa_detach_on_prepare'`)
      detaches = setting?.Value === 'ON'
    },
    detaches: () => detaches,
    async locate(query) {
      // MariaDB has no `server_uuid`.
      const rows = await query(
        `SHOW GLOBAL VARIABLES WHERE Variable_name IN ('server_id', 'server_uuid')`,
      )
      const ids = new Map(rows.map((row) => [row.Variable_name, row.Value]))
      return `${ids.get('server_uuid') ?? ids.get('server_id')}/${format}`
    },
    async begin(query, id) {
      // No other session can end a branch while its connection has it. The named lock identifies that connection.
      await query('DO GET_LOCK(?, 0)', id.key)
      await query(`XA START ${xid(id)}`)
    },
    async prepare(query, id, last) {
      await query(last)
      await query(`XA END ${xid(id)}`)
      await query(`XA PREPARE ${xid(id)}`)
    },
    async commitOnePhase(query, id) {
      await query('DO RELEASE_LOCK(?)', id.key)
      await query(`XA END ${xid(id)}`)
      await query(`XA COMMIT ${xid(id)} ONE PHASE`)
    },
    async rollback(query, id) {
      await query(`XA END ${xid(id)}`)
      await query(`XA ROLLBACK ${xid(id)}`)
      await query('DO RELEASE_LOCK(?)', id.key)
    },
    finish: (query, id, outcome) =>
      query(`XA ${outcome === 'committed' ? 'COMMIT' : 'ROLLBACK'} ${xid(id)}`),
    unlabel: (query, id) => query('DO RELEASE_LOCK(?)', id.key),
    isAbsent: (cause) => (cause as { errno?: number } | undefined)?.errno === unknownXid,
    async evict(query, { key }) {
      const [row] = await query('SELECT IS_USED_LOCK(?) AS holder', key)
      if (!row?.holder) return false
      await query(`KILL CONNECTION ${Number(row.holder)}`).catch((error: Error) => {
        // It has just closed.
        if (Object(error.cause).errno !== unknownThread) throw error
      })
      return true
    },
    async prepared(query) {
      const rows = (await query('XA RECOVER').catch(explainRecoverError)).filter(
        (row) => Number(row.formatID) === format,
      )
      return rows.map((row) => {
        const data = String(row.data)
        const length = Number(row.gtrid_length)
        return { key: data.slice(0, length), label: data.slice(length) }
      })
    },
  })
}

/** MySQL reports the missing privilege as a fatal error in a branch. */
function explainRecoverError(error: Error): never {
  if (Object(error.cause).errno !== resourceManagerError) throw error
  throw new ConfigurationError(
    'the server refused XA RECOVER; grant XA_RECOVER_ADMIN ON *.* to this user',
    { cause: error.cause },
  )
}

/** @throws {ConfigurationError} */
async function checkServerAndGetFormat(query: RunSql): Promise<number> {
  const [facts] = await query(
    'SELECT VERSION() AS version, @@autocommit AS autocommit, CRC32(DATABASE()) & 2147483647 AS format',
  )
  if (!isSupportedVersion(String(facts?.version))) {
    throw new ConfigurationError(
      `the server is ${facts?.version}; expected MariaDB 10.6 or MySQL 8.0.29, or newer, for a two-phase commit: a prepared transaction must outlive its connection`,
    )
  }
  if (Number(facts?.autocommit) !== 1) {
    throw new ConfigurationError('the pool has autocommit off; expected a pool with it on')
  }
  return Number(facts?.format)
}
