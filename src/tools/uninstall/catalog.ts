/**
 * Lists and drops the objects of a SQL database, regardless of their owner.
 */
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import type { PartValue } from '../../core/ports/transaction.ts'
import { textOf } from '../../core/sql/join/runner.ts'

/** In the order in which they are dropped. */
export const objectKinds = [
  'trigger',
  'publication',
  'view',
  'function',
  'procedure',
  'table',
  'sequence',
] as const

export interface SqlObject {
  readonly kind: (typeof objectKinds)[number]
  readonly name: string
  /** What follows `DROP KIND IF EXISTS`. */
  readonly reference: string
  /** The table of a trigger. */
  readonly table: string
  /** The text of a routine, view or trigger. For a trigger on Postgres, the name of its function. */
  readonly body: string
  /** Whether it is in Holdfast's schema. For a trigger on Postgres, whether its function is. */
  readonly isHome: boolean
}

/** A lock that is waited for blocks the application's writes. */
const lockWaitSeconds = 5

/**
 * Without the option `schema`, the guards of shards are beside their tables, in schemas that have no tables of Holdfast. The name
 * of a routine is always quoted, or the driver would replace it by the name that this release installs.
 */
const postgresObjects = `
with home as (select coalesce(to_regnamespace(quote_ident(nullif(?, ''))), case when ? = '' then coalesce(
  (select relnamespace from pg_class where relname = 'holdfast' || '_migration' and pg_table_is_visible(oid)),
  to_regnamespace(quote_ident(current_schema()))) end)::oid as id),
routines as (select p.*, n.nspname, pronamespace = (select id from home) or (? = '' and starts_with(proname, 'holdfast' || '_guard_')
    and not exists (select from pg_class where relnamespace = pronamespace and relname = 'holdfast' || '_shard')) as is_home
  from pg_proc p join pg_namespace n on n.oid = pronamespace where nspname not in ('pg_catalog', 'information_schema'))
select 'trigger' as kind, tgname::text as name, format('%I on %s', tgname, tgrelid::regclass) as reference,
  relname::text as target, proname::text as body, is_home
from pg_trigger join routines on routines.oid = tgfoid join pg_class c on c.oid = tgrelid where not tgisinternal and tgparentid = 0
union all select case prokind when 'p' then 'procedure' else 'function' end, proname,
  format('%I."%s"(%s)', nspname, proname, pg_get_function_identity_arguments(oid)), '', prosrc, is_home from routines
union all select case when relkind = 'S' then 'sequence' when relkind in ('v', 'm') then 'view' else 'table' end, relname,
  format('%I.%I', nspname, relname), '', case when relkind in ('v', 'm') then pg_get_viewdef(c.oid) else '' end,
  relnamespace = (select id from home)
from pg_class c join pg_namespace n on n.oid = relnamespace
where relkind in ('r', 'p', 'S', 'v', 'm') and nspname not in ('pg_catalog', 'information_schema')
union all select 'publication', pubname, quote_ident(pubname), '', '', not puballtables and not exists (
  select from pg_publication_rel join pg_class c on c.oid = prrelid where prpubid = p.oid and relnamespace <> (select id from home))
from pg_publication p`

/** Separate statements, because the columns of the catalog differ in their collations. */
const mysqlObjects = [
  `select 'trigger' as kind, trigger_name as name, event_object_table as target, action_statement as body
    from information_schema.triggers where trigger_schema = database()`,
  `select lower(routine_type) as kind, routine_name as name, routine_definition as body
    from information_schema.routines where routine_schema = database()`,
  `select 'view' as kind, table_name as name, view_definition as body from information_schema.views where table_schema = database()`,
  `select 'table' as kind, table_name as name from information_schema.tables where table_schema = database() and table_type <> 'VIEW'`,
]

const sqliteObjects = `select type as kind, name, tbl_name as target, case when type = 'table' then '' else sql end as body
  from sqlite_master where type <> 'index'`

export type TextRow = Readonly<Record<string, string>>

/** @returns each column as text, and null as the empty one. */
export async function selectTexts(
  database: DatabaseStore,
  text: string,
  ...values: readonly PartValue[]
): Promise<readonly TextRow[]> {
  const { rows } = await database.run({ text, values })
  return rows.map((row) =>
    Object.fromEntries(Object.entries(row).map(([name, value]) => [name, textOf(value ?? '')])),
  )
}

export async function listObjects(database: DatabaseStore): Promise<readonly SqlObject[]> {
  const { dialect, schema = '' } = database
  const rows: TextRow[] = []
  if (dialect === 'postgres')
    rows.push(...(await selectTexts(database, postgresObjects, schema, schema, schema)))
  else {
    for (const text of dialect === 'mysql' ? mysqlObjects : [sqliteObjects])
      rows.push(...(await selectTexts(database, text)))
  }
  return rows.map(({ kind, name = '', reference, target = '', body = '', is_home = 'true' }) => ({
    kind: kind as SqlObject['kind'],
    name,
    reference: reference ?? `\`${name.replaceAll('`', '``')}\``,
    table: target,
    body,
    isHome: is_home === 'true',
  }))
}

/**
 * On Postgres and SQLite it is one transaction. On MySQL the tables go last and in one statement, and a process installs missing
 * routines again, so an interruption leaves a store that works.
 */
export async function dropObjects(
  database: DatabaseStore,
  objects: readonly SqlObject[],
): Promise<void> {
  const { dialect } = database
  const statements = objectKinds.flatMap((kind) => {
    const references = objects.filter((one) => one.kind === kind).map((one) => one.reference)
    const takesList =
      dialect === 'postgres' ? kind !== 'trigger' : dialect === 'mysql' && kind === 'table'
    const lists = takesList && references.length > 0 ? [references.join(', ')] : references
    return lists.map((list) => `DROP ${kind.toUpperCase()} IF EXISTS ${list}`)
  })
  if (statements.length === 0) return
  const run = (text: string) => database.run({ text, values: [] })
  if (dialect === 'mysql') return runInSession(database, statements)
  if (dialect === 'postgres') {
    // As literals, so that the driver does not rewrite the names.
    const steps = statements.map((text) => `EXECUTE '${text.replaceAll("'", "''")}';`)
    await run(
      `DO $$ BEGIN SET LOCAL lock_timeout = '${lockWaitSeconds}s'; ${steps.join(' ')} END $$`,
    )
    return
  }
  const isStore = objects.some(({ name }) => name === 'holdfast_format')
  for (const text of ['BEGIN IMMEDIATE', ...statements]) await run(text)
  // The version says which tables a store has.
  if (isStore) await run('PRAGMA user_version = 0')
  await run('COMMIT')
  if (isStore) await run('VACUUM')
}

async function runInSession(database: DatabaseStore, statements: readonly string[]): Promise<void> {
  const session = await (database.session as NonNullable<DatabaseStore['session']>)()
  try {
    await session.ask(`SET SESSION lock_wait_timeout = ${lockWaitSeconds}`)
    for (const text of statements) await session.ask(text)
  } finally {
    session.release(false)
  }
}
