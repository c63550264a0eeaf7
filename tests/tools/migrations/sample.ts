/** Additive migrations as a later release would have them: a column, an index and a routine. */
import { onTestFinished } from 'vitest'
import type { SqlMigration } from '../../../src/core/runtime/migrations/sql-schema.ts'
import { mysqlSchemas } from '../../../src/drivers/mysql-family/schema.ts'
import { postgresStoreSchema } from '../../../src/drivers/postgres/server/schema.ts'
import { sqliteStoreSchema } from '../../../src/drivers/sqlite/schema.ts'
import { outboxSchema } from '../../../src/features/messaging/outbox/outbox-table.ts'

const ofStores: SqlMigration[] = [
  {
    name: 'sample-column',
    postgres: [
      'alter table holdfast_queue_message add column if not exists sample int',
      "create or replace function holdfast_sample() returns int language sql as $$ select 7 where '{}'::jsonb ? 'a' is false $$",
    ],
    mysql: [
      'alter table holdfast_queue_message add column sample int, algorithm = instant',
      'create procedure if not exists holdfast_sample() sql security invoker begin select 7 as seven; end',
    ],
    sqlite: ['ALTER TABLE holdfast_queue_message ADD COLUMN sample INTEGER'],
  },
  {
    name: 'sample-index',
    postgres: {
      index: 'holdfast_by_sample',
      table: 'holdfast_queue_message',
      definition: '(sample)',
    },
    mysql: [
      'alter table holdfast_queue_message add index holdfast_by_sample (sample), lock = none',
    ],
    sqlite: ['CREATE INDEX IF NOT EXISTS holdfast_by_sample ON holdfast_queue_message (sample)'],
  },
]

const ofOutbox: SqlMigration = {
  name: 'sample-column',
  postgres: ['ALTER TABLE holdfast_outbox ADD COLUMN IF NOT EXISTS sample INT'],
  mysql: ['ALTER TABLE holdfast_outbox ADD COLUMN sample INT'],
  sqlite: ['ALTER TABLE holdfast_outbox ADD COLUMN sample INT'],
}

/** Until the test ends or the result is called, this process is that later release. */
export function becomeLaterRelease(): () => void {
  const added = [
    postgresStoreSchema,
    mysqlSchemas.mariadb.stores,
    mysqlSchemas.mysql.stores,
    sqliteStoreSchema,
    outboxSchema,
  ].map((schema) => {
    const migrations = schema.migrations as SqlMigration[]
    const { length } = migrations
    migrations.push(...(schema === outboxSchema ? [ofOutbox] : ofStores))
    return () => migrations.splice(length)
  })
  const revert = () => {
    for (const remove of added) remove()
  }
  onTestFinished(revert)
  return revert
}

export const sampleNames = ['stores/sample-column', 'stores/sample-index', 'outbox/sample-column']
