/**
 * The schema of jobs in MariaDB and MySQL. It is separate from that of the other stores, and created at the first use of a
 * job or workflow. To change it, append a migration: CONTRIBUTING.md has the rules.
 *
 * Of the baseline's procedures, this release calls `holdfast_job_declare` and `holdfast_job_groups`.
 */

import type { SqlSchema } from '../../../runtime/migrations/sql-schema.ts'
import type { ServerKind } from '../sql.ts'
import { statements as mariadbBaseline } from './migrations/001-baseline.mariadb.sql'
import { statements as mysqlBaseline } from './migrations/001-baseline.mysql.sql'
import { statements as mariadbBatches } from './migrations/002-batches.mariadb.sql'
import { statements as mysqlBatches } from './migrations/002-batches.mysql.sql'
import { statements as mariadbByteLimits } from './migrations/003-byte-limits.mariadb.sql'
import { statements as mysqlByteLimits } from './migrations/003-byte-limits.mysql.sql'
import { statements as mariadbTimedPauses } from './migrations/004-timed-pauses.mariadb.sql'
import { statements as mysqlTimedPauses } from './migrations/004-timed-pauses.mysql.sql'

export const mysqlJobSchemas: Readonly<Record<ServerKind, SqlSchema>> = {
  mariadb: {
    name: 'jobs',
    baseline: { mysql: mariadbBaseline },
    migrations: [
      { name: 'batches', mysql: mariadbBatches },
      { name: 'byte-limits', mysql: mariadbByteLimits },
      { name: 'timed-pauses', mysql: mariadbTimedPauses },
    ],
  },
  mysql: {
    name: 'jobs',
    baseline: { mysql: mysqlBaseline },
    migrations: [
      { name: 'batches', mysql: mysqlBatches },
      { name: 'byte-limits', mysql: mysqlByteLimits },
      { name: 'timed-pauses', mysql: mysqlTimedPauses },
    ],
  },
}
