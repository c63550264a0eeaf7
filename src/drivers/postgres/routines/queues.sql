-- Queues. Each call is one round trip and one transaction.
--
-- A message is one row in one of five states: `r` ready, `l` delayed (later), `b` blocked behind another message with
-- its key, `f` in flight, `d` dead. A key has a row while one of its messages is ready, delayed or in flight, or while
-- it is parked. Every publish or settlement for the key locks that row first, so that the next message is always
-- unblocked.
--
-- Deliveries and settlements are committed asynchronously. A server crash may therefore redeliver the latest messages
-- and lose attempt counts, which at-least-once delivery allows. Publishing always waits for the disk.
--
-- The `set` clauses fix the plans. A plan made for an empty table would scan all of it, and be kept when it is full.
-- With sequential scans disabled, a query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms
-- a statement, so JIT is off too. Where sorts are off as well, stale statistics would make Postgres read and sort all
-- waiting messages to find the first.
--
-- A lookup by a unique key is written as a range with `order by … desc limit 1`. While an open transaction keeps the
-- old versions of a busy row, a lookup with `=` reads them all. Equal keys are indexed in the order of their pages, so
-- a backward scan usually meets the current version first. The planner would drop the order after `=`.

-- # Publishing

-- Stores messages that have no key and need no deduplication. It is in PL/pgSQL, which keeps its plan.
--
-- The fields have one-letter names, because they are sent with every message: `n` is the index in the batch, `i` the
-- id, `b` the body, `k` the key, `h` the headers, `t` the time of sending, `d` the delay, `u` whether it is urgent,
-- `o` how its id is deduplicated, and `g` its digest.
create or replace function holdfast_queue_publish(in_queue int, messages json) returns void
language plpgsql set enable_seqscan = off set jit = off as $publish$
begin
  insert into holdfast_queue_message (queue, state, urgent, since, id, headers, body, published_ms)
    select in_queue, case when m.d > 0 then 'l' else 'r' end::"char", m.u, clock_timestamp() + m.d * interval '1 ms',
      m.i, m.h, m.b, m.t
    from json_to_recordset(messages) as m (n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text)
    order by m.n;
end $publish$
;

-- Stores messages that have keys, or ids that are stored only once. Returns the indexes of those that were stored, and
-- `-1 - index` for each reused id. Ids and keys are locked in order, so that two batches cannot deadlock.
create or replace function holdfast_queue_publish_checked(in_queue int, messages json) returns int[]
language plpgsql set enable_seqscan = off set jit = off as $publish$
declare
  began timestamptz := clock_timestamp();
  retain interval;
  stored int[];
  coalesced int[];
  has_repeats boolean;
  reused int[];
