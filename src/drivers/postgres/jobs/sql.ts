/**
 * Names and SQL fragments of jobs in Postgres. They must agree with the functions in `../routines/jobs.sql`.
 */
import { scopeOf } from '../../shared/names.ts'

/** No scope is a prefix of another. */
export function toJobScope(namespace: string, name: string): string {
  const scope = scopeOf(namespace, name)
  return `${scope.length}:${scope}:`
}

export const jobChannel = 'holdfast_job'
export const nowMs = 'floor(extract(epoch from clock_timestamp()) * 1000)::bigint'

/** Callers list the result columns. If the functions returned the table's row type, the table could not be dropped. */
export const typedJobColumns = `id text, state text, status text, input text, meta text, grp text, priority int, attempt int,
  lease text, entries int, progress text, result text, created bigint, started bigint, changed bigint, due bigint,
  tags text, receipt text`

/** The fast path for an exchange that only appends one journal entry. */
export const APPEND =
  'select holdfast_job_append($1::text, $2::text, $3::text, $4::int, $5::text) as result'

/** The end of a timed pause, or null. Such ends share the table of `keepExpired`, under a prefix that no scope has. */
export const pausedUntil = (scope: string): string =>
  `(select expires from holdfast_job_linger pause where pause.scope = 'pause:' || ${scope} and expires > ${nowMs})`

export const extendPauseSql = (untilMs: string): string => `
  insert into holdfast_job_linger as pause (scope, expires) values ('pause:' || $1::text, ${untilMs})
  on conflict (scope) do update set expires = greatest(pause.expires, excluded.expires)`
