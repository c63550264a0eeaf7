-- | The tables of jobs. Times are in milliseconds.
create table if not exists holdfast_job_name (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    namespace varchar(100) character set utf8mb4 collate utf8mb4_0900_bin not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    kind varchar(100) character set ascii collate ascii_bin not null,
    paused boolean not null default false,
    gate bigint not null default 0,
    rate longtext character set utf8mb4 collate utf8mb4_0900_bin
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_job (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    seq bigint not null auto_increment,
    state varchar(100) character set ascii collate ascii_bin not null,
    status varchar(100) character set ascii collate ascii_bin not null,
    pinned boolean not null default false,
    grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    priority int not null,
    negated int not null, -- the negative priority, because MariaDB 10.6 has no descending index
    attempt int not null default 0,
    lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
    receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
    mark bigint,          -- lets a call find the rows that it has just changed
    entries int not null,
    child boolean not null,
    retain_ms bigint,
    debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
    latest bigint,        -- a debounced job is due by then
    created bigint not null,
    started bigint,
    changed bigint not null,
    due bigint not null,
    meta longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    progress longtext character set utf8mb4 collate utf8mb4_0900_bin,
    result longtext character set utf8mb4 collate utf8mb4_0900_bin,
    input longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (scope, id),
    key holdfast_job_seq (seq),
    key holdfast_job_ready (scope, state, grp, negated, seq),
    key holdfast_job_due (scope, state, due),
    key holdfast_job_listed (scope, status, changed, id),
    unique key holdfast_job_debounce (scope, debounce)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_job_entry (
    job bigint not null, -- its seq
    position int not null,
    name varchar(400) character set utf8mb4 collate utf8mb4_0900_bin,
    value longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (job, position),
    key holdfast_job_entry_name (job, name)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_job_rate (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null,
    grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    rate longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    expires bigint not null,
    primary key (scope, grp),
    key holdfast_job_rate_expires (scope, expires)
  ) engine = InnoDB row_format = dynamic
;
