/**
 * Finds unfinished work in the default SQLite file of a node that is configured with another engine.
 */
import { errorText } from '../../../core/errors/describe-error.ts'
import type { DriverContext } from '../../../core/ports/driver.ts'
import { exclusiveKeysName } from '../../../core/ports/jobs/job-store.ts'
import { type MovablePort, parseMark } from '../../../core/ports/transfer/move-mark.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { scopeOf } from '../../shared/names.ts'
import { databaseFromFile } from '../database.ts'
import { migrations } from '../migrations.ts'
import { moveMarkerStatement } from '../records/record-statements.ts'

/** ?1 is the namespace, and ?2 its scope. An unfinished saga is a record with a due time. */
const searches = [
  {
    port: 'jobs',
    table: 'holdfast_job',
    what: 'jobs or workflow runs',
    from: `holdfast_job_name n WHERE namespace = ?1 AND ?2 <> '' AND name <> '${exclusiveKeysName}' AND (
      EXISTS (SELECT 1 FROM holdfast_job j WHERE j.scope = n.scope AND j.state < 'ended') OR
      EXISTS (SELECT 1 FROM holdfast_job j WHERE j.scope = n.scope AND j.state > 'ended'))`,
  },
  {
    port: 'queues',
    table: 'holdfast_queue',
    what: 'messages or dead letters',
    from: `holdfast_queue_message WHERE ?2 <> '' AND queue IN (SELECT id FROM holdfast_queue WHERE namespace = ?1)`,
  },
  {
    port: 'logs',
    table: 'holdfast_log',
    what: 'entries of topics that a group has not read',
    from: `holdfast_log l JOIN holdfast_log_group g ON g.log = l.id JOIN holdfast_log_claim c ON c.group_id = g.id
      JOIN holdfast_log_entry e ON e.log = l.id AND e.partition = c.partition AND e.number > c.position
      WHERE l.namespace = ?1 AND ?2 <> ''`,
  },
  {
    port: 'logs',
    table: 'holdfast_log',
    what: 'entries of topics without a group',
    from: `holdfast_log l WHERE l.namespace = ?1 AND ?2 <> '' AND EXISTS (SELECT 1 FROM holdfast_log_entry e WHERE e.log = l.id)
      AND NOT EXISTS (SELECT 1 FROM holdfast_log_group g WHERE g.log = l.id)`,
  },
  {
    port: 'database',
    table: 'holdfast_outbox',
    what: 'unsent outbox messages',
    from: `holdfast_outbox WHERE ?2 <> '' AND substr(outbox, 1, length(?1) + 1) = ?1 || '/'`,
  },
  {
    port: 'records',
    table: 'holdfast_document',
    what: 'schedules, sagas, webhooks or other due work',
    from: `holdfast_document WHERE ?1 <> '' AND substr(space, 1, length(?2)) = ?2 AND (due_ms IS NOT NULL OR space = ?2 || 'schedule')`,
  },
] as const

/**
 * The file must exist.
 * @param ports those that another engine serves.
 * @returns descriptions of the work of these ports that has not been moved.
 */
export async function findUnfinishedWork(
  { runtime, namespace }: DriverContext,
  path: string,
  ports: readonly string[],
): Promise<readonly string[]> {
  // Not `openFile`, which would upgrade it.
  const file = await runtime.sql.open({ path, migrations }).catch((error: unknown) => {
    if (!errorText(error).includes('no such table: holdfast_format')) throw error
  })
  if (file === undefined) return ['data of release 0.1']
  try {
    const { results } = await file.run({
      mode: 'read',
      statements: [moveMarkerStatement(namespace)],
    })
    const marker = parseMark(results[0]?.rows[0]?.value as string | undefined)
    const descriptions: string[] = []
    for (const { port, table, what, from } of searches) {
      if (!ports.includes(port) || marker.ports[port as MovablePort]?.state === 'left') continue
      if (!(await hasTable(databaseFromFile(file), table))) continue
      const parameters = [namespace, scopeOf(namespace, '')]
      const statements = [{ sql: `SELECT 1 FROM ${from} LIMIT 1`, parameters }]
      if ((await file.run({ mode: 'read', statements })).results[0]?.rows.length)
        descriptions.push(what)
    }
    return descriptions
  } finally {
    await file.close()
  }
}
