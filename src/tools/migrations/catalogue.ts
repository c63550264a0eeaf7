/**
 * Every SQL schema of Holdfast. A new one must be listed here, or `holdfast migrate` does not create it.
 */

import type { Dialect, SqlSchema } from '../../core/runtime/migrations/sql-schema.ts'
import { mysqlSchemas } from '../../drivers/mysql-family/schema.ts'
import { postgresJobSchema } from '../../drivers/postgres/jobs/schema.ts'
import {
  advisoryLockSchema,
  cacheSchema,
  postgresStoreSchema,
  searchSchema,
} from '../../drivers/postgres/server/schema.ts'
import { branchSchema } from '../../drivers/shared/branches/branch-markers.ts'
import { sqliteJobSchema } from '../../drivers/sqlite/jobs/schema.ts'
import { sqliteStoreSchema } from '../../drivers/sqlite/schema.ts'
import { gaplessSequenceSchema } from '../../features/coordination/ids/gapless-sequence.ts'
import { fenceSchema } from '../../features/coordination/lock/fence.ts'
import { auditLogSchema } from '../../features/events/audit-log/audit-table.ts'
import { eventSchema } from '../../features/events/event-sourcing/event-tables.ts'
import { projectionSchema } from '../../features/events/event-sourcing/projection/checkpoint-table.ts'
import { workflowStepSchema } from '../../features/jobs/workflow/transactions/step-table.ts'
import { inboxSchema } from '../../features/messaging/inbox/inbox.ts'
import { outboxSchema } from '../../features/messaging/outbox/outbox-table.ts'
import { halfMessageSchema } from '../../features/messaging/transactional-message/commit-marker.ts'
import { shardSchema } from '../../features/sharding/database/ownership.ts'
import { changeSchema } from '../../features/table-changes/tables.ts'
import { responseSchema } from '../../features/transactions/idempotency/response-table.ts'
import { participantSchema } from '../../features/transactions/participant/marker-table.ts'
import type { JoinedTables } from './joined-names.ts'

/** The tables and routines behind a driver's ports. */
export const storeSchemas: Readonly<Record<Dialect | 'mariadb', readonly SqlSchema[]>> = {
  postgres: [postgresStoreSchema, advisoryLockSchema, searchSchema, cacheSchema, postgresJobSchema],
  mariadb: Object.values(mysqlSchemas.mariadb),
  mysql: Object.values(mysqlSchemas.mysql),
  sqlite: [sqliteStoreSchema, sqliteJobSchema],
}

/** The tables that join a user's transactions. */
export const joinedSchemas: Readonly<Record<JoinedTables, SqlSchema>> = {
  fence: fenceSchema,
  outbox: outboxSchema,
  inbox: inboxSchema,
  'transactional-message': halfMessageSchema,
  'gapless-sequence': gaplessSequenceSchema,
  idempotency: responseSchema,
  'audit-log': auditLogSchema,
  shards: shardSchema,
  'event-store': eventSchema,
  projection: projectionSchema,
  participant: participantSchema,
  'two-phase-commit': branchSchema,
  workflow: workflowStepSchema,
  'table-changes': changeSchema,
}
