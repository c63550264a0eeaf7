/**
 * Builders for stored procedures in MySQL and MariaDB. A procedure is one transaction at READ COMMITTED, whatever the
 * session's level, and leaves none open. At higher levels InnoDB locks the gaps between rows, and callers with different keys
 * deadlock.
 *
 * Parameter names start with `in_`, because they would shadow a column of the same name.
 */
import { errnoOf } from './server/errors.ts'
import { toMysqlProcedure, toMysqlStatement } from './server/mysql-syntax.ts'

export type ServerKind = 'mariadb' | 'mysql'

/** DDL in MariaDB's syntax: a statement, or a procedure with what its translation for MySQL needs. */
export type Definition = string | { readonly text: string; readonly loops: readonly string[] }

export const statementsFor = (
  server: ServerKind,
  definitions: readonly Definition[],
): readonly string[] =>
  definitions.map((definition) => {
    if (typeof definition === 'string')
      return server === 'mysql' ? toMysqlStatement(definition) : definition
    return server === 'mysql'
      ? toMysqlProcedure(definition.text, definition.loops)
      : definition.text
  })

/**
 * Signals that the server has lost data that the caller had seen. SQLSTATE 40001 gives it the outcome `not-applied`, should it
 * reach the user.
 */
export const signalReset =
  "signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';"
export const isReset = (error: unknown): boolean => errnoOf(error) === 45_001

/** A text type that is compared byte by byte, including trailing spaces. */
export const varchar = (lengthMax: number): string =>
  `varchar(${lengthMax}) character set utf8mb4 collate utf8mb4_nopad_bin`
export const longText = 'longtext character set utf8mb4 collate utf8mb4_nopad_bin'
export const attemptText = 'varchar(64) character set ascii collate ascii_bin'

/** The server's clock in microseconds. In UTC, as local times repeat an hour each autumn. */
export const nowUs = `timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))`

/** Derives a token or version from the clock, as ms × 1,024, so that those of a new store start above those of its predecessor. */
export const clockTokenAt = (us: string): string => `(${us} * 128 div 125)`

export interface Procedure {
  readonly name: string
  readonly parameters: string
  /** Declarations, each with its semicolon. */
  readonly locals?: string
  readonly body: string
  /** The statements that select the result, after the commit. */
  readonly afterCommit?: string
  /** The columns of each `for … in (select …)`, in order of appearance: `'id bigint, due int'`. MySQL cannot infer them. */
  readonly loops?: readonly string[]
}

export const procedure = ({
  name,
  parameters,
  locals = '',
  body,
  afterCommit = '',
  loops = [],
}: Procedure): Definition => ({
  loops,
  text: `
create or replace procedure ${name}(${parameters}) modifies sql data sql security invoker
begin
  ${locals}
  declare exit handler for sqlexception begin rollback; resignal; end;
  set transaction isolation level read committed;
  start transaction;
  ${body}
  commit;
  ${afterCommit}
end`,
})

/** A procedure without a transaction of its own. */
export const innerProcedure = ({
  name,
  parameters,
  locals = '',
  body,
  loops = [],
}: Procedure): Definition => ({
  loops,
  text: `
create or replace procedure ${name}(${parameters}) modifies sql data sql security invoker
begin
  ${locals}
  ${body}
end`,
})
