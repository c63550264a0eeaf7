/** What the installers of triggers share: those of the guard, of the mover's row log, and of broadcasts. */
import { quoteNames } from '../database/literals.ts'
import { query, type Shard, type Steps } from '../database/shard.ts'

export interface PostgresTarget {
  readonly table: string
  /** The table's quoted name, with its schema. */
  readonly relation: string
  /** The quoted schema for the trigger's function. */
  readonly schema: string
  /** That of the trigger's function, or `null` if the table lacks the trigger. */
  readonly body: unknown
}

/** Reads one trigger of each of these tables that exists. */
export function* readPostgresTargets(
  { database, dialect }: Shard,
  tables: Iterable<string>,
  trigger: string,
): Steps<PostgresTarget[]> {
  const rows = yield* query(`SELECT name, relnamespace::regnamespace::text AS home, prosrc AS body
    FROM unnest(ARRAY[${quoteNames(tables)}]) name JOIN pg_class c ON c.oid = to_regclass(quote_ident(name))
    LEFT JOIN pg_trigger ON tgrelid = c.oid AND tgname = '${trigger}' LEFT JOIN pg_proc p ON p.oid = tgfoid`)
  return rows.map(({ name, home, body }) => ({
    table: String(name),
    relation: `${home}.${dialect.quote(String(name))}`,
    schema: database.schema ? dialect.quote(database.schema) : String(home),
    body,
  }))
}

/** Begins an installation. Other processes wait for it, and writers queue behind its table locks only briefly. */
export const lockInstallationSql = (name: string): string =>
  `SELECT pg_advisory_xact_lock(hashtextextended('${name}', 0)); SET LOCAL lock_timeout = '500ms'`

export const mysqlErrors = { noColumn: 1054, noTable: 1146, triggerExists: 1359 } as const

/** The same limit on MySQL. A failure closes the connection, and with it the setting. */
export function* withShortLockWait(steps: Steps<unknown>): Steps<void> {
  yield* query('SET @holdfast_wait = @@lock_wait_timeout, lock_wait_timeout = 1')
  yield* steps
  yield* query('SET lock_wait_timeout = @holdfast_wait')
}

/** MySQL commits each DDL statement, so no lock keeps another process from creating the same trigger. */
export function* runIgnoring(errors: readonly number[], texts: readonly string[]): Steps<void> {
  for (const text of texts) {
    try {
      yield* query(text)
    } catch (error) {
      if (!errors.includes(Object(error).errno)) throw error
    }
  }
}
