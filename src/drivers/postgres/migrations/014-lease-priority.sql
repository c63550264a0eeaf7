-- | Third versions of the lease functions, in which no request overtakes a waiter with priority: one that is fair, or has waited
-- | for over 100 ms (`overtakingMsMax`).
-- |
-- | An entry of the wait queue gains a third word, its arrival time, which earlier functions ignore. Their entries have none, and
-- | have priority at once. A head without priority leaves the queue when it is woken. If it then loses the race, the argument
-- | `waited` restores its position.

create or replace function holdfast_lease_arrival(entry text) returns float8 language sql immutable as $arrival$
  select coalesce(nullif(split_part(entry, ' ', 3), '')::float8, 0)
$arrival$;

create or replace function holdfast_lease_attempt(entry text) returns text language sql immutable as $attempt$
  select substr(split_part(entry, ' ', 1), 3)
$attempt$;

create or replace function holdfast_lease_has_priority(entry text) returns boolean language plpgsql as $priority$
begin
  return entry is not null and (left(entry, 1) = 'f' or holdfast_lease_ms() - holdfast_lease_arrival(entry) > 100);
end $priority$;

create or replace function holdfast_lease_position(line text[], a text) returns int language plpgsql as $position$
begin
  for i in 1..cardinality(line) loop
    if holdfast_lease_attempt(line[i]) = a then return i; end if;
  end loop;
  return null;
end $position$;

-- | Returns the queue with this attempt in it, unless it does not wait or the queue is full.
create or replace function holdfast_lease_enqueue(line text[], a text, place text, kind text, channel text, waited float8)
  returns text[] language plpgsql as $enqueue$
declare
  arrival bigint := floor(holdfast_lease_ms() - waited);
  ahead int := cardinality(line);
begin
  if place = '' or ahead >= 1000 or holdfast_lease_position(line, a) is not null then return line; end if;
  if place = 'u' and waited > 0 then
    ahead := 0;
    while ahead < cardinality(line) and holdfast_lease_arrival(line[ahead + 1]) <= arrival loop
      ahead := ahead + 1;
    end loop;
  end if;
  return line[:ahead] || (place || kind || a || ' ' || channel || ' ' || arrival) || line[ahead + 1:];
end $enqueue$;

-- | One waiter seems dead, so more may be. Those that are alive return to their positions, and the dead cost no turn each.
create or replace function holdfast_lease_dismiss_unfair(line text[], caller text) returns text[] language plpgsql as $dismiss$
declare
  entry text;
  kept text[] := '{}';
begin
  foreach entry in array line loop
    if left(entry, 1) = 'f' or holdfast_lease_attempt(entry) = caller then kept := kept || entry;
    else perform holdfast_lease_wake(entry, 0);
    end if;
  end loop;
  return kept;
end $dismiss$;

-- | How soon a waiter that gets no notifications should ask again. A reserved name is idle until it does, so the pause is short
-- | near the head of a queue that moves.
create or replace function holdfast_lease_poll_ms(r holdfast_lease, a text) returns float8 language plpgsql as $poll$
begin
  return greatest(10 * coalesce(holdfast_lease_position(r.line, a), 1), (holdfast_lease_ms() - r.token / 1024) / 4);
end $poll$;

create or replace function holdfast_lease_turn_v3(r holdfast_lease) returns holdfast_lease language plpgsql as $turn$
declare head text := r.line[1];
begin
  r := holdfast_lease_turn(r);
  if holdfast_lease_has_priority(head) then
    r.turn := true;
    r.attempt := holdfast_lease_attempt(head);
    r.until := clock_timestamp() + interval '1000 ms';
  end if;
  return r;
end $turn$;

create or replace function holdfast_lease_tell_v3(r holdfast_lease) returns holdfast_lease language plpgsql as $tell$
declare
  line text[] := r.line;
  keeps_place boolean := holdfast_lease_has_priority(line[1]);
