/**
 * The migrations that only make a relay faster. Each is tried once: neither missing DDL permissions nor an open transaction on
 * the table may keep the relay from starting.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { reportFindings } from '../../../core/ports/data/server-findings.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { runMigrations } from '../../../core/runtime/migrations/migrator.ts'
import { sqlTarget } from '../../../core/runtime/migrations/sql-target.ts'
import { inSchema } from '../../../core/runtime/text/sql-schema-names.ts'
import { commitTriggerMigration } from './commit-trigger.ts'
import { outboxSchema } from './outbox-table.ts'
import { buildIndexSql, hasTargetIndex, targetIndexMigration } from './target-index.ts'

/**
 * @param needsTrigger `false` with logical decoding.
 * @returns whether the table has the index by target.
 */
export async function applyOptionalMigrations(
  { runtime, observer }: HoldfastNode,
  database: DatabaseStore,
  needsTrigger: boolean,
): Promise<boolean> {
  const { dialect, schema } = database
  const context = { runtime, observer, waitMs: 0 }
  const migrations = outboxSchema.migrations.filter(
    (migration) => needsTrigger || migration !== commitTriggerMigration,
  )
  const { pending } = sqlTarget(context, database, { ...outboxSchema, migrations })
  const target = { ...sqlTarget(context, database, outboxSchema), pending }
  function warn(setting: string, found: string, breaks: string, change: string): void {
    reportFindings(observer, dialect, [{ setting, found, severity: 'warning', breaks, change }])
  }
  const slowsOthers = 'the backlog of a blocked destination slows the others'
  try {
    await runMigrations(target, context, database.migrate)
  } catch (error) {
    for (const name of await pending()) {
      const isIndex = name === targetIndexMigration.name
      const breaks = isIndex
        ? slowsOthers
        : 'the relay notices the commit of a long transaction late'
      warn(`the migration outbox/${name}`, 'pending', breaks, errorMessage(error))
    }
    return hasTargetIndex(database)
  }
  const hasIndex = await hasTargetIndex(database)
  if (!hasIndex && dialect === 'postgres') {
    const change = `run \`${inSchema(buildIndexSql, schema)}\` as the owner`
    warn('the index holdfast_outbox_target', 'missing or invalid', slowsOthers, change)
  }
  return hasIndex
}
