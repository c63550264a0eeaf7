/**
 * What `holdfast doctor` reports about a MariaDB or MySQL server. It only reads.
 */
import type { ServerFinding } from '../../../ports/data/server-findings.ts'
import { sqlTarget } from '../../../runtime/migrations/sql-target.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { unreported } from '../../shared/connection/outages.ts'
import { mysqlCacheSchemas } from '../cache/schema.ts'
import { mysqlDatabase } from '../database.ts'
import { mysqlJobSchemas } from '../jobs/schema.ts'
import { mysqlRegistrySchemas } from '../registry/schema.ts'
import { mariadbStoreSchema, mysqlStoreSchema } from '../schema.ts'
import { createCheckedConnections } from './checked-connections.ts'
import type { Product } from './errors.ts'
import type { Mysql2Pool } from './mysql2.ts'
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
    for (const schema of [
      server === 'mysql' ? mysqlStoreSchema : mariadbStoreSchema,
      mysqlJobSchemas[server],
      mysqlCacheSchemas[server],
      mysqlRegistrySchemas[server],
    ]) {
      const names = await sqlTarget({ runtime }, database, schema).pending()
      pending.push(...names.map((name) => `${schema.name}/${name}`))
    }
    return [...serverFindings(settings), migrationFinding(pending)]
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
