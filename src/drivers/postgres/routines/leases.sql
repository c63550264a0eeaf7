-- Locks, semaphores and read-write locks. The whole state of a name, including its wait queue, is one row of
-- `holdfast_lease`. One row lock therefore decides, and no other row can be stale. Functions lock the row, change a
-- copy and write it back.
--
-- The wait queue is the column `line`. An entry is `f` (fair) or `u` (unfair), then `x` (exclusive) or `s` (shared),
-- the attempt id, a space, the waiter's wake-up channel, a space and its arrival time. A `turn` is a reservation of the
-- free lock for the first waiter, for 1,000 ms (`turnMs`).
--
-- No request overtakes a waiter with priority: one that is fair, or has waited for over 100 ms (`overtakingMsMax`). A
-- head without priority leaves the queue when it is woken. If it then loses the race, the argument `waited` restores
-- its position.
--
-- In the arguments, `n` is the name, `a` the attempt id, `h` the holder and `tok` the fencing token. `place` is `f` or
-- `u`, or empty for a request that does not wait. Durations are in milliseconds. A token is at least the clock times
-- 1,024, so the tokens of a new store start above those of its predecessor.
--
-- A lookup by a unique key is written as a range with `order by … desc limit 1`. While an open transaction keeps the
-- old versions of a busy row, a lookup with `=` reads them all. Equal keys are indexed in the order of their pages, so
-- a backward scan usually meets the current version first. The planner would drop the order after `=`. The `set`
-- clauses make these lookups stop at the first row of an index, whatever the statistics say.

-- The server's clock in milliseconds. Unlike `now()`, it advances while a call waits for a lock.
create or replace function holdfast_lease_ms() returns float8
language sql volatile as $ms$
  select extract(epoch from clock_timestamp())::float8 * 1000
$ms$
;

-- Locks and returns the row of a name. It creates a missing one, so that there is always a row to wait for.
create or replace function holdfast_lease_lock(n text) returns holdfast_lease
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan as $lock$
declare
  r holdfast_lease;
begin
  loop -- the row can be swept between the two statements
    select * into r from holdfast_lease l where l.name >= n and l.name <= n order by l.name desc limit 1 for update;
    exit when found;
    insert into holdfast_lease (name, token, until) values (n, 0, '-infinity') on conflict do nothing;
  end loop;
  return r;
end $lock$
;

-- Writes back a row that the caller has locked.
create or replace function holdfast_lease_write(r holdfast_lease) returns void
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan as $write$
begin
  update holdfast_lease
    set token = r.token,
      attempt = r.attempt,
      holder = r.holder,
      until = r.until,
      turn = r.turn,
      line = r.line,
      holders = r.holders,
      told = r.told,
      told_until = r.told_until
    where ctid = (
      select l.ctid from holdfast_lease l where l.name >= r.name and l.name <= r.name order by l.name desc limit 1
    );
end $write$
;

-- # The wait queue

-- The attempt id of an entry.
create or replace function holdfast_lease_attempt(entry text) returns text
language sql immutable as $attempt$
  select substr(split_part(entry, ' ', 1), 3)
$attempt$
;

-- The arrival time of an entry. One that was stored without it has priority at once.
create or replace function holdfast_lease_arrival(entry text) returns float8
language sql immutable as $arrival$
  select coalesce(nullif(split_part(entry, ' ', 3), '')::float8, 0)
$arrival$
;

create or replace function holdfast_lease_has_priority(entry text) returns boolean
language plpgsql as $priority$
begin
  return entry is not null and (left(entry, 1) = 'f' or holdfast_lease_ms() - holdfast_lease_arrival(entry) > 100);
end $priority$
;

-- The index of an attempt in the queue, or null.
create or replace function holdfast_lease_position(line text[], a text) returns int
language plpgsql as $position$
begin
  for i in 1..cardinality(line) loop
    if holdfast_lease_attempt(line[i]) = a then return i; end if;
  end loop;
  return null;
end $position$
;

