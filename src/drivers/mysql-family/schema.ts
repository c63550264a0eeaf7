/**
 * The schema of the MariaDB and MySQL drivers. To change it, append a migration: CONTRIBUTING.md has the rules.
 *
 * Release 0.2 replaces its procedures at every start, so a changed procedure gets a new name.
 */

import type { SqlSchema } from '../../runtime/migrations/sql-schema.ts'
import { statements as mariadbLeases } from './migrations/001-baseline-leases.mariadb.sql'
import { statements as mysqlLeases } from './migrations/001-baseline-leases.mysql.sql'
import { statements as mariadbLogs } from './migrations/001-baseline-logs.mariadb.sql'
import { statements as mysqlLogs } from './migrations/001-baseline-logs.mysql.sql'
import { statements as mariadbQueues } from './migrations/001-baseline-queues.mariadb.sql'
import { statements as mysqlQueues } from './migrations/001-baseline-queues.mysql.sql'
import { statements as mariadbRates } from './migrations/001-baseline-rates.mariadb.sql'
import { statements as mysqlRates } from './migrations/001-baseline-rates.mysql.sql'
import { statements as mariadbRecords } from './migrations/001-baseline-records.mariadb.sql'
import { statements as mysqlRecords } from './migrations/001-baseline-records.mysql.sql'
import { statements as mariadbCancel } from './migrations/002-queue-cancel-frees-id.mariadb.sql'
import { statements as mysqlCancel } from './migrations/002-queue-cancel-frees-id.mysql.sql'
import { statements as mariadbDetectReset } from './migrations/003-detect-reset.mariadb.sql'
import { statements as mysqlDetectReset } from './migrations/003-detect-reset.mysql.sql'
import { statements as mariadbPause } from './migrations/004-queue-pause-and-discard.mariadb.sql'
import { statements as mysqlPause } from './migrations/004-queue-pause-and-discard.mysql.sql'
import { statements as mariadbRateChanges } from './migrations/005-rate-changes.mariadb.sql'
import { statements as mysqlRateChanges } from './migrations/005-rate-changes.mysql.sql'
import { statements as mariadbByteLimits } from './migrations/006-byte-limits.mariadb.sql'
import { statements as mysqlByteLimits } from './migrations/006-byte-limits.mysql.sql'
import { statements as mariadbSavedRates } from './migrations/007-saved-rates.mariadb.sql'
import { statements as mysqlSavedRates } from './migrations/007-saved-rates.mysql.sql'
import { statements as mariadbRateSteps } from './migrations/008-rate-steps.mariadb.sql'
import { statements as mysqlRateSteps } from './migrations/008-rate-steps.mysql.sql'
import { statements as mariadbLeaseWaiters } from './migrations/009-lease-waiters.mariadb.sql'
import { statements as mysqlLeaseWaiters } from './migrations/009-lease-waiters.mysql.sql'

export const mariadbStoreSchema: SqlSchema = {
  name: 'stores',
  baseline: {
    mysql: [...mariadbLeases, ...mariadbRecords, ...mariadbQueues, ...mariadbLogs, ...mariadbRates],
  },
  migrations: [
    { name: 'queue-cancel-frees-id', mysql: mariadbCancel },
    { name: 'detect-reset', mysql: mariadbDetectReset },
    { name: 'queue-pause-and-discard', mysql: mariadbPause },
    { name: 'rate-changes', mysql: mariadbRateChanges },
    { name: 'byte-limits', mysql: mariadbByteLimits },
    { name: 'saved-rates', mysql: mariadbSavedRates },
    { name: 'rate-steps', mysql: mariadbRateSteps },
    { name: 'lease-waiters', mysql: mariadbLeaseWaiters },
  ],
}

export const mysqlStoreSchema: SqlSchema = {
  name: 'stores',
  baseline: {
    mysql: [...mysqlLeases, ...mysqlRecords, ...mysqlQueues, ...mysqlLogs, ...mysqlRates],
  },
  migrations: [
    { name: 'queue-cancel-frees-id', mysql: mysqlCancel },
    { name: 'detect-reset', mysql: mysqlDetectReset },
    { name: 'queue-pause-and-discard', mysql: mysqlPause },
    { name: 'rate-changes', mysql: mysqlRateChanges },
    { name: 'byte-limits', mysql: mysqlByteLimits },
    { name: 'saved-rates', mysql: mysqlSavedRates },
    { name: 'rate-steps', mysql: mysqlRateSteps },
    { name: 'lease-waiters', mysql: mysqlLeaseWaiters },
  ],
}
