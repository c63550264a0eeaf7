/**
 * The statement runner that each SQL client implements, and the helpers that the implementations share.
 */
import { InvalidArgumentError } from '../../errors.ts'
import type { PartAnswer, PartStatement, SqlDialect } from '../../ports/transaction.ts'

export type StatementRunner = SyncRunner | AsyncRunner
export interface SyncRunner {
  readonly dialect: SqlDialect
  readonly sync: true
  run(statement: PartStatement): PartAnswer
}
export interface AsyncRunner {
  readonly dialect: SqlDialect
  readonly sync: false
  run(statement: PartStatement): Promise<PartAnswer>
}

const clients = 'pg, postgres.js, mysql2, better-sqlite3, node:sqlite, Kysely or Drizzle'

export function noTransaction(what: string): InvalidArgumentError {
  return new InvalidArgumentError(`tx is ${what}; expected an open transaction of ${clients}`)
}

export function rowsOf(found: unknown): PartAnswer['rows'] {
  return Array.isArray(found) ? found : []
}

/** Does it have all these methods? */
export function hasMethods<Name extends string>(
  value: unknown,
  ...names: readonly Name[]
): value is { readonly [Key in Name]: (...values: unknown[]) => unknown } {
  return names.every((name) => typeof Reflect.get(value as object, name) === 'function')
}
