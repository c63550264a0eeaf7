-- Versioned records and counters.
--
-- A deleted or expired record stays for an hour as a tombstone, so that the next record with its key gets a larger
-- version even if the clock is set back.
--
-- Writes are functions, so that many can share one statement and its commit. Each looks up a single row, whereas a join
-- with the whole batch could scan the table if it was planned while the table was small.

-- Creates the record if `expected` is null, and otherwise changes that version. Returns the new version, or null on a
-- conflict. A null value or time keeps the stored one, a negative `due_ms` clears the due time, and an `expires_ms` of
-- 0 deletes the record.
create or replace function holdfast_record_put(
  in_space text, in_key text, expected bigint, in_value text, due_ms float8, expires_ms float8, wakes boolean
) returns bigint
language plpgsql as $put$
declare
  written bigint;
  is_deletion boolean := expires_ms is not distinct from 0;
  new_due timestamptz := clock_timestamp() + due_ms * interval '1 ms';
  new_expires timestamptz := clock_timestamp() + expires_ms * interval '1 ms';
begin
  if due_ms < 0 or is_deletion then new_due := null; end if;
  if is_deletion then in_value := null; end if;
  if expected is null then
    insert into holdfast_record as r (space, key, version, value, due, expires)
      values (
        in_space, in_key, greatest(0 + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint), in_value,
        new_due, new_expires
      )
      on conflict (space, key) do update
        set version = greatest(r.version + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint),
          value = excluded.value,
          due = excluded.due,
          expires = excluded.expires
      where r.value is null or r.expires <= clock_timestamp()
      returning version into written;
  else
    update holdfast_record r
      set version = greatest(r.version + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint),
        value = case when is_deletion then null else coalesce(in_value, r.value) end,
        due = case when due_ms is null and not is_deletion then r.due else new_due end,
        expires = coalesce(new_expires, r.expires)
      where space = in_space and key = in_key and version = expected and value is not null
        and (expires is null or expires > clock_timestamp())
      returning version into written;
  end if;

  if wakes and written is not null then perform pg_notify('holdfast_records', in_space); end if;
  return written;
end $put$
;

-- Adds to a counter, once for each id. Returns the total, null if it would be out of bounds, or an empty string if the
-- value is not a 64-bit integer. The row is locked first, so that a concurrent call waits and then sees which ids have
-- counted.
create or replace function holdfast_record_add(
  in_space text, in_key text, addend bigint, low bigint, high bigint, in_id text, retain interval
) returns text
language plpgsql as $add$
declare
  record holdfast_record%rowtype;
  answer text;
  total numeric := 0;
  is_there boolean;
begin
  loop
    select * into record from holdfast_record where space = in_space and key = in_key for update;
    exit when found;
    insert into holdfast_record (space, key, version, expires)
      values (
        in_space, in_key, greatest(0 + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint),
        clock_timestamp()
      )
      on conflict do nothing;
  end loop;

  if in_id is not null then
    select a.answer into answer
      from holdfast_record_addition a
      where a.space = in_space and a.key = in_key and a.id = in_id and a.forget > clock_timestamp();
    if found then return answer; end if;
  end if;

  is_there := record.value is not null and (record.expires is null or record.expires > clock_timestamp());
  if is_there then
    if record.value !~ '^(0|-?[1-9][0-9]{0,18})$' then return ''; end if;
    total := record.value::numeric;
    if abs(total) > 9223372036854775807 then return ''; end if;
  end if;
  total := total + addend;
  if total < coalesce(low, -9223372036854775807) or total > coalesce(high, 9223372036854775807) then
    return null;
  end if;
  update holdfast_record r
    set version = greatest(r.version + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint),
      value = total::text,
      due = case when is_there then r.due end,
      expires = case when is_there then r.expires end
    where r.space = in_space and r.key = in_key;
  if in_id is not null then
    insert into holdfast_record_addition as a (space, key, id, answer, forget)
      values (in_space, in_key, in_id, total::text, clock_timestamp() + retain)
      on conflict (space, key, id) do update set answer = excluded.answer, forget = excluded.forget;
  end if;
  return total::text;
end $add$
;
