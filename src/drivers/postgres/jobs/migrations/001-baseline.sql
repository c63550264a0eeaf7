-- | The tables of jobs and workflows. They are created when the first name is declared.
-- |
-- | Postgres keeps a plan that it made for an empty table after the table has grown. Each access path therefore has an
-- | index on its own expression, so that no query can pick the wrong index. No `scope` is a prefix of another.

create sequence if not exists holdfast_job_seq;
create table if not exists holdfast_job_name (
  scope text collate "C" primary key, namespace text not null, name text collate "C" not null, kind text not null,
  paused boolean not null default false, gate bigint not null default 0, rate text);
-- key: scope and id
create table if not exists holdfast_job (
  seq bigint not null, created bigint not null, started bigint, changed bigint not null, due bigint not null,
  retain bigint, latest bigint, priority int not null, attempt int not null default 0, entries int not null default 0,
  pinned boolean not null default false, child boolean not null,
  key text collate "C" primary key, scope text collate "C" not null, id text collate "C" not null,
  grp text collate "C" not null,
  state text collate "C" not null, status text collate "C" not null, debounce text collate "C",
  lease text, receipt text, meta text not null, progress text, result text, input text not null
) with (fillfactor = 80, autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0,
  vacuum_index_cleanup = true);
create index if not exists holdfast_job_ready
  on holdfast_job ((scope || grp), priority desc, seq) where state = 'waiting';
create index if not exists holdfast_job_resumable
  on holdfast_job ((scope || '')) where state = 'waiting' and status <> 'waiting';
create index if not exists holdfast_job_due on holdfast_job ((scope || state), due);
create index if not exists holdfast_job_listed on holdfast_job (scope, status, changed, id);
create unique index if not exists holdfast_job_debounce
  on holdfast_job ((scope || debounce)) where debounce is not null;
-- name: the job's seq, a colon, and the key of the entry
create table if not exists holdfast_job_entry (
  job bigint not null, position int not null, name text collate "C", value text not null, primary key (job, position)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
create unique index if not exists holdfast_job_entry_name on holdfast_job_entry (name) where name is not null;
create table if not exists holdfast_job_rate (
  name text collate "C" primary key, scope text collate "C" not null, rate text not null, expires bigint not null);
create index if not exists holdfast_job_rate_expires on holdfast_job_rate (scope, expires);
;
