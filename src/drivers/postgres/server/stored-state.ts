/**
 * The state that a node reads from Holdfast's tables when it opens. It is one statement, because every round trip delays a
 * short-lived process. A statement that names a missing table fails, so the preflight check first lists the existing ones.
 */
import {
  findCreatedObjects,
  laterMigrations,
  ledger,
  recordedNames,
  routinesOf,
  type SqlSchema,
} from '../../../core/runtime/migrations/sql-schema.ts'
import { isBehindSql } from '../../../core/runtime/migrations/sql-sequences.ts'
import { scopeOf } from '../../shared/names.ts'
import type { PostgresConnection } from '../client.ts'
import { hasArrivalsIndex } from '../queue/arrivals-index.ts'
import type { ServerFacts } from './preflight.ts'
import { format, postgresStoreSchema } from './schema.ts'

export interface StoredState {
  /** If this returns `false`, `ensureSchema` must check the schema, and migrate it or report the problem. */
  wasUpToDate(schema: SqlSchema): boolean
  readonly hadArrivalsIndex: boolean
  /** What `holdfast move` has stored about the namespace. */
  readonly moveMark: string | undefined
}

interface StateRow {
  readonly format?: number | null
  /** `schema/name`, separated by spaces. */
  readonly migrations?: string | null
  readonly has_arrivals?: boolean | null
  readonly move?: string | null
  readonly has_old_sequence?: boolean | null
}

/** Each is selected if its table exists and the role may read it. */
const columns: readonly { readonly table: string; readonly column: string }[] = [
  { table: 'holdfast_format', column: '(select format from holdfast_format) as format' },
  { table: 'holdfast_queue_message', column: `${hasArrivalsIndex} as has_arrivals` },
  {
    table: ledger,
    column: `(select string_agg(schema_name || '/' || name, ' ') from ${ledger}) as migrations`,
  },
  {
    table: 'holdfast_record',
    column: `(select value from holdfast_record where space = $1 and key = 'move') as move`,
  },
]

const parseNames = (names: string | null | undefined): ReadonlySet<string> =>
  new Set(names?.split(' '))

/** @param calls expressions that the same statement evaluates first. */
export async function readStoredState(
  connection: PostgresConnection,
  facts: Pick<ServerFacts, 'tables' | 'functions'>,
  namespace: string,
  calls: readonly string[] = [],
): Promise<StoredState> {
  const tables = parseNames(facts.tables)
  const functions = parseNames(facts.functions)
  const existing = columns.filter(({ table }) => tables.has(table))
  const selected = [...calls, ...existing.map(({ column }) => column)]
  const numbered = postgresStoreSchema.numbered?.filter(({ table }) => tables.has(table)) ?? []
  if (numbered.length > 0)
    selected.push(`${numbered.map(isBehindSql).join(' or ')} as has_old_sequence`)
  const values = tables.has('holdfast_record') ? [scopeOf(namespace, '')] : []
  const [row] =
    selected.length === 0
      ? []
      : await connection.query<StateRow>(`select ${selected.join(', ')}`, values)
  const applied = parseNames(row?.migrations)
  return {
    hadArrivalsIndex: row?.has_arrivals === true,
    moveMark: row?.move ?? undefined,
    wasUpToDate: (schema) =>
      (schema !== postgresStoreSchema || (row?.format === format && !row.has_old_sequence)) &&
      findCreatedObjects(schema.baseline.postgres).every(
        ({ kind, name }) =>
          kind === 'index' ||
          kind === 'trigger' ||
          (kind === 'function' ? functions : tables).has(name),
      ) &&
      routinesOf(schema, 'postgres').every(({ name }) => functions.has(name)) &&
      laterMigrations(schema, 'postgres').every((migration) =>
        recordedNames(migration).some((name) => applied.has(`${schema.name}/${name}`)),
      ),
  }
}
