-- | The tables of the registry. `registry` is the namespace: see `scopeOf`.
create table if not exists holdfast_registry (
    registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    incarnation bigint not null
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_registry_session (
    registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin not null,
    incarnation bigint not null,
    owner varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    ends bigint not null,      -- in microseconds, by the server's clock
    primary key (registry, incarnation)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_registry_entry (
    registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin not null,
    name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin not null,
    value longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    incarnation bigint not null,
    primary key (registry, name),
    key by_session (registry, incarnation)
  ) engine = InnoDB row_format = dynamic
;