begin
  select q.retain_ms * interval '1 ms' into retain from holdfast_queue q where q.id = in_queue;
  delete from holdfast_queue_seen s
    where (s.queue, s.id) in (
      select o.queue, o.id from holdfast_queue_seen o
      where o.until <= began
      order by o.until limit 100 for update skip locked
    );

  with fresh as (
    insert into holdfast_queue_seen as s (queue, id, until, digest, digest_until)
    select in_queue, ids.i, began + retain, ids.g, began + retain
    from (
      select distinct on (m.i) m.i, m.g
      from json_to_recordset(messages) as m (n int, i text, o text, g bigint)
      where m.o = 'remembered'
      order by m.i, m.n
    ) ids
    on conflict (queue, id) do update set until = excluded.until, digest = excluded.digest, digest_until = excluded.until
    where s.until <= began
    returning s.id
  )
  select array_agg(one.n) filter (where one.is_new), bool_or(one.copies > 1 or not one.is_new) into stored, has_repeats
  from (
    select m.n, true as is_new, 1 as copies
    from json_to_recordset(messages) as m (n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text)
    where m.o is null
    union all
    select min(m.n), m.i in (select id from fresh), count(*)
    from json_to_recordset(messages) as m (n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text)
    where m.o = 'remembered'
    group by m.i
  ) one;

  -- A statement of its own sees the ids of a concurrent publisher that the insert has waited for.
  if has_repeats then
    select array_agg(-1 - m.n) into reused
      from json_to_recordset(messages) as m (n int, i text, o text, g bigint)
      cross join lateral (select * from holdfast_queue_seen s where s.queue = in_queue and s.id = m.i limit 1) s
      where m.o = 'remembered' and s.digest_until = s.until and s.digest <> m.g and s.digest >> 32 = m.g >> 32;
  end if;

  -- Two publishers of the same id must see each other, so the second waits here.
  perform pg_advisory_xact_lock(1752132708, bucket)
    from (
      select distinct hashtext(in_queue || ' ' || m.i) & 63 as bucket
      from json_to_recordset(messages) as m (
        n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text
      )
      where m.o = 'while-waiting'
      order by 1
    ) buckets;

  select array_agg(one.n) into coalesced
    from (
      select min(m.n) as n
      from json_to_recordset(messages) as m (
        n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text
      )
      where m.o = 'while-waiting'
        and not exists (
          select from holdfast_queue_message w where w.queue = in_queue and w.id = m.i and w.state in ('r', 'l', 'b')
        )
      group by m.i
    ) one;
  stored := coalesce(stored, '{}') || coalesce(coalesced, '{}');
  with keys as (
    insert into holdfast_queue_key as k (queue, key)
    select in_queue, names.k
    from (
      select distinct m.k
      from json_to_recordset(messages) as m (
        n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text
      )
      where m.k is not null and m.n = any(stored)
      order by 1
    ) names
    on conflict (queue, key) do update set parked = k.parked
    returning k.key, k.parked, xmax = 0 as is_free
  ), ranked as (
    select m.*, keys.parked, keys.is_free, row_number() over (partition by m.k order by m.n) as place
    from json_to_recordset(messages) as m (n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text)
    left join keys on keys.key = m.k
    where m.n = any(stored)
  ), states as (
    select r.*,
      case
        when r.d > 0 then 'l'
        when r.k is null then 'r'
        when r.parked is not null then 'd'
        when r.is_free and r.place = 1 then 'r'
        else 'b'
      end as state
    from ranked r
    order by r.n
  )
  insert into holdfast_queue_message
    (queue, state, urgent, since, id, key, headers, body, published_ms, reason, position)
  select in_queue, s.state::"char", s.u, clock_timestamp() + s.d * interval '1 ms', s.i, s.k, s.h, s.b, s.t, s.parked,
    case when s.state = 'd' then nextval('holdfast_queue_position') end
  from states s
  order by s.n;
  return stored || reused;
end $publish$
;

-- `has_room` is true if the queue is certainly not full. There are no more ready messages than row ids in their ranges.
create or replace function holdfast_queue_room(
  in_queue int, length_max int, scan jsonb, out has_room boolean, out located jsonb
)
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan as $room$
begin
  located := holdfast_queue_locate(in_queue, scan);
  has_room := located -> 'ranges' is not null
    and length_max > (
      select coalesce(sum(r.high - r.low + 1), 0)
      from jsonb_to_recordset(located -> 'ranges') as r (grp text collate "C", priority int, low bigint, high bigint)
    ) + (
      select count(*)
      from (
        select from holdfast_queue_message m
        where m.queue = in_queue and m.state = 'b'
        order by m.key, m.row_id limit length_max
      ) blocked
    );
end $room$
;

-- # Consuming

-- Settles messages, renews the lease of the consumer `me`, and takes up to `take` messages. `done` lists the rows to
-- delete, and `held` counts those that the consumer keeps. It sometimes lists them all in `known`; any others that it
-- has, as after a lost reply, become ready.
--
-- Returns no row if the consumer has expired. Otherwise the last row has no message. It says when to poll again and
-- whether more may be ready for another consumer. With `scan`, the search starts from a position, and that row has the
-- next one in `located`.
create or replace function holdfast_queue_exchange(
  in_queue int, me bigint, ttl_ms int, take int, held int, done bigint[], settlements json, known bigint[],
  in_channel text, in_name text, scan jsonb
)
returns table (
  row_id text, id text, key text, headers text, body text, published_ms float8, attempts int, look_in_ms float8,
  has_more boolean, located text
)
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan set enable_hashjoin = off set enable_mergejoin = off as $exchange$
declare
  own record;
  span record;
  began timestamptz;
  first_expiry timestamptz;
  first_busy_expiry timestamptz;
  first_due timestamptz := '-infinity';
  next_look timestamptz;
  silent bigint;
  place jsonb;
  chosen tid[];
  taken int;
