/**
 * What each SQL engine supplies to capture the changes of a table.
 */
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import type { Feed, KeyComparison } from '../options.ts'
import type { Queries } from '../tables.ts'

export interface TriggerEngine {
  /** Statements that create the triggers. They need no catalog, and are safe to repeat. */
  create(feed: Feed): readonly string[]
  drop(queries: Queries, feed: Feed): Promise<readonly string[]>
  /** Reads only the catalog. @returns `undefined` if there is no such table. */
  inspect(
    queries: Queries,
    feed: Feed,
    acceptCascades: readonly string[],
  ): Promise<Inspection | undefined>
  /** The remedy if the server refuses to create the triggers. */
  readonly privileges: string
}

export interface Inspection {
  readonly missingColumns: readonly string[]
  readonly triggerNames: readonly string[]
  /** Why triggers cannot follow this table, with the remedy. */
  readonly refusal?: string | undefined
  /** Changes whenever writes may have gone unnoticed. `undefined` if a trigger is missing or disabled. */
  readonly fingerprint: string | undefined
  /** Differs for another table of the same name. */
  readonly tableId: string
  /** Changes when the table is emptied without a trigger, where the fingerprint does not show that. */
  readonly storageId?: string | undefined
  readonly comparison: KeyComparison
  /** Rare writes that the triggers miss until `repairs` have run. */
  readonly missedWrites?: string | undefined
  /** Whether the triggers make every write fail once a key column is renamed or dropped. */
  readonly needsKeyColumns?: boolean
  /** The statements that bring the triggers up to date. */
  readonly repairs: readonly string[]
}

export const prefixOf = ({ id }: Feed): string => `holdfast_change_${id}`

export function quote(dialect: SqlDialect, name: string): string {
  const mark = dialect === 'mysql' ? '`' : '"'
  return mark + name.replaceAll(mark, mark + mark) + mark
}

export const tableOf = (dialect: SqlDialect, { schema, table }: Feed): string =>
  (schema === undefined ? '' : `${quote(dialect, schema)}.`) + quote(dialect, table)

export const rowEvents = ['insert', 'update', 'delete'] as const

/** The body of a row trigger. @param keyOf the expression for the key of `OLD` or `NEW`. */
export function recordChange(
  { id }: Feed,
  event: (typeof rowEvents)[number],
  keyOf: (row: string) => string,
): string {
  return `INSERT INTO holdfast_change (feed, old_key, new_key) VALUES ('${id}',
    ${event === 'insert' ? 'NULL' : keyOf('OLD')},
    ${event === 'delete' ? 'NULL' : keyOf('NEW')})`
}

/** Triggers run as their creator. If that user lacked this privilege, every write of the table would fail. */
export const checkInsertPrivilege =
  'INSERT INTO holdfast_change (feed) SELECT feed FROM holdfast_change_feed WHERE 1 = 0'

/** For engines that ignore the case of column names. */
export const findMissingColumns = ({ columns }: Feed, existing: readonly string[]): string[] =>
  columns.filter((column) => !existing.some((name) => name.toLowerCase() === column.toLowerCase()))