begin
  r := holdfast_lease_tell(r);
  if not keeps_place then return r; end if;
  r.line := line;
  -- | Unfair waiters send few heartbeats, so the turn of one that stays silent is not extended.
  if r.told is distinct from line[1] then
    r.told := line[1];
    r.told_until := holdfast_lease_ms() + 1000;
  end if;
  return r;
end $tell$;

create or replace function holdfast_lease_acquire_v3(n text, a text, ttl float8, h text, place text, channel text,
  waited float8, out token bigint, out ms float8, out poll_ms float8) language plpgsql as $acquire$
declare
  r holdfast_lease := holdfast_lease_lock_v2(n);
  t timestamptz := clock_timestamp(); -- after the wait for the lock
  old_line text[] := r.line;
  is_taken boolean;
begin
  if r.holders is not null then
    if r.until > t then raise 'this name is used in two ways' using errcode = '22023'; end if;
    r.holders := null;
  end if;
  is_taken := r.attempt is not null and r.until > t;
  if is_taken and r.attempt = a and not r.turn then
    token := r.token;
    ms := extract(epoch from r.until - t) * 1000;
    return;
  end if;
  -- | A turn was missed, or the name has been free for as long as a turn.
  if not is_taken and (r.turn or r.until <= t - interval '1000 ms') then
    r.line := holdfast_lease_dismiss_unfair(r.line, a);
  end if;
  r.line := holdfast_lease_enqueue(r.line, a, place, 'x', channel, waited);
  if is_taken and r.attempt <> a
    or not is_taken and holdfast_lease_attempt(r.line[1]) <> a and holdfast_lease_has_priority(r.line[1]) then
    token := case when place <> '' and holdfast_lease_position(r.line, a) is null then -1 else 0 end;
    if not is_taken then r := holdfast_lease_turn_v3(r); end if;
    ms := extract(epoch from r.until - t) * 1000;
    poll_ms := holdfast_lease_poll_ms(r, a);
    if not is_taken or r.line <> old_line then perform holdfast_lease_write_v2(r); end if;
    return;
  end if;
  r.token := greatest(r.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint);
  r.attempt := a;
  r.holder := h;
  r.turn := false;
  r.until := t + ttl * interval '1 ms';
  r.line := holdfast_lease_without(r.line, a);
  perform holdfast_lease_write_v2(r);
  token := r.token;
  ms := ttl;
end $acquire$;

create or replace function holdfast_lease_share_v3(n text, a text, ttl float8, h text, place text, channel text,
  waited float8, kind text, capacity int, out token bigint, out ms float8, out poll_ms float8) language plpgsql as $share$
declare
  r holdfast_lease := holdfast_lease_lock_v2(n);
  t float8 := holdfast_lease_ms(); -- after the wait for the lock
  stored_holders jsonb := r.holders;
  others int;
  writers int;
  smallest int;
  soonest float8;
  room boolean;
begin
  if r.holders is null then
    if r.attempt is not null and r.until > clock_timestamp() then
      raise 'this name is used in two ways' using errcode = '22023';
    end if;
    r.attempt := null;
    r.turn := false;
    r.holders := '{}';
  end if;
  r := holdfast_lease_living(r);
  if r.holders ? a then
    token := (r.holders->a->>0)::bigint;
    ms := (r.holders->a->>1)::float8 - t;
    return;
  end if;
  -- | Live waiters retry when a lease expires, so a lease that expired a turn ago shows that they are gone.
  if r.holders <> stored_holders then
    if exists (select from jsonb_each(stored_holders) where (value->>1)::float8 <= t - 1000) then
      r.line := holdfast_lease_dismiss_unfair(r.line, a);
    end if;
  end if;
  select count(*), count(*) filter (where value->>2 = 'x'), min((value->>1)::float8), min((value->>4)::int)
    into others, writers, soonest, smallest from jsonb_each(r.holders);
  ms := coalesce(soonest - t, 1000);
  room := case when capacity > 0 then others < capacity when kind = 's' then writers = 0 else others = 0 end;
  if others >= smallest then room := false; end if;
  r.line := holdfast_lease_enqueue(r.line, a, place, kind, channel, waited);
  while room and holdfast_lease_attempt(r.line[1]) <> a and holdfast_lease_has_priority(r.line[1]) loop
    if r.told = r.line[1] and r.told_until <= t then -- it had its turn
      r.line := case when left(r.told, 1) = 'f' then r.line[2:] else holdfast_lease_dismiss_unfair(r.line, a) end;
      continue;
    end if;
    if r.told is distinct from r.line[1] then r := holdfast_lease_tell_v3(r); end if;
    ms := r.told_until - t;
    room := false;
  end loop;
  if room then
    r.token := greatest(r.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint);
    r.line := holdfast_lease_without(r.line, a);
    r.holders := r.holders || jsonb_build_object(a, jsonb_build_array(r.token, t + ttl, kind, h,
      case when kind = 'x' then greatest(capacity, 1) end));
    r := holdfast_lease_living(r);
    if kind = 's' or capacity > others + 1 then r := holdfast_lease_tell_v3(r); end if;
    token := r.token;
    ms := ttl;
  else
    if holdfast_lease_attempt(r.told) = a then r.told := null; end if;
    token := case when place <> '' and holdfast_lease_position(r.line, a) is null then -1 else 0 end;
    poll_ms := holdfast_lease_poll_ms(r, a);
  end if;
  perform holdfast_lease_write_v2(r);
