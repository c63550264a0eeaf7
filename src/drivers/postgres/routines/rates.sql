-- Rate limits, blocks and hit counters, each a row of `holdfast_rate`. Every function locks its rows in key order, so
-- that no two callers deadlock.
--
-- The algorithm is `b` (token bucket), `f` (fixed window) or `s` (sliding window). A block or a counter has its end in
-- `at_ms` too. A counter has its hits in `used`, and while it is frozen the end of its window in `previous`.
--
-- The `set` clauses fix the plans. A plan made for an empty table would scan all of it, and be kept when it is full.
-- With sequential scans disabled, a query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms
-- a statement, so JIT is off too.

-- Consumes from the limits of each request, and also returns the time left of each block. It gives a blocked limit a
-- cost above every capacity, so that its request consumes nothing. `block_keys` maps the key of each limit to that of
-- its block.
create or replace function holdfast_rate_take(questions json, block_keys json) returns json
language plpgsql set enable_seqscan = off set jit = off as $take$
declare
  now_ms bigint := floor(extract(epoch from clock_timestamp()) * 1000);
  blocks jsonb;
begin
  select jsonb_object_agg(b.key, r.at_ms - now_ms) into blocks
    from json_each_text(block_keys) b,
      lateral (select at_ms from holdfast_rate where key = b.value and at_ms > now_ms limit 1) r;
  if blocks is not null then
    select json_agg(
      (
        select jsonb_agg(case when blocks -> (a ->> 'k') is null then a else a || '{"t":1000001}' end)
        from jsonb_array_elements(q) a
      )
      order by n
    )
      into questions
      from jsonb_array_elements(questions::jsonb) with ordinality as e (q, n);
  end if;

  return json_build_array(holdfast_rate_consume(questions), blocks);
end $take$
;

-- Each request consumes from all its limits or from none. In the JSON, `n` is the limit's index, `k` its key, `a` the
-- algorithm, `c` the count, `e` the period, `m` the capacity and `t` the cost.
--
-- A row is saved before a lossy write, as `shared/rates/stored-rate.ts` describes. The saved row's key begins with `!`,
-- and the lock of its original protects it.
create or replace function holdfast_rate_consume(questions json) returns json
language plpgsql set enable_seqscan = off set jit = off as $take$
declare
  keys text[] := array(
    select distinct a ->> 'k' from json_array_elements(questions) q, json_array_elements(q) a order by 1
  );
  locked int := -1;
  now_ms bigint;
  question json;
  ask record;
  old holdfast_rate;
  left_over record;
  window_ends timestamptz;
  per_call numeric;
  used_now bigint;
  previous_now bigint;
  previous_in_period bigint;
  has_period boolean;
  lossy text[];
  room numeric;
  allowed boolean;
  states jsonb;
  answers jsonb := '[]';
