/**
 * The privileges that a service needs on Holdfast's tables and routines. None of them allows DDL.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import { shownValue } from '../../core/options/arguments.ts'
import {
  type Dialect,
  findCreatedObjects,
  ledger,
  type SqlObject,
  type SqlSchema,
} from '../../core/runtime/migrations/sql-schema.ts'
import { schemaStatements } from '../../core/runtime/migrations/sql-statements.ts'
import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'

const readOnly = ['holdfast_format', ledger]

const privilegesOn = (table: string): readonly string[] =>
  readOnly.includes(table) ? ['SELECT'] : ['SELECT', 'INSERT', 'UPDATE', 'DELETE']

/** @throws {InvalidArgumentError} the role is not a plain name, or the engine has no roles. */
export function grantStatements(
  dialect: Dialect,
  schemas: readonly SqlSchema[],
  role: string,
  schemaName?: string,
): readonly string[] {
  if (dialect === 'sqlite') {
    throw new InvalidArgumentError('grant was given; expected none on SQLite, which has no roles')
  }
  if (typeof role !== 'string' || !/^[\w.@%:/-]{1,255}$/.test(role)) {
    throw new InvalidArgumentError(
      `grant is ${shownValue(role)}; expected the name of a role, or user@host on MySQL`,
    )
  }
  const objects = findCreatedObjects(schemas.flatMap((schema) => schemaStatements(schema, dialect)))
  const namesOfKind = (kind: SqlObject['kind']): string[] => [
    ...new Set(objects.filter((object) => object.kind === kind).map(({ name }) => name)),
  ]
  const grantee = dialect === 'postgres' ? `"${role}"` : mysqlAccount(role)
  const onTables = namesOfKind('table').map(
    (table) => `GRANT ${privilegesOn(table).join(', ')} ON ${table} TO ${grantee}`,
  )
  const onRoutines = (['function', 'procedure'] as const).flatMap((kind) =>
    namesOfKind(kind).map((name) => `GRANT EXECUTE ON ${kind.toUpperCase()} ${name} TO ${grantee}`),
  )
  const onSequences =
    dialect === 'postgres'
      ? [postgresUsage(role, schemaName), postgresCheck(role, namesOfKind('table'), schemaName)]
      : namesOfKind('sequence').map((name) => `GRANT SELECT, INSERT ON ${name} TO ${grantee}`)
  return [...onTables, ...onRoutines, ...onSequences].map((text) => inSchema(text, schemaName))
}

const schemaSql = (schemaName: string | undefined): string =>
  schemaName === undefined ? 'current_schema()' : `'${schemaName}'`

function mysqlAccount(role: string): string {
  const at = role.lastIndexOf('@')
  return at < 0 ? `'${role}'` : `'${role.slice(0, at)}'@'${role.slice(at + 1)}'`
}

/** Postgres names the sequences of serial columns itself, so they are looked up. */
const postgresUsage = (
  role: string,
  schemaName: string | undefined,
): string => `DO $holdfast$ DECLARE found regclass; BEGIN
IF NOT has_schema_privilege('${role}', ${schemaSql(schemaName)}, 'USAGE') THEN
  EXECUTE format('GRANT USAGE ON SCHEMA %I TO %I', ${schemaSql(schemaName)}, '${role}');
END IF;
FOR found IN SELECT oid FROM pg_class
  WHERE relkind = 'S' AND starts_with(relname, 'holdfast_') AND pg_table_is_visible(oid)
LOOP
  EXECUTE format('GRANT USAGE, SELECT, UPDATE ON SEQUENCE %s TO %I', found, '${role}');
END LOOP;
END $holdfast$`

/** Postgres only warns when a user grants a privilege that it holds but may not pass on, so the result is checked. */
function postgresCheck(
  role: string,
  tables: readonly string[],
  schemaName: string | undefined,
): string {
  const wanted = tables.map(
    (table) => `('${inSchema(table, schemaName)}', '{${privilegesOn(table)}}'::text[])`,
  )
  return `DO $holdfast$ DECLARE missing text; BEGIN
SELECT privilege || ' on ' || name INTO missing
  FROM (VALUES ${wanted.join(',\n    ') || '(NULL, NULL::text[])'}) AS wanted (name, privileges), unnest(privileges) AS privilege
  WHERE NOT has_table_privilege('${role}', name, privilege);
IF NOT has_schema_privilege('${role}', ${schemaSql(schemaName)}, 'USAGE') THEN
  missing := 'USAGE on schema ' || ${schemaSql(schemaName)};
END IF;
IF missing IS NOT NULL THEN
  RAISE EXCEPTION 'user % may not grant % to %; run this as its owner', current_user, missing, '${role}';
END IF;
END $holdfast$`
}