end $share$;

create or replace function holdfast_lease_release_v3(n text, a text, tok bigint, next text default null,
  ttl float8 default null, h text default null, place text default null, channel text default null,
  kind text default null, capacity int default null,
  out held boolean, out token bigint, out ms float8, out poll_ms float8) language plpgsql as $release$
declare r holdfast_lease := holdfast_lease_lock_v2(n);
begin
  if r.holders is not null then
    r := holdfast_lease_living(r);
    held := r.holders ? a;
    r.holders := r.holders - a;
    if held then r := holdfast_lease_tell_v3(holdfast_lease_living(r)); end if;
    perform holdfast_lease_write_v2(r);
  else
    held := coalesce(r.attempt = a and r.token = tok and r.until > clock_timestamp() and not r.turn, false);
    if held and next is not null and capacity is null
      and (r.line = '{}' or place = 'u' and not holdfast_lease_has_priority(r.line[1])) then
      r.token := greatest(r.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint);
      r.attempt := next;
      r.holder := h;
      r.until := clock_timestamp() + ttl * interval '1 ms';
      perform holdfast_lease_write_v2(r);
      token := r.token;
      ms := ttl;
      return;
    end if;
    if held then perform holdfast_lease_write_v2(holdfast_lease_turn_v3(r)); end if;
  end if;
  if next is null then return; end if;
  if capacity is null then
    select * into token, ms, poll_ms from holdfast_lease_acquire_v3(n, next, ttl, h, place, channel, 0);
  else
    select * into token, ms, poll_ms from holdfast_lease_share_v3(n, next, ttl, h, place, channel, 0, kind, capacity);
  end if;
end $release$;

create or replace function holdfast_lease_withdraw_v3(n text, a text) returns void language plpgsql as $withdraw$
declare r holdfast_lease := holdfast_lease_lock_v2(n);
begin
  r.line := holdfast_lease_without(r.line, a);
  if r.holders is not null then
    r.holders := r.holders - a;
    r := holdfast_lease_tell_v3(holdfast_lease_living(r));
  elsif r.attempt is null or r.attempt = a and r.until > clock_timestamp() then
    r := holdfast_lease_turn_v3(r);
  end if;
  perform holdfast_lease_write_v2(r);
end $withdraw$;

create or replace function holdfast_lease_evict_v3(n text) returns boolean language plpgsql as $evict$
declare r holdfast_lease;
begin
  select * into r from holdfast_lease l where l.name = n and until > clock_timestamp() and not turn for update;
  if not found or (r.attempt is null and r.holders is null) then return false; end if;
  if r.holders is null then
    r := holdfast_lease_turn_v3(r);
  else
    r.holders := '{}';
    r := holdfast_lease_tell_v3(holdfast_lease_living(r));
  end if;
  perform holdfast_lease_write_v2(r);
  return true;
end $evict$;

;
