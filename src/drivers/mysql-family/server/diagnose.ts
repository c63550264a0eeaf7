/**
 * What `holdfast doctor` reports about a MariaDB or MySQL server. It only reads.
 */
import type { ServerFinding } from '../../../core/ports/data/server-findings.ts'
import { sqlTarget } from '../../../core/runtime/migrations/sql-target.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { unreported } from '../../shared/connection/outages.ts'
import { mysqlDatabase } from '../database.ts'
import { mysqlSchemas } from '../schema.ts'
import { createCheckedConnections } from './checked-connections.ts'
import type { Product } from './errors.ts'
import { type Mysql2Pool, type Mysql2PoolConnection, queryRows } from './mysql2.ts'
import { readSettings, serverFindings, serverKindOf } from './preflight.ts'

export async function diagnoseServer(
  pool: Mysql2Pool,
  runtime: Runtime,
  product: Product,
): Promise<readonly ServerFinding[]> {
  const connections = createCheckedConnections(pool, { runtime, product, outages: unreported })
  try {
    const settings = await connections.use({ withinMs: 10_000 }, readSettings)
    const server = serverKindOf(settings.version)
    const database = mysqlDatabase(connections)
    const pending: string[] = []
    for (const schema of Object.values(mysqlSchemas[server])) {
      const names = await sqlTarget({ runtime }, database, schema).pending()
      pending.push(...names.map((name) => `${schema.name}/${name}`))
    }
    const triggers = await connections.use({ withinMs: 10_000 }, triggerFindings)
    return [...serverFindings(settings), migrationFinding(pending), ...triggers]
  } finally {
    await connections.close()
  }
}

/** The catalog shows only objects on which the user has a privilege, so missing grants look like missing migrations. */
function migrationFinding(pending: readonly string[]): ServerFinding {
  const setting = 'tables and procedures'
  if (pending.length === 0) return { setting, found: 'up to date', severity: 'ok' }
  return {
    setting,
    found: `missing or not granted: ${pending.join(', ')}`,
    severity: 'warning',
    breaks: 'a user without DDL rights cannot use the features that need them',
    change: 'run "npx holdfast migrate URL --grant USER@HOST" as an administrator',
  }
}

const triggerGrant =
  /^GRANT (?:.+, )?(?:ALL PRIVILEGES|TRIGGER)(?:, .+?)? ON ([`"]?(.+?)[`"]?\.\S+) TO /

/** A grant names its databases with `*`, or with a pattern of LIKE. */
function coversDatabase(pattern: string, name: string): boolean {
  const wildcards: Readonly<Record<string, string>> = { '*': '.*', '%': '.*', _: '.' }
  const source = pattern.replace(/\\?(\W|_)/g, (found, sign) => wildcards[found] ?? `\\${sign}`)
  return new RegExp(`^${source}$`, 'i').test(name)
}

/** Only `tableChanges` and shards need triggers, so these findings inform and never warn. */
async function triggerFindings(connection: Mysql2PoolConnection): Promise<ServerFinding[]> {
  const [row] = await queryRows(
    connection,
    'select database() as name, @@log_bin as is_logged, @@log_bin_trust_function_creators as is_trusted',
  )
  // Unlike the catalog, this includes the privileges of active roles.
  const scopes = (await queryRows(connection, 'show grants')).flatMap((grant) => {
    const [, scope, database = ''] = triggerGrant.exec(String(Object.values(grant)[0])) ?? []
    return scope && coversDatabase(database, String(row?.name)) ? [`on ${scope}`] : []
  })
  const untrusted = Number(row?.is_logged)
    ? 'OFF (only SUPER can create the triggers of tableChanges and shards)'
    : 'OFF (not needed without the binary log)'
  return [
    {
      setting: 'TRIGGER privilege',
      found: scopes.join(', ') || 'none (no tableChanges, and no guard on shards)',
      severity: 'ok',
    },
    {
      setting: 'log_bin_trust_function_creators',
      found: Number(row?.is_trusted) ? 'ON' : untrusted,
      severity: 'ok',
    },
  ]
}
