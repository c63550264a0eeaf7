/**
 * The tables of jobs and workflows in Postgres. They are created when the first name is declared.
 *
 * Postgres keeps a plan that it made for an empty table after the table has grown. Each access path therefore has an index on
 * its own expression, so that no query can pick the wrong index. No `scope` is a prefix of another.
 */
import { scopeOf } from '../../shared/names.ts'
import { vacuumSettings } from '../queue/tables.ts'

export function toJobScope(namespace: string, name: string): string {
  const scope = scopeOf(namespace, name)
  return `${scope.length}:${scope}:`
}

export const jobChannel = 'holdfast_job'

export const plannerSettings =
  'set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off set enable_mergejoin = off set jit = off'
export const nowMs = 'floor(extract(epoch from clock_timestamp()) * 1000)::bigint'

export const jobTables: string = `
create sequence if not exists holdfast_job_seq;
create table if not exists holdfast_job_name (
  scope text collate "C" primary key, namespace text not null, name text collate "C" not null, kind text not null,
  paused boolean not null default false, gate bigint not null default 0, rate text);
-- key: scope and id
create table if not exists holdfast_job (
  seq bigint not null, created bigint not null, started bigint, changed bigint not null, due bigint not null,
  retain bigint, latest bigint, priority int not null, attempt int not null default 0, entries int not null default 0,
  pinned boolean not null default false, child boolean not null,
  key text collate "C" primary key, scope text collate "C" not null, id text collate "C" not null, grp text collate "C" not null,
  state text collate "C" not null, status text collate "C" not null, debounce text collate "C",
  lease text, receipt text, meta text not null, progress text, result text, input text not null
) with (fillfactor = 80, ${vacuumSettings});
create index if not exists holdfast_job_ready on holdfast_job ((scope || grp), priority desc, seq) where state = 'waiting';
create index if not exists holdfast_job_resumable on holdfast_job ((scope || '')) where state = 'waiting' and status <> 'waiting';
create index if not exists holdfast_job_due on holdfast_job ((scope || state), due);
create index if not exists holdfast_job_listed on holdfast_job (scope, status, changed, id);
create unique index if not exists holdfast_job_debounce on holdfast_job ((scope || debounce)) where debounce is not null;
-- name: the job's seq, a colon, and the key of the entry
create table if not exists holdfast_job_entry (
  job bigint not null, position int not null, name text collate "C", value text not null, primary key (job, position)
) with (${vacuumSettings});
create unique index if not exists holdfast_job_entry_name on holdfast_job_entry (name) where name is not null;
create table if not exists holdfast_job_rate (
  name text collate "C" primary key, scope text collate "C" not null, rate text not null, expires bigint not null);
create index if not exists holdfast_job_rate_expires on holdfast_job_rate (scope, expires);
`

/**
 * A batched statement waits for the table for as long as a statement may take, because no name can proceed without it. It
 * waits for a row only as long as Holdfast's own statements lock one. That is also too short for the deadlock detector to
 * abort it.
 */
export const lockTimeouts = {
  table: "'4s'",
  row: "'10ms'",
  rowAlone: "'1s'",
  none: "'1ms'",
} as const
