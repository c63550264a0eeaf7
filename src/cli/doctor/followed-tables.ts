/**
 * Finds tables whose triggers record changes that no process reads.
 */
import { accessSync, constants } from 'node:fs'
import { findUnfollowed } from '../../data/table-changes/feeds.ts'
import { createQueries } from '../../data/table-changes/tables.ts'
import { errorMessage } from '../../errors/describe-error.ts'
import type { ExamineContext } from '../../ports/data/server-findings.ts'
import type { DatabaseStore } from '../../ports/database-store.ts'
import type { Driver } from '../../ports/driver.ts'
import { hasTable } from '../../runtime/migrations/sql-target.ts'
import { nodeRuntime } from '../../runtime/nodejs/index.ts'
import { hasWalResetBug, loadSqlite } from '../../runtime/nodejs/sqlite/sqlite-library.ts'
import { toSqliteValue } from '../../runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../runtime/text/sql-text.ts'
import type { Finding } from './finding.ts'

const subject = 'table changes'
const idleMs = 10_000

async function check(
  runtime: ExamineContext['runtime'],
  database: Pick<DatabaseStore, 'dialect' | 'schema' | 'run'>,
): Promise<readonly Finding[]> {
  // The other checks report a database that cannot be read at all.
  if (!(await hasTable(database, 'holdfast_change_feed').catch(() => false))) return []
  try {
    const tables = await findUnfollowed(createQueries(runtime, database), database.schema, {
      idleMs,
      includesStopped: true,
    })
    return tables.map(({ name, table, removal }) => ({
      verdict: 'doubtful',
      subject,
      found: table,
      text: `${subject} "${name}": no process follows ${table}, so its changes pile up in holdfast_change`,
      remedy: `start a cache or group that follows it, or remove its triggers: ${removal}`,
    }))
  } catch (error) {
    return [
      {
        verdict: 'doubtful',
        subject,
        text: `${subject} could not be checked: ${errorMessage(error)}`,
      },
    ]
  }
}

export async function checkFollowedOnServer(
  driver: Driver<never>,
  context: ExamineContext,
): Promise<readonly Finding[]> {
  if (!('database' in driver.offers)) return []
  // Without ports, a driver creates nothing. `examine` reports what it refuses.
  const stores = await (driver as Driver<'database'>)
    .open({ ...context, ports: [] })
    .catch(() => undefined)
  return stores ? check(context.runtime, stores.database).finally(() => stores.close()) : []
}

export async function checkFollowedInFile(
  path: string,
  isShared = false,
): Promise<readonly Finding[]> {
  if (isShared && hasWalResetBug(loadSqlite().version)) return []
  // A read-only connection would leave a log behind that the file's owner cannot write.
  accessSync(path, constants.W_OK)
  const file = loadSqlite().open(path)
  const runtime = nodeRuntime()
  try {
    return await check(runtime, {
      dialect: 'sqlite',
      run: async ({ text, values }) => ({
        rows: file.prepare(numberPlaceholders(text, '?')).run(values.map(toSqliteValue)).rows,
        changed: 0,
      }),
    })
  } finally {
    file.close()
    await runtime.close()
  }
}
