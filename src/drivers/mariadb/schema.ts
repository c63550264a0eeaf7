/**
 * The schema of the MariaDB driver. To change it, append a migration: CONTRIBUTING.md has the rules.
 *
 * Release 0.2 replaces its procedures at every start, so a changed procedure gets a new name.
 */

import type { SqlSchema } from '../../runtime/migrations/sql-schema.ts'
import { leaseTables } from './lease-tables.ts'
import { logTables } from './logs/logs.ts'
import { cancelProcedure } from './queue/cancel.ts'
import { queueTables } from './queue/procedures.ts'
import { rateTables } from './rates/tables.ts'
import { recordTables } from './record-tables.ts'

export const mariadbStoreSchema: SqlSchema = {
  name: 'stores',
  baseline: {
    mysql: [...leaseTables, ...recordTables, ...queueTables, ...logTables, ...rateTables],
  },
  migrations: [{ name: 'queue-cancel-frees-id', mysql: [cancelProcedure] }],
}