begin
  perform set_config('synchronous_commit', 'off', true);

  -- Another call can delete an expired row between the two statements.
  while locked <> cardinality(keys) loop
    insert into holdfast_rate (key) select k from unnest(keys) k on conflict do nothing;
    select count(*) into locked
      from (select from holdfast_rate r where r.key = any(keys) order by r.key for update) rows;
  end loop;

  now_ms := floor(extract(epoch from clock_timestamp()) * 1000);
  for question in select q from json_array_elements(questions) q loop
    allowed := true;
    states := '[]';
    lossy := null;
    for ask in
      select *
      from json_to_recordset(question) as a (n int, k text, a text, c bigint, e bigint, m bigint, t bigint)
      order by a.n
    loop
      used_now := 0;
      previous_now := 0;
      previous_in_period := null;
      -- A condition on `ends` could make the planner scan its index.
      for old in select * from holdfast_rate r where r.key in (ask.k, '!' || ask.k) loop
        continue when old.used = 0 or old.ends <= statement_timestamp();
        window_ends := timestamptz 'epoch' + interval '1 ms' * (old.at_ms + 2 * old.every_ms);
        -- A window that an earlier release stored can end a little later.
        per_call := case
          when old.used < old.every_ms
            or old.previous > 0
            or old.ends = window_ends
            or ask.a <> 'b' and old.ends between window_ends and window_ends + interval '1 s'
            then 1
          else old.every_ms
        end;

        if old.key = ask.k and ask.t > 0
          and (
            old.every_ms <> ask.e
            or old.used > ask.m * per_call
            or old.previous > ask.c
            or per_call <> (case when ask.a = 'b' then ask.e else 1 end)
          )
        then
          lossy := lossy || ask.k;
        end if;
        old.used := case
          when ask.a = 'b' then least(ask.m * ask.e, div(old.used::numeric * ask.e, per_call))
          else least(ask.c, ceil(old.used / per_call))
        end;
        old.previous := least(ask.c, old.previous);
        has_period := old.every_ms = ask.e;
        old.every_ms := ask.e;
        left_over := holdfast_rate_present(old, ask.a, ask.c, ask.e, now_ms);
        used_now := greatest(used_now, left_over.used);
        previous_now := greatest(previous_now, left_over.previous);
        if has_period then previous_in_period := greatest(previous_in_period, left_over.previous); end if;
      end loop;
      previous_now := coalesce(previous_in_period, previous_now);
      room := ask.m * ask.e - case when ask.a = 'b' then used_now else used_now * ask.e end
        - case when ask.a = 's' then previous_now * (ask.e - now_ms % ask.e) else 0 end;
      if ask.t * ask.e > room then allowed := false; end if;
      states := states || jsonb_build_array(jsonb_build_array(used_now, previous_now));
    end loop;

    if allowed and lossy is not null then
      insert into holdfast_rate (key, at_ms, used, previous, every_ms, ends)
        select '!' || r.key, r.at_ms, r.used, r.previous, r.every_ms, r.ends
        from holdfast_rate r
        where r.key = any(lossy)
        on conflict (key) do update
          set at_ms = excluded.at_ms,
            used = excluded.used,
            previous = excluded.previous,
            every_ms = excluded.every_ms,
            ends = excluded.ends;
    end if;

    if allowed then
      update holdfast_rate r
        set at_ms = now_ms,
          every_ms = a.e,
          previous = (states -> a.n ->> 1)::bigint,
          used = (states -> a.n ->> 0)::bigint + case when a.a = 'b' then a.t * a.e else a.t end,
          ends = timestamptz 'epoch' + interval '1 ms' * (
            now_ms + case
              when a.a <> 'b' then 2 * a.e
              when b.refill_ms - 2 * a.e between 0 and 1000 then 2 * a.e + 1001
              else b.refill_ms
            end
          )
        from json_to_recordset(question) as a (n int, k text, a text, c bigint, e bigint, t bigint),
          lateral (select ((states -> a.n ->> 0)::bigint + a.t * a.e) / a.c + 1 as refill_ms) b
        where r.key = a.k and a.t > 0;

      select coalesce(
        jsonb_agg(
          jsonb_build_array(
            (states -> a.n ->> 0)::bigint + case when a.a = 'b' then a.t * a.e else a.t end,
            (states -> a.n ->> 1)::bigint
          )
          order by a.n
        ),
        '[]'
      )
        into states
        from json_to_recordset(question) as a (n int, a text, e bigint, t bigint);
    end if;

    answers := answers || jsonb_build_array(jsonb_build_array(allowed) || states);
  end loop;

  -- Last, so that no call waits for a row while it has locked expired ones.
  delete from holdfast_rate r
    where r.key in (
      select o.key from holdfast_rate o
      where o.ends <= statement_timestamp() and o.key <> all(keys)
      order by o.ends limit 2 * cardinality(keys) for update skip locked
    );
  return json_build_array(now_ms, answers);
end $take$
;

-- The usage of a row at `now_ms`, after the bucket has refilled or the window has moved on.
create or replace function holdfast_rate_present(
  r holdfast_rate, algorithm text, count bigint, every bigint, now_ms bigint, out used bigint, out previous bigint
)
language plpgsql immutable as $present$
begin
  used := r.used;
  previous := 0;
  if algorithm = 'b' then
    if r.every_ms <> every then used := floor(used::numeric * every / r.every_ms); end if;
    used := greatest(0, used - greatest(0, now_ms - r.at_ms) * count);
  elsif r.at_ms / every = now_ms / every then
    previous := r.previous;
  elsif r.at_ms / every = now_ms / every - 1 then
    previous := used;
    used := 0;
  else
    used := 0;
  end if;
end $present$
;

-- Refunds, resets, blocks and hit counters: see `shared/rates/steps.ts`. A refund follows `refundRate` in
-- `shared/rates/stored-rate.ts`.
create or replace function holdfast_rate_apply(steps jsonb) returns json
language plpgsql set enable_seqscan = off set jit = off set plan_cache_mode = force_generic_plan as $apply$
declare
  epoch constant timestamptz := 'epoch';
  results json[] := array_fill(null::json, array[jsonb_array_length(steps)]);
  now_ms bigint;
  window_ends timestamptz;
  s record;
  r holdfast_rate;