create or replace function holdfast_lease_without(line text[], a text) returns text[]
language sql as $without$
  select array(
    select entry
    from unnest(line) with ordinality as places (entry, i)
    where substr(split_part(entry, ' ', 1), 3) <> a
    order by i
  )
$without$
;

-- Returns the queue with this attempt in it, unless it does not wait or the queue is full. Each process needs one of
-- its 1,000 entries.
create or replace function holdfast_lease_enqueue(
  line text[], a text, place text, kind text, channel text, waited float8
) returns text[]
language plpgsql as $enqueue$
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
end $enqueue$
;

-- Tells a waiter to ask again after the delay.
create or replace function holdfast_lease_wake(entry text, delay_ms int) returns void
language sql as $wake$
  select pg_notify(split_part(entry, ' ', 2), substr(split_part(entry, ' ', 1), 3) || ' ' || delay_ms)
$wake$
;

-- One waiter seems dead, so more may be. Those that are alive return to their positions, and the dead cost no turn
-- each.
create or replace function holdfast_lease_dismiss_unfair(line text[], caller text) returns text[]
language plpgsql as $dismiss$
declare
  entry text;
  kept text[] := '{}';
begin
  foreach entry in array line loop
    if left(entry, 1) = 'f' or holdfast_lease_attempt(entry) = caller then
      kept := kept || entry;
    else
      perform holdfast_lease_wake(entry, 0);
    end if;
  end loop;

  return kept;
end $dismiss$
;

-- How soon a waiter that gets no notifications should ask again. A reserved name is idle until it does, so the pause is
-- short near the head of a queue that moves.
create or replace function holdfast_lease_poll_ms(r holdfast_lease, a text) returns float8
language plpgsql as $poll$
begin
  return greatest(10 * coalesce(holdfast_lease_position(r.line, a), 1), (holdfast_lease_ms() - r.token / 1024) / 4);
end $poll$
;

-- # Exclusive locks

-- Frees the lock, takes the head off the queue and wakes it. A fair head gets a turn. The second waiter asks when that
-- would end, in case the head is dead.
create or replace function holdfast_lease_wake_head(r holdfast_lease) returns holdfast_lease
language plpgsql as $turn$
declare
  head text := r.line[1];
begin
  r.turn := coalesce(left(head, 1) = 'f', false);
  r.attempt := case when r.turn then substr(split_part(head, ' ', 1), 3) end;
  r.until := clock_timestamp() + case when r.turn then interval '1000 ms' else interval '0' end;
  if head is not null then
    perform holdfast_lease_wake(head, 0);
    if r.line[2] is not null then perform holdfast_lease_wake(r.line[2], 1000); end if;
    r.line := r.line[2:];
  end if;
  return r;
end $turn$
;

-- Frees the lock, and reserves it for a head with priority.
create or replace function holdfast_lease_turn(r holdfast_lease) returns holdfast_lease
language plpgsql as $turn$
declare
  head text := r.line[1];
begin
  r := holdfast_lease_wake_head(r);
  if holdfast_lease_has_priority(head) then
    r.turn := true;
    r.attempt := holdfast_lease_attempt(head);
    r.until := clock_timestamp() + interval '1000 ms';
  end if;
  return r;
end $turn$
;

-- Returns the token and its time to live, also to an attempt that is repeated. A refusal has the token 0, or -1 if the
-- queue is full, and `ms` says when to ask again.
create or replace function holdfast_lease_acquire(
  n text, a text, ttl float8, h text, place text, channel text, waited float8, out token bigint, out ms float8,
  out poll_ms float8
)
language plpgsql as $acquire$
declare
  r holdfast_lease := holdfast_lease_lock(n);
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

  -- A turn was missed, or the name has been free for as long as a turn.
  if not is_taken and (r.turn or r.until <= t - interval '1000 ms') then
    r.line := holdfast_lease_dismiss_unfair(r.line, a);
  end if;
  r.line := holdfast_lease_enqueue(r.line, a, place, 'x', channel, waited);
  if is_taken and r.attempt <> a
    or not is_taken and holdfast_lease_attempt(r.line[1]) <> a and holdfast_lease_has_priority(r.line[1])
  then
    token := case when place <> '' and holdfast_lease_position(r.line, a) is null then -1 else 0 end;
    if not is_taken then r := holdfast_lease_turn(r); end if;
    ms := extract(epoch from r.until - t) * 1000;
    poll_ms := holdfast_lease_poll_ms(r, a);
    if not is_taken or r.line <> old_line then perform holdfast_lease_write(r); end if;
    return;
  end if;

  r.token := greatest(r.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint);
  r.attempt := a;
  r.holder := h;
  r.turn := false;
  r.until := t + ttl * interval '1 ms';
  r.line := holdfast_lease_without(r.line, a);
  perform holdfast_lease_write(r);
  token := r.token;
  ms := ttl;
