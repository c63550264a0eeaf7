/**
 * The tables of all parts that join the user's transactions, as one SQL script.
 */

import { gaplessSequenceTables } from '../../coordination/ids/gapless-sequence.ts'
import { fenceTables } from '../../coordination/lock/fence.ts'
import { auditLogTables } from '../../data/audit-log/audit-table.ts'
import { eventTables } from '../../data/event-sourcing/event-tables.ts'
import { projectionTables } from '../../data/event-sourcing/projection/checkpoint-table.ts'
import { branchTables } from '../../drivers/shared/branches/branch-markers.ts'
import { InvalidArgumentError } from '../../errors.ts'
import { inboxTables } from '../../messaging/inbox/inbox.ts'
import { outboxTables } from '../../messaging/outbox/outbox-table.ts'
import { halfMessageTables } from '../../messaging/transactional-message/commit-marker.ts'
import type { PartTables, SqlDialect } from '../../ports/transaction.ts'
import { inSchema, requireSchemaName } from '../../runtime/text/sql-schema-names.ts'
import { shardTables } from '../../sharding/database/ownership.ts'
import { responseTables } from '../../transactions/idempotency/response-table.ts'
import { participantTables } from '../../transactions/participant/marker-table.ts'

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
