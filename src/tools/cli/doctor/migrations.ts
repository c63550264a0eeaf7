/**
 * Finds the pending migrations of the schemas that a database has. One that it lacks altogether belongs to an unused feature.
 */

import { baseline, routinesStep, sequencesStep } from '../../../core/runtime/migrations/migrator.ts'
import {
  allExistSql,
  findCreatedObjects,
  laterMigrations,
  routinesOf,
} from '../../../core/runtime/migrations/sql-schema.ts'
import { sqlTarget } from '../../../core/runtime/migrations/sql-target.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import { joinedSchemas } from '../../migrations/catalogue.ts'
import { detectStoreSchemas } from '../../migrations/migrate.ts'
import type { CheckedDatabase, Finding } from './finding.ts'

export async function checkMigrations(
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