end $acquire$
;

-- Equivalent to `acquireLocksStatement`, for use while an open transaction keeps old row versions. It locks rows in
-- name order, so that two callers cannot deadlock.
create or replace function holdfast_lease_take_locks(names text[], attempts text[], owners text[], ttls float8[])
returns table (name text, token text)
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan as $take$
declare
  asked record;
  place tid;
begin
  for asked in select * from unnest(names, attempts, owners, ttls) as given (n, a, h, ttl) order by n collate "C" loop
    select l.ctid from holdfast_lease l
      where l.name >= asked.n and l.name <= asked.n
      order by l.name desc limit 1 for no key update
      into place;
    if found then
      update holdfast_lease l
        set token = greatest(l.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint),
          attempt = asked.a,
          holder = asked.h,
          until = clock_timestamp() + asked.ttl * interval '1 ms',
          turn = false,
          holders = null
        where l.ctid = place and (l.until <= clock_timestamp() or l.attempt is null and l.holders is null)
          and l.line = '{}'
        returning l.name, l.token into name, token;
    else
      insert into holdfast_lease as l (name, token, attempt, holder, until)
        values (
          asked.n, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint, asked.a, asked.h,
          clock_timestamp() + asked.ttl * interval '1 ms'
        )
        on conflict do nothing
        returning l.name, l.token into name, token;
    end if;

    if found then return next; end if;
  end loop;
end $take$
;

-- Releases the locks that have no waiters, while an open transaction keeps old row versions. It returns their names,
-- and leaves the others and any locked row to `holdfast_lease_release`.
create or replace function holdfast_lease_free_locks(names text[], attempts text[], tokens bigint[])
returns table (name text)
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan as $free$
begin
  for i in 1..cardinality(names) loop
    update holdfast_lease freed
      set attempt = null, until = clock_timestamp()
      where freed.ctid = (
        select mine.ctid from holdfast_lease mine
        where mine.ctid = (
          select l.ctid from holdfast_lease l
          where l.name >= names[i] and l.name <= names[i]
          order by l.name desc limit 1
        )
          and mine.attempt = attempts[i] and mine.token = tokens[i] and mine.until > clock_timestamp() and not mine.turn
          and mine.line = '{}'
        for update skip locked
      )
      returning freed.name into name;
    if found then return next; end if;
  end loop;
end $free$
;

-- # Semaphores and read-write locks

-- Drops the expired holders of a shared name, and sets `until` to the end of the last lease.
create or replace function holdfast_lease_living(r holdfast_lease) returns holdfast_lease
language plpgsql as $living$
declare
  last_ms float8;
begin
  select coalesce(jsonb_object_agg(key, value), '{}'), coalesce(max((value->>1)::float8), 0) into r.holders, last_ms
    from jsonb_each(r.holders)
    where (value->>1)::float8 > holdfast_lease_ms();
  r.until := to_timestamp(last_ms / 1000);
  return r;
end $living$
;

-- Wakes the head because there may be room. A fair head gets a turn, and an unfair one leaves the queue.
create or replace function holdfast_lease_tell_head(r holdfast_lease) returns holdfast_lease
language plpgsql as $tell$
declare
  head text := r.line[1];
