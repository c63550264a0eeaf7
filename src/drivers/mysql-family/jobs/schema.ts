/**
 * The schema of jobs in MariaDB and MySQL. It is separate from that of the other stores, and created at the first use of a
 * job or workflow. To change it, append a migration: CONTRIBUTING.md has the rules.
 *
 * Of the baseline's procedures, this release calls `holdfast_job_declare` and `holdfast_job_groups`.
 */
import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import {
  type Definition,
  innerProcedure,
  longText,
  type ServerKind,
  statementsFor,
} from '../procedure.ts'
import { baseline } from './baseline/baseline.ts'
import { addDefinitions } from './procedures/add.ts'
import { adminDefinitions } from './procedures/admin.ts'
import { attachmentDefinitions } from './procedures/attachments.ts'
import { countDefinitions } from './procedures/counts.ts'
import { exchangeProcedure } from './procedures/exchange.ts'
import { historyDefinitions } from './procedures/history.ts'
import { leaseTable, storedJobColumns } from './procedures/leases.ts'
import { maintenanceProcedures } from './procedures/maintenance.ts'
import { takeProcedures } from './procedures/take.ts'
import { uniqueKeyDefinitions } from './procedures/unique-keys.ts'
import { writeProcedure } from './procedures/write.ts'
import { idText, isRetained, scopeText } from './sql.ts'

const readJobs = innerProcedure({
  name: 'holdfast_job_read',
  parameters: `in_scope ${scopeText}, in_ids ${longText}, in_includes_expired boolean`,
  body: `select ${storedJobColumns} from json_table(in_ids, '$[*]' columns (wanted ${idText} path '$')) as ids
    straight_join holdfast_job force index (primary) on scope = in_scope and id = wanted where in_includes_expired or ${isRetained};`,
})

const batchDefinitions = (server: ServerKind): readonly Definition[] => [
  ...[...attachmentDefinitions, leaseTable, ...uniqueKeyDefinitions, ...adminDefinitions],
  ...[...addDefinitions(server), readJobs, writeProcedure],
  ...[...maintenanceProcedures, ...takeProcedures, exchangeProcedure],
  ...historyDefinitions,
  ...countDefinitions,
]

const schemaFor = (server: ServerKind): SqlSchema => ({
  name: 'jobs',
  baseline: { mysql: statementsFor(server, baseline) },
  migrations: [{ name: 'batches', mysql: statementsFor(server, batchDefinitions(server)) }],
})

export const mysqlJobSchemas: Readonly<Record<ServerKind, SqlSchema>> = {
  mariadb: schemaFor('mariadb'),
  mysql: schemaFor('mysql'),
}