begin
  perform set_config('synchronous_commit', 'off', true);

  -- After the tables were emptied or restored, the id of a consumer may be that of another.
  select c.ctid as tid, c.is_idle,
    c.channel = in_channel and c.queue = in_queue
      and in_name = (
        select q.name from holdfast_queue q where q.id >= in_queue and q.id <= in_queue order by q.id desc limit 1
      ) as is_mine
    into own
    from holdfast_queue_consumer c
    where c.id >= me and c.id <= me
    order by c.id desc limit 1 for update;
  if own.is_mine is not true then return; end if;
  if done <> '{}' then
    delete from holdfast_queue_message m where m.row_id = any(done) and (m.consumer = me and m.state = 'f') is true;
  end if;
  if settlements is not null then perform holdfast_queue_settle(in_queue, me, settlements); end if;
  if known is not null then
    update holdfast_queue_message m
      set state = 'r', consumer = null, attempts = m.attempts - 1, since = clock_timestamp()
      where m.consumer = me and m.state = 'f' and m.row_id <> all(known);
  end if;
  began := clock_timestamp();

  -- The caller is never expired, however late it is. Without its row, nothing would ever requeue the messages that it
  -- takes next.
  if scan is null then
    select min(c.alive_until), min(c.alive_until) filter (where c.has_messages) into first_expiry, first_busy_expiry
      from holdfast_queue_consumer c
      where c.queue = in_queue and c.id <> me;
  else
    select min(c.alive_until), min(c.alive_until) filter (where c.has_messages) into first_expiry, first_busy_expiry
      from holdfast_queue_consumers(in_queue) c
      where c.queue = in_queue and c.id <> me;
  end if;

  if first_expiry < began then
    for silent in
      delete from holdfast_queue_consumer c
      where c.id = any(array(
        select s.id from holdfast_queue_consumer s
        where s.queue = in_queue and s.id <> me and s.alive_until < began
        for update skip locked
      ))
      returning c.id
    loop
      update holdfast_queue_message m
        set state = 'r', consumer = null, since = clock_timestamp()
        where m.consumer = silent and m.state = 'f';
    end loop;

    select min(c.alive_until), min(c.alive_until) filter (where c.has_messages) into first_expiry, first_busy_expiry
      from holdfast_queue_consumer c
      where c.queue = in_queue and c.id <> me;
  end if;

  if scan is not null then
    place := holdfast_queue_locate(in_queue, scan);
    first_due := coalesce(to_timestamp((place ->> 'ready')::float8 / 1000), first_due);
  end if;
  select l.since into first_due
    from holdfast_queue_message l
    where l.queue = in_queue and l.state = 'l' and l.since >= first_due
    order by l.since limit 1;
  if first_due <= began then
    chosen := array(
      select l.ctid from holdfast_queue_message l
      where l.queue = in_queue and l.state = 'l' and l.since >= first_due and l.since <= began
      order by l.since limit 1000 for update skip locked
    );
    update holdfast_queue_message m set state = 'r' where m.ctid = any(chosen);
    select l.since into first_due
      from holdfast_queue_message l
      where l.queue = in_queue and l.state = 'l' and l.since >= first_due
      order by l.since limit 1;
    if place is not null then place := holdfast_queue_locate(in_queue, jsonb_set(scan, '{position}', place)); end if;
  end if;

  -- The update is a statement of its own, so that its snapshot has the row versions that were locked.
  chosen := '{}';
  if take > 0 and place -> 'ranges' is null then
    chosen := array(
      select m.ctid from holdfast_queue_message m
      where m.queue = in_queue and m.state = 'r'
      order by m.urgent desc, m.row_id limit take for update skip locked
    );
  elsif take > 0 and place -> 'ranges' <> '[]' then
    for span in
      select *
      from jsonb_to_recordset(place -> 'ranges') as r (grp text collate "C", priority int, low bigint, high bigint)
      order by r.priority desc
    loop
      -- With `urgent =`, the primary key would give this order too, and a plan could walk through all other queues.
      chosen := chosen || array(
        select m.ctid from holdfast_queue_message m
        where m.queue = in_queue and m.state = 'r' and m.urgent >= (span.priority = 1)
          and m.urgent <= (span.priority = 1) and m.row_id between span.low and span.high
        order by m.urgent desc, m.row_id limit take - cardinality(chosen) for update skip locked
      );
    end loop;
  end if;

  -- A take with a large message ends after 64 messages, and the consumer asks again at once.
  if cardinality(chosen) > 64 then
    -- `octet_length` does not read a value that is stored out of line.
    perform from holdfast_queue_message m where m.ctid = any(chosen) and octet_length(m.body) >= 16000 limit 1;
    if found then
      chosen := chosen[1:64];
      take := 64;
      look_in_ms := 0;
    end if;
  end if;

  taken := cardinality(chosen);
  if taken > 0 then
    return query
      with claimed as (
        update holdfast_queue_message m
        set state = 'f', consumer = me, attempts = m.attempts + 1
        where m.ctid = any(chosen)
        returning m.row_id, m.urgent, m.id, m.key, m.headers, m.body, m.published_ms, m.attempts
      )
      select c.row_id::text, c.id, c.key, c.headers, c.body, c.published_ms::float8, c.attempts, null::float8,
        null::boolean, null::text
      from claimed c
      order by c.urgent desc, c.row_id;
  end if;

  -- Publishers wake an idle consumer, so one that has died must expire soon.
  update holdfast_queue_consumer c
    set is_idle = taken < take,
      has_messages = held + taken > 0,
      alive_until = clock_timestamp() + case when held + taken > 0 then ttl_ms else 15000 end * interval '1 ms'
    where c.ctid = own.tid;
  next_look := least(first_due, first_busy_expiry);
  if taken < take and not own.is_idle then
    look_in_ms := 0; -- a publisher may have searched for idle consumers just before this update
  elsif taken < take and next_look is not null then
    -- Only one idle consumer polls at the next due time: the one that sets the alarm.
    update holdfast_queue q
      set alarm_at = next_look
      where q.id = in_queue and (q.alarm_at is null or q.alarm_at > next_look or q.alarm_at <= clock_timestamp());
    if found then look_in_ms := greatest(1, extract(epoch from next_look - clock_timestamp()) * 1000); end if;
  end if;

  -- After a full batch, a guess is cheaper than a query.
  has_more := taken >= take and first_expiry is not null;
  if has_more and taken < 16 then
    if place -> 'ranges' is null then
      perform from holdfast_queue_message m
        where m.queue = in_queue and m.state = 'r'
        order by m.urgent desc, m.row_id limit 1;
    else
      perform from jsonb_to_recordset(place -> 'ranges') as r (
        grp text collate "C", priority int, low bigint, high bigint
      ),
        lateral (
          select from holdfast_queue_message m
          where m.queue = in_queue and m.state = 'r' and m.urgent >= (r.priority = 1) and m.urgent <= (r.priority = 1)
            and m.row_id between r.low and r.high
          order by m.urgent desc, m.row_id limit 1
        ) head;
    end if;

    has_more := found;
  end if;

  located := place;
  return next;
