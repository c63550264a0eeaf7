-- | The tables of logs, which store topics.
create table if not exists holdfast_log (
    id int not null auto_increment primary key,
    name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null unique,
    parts int not null,
    retain_ms bigint not null default 604800000,
    length_max int not null default 10000000,
    appended bigint not null default 0 -- the last append in microseconds; it grows even if the clock is set back
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_log_partition (
    log int not null,
    part int not null,
    newest bigint not null default 0, -- the number of its last entry
    primary key (log, part)
  ) engine = InnoDB
;
create table if not exists holdfast_log_entry (
    log int not null,
    part int not null,
    seq bigint not null,
    appended bigint not null,
    id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin, -- its key
    headers longtext character set utf8mb4 collate utf8mb4_0900_bin,
    body longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (log, part, seq),
    key holdfast_log_entry_appended (log, part, appended, seq)
  ) engine = InnoDB row_format = dynamic
;
-- | Consumer groups: partition ownership and checkpoints.
create table if not exists holdfast_log_group (
    id int not null auto_increment primary key,
    log int not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    changes bigint not null default 0, -- grows when members should look at their share
    unique (log, name)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_log_member (
    group_id int not null,
    name varchar(64) character set ascii collate ascii_bin not null,
    ends bigint not null,
    primary key (group_id, name)
  ) engine = InnoDB
;
create table if not exists holdfast_log_claim (
    group_id int not null,
    part int not null,
    epoch int not null default 0, -- grows with every holder, and when one gives it back
    holder varchar(64) character set ascii collate ascii_bin,
    ends bigint not null default 0,
    seq bigint,                   -- the checkpoint
    primary key (group_id, part)
  ) engine = InnoDB
;
