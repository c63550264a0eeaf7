/**
 * The parts of pg and postgres.js that the driver uses, as structural types.
 */

/** The part of pg's `Pool` used here. */
export interface PgPool {
  query(statement: PgStatement): Promise<{ rows: unknown[] }>
  connect(): Promise<PgPoolClient>
}
interface PgStatement {
  readonly text: string
  readonly name?: string
  readonly values?: unknown[]
  readonly query_timeout?: number
}
export interface PgPoolClient {
  query(statement: PgStatement): Promise<{ rows: unknown[] }>
  on(event: string, listener: (...values: unknown[]) => void): unknown
  off?(event: string, listener: (...values: unknown[]) => void): unknown
  release(destroy?: boolean): void
}

/** The part of postgres.js used here. */
export interface PostgresJs {
  unsafe(
    text: string,
    values?: never[],
    options?: { readonly prepare?: boolean },
  ): PromiseLike<readonly unknown[]>
  listen(
    channel: string,
    onNotify: (text: string) => void,
    onListen?: () => void,
  ): PromiseLike<{ unlisten(): Promise<void> }>
}

export type PostgresClient = PgPool | PostgresJs

export interface PostgresListener {
  message(text: string): void
  /** Whether `message` does anything with this text. Default: with every text. */
  wants?(text: string): boolean
  /** Notifications may have been missed: the connection was lost and is back. */
  missed?(): void
}