end $exchange$
;

-- In the JSON, `i` is the row id, `o` the outcome, `d` the delay, `c` whether the attempt counts, `r` the reason, and
-- `p` whether to park the key.
create or replace function holdfast_queue_settle(in_queue int, me bigint, settlements json) returns void
language plpgsql set enable_seqscan = off set jit = off as $settle$
declare
  one record;
begin
  update holdfast_queue_message m
    set state = case when s.d > 0 then 'l' else 'r' end::"char",
      consumer = null,
      attempts = m.attempts - case when s.c then 0 else 1 end,
      since = clock_timestamp() + s.d * interval '1 ms'
    from json_to_recordset(settlements) as s (i bigint, o text, d bigint, c boolean)
    -- In this form no plan uses the index of messages in flight, which has an entry for each delivery since the last
    -- vacuum.
    where m.row_id = s.i and (m.consumer = me and m.state = 'f') is true and s.o = 'retry';

  for one in
    select s.*, m.key
    from json_to_recordset(settlements) as s (i bigint, o text, r text, p boolean)
    join holdfast_queue_message m on m.row_id = s.i
    where (m.consumer = me and m.state = 'f') is true and s.o <> 'retry'
    order by m.key, s.i
  loop
    perform from holdfast_queue_key k where k.queue = in_queue and k.key = one.key for update;
    if one.o = 'dead' then
      update holdfast_queue_message m
        set state = 'd',
          consumer = null,
          since = clock_timestamp(),
          reason = one.r,
          position = nextval('holdfast_queue_position')
        where m.row_id = one.i;
    else
      delete from holdfast_queue_message m where m.row_id = one.i;
    end if;

    if one.key is not null and one.p then
      perform holdfast_queue_park(in_queue, one.key, one.r);
    elsif one.key is not null then
      perform holdfast_queue_release(in_queue, one.key);
    end if;
  end loop;
end $settle$
;