begin
  if head is null then return r; end if;
  perform holdfast_lease_wake(head, 0);
  if r.line[2] is not null then perform holdfast_lease_wake(r.line[2], 1000); end if;
  if left(head, 1) = 'f' then
    r.told := head;
    r.told_until := holdfast_lease_ms() + 1000;
  else
    r.line := r.line[2:];
  end if;

  return r;
end $tell$
;

-- Wakes the head. One with priority keeps its position and gets a turn.
create or replace function holdfast_lease_tell(r holdfast_lease) returns holdfast_lease
language plpgsql as $tell$
declare
  line text[] := r.line;
  keeps_place boolean := holdfast_lease_has_priority(line[1]);
begin
  r := holdfast_lease_tell_head(r);
  if not keeps_place then return r; end if;
  r.line := line;

  -- Unfair waiters send few heartbeats, so the turn of one that stays silent is not extended.
  if r.told is distinct from line[1] then
    r.told := line[1];
    r.told_until := holdfast_lease_ms() + 1000;
  end if;
  return r;
end $tell$
;

-- Acquires a permit, or with capacity 0 a read lock (kind `s`) or a write lock (`x`). Returns the same as
-- `holdfast_lease_acquire`. Each holder stores its capacity, and the smallest one applies.
create or replace function holdfast_lease_share(
  n text, a text, ttl float8, h text, place text, channel text, waited float8, kind text, capacity int,
  out token bigint, out ms float8, out poll_ms float8
)
language plpgsql as $share$
declare
  r holdfast_lease := holdfast_lease_lock(n);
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

  -- Live waiters retry when a lease expires, so a lease that expired a turn ago shows that they are gone.
  if r.holders <> stored_holders then
    if exists (select from jsonb_each(stored_holders) where (value->>1)::float8 <= t - 1000) then
      r.line := holdfast_lease_dismiss_unfair(r.line, a);
    end if;
  end if;

  select count(*), count(*) filter (where value->>2 = 'x'), min((value->>1)::float8), min((value->>4)::int)
    into others, writers, soonest, smallest
    from jsonb_each(r.holders);
  ms := coalesce(soonest - t, 1000);
  room := case when capacity > 0 then others < capacity when kind = 's' then writers = 0 else others = 0 end;
  if others >= smallest then room := false; end if;
  r.line := holdfast_lease_enqueue(r.line, a, place, kind, channel, waited);
  while room and holdfast_lease_attempt(r.line[1]) <> a and holdfast_lease_has_priority(r.line[1]) loop
    if r.told = r.line[1] and r.told_until <= t then -- it had its turn
      r.line := case when left(r.told, 1) = 'f' then r.line[2:] else holdfast_lease_dismiss_unfair(r.line, a) end;
      continue;
    end if;
    if r.told is distinct from r.line[1] then r := holdfast_lease_tell(r); end if;
    ms := r.told_until - t;
    room := false;
  end loop;

  if room then
    r.token := greatest(r.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint);
    r.line := holdfast_lease_without(r.line, a);
    r.holders := r.holders || jsonb_build_object(
      a, jsonb_build_array(r.token, t + ttl, kind, h, case when kind = 'x' then greatest(capacity, 1) end)
    );
    r := holdfast_lease_living(r);
    if kind = 's' or capacity > others + 1 then r := holdfast_lease_tell(r); end if;
    token := r.token;
    ms := ttl;
  else
    if holdfast_lease_attempt(r.told) = a then r.told := null; end if;
    token := case when place <> '' and holdfast_lease_position(r.line, a) is null then -1 else 0 end;
    poll_ms := holdfast_lease_poll_ms(r, a);
  end if;

  perform holdfast_lease_write(r);
end $share$
;

-- # Leases of either kind

-- Returns the remaining time to live, which never shrinks, or 0 if the lease is lost.
create or replace function holdfast_lease_renew(n text, a text, tok bigint, ttl float8) returns float8
language plpgsql as $renew$
declare
  r holdfast_lease := holdfast_lease_lock(n);
  t timestamptz := clock_timestamp();
  ends float8;
