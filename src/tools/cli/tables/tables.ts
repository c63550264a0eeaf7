/**
 * The tables of all parts that join the user's transactions, as one SQL script.
 */

import { InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { PartTables, SqlDialect } from '../../../core/ports/transaction.ts'
import { inSchema, requireSchemaName } from '../../../core/runtime/text/sql-schema-names.ts'
import { branchTables } from '../../../drivers/shared/branches/branch-markers.ts'
import { gaplessSequenceTables } from '../../../features/coordination/ids/gapless-sequence.ts'
import { fenceTables } from '../../../features/coordination/lock/fence.ts'
import { auditLogTables } from '../../../features/events/audit-log/audit-table.ts'
import { eventTables } from '../../../features/events/event-sourcing/event-tables.ts'
import { projectionTables } from '../../../features/events/event-sourcing/projection/checkpoint-table.ts'
import { inboxTables } from '../../../features/messaging/inbox/inbox.ts'
import { outboxTables } from '../../../features/messaging/outbox/outbox-table.ts'
import { halfMessageTables } from '../../../features/messaging/transactional-message/commit-marker.ts'
import { shardTables } from '../../../features/sharding/database/ownership.ts'
import { responseTables } from '../../../features/transactions/idempotency/response-table.ts'
import { participantTables } from '../../../features/transactions/participant/marker-table.ts'

const parts: Readonly<Record<string, PartTables>> = {
  'fence(tx) of held locks': fenceTables,
  outbox: outboxTables,
  inbox: inboxTables,
  'transactional messages': halfMessageTables,
  gaplessSequence: gaplessSequenceTables,
  'keep(tx) of idempotency': responseTables,
  auditLog: auditLogTables,
  shards: shardTables,
  aggregate: eventTables,
  projection: projectionTables,
  participant: participantTables,
  'two-phase and three-phase commit': branchTables,
}

export function renderTablesSql(dialect: SqlDialect, schema?: string): string {
  requireSchemaName(schema)
  if (schema !== undefined && dialect !== 'postgres') {
    throw new InvalidArgumentError('--schema was given; expected it only for postgres')
  }
  const create = schema === undefined ? '' : `CREATE SCHEMA IF NOT EXISTS "${schema}";\n\n`
  const script = Object.entries(parts)
    .filter(([, tables]) => tables[dialect].length > 0)
    .map(([part, tables]) => {
      const statements = tables[dialect].map((statement) => `${statement.trim()};\n`)
      return `-- ${part}\n${statements.join('\n')}`
    })
    .join('\n')
  return create + inSchema(script, schema)
}