-- Unblocks the next message of a key, or deletes the key's row if there is none. The caller has locked that row.
create or replace function holdfast_queue_release(in_queue int, in_key text) returns void
language plpgsql set enable_seqscan = off set jit = off as $release$
begin
  update holdfast_queue_message m
    set state = 'r', since = clock_timestamp()
    where m.row_id = (
      select b.row_id from holdfast_queue_message b
      where b.queue = in_queue and b.key = in_key and b.state = 'b'
      order by b.row_id limit 1 for update
    );
  if not found then delete from holdfast_queue_key k where k.queue = in_queue and k.key = in_key; end if;
end $release$
;

-- Moves the blocked messages of a key to the dead letters in their order. Later ones go there too, until a redrive.
create or replace function holdfast_queue_park(in_queue int, in_key text, why text) returns void
language plpgsql set enable_seqscan = off set jit = off as $park$
begin
  update holdfast_queue_key k set parked = why where k.queue = in_queue and k.key = in_key;
  update holdfast_queue_message m
    set state = 'd', since = clock_timestamp(), reason = why, position = dying.position
    from (
      select b.row_id, nextval('holdfast_queue_position') as position
      from (
        select row_id from holdfast_queue_message
        where queue = in_queue and key = in_key and state = 'b'
        order by row_id for update
      ) b
    ) dying
    where m.row_id = dying.row_id;
end $park$
;

-- Removes a consumer, and requeues its messages without counting their attempts.
create or replace function holdfast_queue_leave(me bigint) returns void
language plpgsql set enable_seqscan = off set jit = off as $leave$
declare
  left_queue int;
begin
  delete from holdfast_queue_consumer c where c.id = me returning c.queue into left_queue;
  update holdfast_queue_message m
    set state = 'r', consumer = null, attempts = m.attempts - 1, since = clock_timestamp()
    where m.consumer = me and m.state = 'f';

  -- It may have been the consumer that set the alarm.
  update holdfast_queue q set alarm_at = null where q.id = left_queue and q.alarm_at is not null;
end $leave$
;

-- Lists the consumers of a queue. It skips through the index, from the newest version of one consumer's row to that of
-- the next.
create or replace function holdfast_queue_consumers(in_queue int)
returns table (id bigint, queue int, channel text, alive_until timestamptz, is_idle boolean, has_messages boolean)
language plpgsql stable rows 10 set enable_seqscan = off set enable_bitmapscan = off set enable_sort = off set jit = off
set plan_cache_mode = force_generic_plan as $consumers$
declare
  previous bigint := 9223372036854775807;
begin
  loop
    select c.id, c.queue, c.channel, c.alive_until, c.is_idle, c.has_messages
      into id, queue, channel, alive_until, is_idle, has_messages
      from holdfast_queue_consumer c
      where c.queue >= in_queue and (c.queue, c.id) < (in_queue, previous)
      order by c.queue desc, c.id desc limit 1;
    exit when not found;
    previous := id;
    return next;
  end loop;
end $consumers$
;

-- Finds the ready messages without passing the index entries of those that were taken long ago. Ordinary messages have
-- the priority 0, and urgent ones 1.
--
-- A position describes one snapshot, and stays true afterwards:
--
-- - `ranges` cover the rows that were ready, with one range of sequence numbers for each group and priority.
-- - A row that becomes ready later has a due time of at least `ready`, because every write either keeps the due time or
--   sets it from the clock. So an index on the due time finds late commits, retries and the writes of other processes.
-- - The exception are the rows of `writers`, which were open. When one of them ends, the search goes back to its start.
--
-- A position is invalid once its `epoch` has changed. It also holds lower bounds of due times. That of `ready` covers
-- the rows that keep their due time when they become ready.
--
-- Returns the new position, or null if the clock was set back. The function is stable, so all its queries share a
-- snapshot.
create or replace function holdfast_queue_locate(in_queue int, p_scan jsonb) returns jsonb
language plpgsql stable as $locate$
declare
  v_settled bigint := p_scan ->> 'settledMs';
  v_old jsonb := p_scan -> 'position';
  v_new jsonb := jsonb_build_object(
    'epoch',
    concat(
      extract(epoch from pg_postmaster_start_time()), ' ', pg_relation_filenode('holdfast_queue_message'::regclass)
    )
  );
  v_ranges jsonb;
  v_arrived bigint;
  v_rewound bigint;
  v_floor bigint;
  v_ready bigint;
