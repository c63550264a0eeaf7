/**
 * Column types and pieces of SQL that the procedures of jobs share. Times are in milliseconds, by the server's clock. Released
 * procedures contain this text, so it must not change.
 *
 * The procedures read only with `select`: InnoDB takes shared locks for a subquery of `if` or `set`, which would wait for
 * a user's transaction that adds a job.
 */
import { type Definition, innerProcedure, nowUs, type Procedure, varchar } from '../procedure.ts'

export const nowMs: string = `(${nowUs} div 1000)`
/** A job whose retention is over is absent, although its row may still be there. */
export const isRetained: string = `(state <> 'ended' or due > ${nowMs})`

export const scopeText: string = varchar(310)
/** An id, a group, a debounce key, a lease or a receipt. */
export const idText: string = varchar(200)
export const entryKeyText: string = varchar(400)
/** A state or a status, or a list of them. */
export const wordText = 'varchar(100) character set ascii collate ascii_bin'
/** A list of numbers and words that a procedure collects for its result. */
export const listText = 'longtext character set ascii'

type Fields = Readonly<Record<string, string>>

export interface JsonRows {
  /** A `json_table` named `j`. Its column `n` counts from 1. */
  readonly table: string
  /** All rows, in the order of the array. */
  readonly query: string
  /** The matching entry of `loops`. */
  readonly columns: string
}

/** Reads a JSON array of objects as rows. */
export function jsonRows(json: string, fields: Fields): JsonRows {
  const columns = Object.entries(fields).map(([name, type]) => `${name} ${type}`)
  const paths = Object.entries(fields).map(([name, type]) => `${name} ${type} path '$.${name}'`)
  const table = `json_table(${json}, '$[*]' columns (n for ordinality, ${paths.join(', ')})) as j`
  return {
    table,
    query: `select * from ${table} order by n`,
    columns: ['n int', ...columns].join(', '),
  }
}

/** The hint keeps the optimizer from considering the other indexes that begin with the scope. */
export const updateJob = 'update holdfast_job force index (primary)'

export const deleteJob = (scope: string, id: string, seq: string): string =>
  `delete from holdfast_job where scope = ${scope} and id = ${id};
  delete from holdfast_job_entry where job = ${seq};`

/**
 * A procedure that is one transaction, and waits at most a second for a row. It restores the session's timeout. An error in
 * `afterCommit` comes after the commit, so it gets a number whose outcome is `unknown`.
 */
export const batchProcedure = (
  isolation: 'read committed' | 'read uncommitted',
  { locals = '', body, afterCommit = '', ...rest }: Procedure,
): Definition =>
  innerProcedure({
    ...rest,
    locals: `${locals}
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  declare is_committed boolean default false;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;`,
    body: `
  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level ${isolation};
  start transaction;
  ${body}
  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  ${afterCommit}`,
  })