begin
  perform set_config('synchronous_commit', 'off', true);
  for s in
    select n, e ->> 0 as kind, (e ->> 1) collate "C" as k, (e ->> 2)::bigint as duration, (e ->> 3)::bigint as most,
      (e ->> 4)::bigint as amount
    from jsonb_array_elements(steps) with ordinality as a (e, n)
    order by k, n
  loop
    now_ms := floor(date_part('epoch', clock_timestamp()) * 1000);
    if s.kind = 'clear' then
      delete from holdfast_rate where key = s.k;
      delete from holdfast_rate where key = '!' || s.k;
      continue;
    elsif s.kind like 'refund%' then
      perform from holdfast_rate where key = s.k for update;
      for r in select * from holdfast_rate where key in (s.k, '!' || s.k) for update loop
        continue when r.key <> s.k and r.every_ms <> s.duration;
        window_ends := epoch + interval '1 ms' * (r.at_ms + 2 * r.every_ms);
        if r.used < r.every_ms
          or r.previous > 0
          or r.ends = window_ends
          or s.kind = 'refund-window' and r.ends between window_ends and window_ends + interval '1 s'
        then
          r.used := r.used - s.amount;
          -- A row without usage is skipped when read, so it becomes the row of the previous window.
          if r.used <= 0 then
            r.used := greatest(0, r.previous + r.used);
            r.previous := 0;
            r.at_ms := r.at_ms - r.at_ms % r.every_ms - 1;
            r.ends := epoch + interval '1 ms' * (r.at_ms + 2 * r.every_ms);
          end if;
        else
          r.used := greatest(0, r.used - s.amount * r.every_ms);
          if r.used between 1 and r.every_ms - 1 then
            r.at_ms := r.at_ms - div((r.every_ms - r.used)::numeric * s.duration, r.every_ms * s.most);
            r.used := r.every_ms;
            if r.ends = epoch + interval '1 ms' * (r.at_ms + 2 * r.every_ms) then
              r.ends := r.ends + interval '1001 ms';
            end if;
          end if;
        end if;
        update holdfast_rate set at_ms = r.at_ms, used = r.used, previous = r.previous, ends = r.ends where key = r.key;
      end loop;
      continue;
    elsif s.kind = 'block' then
      insert into holdfast_rate as o (key, at_ms, ends)
        values (s.k, now_ms + s.duration, epoch + interval '1 ms' * (now_ms + s.duration))
        on conflict (key) do update set at_ms = excluded.at_ms, ends = excluded.ends
        where o.at_ms < excluded.at_ms;
      continue;
    elsif s.kind = 'read' then
      select * into r from holdfast_rate where key = s.k and at_ms > now_ms;
    elsif s.kind = 'undo' then
      update holdfast_rate
        set used = greatest(0, used - (previous = 0)::int)
        where key = s.k and at_ms > now_ms
        returning * into r;
    else
      insert into holdfast_rate as o (key, used, at_ms, ends)
        values (s.k, 1, now_ms + s.duration, epoch + interval '1 ms' * (now_ms + s.duration))
        on conflict (key) do update
          set used = case when o.at_ms > now_ms then o.used + (o.previous = 0)::int else 1 end,
            previous = case when o.at_ms > now_ms then o.previous else 0 end,
            at_ms = case when o.at_ms > now_ms then o.at_ms else excluded.at_ms end,
            ends = case when o.at_ms > now_ms then o.ends else excluded.ends end
        returning * into r;
    end if;

    continue when not found;

    -- The window may have begun during the wait for the row.
    if r.at_ms <> now_ms + s.duration then now_ms := floor(date_part('epoch', clock_timestamp()) * 1000); end if;
    if s.kind in ('restart', 'double', 'freeze') and r.used > s.most and r.previous = 0 then
      if s.kind = 'freeze' then r.previous := r.at_ms; end if;
      r.at_ms := now_ms + least(
        3153600000000, s.amount * case when s.kind = 'double' then 2 ^ least(42, r.used - s.most - 1) else 1 end
      );
      update holdfast_rate
        set previous = r.previous, at_ms = r.at_ms, ends = epoch + interval '1 ms' * r.at_ms
        where key = s.k;
    end if;

    results[s.n] := json_build_array(
      r.used, greatest(0, r.at_ms - now_ms), case when r.previous = 0 then -1 else greatest(0, r.previous - now_ms) end
    );
  end loop;

  delete from holdfast_rate
    where key = any(array(
      select o.key from holdfast_rate o
      where o.ends <= statement_timestamp()
      order by o.ends limit 2 * cardinality(results) for update skip locked
    ));
  return to_json(results);
end $apply$
;
