-- | The tables of workers, history, tags, output, unique keys and counts.

create table if not exists holdfast_job_announcement (
  stored bigint not null, expires bigint not null, namespace text not null, id text collate "C" not null,
  value text not null,
  primary key (namespace, id)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
-- expires: until when maintenance deletes the expired jobs of this scope late
create table if not exists holdfast_job_linger (scope text collate "C" primary key, expires bigint not null);
-- lowest: the lowest seq that holdfast move has reserved
create table if not exists holdfast_job_reserved (id int primary key, lowest bigint not null);

-- | Job counts per name and time bucket.
create table if not exists holdfast_job_history (
  width bigint not null, start_ms bigint not null, started bigint not null, completed bigint not null,
  failed bigint not null, cancelled bigint not null, failed_attempts bigint not null, wait_sum bigint not null,
  wait_max bigint not null,
  namespace text collate "C" not null, name text collate "C" not null, primary key (namespace, width, start_ms, name)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
create index if not exists holdfast_job_history_name on holdfast_job_history (namespace, name, width, start_ms);

-- | A new epoch invalidates the scan positions of a name. A waiting job whose priority changes keeps its due time, so
-- | no existing position would find it.
create table if not exists holdfast_job_epoch (scope text collate "C" primary key, epoch bigint not null);

-- | The tools that advance sequences after a move by logical replication find only those that a column owns.
alter sequence holdfast_job_seq owned by holdfast_job.seq;

-- | The triggers of `003-search-paths.sql` keep tags, output and unique keys consistent with the job.
create table if not exists holdfast_job_tag (
  changed bigint not null, tag bytea not null, status text collate "C" not null, id text collate "C" not null,
  primary key (tag, status, changed, id)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
-- job: its key, which unlike its seq never changes
create table if not exists holdfast_job_output (
  position int not null, job text collate "C" not null, value text not null, primary key (job, position)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
-- key: scope and unique key; id: the last job that was added with it, if that job's unique_key is still this one
create table if not exists holdfast_job_unique (key text collate "C" primary key, id text collate "C" not null)
  with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
-- tags: a JSON object; outputs: the number of its values
alter table holdfast_job add column if not exists tags text, add column if not exists outputs int,
  add column if not exists unique_key text collate "C";

-- | Stored counts of ended jobs. For each name and status, one row has the number of jobs that ended before a
-- | watermark, so only newer jobs are counted in the index. Ending a job writes nothing here.
-- |
-- | Triggers append a correction when ended jobs are deleted or retried. They do not read the watermark, which may be
-- | moving. A reader sees both in one snapshot, applies the corrections before the watermark, and ignores the others.
-- |
-- | The migration clears the counts, which would be wrong if `holdfast_job` was recreated.
create table if not exists holdfast_job_count (
  watermark bigint not null, jobs bigint not null,
  counted bigint not null default floor(extract(epoch from clock_timestamp()) * 1000)::bigint,
  scope text collate "C" not null, status text collate "C" not null,
  primary key (scope, status)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
-- removed: null if ended jobs were inserted, which voids the stored count
create table if not exists holdfast_job_correction (
  changed bigint, removed bigint, id uuid not null default gen_random_uuid(),
  scope text collate "C" not null, status text collate "C" not null, primary key (scope, status, id)
) with (autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true);
delete from holdfast_job_count;
;
