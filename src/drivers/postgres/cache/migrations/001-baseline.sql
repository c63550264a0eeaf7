-- | The tables of the cache. They are unlogged: writes do not wait for the disk or a standby, and a crash or a failover
-- | empties them, so it cannot bring a deleted value back.

create unlogged table if not exists holdfast_cache (
  space text collate "C" not null,
  key text collate "C" not null,
  value text,
  ends timestamptz not null default '-infinity',
  token text, -- of the lease to fill it
  token_ends timestamptz not null default '-infinity',
  primary key (space, key)
);
create index if not exists holdfast_cache_ends on holdfast_cache (greatest(ends, token_ends));
create unlogged table if not exists holdfast_cache_space (
  space text collate "C" primary key,
  position bigint not null -- begins at the clock, so that a watcher notices a log that began again
) with (fillfactor = 50);
create unlogged table if not exists holdfast_cache_change (
  space text collate "C" not null,
  position bigint not null,
  keys text[] not null,
  primary key (space, position)
);
;
