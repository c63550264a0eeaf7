-- | The table of rate limits. `shared/rates/remaining.ts` explains the three numbers of a limit.
create table if not exists holdfast_rate (
    name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    at_ms bigint not null default 0,
    used bigint not null default 0,
    earlier bigint not null default 0, -- of a window: taken in the stretch before
    every_ms bigint not null default 1,
    ends_ms bigint not null default 0, -- then the limit is full again
    key holdfast_rate_ends (ends_ms)
  ) engine = InnoDB row_format = dynamic
;
