import type { Database } from '../../../src/core/ports/transaction.ts'

export type Rows = Record<string, unknown>[]
export interface Connected extends Database<unknown> {
  readonly url: string
  ask(text: string, values?: readonly unknown[]): Promise<Rows>
  close(): Promise<void>
}
/** Synchronous on SQLite. */
export function sql(client: unknown, text: string): Rows | Promise<Rows>
export function connect(url: string, mysqlOptions?: object): Promise<Connected>
