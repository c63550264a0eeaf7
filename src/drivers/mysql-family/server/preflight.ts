/**
 * The settings of a MariaDB or MySQL server that matter for Holdfast's guarantees. Reading them needs no privileges.
 */

import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { isOlderThan } from '../../shared/connection/versions.ts'
import type { ServerKind } from '../sql.ts'
import { type Mysql2PoolConnection, queryRows } from './mysql2.ts'

/** Server variables by name. One that the server lacks is absent. */
export type ServerSettings = Readonly<Partial<Record<string, string>>>

interface Rule {
  readonly setting: string
  readonly severity: 'warning' | 'error'
  /** The stores refuse to start if this rule is violated. */
  readonly isRequired?: true
  isSatisfied(found: string, settings: ServerSettings): boolean
  readonly breaks: string
  readonly change: string
}

export const serverKindOf = (version = ''): ServerKind =>
  /mariadb/i.test(version) ? 'mariadb' : 'mysql'

/** They show the version of a MySQL that they imitate, but have no stored procedures. */
const imitations = /TiDB|Vitess/i

/** MySQL 8.0.29 added `CREATE PROCEDURE IF NOT EXISTS` and detached XA transactions. */
export function isSupportedVersion(version: string): boolean {
  if (imitations.test(version) || !/^\d/.test(version)) return false
  return !isOlderThan(version, serverKindOf(version) === 'mariadb' ? '10.6' : '8.0.29')
}

const isOff = (found?: string): boolean => found === 'OFF'

const rules: readonly Rule[] = [
  {
    setting: 'version',
    severity: 'error',
    isRequired: true,
    isSatisfied: isSupportedVersion,
    breaks: 'locks, records, queues, topics and rate limits cannot run',
    change: 'use MariaDB 10.6 or MySQL 8.0.29, or newer',
  },
  {
    setting: 'character_set_client',
    severity: 'error',
    isRequired: true,
    isSatisfied: (found) => found === 'utf8mb4',
    breaks: 'the connection loses characters',
    change: "create the pool with `charset: 'utf8mb4'`",
  },
  {
    setting: 'binlog_format',
    severity: 'error',
    isRequired: true,
    isSatisfied: (found, { log_bin }) => found !== 'STATEMENT' || isOff(log_bin),
    breaks: 'the server refuses writes at READ COMMITTED, which the driver uses',
    change: 'set binlog_format = ROW',
  },
  {
    setting: 'innodb_flush_log_at_trx_commit',
    severity: 'error',
    isSatisfied: (found) => found === '1' || found === '3',
    breaks: 'a crash of the machine loses the last second of acknowledged writes',
    change: 'set innodb_flush_log_at_trx_commit = 1',
  },
  {
    setting: 'sync_binlog',
    severity: 'warning',
    isSatisfied: (found, { log_bin }) => found === '1' || isOff(log_bin),
    breaks:
      'after a crash of the machine, acknowledged writes can be rolled back or missing from replicas',
    change: 'set sync_binlog = 1',
  },
  {
    setting: 'max_allowed_packet',
    severity: 'warning',
    isSatisfied: (found) => Number(found) >= 16 * 2 ** 20,
    breaks: 'the server refuses large messages and records',
    change: 'set max_allowed_packet = 16M or more',
  },
  {
    setting: 'read_only',
    severity: 'error',
    isSatisfied: isOff,
    breaks: 'nothing can be stored',
    change: 'connect to the primary',
  },
  {
    setting: 'wsrep_on',
    severity: 'warning',
    isSatisfied: isOff,
    breaks:
      'row locks do not span Galera nodes, so processes on different nodes conflict and read stale data; without named locks, holdfast move can miss a process',
    change: 'send all connections to one node',
  },
  {
    setting: 'group_replication_single_primary_mode',
    severity: 'warning',
    isSatisfied: (found) => !isOff(found),
    breaks:
      'row locks do not span primaries, so processes on different ones conflict and read stale data',
    change: 'use single-primary mode, or send all connections to one member',
  },
]

const names = [...rules.map(({ setting }) => setting), 'log_bin', 'innodb_snapshot_isolation']
const settingsStatement = `show variables where variable_name in (${names.map((name) => `'${name}'`)})`

export async function readSettings(connection: Mysql2PoolConnection): Promise<ServerSettings> {
  const rows = await queryRows(connection, settingsStatement)
  return Object.fromEntries(rows.map((row) => [String(row.Variable_name), String(row.Value)]))
}

/** One finding for each setting that the server has. */
export function serverFindings(settings: ServerSettings): readonly ServerFinding[] {
  return rules.flatMap(({ setting, severity, isSatisfied, breaks, change }): ServerFinding[] => {
    const found = settings[setting]
    if (found === undefined) return []
    if (isSatisfied(found, settings)) return [{ setting, found, severity: 'ok' }]
    return [{ setting, found, severity, breaks, change }]
  })
}

/** @returns why the stores cannot run on this server, if so. */
export function findRefusalReason(settings: ServerSettings): string | undefined {
  for (const { setting, isRequired, isSatisfied, breaks, change } of rules) {
    const found = settings[setting]
    if (isRequired && found !== undefined && !isSatisfied(found, settings)) {
      return `${setting} is ${found}, so ${breaks}; ${change}`
    }
  }
  return undefined
}
