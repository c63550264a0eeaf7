/**
 * Opens a SQL database without changing it, and runs the checks of Holdfast's tables.
 */

import { accessSync, constants } from 'node:fs'
import { errorMessage } from '../../../core/errors/describe-error.ts'
import type { ExamineContext } from '../../../core/ports/data/server-findings.ts'
import type { Driver } from '../../../core/ports/driver.ts'
import { baseline, routinesStep, sequencesStep } from '../../../core/runtime/migrations/migrator.ts'
import {
  allExistSql,
  findCreatedObjects,
  laterMigrations,
  ledger,
  routinesOf,
} from '../../../core/runtime/migrations/sql-schema.ts'
import { hasTable, sqlTarget } from '../../../core/runtime/migrations/sql-target.ts'
import { nodeRuntime } from '../../../core/runtime/nodejs/node-runtime.ts'
import { loadSqlite } from '../../../core/runtime/nodejs/sqlite/sqlite-library.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { toSqliteValue } from '../../../core/runtime/sqlite/sqlite.ts'
import { numberPlaceholders } from '../../../core/runtime/text/sql-text.ts'
import { sqlite } from '../../../drivers/sqlite/driver.ts'
import { migrations } from '../../../drivers/sqlite/migrations.ts'
import { joinedSchemas } from '../../migrations/catalogue.ts'
import { detectStoreSchemas } from '../../migrations/migrate.ts'
import { listSqliteNamespaces } from '../store/sqlite-store.ts'
import type { CheckedDatabase, Finding } from './finding.ts'
import { checkFollowedTables } from './followed-tables.ts'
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

export async function checkTablesInFile(path: string): Promise<readonly Finding[]> {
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

/** Finds the pending migrations of the schemas that a database has. One that it lacks altogether belongs to an unused feature. */
async function checkMigrations(
  database: CheckedDatabase,
  runtime: Runtime,
): Promise<readonly Finding[]> {
  const { dialect } = database
  const pending: string[] = []
  const hidden: string[] = []
  let isNeeded = false
  let command: string | undefined
  for (const schema of [...(await detectStoreSchemas(database)), ...Object.values(joinedSchemas)]) {
    const target = sqlTarget({ runtime }, database, schema)
    const migrations = laterMigrations(schema, dialect)
    const canBeOutdated = migrations.length > 0 || routinesOf(schema, dialect).length > 0
    const names = canBeOutdated ? await target.pending() : []
    if (names.includes(baseline)) continue
    command = target.command
    for (const { name, isOptional, mysql } of migrations) {
      if (names.includes(name)) {
        pending.push(`${schema.name}/${name}${isOptional ? ' (optional)' : ''}`)
        isNeeded ||= !isOptional
      } else if (dialect === 'mysql' && !(await areVisible(database, mysql))) {
        hidden.push(`${schema.name}/${name}`)
      }
    }
    for (const step of [routinesStep, sequencesStep].filter((name) => names.includes(name))) {
      pending.push(`${schema.name}/${step}`)
      isNeeded = true
    }
  }

  const grant = { postgres: ' --grant ROLE', mysql: ' --grant USER@HOST', sqlite: '' }[dialect]
  const remedy = `run "${command}${grant}" as the owner`
  const findings: Finding[] = []
  if (pending.length > 0) {
    const found = `pending: ${pending.join(', ')}`
    const finding = { subject: 'migrations', found, text: `migrations: ${found}` }
    findings.push(
      isNeeded
        ? {
            verdict: 'doubtful',
            ...finding,
            remedy: `${remedy}, or start a process that may migrate`,
          }
        : { verdict: 'good', ...finding },
    )
  }
  if (hidden.length > 0) {
    const found = `missing for ${hidden.join(', ')}`
    const text = `privileges: ${found}; this user cannot use the tables and procedures of these migrations`
    findings.push({ verdict: 'doubtful', subject: 'privileges', found, text, remedy })
  }
  return findings
}

/** The catalog of MySQL shows an object only to a user with a privilege on it. */
async function areVisible(
  database: CheckedDatabase,
  statements: readonly string[] | undefined,
): Promise<boolean> {
  const text = `SELECT 1 FROM DUAL WHERE ${allExistSql('mysql', findCreatedObjects(statements))}`
  return (await database.run({ text, values: [] })).rows.length > 0
}
