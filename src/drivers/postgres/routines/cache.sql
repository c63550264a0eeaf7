-- The cache, and the log of changes from which processes invalidate their local copies.
--
-- The `set` clauses fix the plans. A plan made for an empty table would scan all of it, and be kept when it is full.
-- With sequential scans disabled, a query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms
-- a statement, so JIT is off too.

-- Returns the entry. If it is missing or about to expire, and nobody is filling it, the caller also gets the lease to
-- do so.
create or replace function holdfast_cache_claim(
  in_space text, in_key text, in_token text, ttl_ms float8, stale_ms float8
) returns table (value text, left_ms float8, granted boolean)
language plpgsql set enable_seqscan = off set jit = off as $claim$
#variable_conflict use_column
begin
  insert into holdfast_cache as c (space, key, token, token_ends)
    values (in_space, in_key, in_token, clock_timestamp() + ttl_ms * interval '1 ms')
    on conflict (space, key) do update set token = excluded.token, token_ends = excluded.token_ends
    where c.token_ends <= clock_timestamp() and c.ends <= clock_timestamp() + stale_ms * interval '1 ms';
  return query
    select c.value, extract(epoch from greatest(c.ends, now()) - clock_timestamp())::float8 * 1000, c.token = in_token
    from holdfast_cache c
    where c.space = in_space and c.key = in_key;
  perform holdfast_cache_sweep();
end $claim$
;

-- Deletes the keys, or with a value stores it under the one key. The row of the space orders the changes, of which the
-- last 1,000 are kept.
create or replace function holdfast_cache_write(in_space text, in_keys text[], in_value text, retain_ms float8)
returns void
language plpgsql set enable_seqscan = off set jit = off as $write$
declare
  place bigint;
begin
  insert into holdfast_cache_space as s (space, position)
    values (in_space, floor(extract(epoch from clock_timestamp()) * 1000000))
    on conflict (space) do update set position = s.position + 1
    returning s.position into place;
  if in_value is null then
    delete from holdfast_cache c where c.space = in_space and c.key = any(in_keys);
  else
    insert into holdfast_cache (space, key, value, ends)
      values (in_space, in_keys[1], in_value, clock_timestamp() + retain_ms * interval '1 ms')
      on conflict (space, key) do update
        set value = excluded.value, ends = excluded.ends, token = null, token_ends = '-infinity';
  end if;

  insert into holdfast_cache_change (space, position, keys) values (in_space, place, in_keys);
  delete from holdfast_cache_change c where c.space = in_space and c.position = place - 1000;
  perform holdfast_cache_sweep();
end $write$
;

-- Deletes more expired entries than a write adds. It comes last and skips locked rows, so it never waits while it holds
-- one.
create or replace function holdfast_cache_sweep() returns void
language plpgsql set enable_seqscan = off set jit = off as $sweep$
begin
  delete from holdfast_cache c using (
    select o.space, o.key from holdfast_cache o
    where greatest(o.ends, o.token_ends) <= now()
    order by greatest(o.ends, o.token_ends) limit 4 for update skip locked
  ) expired
    where c.space = expired.space and c.key = expired.key;
end $sweep$
;