begin
  if greatest(v_settled, (v_old ->> 'ready')::bigint) > extract(epoch from clock_timestamp()) * 1000 then
    return null;
  end if;
  if v_old -> 'epoch' is distinct from v_new -> 'epoch' then v_old := null; end if;
  if v_old -> 'writers' <> '{}' then
    select min(value::bigint) into v_rewound
      from jsonb_each_text(v_old -> 'writers')
      where txid_visible_in_snapshot(key::bigint, txid_current_snapshot());
  end if;
  if p_scan -> 'writers' <> '{}' then
    select v_new || jsonb_build_object('writers', coalesce(jsonb_object_agg(key, value), '{}')) into v_new
      from jsonb_each(p_scan -> 'writers')
      where not txid_visible_in_snapshot(key::bigint, txid_current_snapshot());
  end if;
  v_ready := least(coalesce((v_old ->> 'ready')::bigint, 0), v_rewound);
  v_floor := null;
  if v_ready < v_settled then
    v_floor := (
      select floor(extract(epoch from since) * 1000) from holdfast_queue_message
      where queue = in_queue and state = 'l' and since >= to_timestamp((v_ready)::float8 / 1000)
        and since < to_timestamp((v_settled)::float8 / 1000)
      order by since limit 1
    );
  end if;

  v_new := v_new || jsonb_build_object('ready', least(v_floor, v_settled));
  if v_old -> 'ranges' is not null then
    select coalesce(jsonb_agg(one), '[]'), sum(size) into v_ranges, v_arrived
      from (
        select jsonb_build_object('grp', grp, 'priority', priority, 'low', min(low), 'high', max(high)) as one,
          count(*) as size
        from (
          select r.grp, r.priority, head.low, r.high
          from jsonb_to_recordset(v_old -> 'ranges') as r (grp text collate "C", priority int, low bigint, high bigint),
            lateral (
              select m.row_id from holdfast_queue_message m
              where m.queue = in_queue and m.state = 'r' and m.urgent >= (r.priority = 1)
                and m.urgent <= (r.priority = 1) and m.row_id between r.low and r.high
              order by m.urgent desc, m.row_id limit 1
            ) head (low)
          union all
          select grp, priority, seq, seq
          from (
            select text '', urgent::int, row_id from holdfast_queue_message
            -- With 10,000 newly ready rows, as after a bulk insert, the ranges are recomputed from the front.
            where queue = in_queue and state = 'r' and since > '-infinity'
              and since >= to_timestamp((v_ready)::float8 / 1000)
            order by since limit 10000
          ) arrived (grp, priority, seq)
        ) ready
        group by grp, priority
      ) merged;
  end if;

  if v_old is null or v_arrived >= 10000 then
    v_ranges := case
      when (select indisvalid from pg_index where indexrelid = to_regclass('holdfast_queue_arrived'))
        then (
          select coalesce(
            jsonb_agg(
              jsonb_build_object(
                'grp', '',
                'priority', class.urgent::int,
                'low', head.row_id,
                'high', (
                  select m.row_id from holdfast_queue_message m
                  where m.queue = in_queue and m.state = 'r' and m.urgent between class.urgent and class.urgent
                  order by m.urgent, m.row_id desc limit 1
                )
              )
            ),
            '[]'
          )
          from (values (true), (false)) class (urgent),
            lateral (
              select m.row_id from holdfast_queue_message m
              where m.queue = in_queue and m.state = 'r' and m.urgent between class.urgent and class.urgent
              order by m.urgent desc, m.row_id limit 1
            ) head
        )
    end;
  end if;

  -- With more than 100 ranges, a position has none until it expires, and takes start at the front of each group.
  return case
    when jsonb_array_length(v_ranges) <= 100 then v_new || jsonb_build_object('ranges', v_ranges)
    else v_new
  end;
end $locate$
;

-- # Administration

-- Deletes the oldest waiting message with this id. Returns whether there was one.
create or replace function holdfast_queue_cancel(in_queue int, in_id text) returns boolean
language plpgsql set enable_seqscan = off set jit = off as $cancel$
declare
  one record;
begin
  select m.row_id, m.key, m.state into one
    from holdfast_queue_message m
    where m.queue = in_queue and m.id = in_id and m.state in ('r', 'l', 'b')
    order by m.row_id limit 1 for update;
  if not found then return false; end if;
  delete from holdfast_queue_message m where m.row_id = one.row_id;
  if one.key is not null and one.state <> 'b' then
    perform from holdfast_queue_key k where k.queue = in_queue and k.key = one.key for update;
    perform holdfast_queue_release(in_queue, one.key);
  end if;
  return true;
