/**
 * The privileges that a service needs on Holdfast's tables and routines. None of them allows DDL.
 */
import { InvalidArgumentError } from '../errors.ts'
import { shownValue } from '../ports/arguments.ts'
import {
  type Dialect,
  ledger,
  objectsOf,
  type SqlObject,
  type SqlSchema,
} from '../runtime/migrations/sql-schema.ts'
import { allStatementsOf } from '../runtime/migrations/sql-statements.ts'

const readOnly = ['holdfast_format', ledger]

/** @throws {InvalidArgumentError} the role is not a plain name, or the engine has no roles. */
export function grantsOf(
  dialect: Dialect,
  schemas: readonly SqlSchema[],
  role: string,
): readonly string[] {
  if (dialect === 'sqlite') {
    throw new InvalidArgumentError('grant was given; expected none on SQLite, which has no roles')
  }
  if (typeof role !== 'string' || !/^[\w.@%:/-]{1,255}$/.test(role)) {
    throw new InvalidArgumentError(
      `grant is ${shownValue(role)}; expected the name of a role, or user@host on MySQL`,
    )
  }
  const objects = objectsOf(schemas.flatMap((schema) => allStatementsOf(schema, dialect)))
  const named = (kind: SqlObject['kind']): string[] => [
    ...new Set(objects.filter((one) => one.kind === kind).map(({ name }) => name)),
  ]
  const grantee = dialect === 'postgres' ? `"${role}"` : mysqlAccount(role)
  const onTables = named('table').map(
    (table) =>
      `GRANT ${readOnly.includes(table) ? 'SELECT' : 'SELECT, INSERT, UPDATE, DELETE'} ON ${table} TO ${grantee}`,
  )
  const onRoutines = (['function', 'procedure'] as const).flatMap((kind) =>
    named(kind).map((name) => `GRANT EXECUTE ON ${kind.toUpperCase()} ${name} TO ${grantee}`),
  )
  const onSequences =
    dialect === 'postgres'
      ? [postgresUsage(role)]
      : named('sequence').map((name) => `GRANT SELECT, INSERT ON ${name} TO ${grantee}`)
  return [...onTables, ...onRoutines, ...onSequences]
}

function mysqlAccount(role: string): string {
  const at = role.lastIndexOf('@')
  return at < 0 ? `'${role}'` : `'${role.slice(0, at)}'@'${role.slice(at + 1)}'`
}

/** Postgres names the sequences of serial columns itself, so they are looked up. */
const postgresUsage = (role: string): string => `DO $holdfast$ DECLARE found regclass; BEGIN
IF NOT has_schema_privilege('${role}', current_schema(), 'USAGE') THEN
  EXECUTE format('GRANT USAGE ON SCHEMA %I TO %I', current_schema(), '${role}');
END IF;
FOR found IN SELECT oid FROM pg_class
  WHERE relkind = 'S' AND starts_with(relname, 'holdfast_') AND pg_table_is_visible(oid)
LOOP
  EXECUTE format('GRANT USAGE, SELECT ON SEQUENCE %s TO %I', found, '${role}');
END LOOP;
END $holdfast$`
