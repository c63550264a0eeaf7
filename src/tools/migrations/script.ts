/**
 * Migrations as an SQL script, for `psql`, `mariadb`, `sqlite3` or a migration tool.
 */
import type { Dialect, SqlSchema } from '../../core/runtime/migrations/sql-schema.ts'
import {
  migrationStatements,
  mysqlSession,
  qualifyStatements,
  revokeDefaultGrantsSql,
} from '../../core/runtime/migrations/sql-statements.ts'
import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'

export interface ScriptSection {
  readonly title: string
  readonly statements: readonly string[]
}

export function buildSection(
  schema: SqlSchema,
  dialect: Dialect,
  name: string,
  schemaName?: string,
): ScriptSection {
  const statements = qualifyStatements(schemaName, migrationStatements(schema, dialect, name))
  const isOnline = statements.some((text) => text.startsWith('CREATE INDEX CONCURRENTLY'))
  const note = isOnline ? ': run these statements one by one, outside a transaction' : ''
  return { title: `${schema.name}/${name}${note}`, statements }
}

export const revocationSection = (schemaName: string | undefined): ScriptSection => ({
  title: 'default privileges',
  statements: [inSchema(revokeDefaultGrantsSql, schemaName)],
})

/** @param delimiter whether to wrap MySQL procedures in `DELIMITER`, which is a command of the client and not SQL. */
export function buildScript(
  dialect: Dialect,
  sections: readonly ScriptSection[],
  delimiter: boolean,
): string {
  if (sections.length === 0) return ''
  // A procedure keeps the character set of the session that creates it.
  const session = { title: 'session', statements: ['SET NAMES utf8mb4', mysqlSession] }
  const terminate = (statement: string): string =>
    delimiter && dialect === 'mysql' && /^create (or replace )?procedure/i.test(statement)
      ? `DELIMITER $$\n${statement}$$\nDELIMITER ;\n`
      : `${statement};\n`
  return [...(dialect === 'mysql' ? [session] : []), ...sections]
    .map(({ title, statements }) => `-- ${title}\n${statements.map(terminate).join('')}`)
    .join('\n')
}