end $cancel$
;

-- Requeues the dead letters with these `ids`, or without them up to 500 whose position is at most `up_to`. A parked key
-- gets its letters back from the one that parked it, which is its newest with an attempt, or from an older one that is
-- chosen. Returns how many were moved.
create or replace function holdfast_queue_redrive(in_queue int, ids text[], up_to bigint, positions bigint[])
returns int
language plpgsql set enable_seqscan = off set jit = off as $redrive$
declare
  chosen bigint[];
  one_key text;
  order_of record;
  first_position bigint;
  moved int;
  total int := 0;
begin
  if ids is null then
    chosen := array(
      select m.row_id from holdfast_queue_message m
      where m.queue = in_queue and m.state = 'd' and m.position <= up_to
      order by m.position limit 500 for update
    );
  else
    chosen := array(
      select m.row_id from holdfast_queue_message m
      where m.queue = in_queue and m.state = 'd' and m.id = any(ids)
        and (positions is null or m.position = any(positions))
      for update
    );
  end if;

  for one_key in
    select distinct m.key from holdfast_queue_message m where m.row_id = any(chosen) and m.key is not null order by 1
  loop
    insert into holdfast_queue_key as k (queue, key)
      values (in_queue, one_key)
      on conflict (queue, key) do update set parked = k.parked
      returning k.parked, xmax = 0 as is_free into order_of;
    select least(
        coalesce(max(m.position) filter (where m.attempts > 0), 0),
        min(m.position) filter (where m.row_id = any(chosen))
      ) into first_position
      from holdfast_queue_message m
      where order_of.parked is not null and m.queue = in_queue and m.key = one_key and m.state = 'd';
    update holdfast_queue_message m
      set state = 'b', attempts = 0, since = clock_timestamp(), reason = null, position = null
      where m.queue = in_queue and m.key = one_key and m.state = 'd'
        and (order_of.parked is not null and m.position >= first_position or m.row_id = any(chosen));
    get diagnostics moved = row_count;
    total := total + moved;
    if order_of.parked is not null then
      update holdfast_queue_key k set parked = null where k.queue = in_queue and k.key = one_key;
    end if;
    if order_of.parked is not null or order_of.is_free then perform holdfast_queue_release(in_queue, one_key); end if;
  end loop;

  update holdfast_queue_message m
    set state = 'r', attempts = 0, since = clock_timestamp(), reason = null, position = null
    where m.row_id = any(chosen) and m.key is null and m.state = 'd';
  get diagnostics moved = row_count;
  return total + moved;
end $redrive$
;

-- Deletes the dead letters with these `ids`, and frees the ids. A key continues if the letter that parked it is among
-- them. Returns how many were deleted.
create or replace function holdfast_queue_discard(in_queue int, ids text[], positions bigint[]) returns int
language plpgsql set enable_seqscan = off set jit = off as $discard$
declare
  gone record;
  total int := 0;
begin
  for gone in
    with deleted as (
      delete from holdfast_queue_message m where m.queue = in_queue and m.state = 'd' and m.id = any(ids)
        and (positions is null or m.position = any(positions))
      returning m.id, m.key, m.position, m.attempts
    ), freed as (
      delete from holdfast_queue_seen s where s.queue = in_queue and s.id = any(array(select d.id from deleted d))
    )
    select d.key, count(*) as letters, coalesce(max(d.position) filter (where d.attempts > 0), 0) as position
    from deleted d group by d.key order by d.key
  loop
    total := total + gone.letters;
    perform from holdfast_queue_key k where k.queue = in_queue and k.key = gone.key and k.parked is not null for update;
    continue when not found or exists (
      select from holdfast_queue_message m
      where m.queue = in_queue and m.key = gone.key and m.state = 'd' and m.attempts > 0 and m.position > gone.position
    );
    update holdfast_queue_message m
      set state = 'b', since = clock_timestamp(), reason = null, position = null
      where m.queue = in_queue and m.key = gone.key and m.state = 'd' and m.attempts = 0;
    update holdfast_queue_key k set parked = null where k.queue = in_queue and k.key = gone.key;
    perform holdfast_queue_release(in_queue, gone.key);
  end loop;
  return total;
end $discard$
;
