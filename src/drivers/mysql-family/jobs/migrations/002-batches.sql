-- | The tables of tags, output, leases, keys, history and counts.

-- | A job's attachments: its rows in the tag index, and its output. A job without them has two null columns.
-- |
-- | The rows belong to a `seq`, which is never reused, so a later job with the same id cannot see them. A worker
-- | deletes them with their job. They are orphaned if a new job replaces an expired one, and a sweep then deletes them.
-- | A foreign key would lock gaps until a user's commit, and a trigger needs `SUPER`.
-- |
-- | This procedure is only a part of the migration: a printed one must be safe to repeat, and MySQL has no `add column
-- | if not exists`.
create procedure if not exists holdfast_job_add_columns() modifies sql data sql security invoker
begin
  declare continue handler for 1060 begin end;
  
  alter table holdfast_job add column tags longtext character set utf8mb4 collate utf8mb4_0900_bin, add column output_id bigint, add column unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin, algorithm = instant;
  alter table holdfast_job_name add column lingers_until bigint, algorithm = instant;
end
;
call holdfast_job_add_columns()
;
-- | The job's column `tags` is authoritative. This index may also list a job under tags that it had earlier.
create table if not exists holdfast_job_tag (
    job bigint not null,        -- its seq
    digest binary(16) not null, -- of the scope, the name and the value
    primary key (job, digest),
    key holdfast_job_tag_digest (digest)
  ) engine = InnoDB
;
-- | `output_id` is the job's `seq` at its first output, so requeueing the job moves no output.
create table if not exists holdfast_job_output (
    output_id bigint not null primary key,
    job_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    job_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_job_output_value (
    output_id bigint not null,
    position bigint not null,
    value longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (output_id, position)
  ) engine = InnoDB row_format = dynamic
;
-- | A single row with the cursors of the sweep.
create table if not exists holdfast_job_sweep (
    id int not null primary key,
    next_job bigint,         -- below these two, or from the highest
    next_output bigint,
    next_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin, -- after this unique key
    next_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin
  ) engine = InnoDB row_format = dynamic
;
-- | With `binlog_row_image = FULL`, each update of a job logs its whole row twice. The exact expiry of a large job's
-- | lease is therefore kept in `holdfast_job_lease`, where heartbeats update it. The job's own `due` is later, and
-- | rarely changes.
-- |
-- | The table also stores the renewals of a job whose row another transaction has locked. A row is valid only while the
-- | job has that lease.
create table if not exists holdfast_job_lease (
    job_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    job_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    job_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    expires bigint not null,
    primary key (job_scope, job_id),
    key holdfast_job_lease_expires (job_scope, expires)
  ) engine = InnoDB row_format = dynamic
;
-- | Unique keys. A row of `holdfast_job_unique` names the last job that was added with its key, and its lock serializes
-- | the adds of that key. Whether the job still holds the key is read from the job itself. The row is deleted with its
-- | job, or else by the sweep.
create table if not exists holdfast_job_unique (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    job_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
    job_created bigint, -- tells the job from others that have had its id
    primary key (scope, name)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_job_announcement (
    namespace varchar(100) character set utf8mb4 collate utf8mb4_0900_bin not null,
    id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    announced bigint not null,
    expires bigint not null,
    value longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (namespace, id)
  ) engine = InnoDB row_format = dynamic
;
-- | An insert takes a gap lock if a unique secondary index has the value, even delete-marked, and that would block jobs
-- | with other keys. So debounce keys are primary keys here, and only the first job of a key gets the unique column
-- | `debounce`. A job stored by release 0.3 has only that column.
create table if not exists holdfast_job_debounce (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    job_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,        -- the last job of this key
    due bigint not null,     -- when its first delay ends
    expires bigint not null,
    primary key (scope, name),
    key holdfast_job_debounce_job (scope, job_id),
    key holdfast_job_debounce_expires (scope, expires)
  ) engine = InnoDB row_format = dynamic
;
-- | A transaction whose snapshot is older than a table can insert into it, but not read it: ER_TABLE_DEF_CHANGED, which
-- | no handler catches in an upsert. This table is the newest and stays empty, so a locking read of it finds that out
-- | and blocks no other session.
create table if not exists holdfast_job_canary (id int not null primary key) engine = InnoDB
;
-- | Job counts per name and time bucket.
create table if not exists holdfast_job_history (
    namespace varchar(100) character set utf8mb4 collate utf8mb4_0900_bin not null,
    width bigint not null,
    start_ms bigint not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    started bigint not null, completed bigint not null, failed bigint not null, cancelled bigint not null, failed_attempts bigint not null, wait_sum bigint not null, wait_max bigint not null,
    primary key (namespace, width, start_ms, name),
    key holdfast_job_history_name (namespace, name, width, start_ms)
  ) engine = InnoDB row_format = dynamic
;
-- | Stored counts, which `../counts.ts` reads. `version` changes when `holdfast move` inserts jobs, which voids what
-- | was counted before.
create table if not exists holdfast_job_count (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    version bigint not null default 0,
    recount_at bigint not null default 0,
    watermark bigint not null default 0,
    completed bigint not null default 0,
    failed bigint not null default 0,
    cancelled bigint not null default 0
  ) engine = InnoDB row_format = dynamic
;
-- | The procedures log the removal of ended jobs here. Triggers would need privileges that ordinary accounts lack.
create table if not exists holdfast_job_removal (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    status varchar(100) character set ascii collate ascii_bin not null,
    changed bigint not null,
    jobs int not null,
    expires bigint not null,
    primary key (scope, name),
    key holdfast_job_removal_expires (scope, expires)
  ) engine = InnoDB row_format = dynamic
;
