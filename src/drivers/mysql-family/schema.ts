/**
 * The schema of the MariaDB and MySQL drivers. To change it, append a migration: CONTRIBUTING.md has the rules.
 *
 * Release 0.2 replaces its procedures at every start, so a changed procedure gets a new name.
 */

import type { SqlSchema } from '../../runtime/migrations/sql-schema.ts'
import { leaseTables } from './lease-tables.ts'
import { logTables } from './logs/logs.ts'
import { verifiedLogProcedures } from './logs/verified.ts'
import { type Definition, type ServerKind, statementsFor } from './procedure.ts'
import { adminProcedures } from './queue/admin.ts'
import { cancelProcedure } from './queue/cancel.ts'
import { queueTables } from './queue/procedures.ts'
import { verifiedQueueProcedures } from './queue/verified.ts'
import { rateTables, takeAnyRule } from './rates/tables.ts'
import { recordTables } from './record-tables.ts'

const baseline = [...leaseTables, ...recordTables, ...queueTables, ...logTables, ...rateTables]

const migrations: readonly (readonly [name: string, definitions: readonly Definition[]])[] = [
  ['queue-cancel-frees-id', [cancelProcedure]],
  ['detect-reset', [...verifiedQueueProcedures, ...verifiedLogProcedures]],
  ['queue-pause-and-discard', adminProcedures],
  ['rate-changes', [takeAnyRule]],
]

const schemaFor = (server: ServerKind): SqlSchema => ({
  name: 'stores',
  baseline: { mysql: statementsFor(server, baseline) },
  migrations: migrations.map(([name, list]) => ({ name, mysql: statementsFor(server, list) })),
})

export const mariadbStoreSchema: SqlSchema = schemaFor('mariadb')
export const mysqlStoreSchema: SqlSchema = schemaFor('mysql')
