-- | The table of rate limits. `../routines/rates.sql` explains it.

create table if not exists holdfast_rate (
  key text collate "C" primary key,
  at_ms bigint not null default 0,
  used bigint not null default 0,
  previous bigint not null default 0,
  every_ms bigint not null default 1,
  ends timestamptz not null default clock_timestamp() + interval '1 minute' -- then the limit is full again
) with (fillfactor = 50);
create index if not exists holdfast_rate_ends on holdfast_rate (ends);
;
