-- | The tables of logs and their consumer groups. `../routines/logs.sql` explains them.

create table if not exists holdfast_log (
  id int generated always as identity primary key,
  name text collate "C" unique not null,
  partitions int not null,
  retain_ms bigint not null,
  length_max int not null
);
create table if not exists holdfast_log_entry (
  log int not null,
  partition int not null,
  xid xid8 not null default pg_current_xact_id(),
  number bigint generated always as identity,
  horizon xid8 not null default pg_snapshot_xmin(pg_current_snapshot()), -- what was open when it was appended
  appended timestamptz not null default clock_timestamp(),
  id text collate "C" not null,
  key text collate "C",
  headers text,
  body text not null,
  primary key (log, partition, xid, number)
);
create index if not exists holdfast_log_entry_appended
  on holdfast_log_entry (log, partition, appended);
create table if not exists holdfast_log_partition (
  log int not null,
  partition int not null,
  counted xid8 not null default '0', -- entries of older transactions are in the length
  length bigint not null default 0,
  removed_xid xid8 not null default '0', -- the last entry that was removed
  removed_number bigint not null default 0,
  primary key (log, partition)
);

create table if not exists holdfast_log_group (
  id int generated always as identity primary key,
  log int not null,
  name text collate "C" not null,
  unique (log, name)
);
create table if not exists holdfast_log_member (
  group_id int not null,
  name text collate "C" not null,
  until timestamptz not null,
  primary key (group_id, name)
) with (fillfactor = 50);
create table if not exists holdfast_log_claim (
  group_id int not null,
  partition int not null,
  epoch int not null default 0, -- grows with every holder, and when one gives it back
  member text collate "C",
  until timestamptz not null default '-infinity',
  position text collate "C",
  primary key (group_id, partition)
) with (fillfactor = 50);
;
