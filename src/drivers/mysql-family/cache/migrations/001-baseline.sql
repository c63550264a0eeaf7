-- | The tables of the cache. Each key is a row with its value and its fill lease. Times are in milliseconds.
create table if not exists holdfast_cache (
  space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin not null,
  name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin not null,
  ends bigint not null default 0,
  token varchar(100) character set utf8mb4 collate utf8mb4_0900_bin,
  token_ends bigint not null default 0,
  row_ends bigint not null, -- no earlier than the other two
  value longtext character set utf8mb4 collate utf8mb4_0900_bin,
  primary key (space, name),
  key holdfast_cache_ends (row_ends)
) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_cache_space (
  space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
  place bigint not null -- begins at the clock, so that a watcher notices a log that began again
) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_cache_change (
  space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin not null,
  place bigint not null,
  changed longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
  primary key (space, place)
) engine = InnoDB row_format = dynamic
;
