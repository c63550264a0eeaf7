/**
 * Finds followed tables whose triggers are missing, depend on a column's name, or record changes that no process reads.
 */

import { hasErrorCode } from '../../../core/errors/client-error.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { textOf } from '../../../core/sql/join/runner.ts'
import { findUnfollowed } from '../../../features/table-changes/feeds.ts'
import type { Feed } from '../../../features/table-changes/options.ts'
import { createQueries, type Queries } from '../../../features/table-changes/tables.ts'
import { type Inspection, tableOf } from '../../../features/table-changes/triggers/engine.ts'
import { triggerEngines } from '../../../features/table-changes/triggers/install.ts'
import type { CheckedDatabase, Finding } from './finding.ts'

const subject = 'table changes'
const idleMs = 10_000

export async function checkFollowedTables(
  database: CheckedDatabase,
  runtime: Runtime,
): Promise<readonly Finding[]> {
  if (!(await hasTable(database, 'holdfast_change_feed'))) return []
  const queries = createQueries(runtime, database)
  const unfollowed = await findUnfollowed(queries, database.schema, {
    idleMs,
    includesStopped: true,
  })
  const findings: Finding[] = []
  for (const { definition } of await queries.read('SELECT definition FROM holdfast_change_feed')) {
    const feed = JSON.parse(textOf(definition)) as Feed
    const name = `${feed.namespace}/${feed.name}`
    const table = tableOf(queries.dialect, feed)
    const isFollowed = !unfollowed.some((one) => one.name === name && one.table === table)
    const found = await inspect(queries, feed)
    if (found !== undefined && found.missingColumns.length > 0)
      findings.push(await lostKeyFinding(queries, feed, found))
    else if (found?.needsKeyColumns)
      findings.push(await keyColumnFinding(queries, feed, name, table))
    if (found === undefined || found.fingerprint !== undefined) continue
    const hidden = queries.dialect === 'mysql' ? ', and grant this user TRIGGER on the table' : ''
    findings.push({
      verdict: isFollowed ? 'bad' : 'doubtful',
      subject,
      found: table,
      text: `${subject} "${name}": a trigger of ${table} is missing, disabled or hidden from this user, so followers may miss changes`,
      remedy: `run the statements of sql(), or start a process without migrate: false${hidden}`,
    })
  }
  return [
    ...unfollowed.map(
      ({ name, table, removal }): Finding => ({
        verdict: 'doubtful',
        subject,
        found: table,
        text: `${subject} "${name}": no process follows ${table}, so its changes pile up in holdfast_change`,
        remedy: `start a cache, search index or group that follows it, or remove its triggers: ${removal}`,
      }),
    ),
    ...findings,
  ]
}

async function lostKeyFinding(
  queries: Queries,
  feed: Feed,
  { missingColumns, needsKeyColumns }: Inspection,
): Promise<Finding> {
  const table = tableOf(queries.dialect, feed)
  const removal = await triggerEngines[queries.dialect].drop(queries, feed)
  const effect = needsKeyColumns
    ? 'all writes to it fail'
    : 'followers cannot tell which rows change'
  return {
    verdict: 'bad',
    subject,
    found: table,
    text: `${subject} "${feed.namespace}/${feed.name}": the key column ${missingColumns.join(', ')} of ${table} was renamed or dropped under its triggers, so ${effect}`,
    remedy: `give the column its old name, or remove the triggers and start a process with the new key: ${removal.join('; ')};`,
  }
}

async function keyColumnFinding(
  queries: Queries,
  feed: Feed,
  name: string,
  table: string,
): Promise<Finding> {
  const removal = await triggerEngines[queries.dialect].drop(queries, feed)
  return {
    verdict: 'doubtful',
    subject,
    found: table,
    text: `${subject} "${name}": all writes to ${table} fail if a key column is renamed or dropped, because its triggers come from sql() or release 0.6`,
    remedy: `start a process without migrate: false as the user who created them, or remove them before such a change: ${removal.join('; ')};`,
  }
}

/** A table that this user cannot see may be that of another service. */
function inspect(queries: Queries, feed: Feed): Promise<Inspection | undefined> {
  return triggerEngines[queries.dialect].inspect(queries, feed, []).catch((error: unknown) => {
    if (hasErrorCode(error, /^(42501|1142)$/)) return undefined
    throw error
  })
}
