/**
 * Opens a SQL database without changing it, and runs the checks of Holdfast's tables.
 */

import { accessSync, constants } from 'node:fs'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import type { ExamineContext } from '../../../core/ports/data/server-findings.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import { ledger } from '../../../core/runtime/migrations/sql-schema.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { hasWalResetBug, loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { toSqliteValue } from '../../../core/runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import { sqlite } from '../../../drivers/sqlite/driver.ts'
import { migrations } from '../../../drivers/sqlite/migrations.ts'
import { listSqliteNamespaces } from '../store/sqlite-store.ts'
import type { CheckedDatabase, Finding } from './finding.ts'
import { checkFollowedTables } from './followed-tables.ts'
import { checkMigrations } from './migrations.ts'
import { checkUnclaimedWork } from './unclaimed-work.ts'
import { readUserVersion } from './user-version.ts'

const checks = {
  migrations: checkMigrations,
  'table changes': checkFollowedTables,
}

async function check(runtime: Runtime, database: CheckedDatabase): Promise<readonly Finding[]> {
  // The other checks report a database that cannot be read at all.
  if ((await hasTable(database, ledger).catch(() => undefined)) === undefined) return []
  const findings: Finding[] = []
  for (const [subject, checkOne] of Object.entries(checks)) {
    try {
      findings.push(...(await checkOne(database, runtime)))
    } catch (error) {
      const text = `${subject} could not be checked: ${errorMessage(error)}`
      findings.push({ verdict: 'doubtful', subject, text })
    }
  }
  return findings
}

export async function checkTablesOnServer(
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

export async function checkTablesInFile(
  path: string,
  isShared = false,
): Promise<readonly Finding[]> {
  if (isShared && hasWalResetBug(loadSqlite().version)) return []
  // A read-only connection would leave a log behind that the file's owner cannot write.
  accessSync(path, constants.W_OK)
  const file = loadSqlite().open(path)
  const runtime = nodeRuntime()
  try {
    const findings = await check(runtime, {
      dialect: 'sqlite',
      run: async ({ text, values }) => ({
        rows: file.prepare(numberPlaceholders(text, '?')).run(values.map(toSqliteValue)).rows,
        changed: 0,
      }),
    })
    // Opening any other file would upgrade it.
    const isCurrent = readUserVersion(path) === migrations.length
    const namespaces = async () => (isCurrent && listSqliteNamespaces(path)) || []
    return [...findings, ...(await checkUnclaimedWork(sqlite(path), runtime, namespaces, findings))]
  } finally {
    file.close()
    await runtime.close()
  }
}