begin
  if r.holders is not null then
    r := holdfast_lease_living(r);
    if not r.holders ? a then return 0; end if;
    ends := greatest((r.holders->a->>1)::float8, holdfast_lease_ms() + ttl);
    r.holders := jsonb_set(r.holders, array[a, '1'], to_jsonb(ends));
    perform holdfast_lease_write(holdfast_lease_living(r));
    return ends - holdfast_lease_ms();
  end if;

  if r.attempt is distinct from a or r.token <> tok or r.until <= t or r.turn then return 0; end if;
  r.until := greatest(r.until, t + ttl * interval '1 ms');
  update holdfast_lease
    set until = r.until
    where ctid = (select l.ctid from holdfast_lease l where l.name >= n and l.name <= n order by l.name desc limit 1);
  return extract(epoch from r.until - t) * 1000;
end $renew$
;

-- Releases a lease, and then acquires one for the attempt `next`, which saves its process a round trip. The capacity is
-- null for an exclusive lock.
create or replace function holdfast_lease_release(
  n text, a text, tok bigint, next text default null, ttl float8 default null, h text default null,
  place text default null, channel text default null, kind text default null, capacity int default null,
  out held boolean, out token bigint, out ms float8, out poll_ms float8
)
language plpgsql as $release$
declare
  r holdfast_lease := holdfast_lease_lock(n);
begin
  if r.holders is not null then
    r := holdfast_lease_living(r);
    held := r.holders ? a;
    r.holders := r.holders - a;
    if held then r := holdfast_lease_tell(holdfast_lease_living(r)); end if;
    perform holdfast_lease_write(r);
  else
    held := coalesce(r.attempt = a and r.token = tok and r.until > clock_timestamp() and not r.turn, false);

    -- The lock passes straight to the next attempt, unless that would overtake a waiter with priority.
    if held and next is not null and capacity is null
      and (r.line = '{}' or place = 'u' and not holdfast_lease_has_priority(r.line[1]))
    then
      r.token := greatest(r.token + 1, floor(extract(epoch from clock_timestamp()) * 1024000)::bigint);
      r.attempt := next;
      r.holder := h;
      r.until := clock_timestamp() + ttl * interval '1 ms';
      perform holdfast_lease_write(r);
      token := r.token;
      ms := ttl;
      return;
    end if;

    if held then perform holdfast_lease_write(holdfast_lease_turn(r)); end if;
  end if;

  if next is null then return; end if;
  if capacity is null then
    select * into token, ms, poll_ms from holdfast_lease_acquire(n, next, ttl, h, place, channel, 0);
  else
    select * into token, ms, poll_ms from holdfast_lease_share(n, next, ttl, h, place, channel, 0, kind, capacity);
  end if;
end $release$
;

-- Takes an attempt off the queue. It also frees a lease or turn of that attempt, whose reply may have been lost.
create or replace function holdfast_lease_withdraw(n text, a text) returns void
language plpgsql as $withdraw$
declare
  r holdfast_lease := holdfast_lease_lock(n);
begin
  r.line := holdfast_lease_without(r.line, a);
  if r.holders is not null then
    r.holders := r.holders - a;
    r := holdfast_lease_tell(holdfast_lease_living(r));
  elsif r.attempt is null or r.attempt = a and r.until > clock_timestamp() then
    r := holdfast_lease_turn(r);
  end if;

  perform holdfast_lease_write(r);
end $withdraw$
;

-- Ends all leases of a name for an operator. Returns whether there were any.
create or replace function holdfast_lease_evict(n text) returns boolean
language plpgsql as $evict$
declare
  r holdfast_lease;
begin
  select * into r from holdfast_lease l where l.name = n and until > clock_timestamp() and not turn for update;
  if not found or (r.attempt is null and r.holders is null) then return false; end if;
  if r.holders is null then
    r := holdfast_lease_turn(r);
  else
    r.holders := '{}';
    r := holdfast_lease_tell(holdfast_lease_living(r));
  end if;

  perform holdfast_lease_write(r);
  return true;
end $evict$
;
