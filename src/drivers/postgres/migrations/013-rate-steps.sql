-- | Refunds, resets, blocks and hit counters: see `shared/rates/steps.ts`. A block or a counter has its end in `at_ms` too. A counter
-- | has its hits in `used`, and while it is frozen the end of its window in `previous`. `011-saved-rates.sql` explains the settings.

-- | Gives each blocked limit a cost above every capacity, so that its request consumes nothing.
-- | `block_keys` maps the key of each limit to that of its block.
create or replace function holdfast_rate_take_v4(questions json, block_keys json) returns json
language plpgsql set enable_seqscan = off set jit = off as $take$
declare
  now_ms bigint := floor(extract(epoch from clock_timestamp()) * 1000);
  blocks jsonb;
begin
  select jsonb_object_agg(b.key, r.at_ms - now_ms) into blocks from json_each_text(block_keys) b,
    lateral (select at_ms from holdfast_rate where key = b.value and at_ms > now_ms limit 1) r;
  if blocks is not null then
    select json_agg((select jsonb_agg(case when blocks -> (a ->> 'k') is null then a else a || '{"t":1000001}' end)
      from jsonb_array_elements(q) a) order by n) into questions
    from jsonb_array_elements(questions::jsonb) with ordinality as e (q, n);
  end if;
  return json_build_array(holdfast_rate_take_v3(questions), blocks);
end $take$
;

-- | Locks rows in key order, so that no two callers deadlock. A refund follows `refundRate` in `shared/rates/stored-rate.ts`.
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
  for s in select n, e ->> 0 as kind, (e ->> 1) collate "C" as k, (e ->> 2)::bigint as duration, (e ->> 3)::bigint as most,
    (e ->> 4)::bigint as amount from jsonb_array_elements(steps) with ordinality as a (e, n) order by k, n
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
        if r.used < r.every_ms or r.previous > 0 or r.ends = window_ends
          or s.kind = 'refund-window' and r.ends between window_ends and window_ends + interval '1 s' then
          r.used := r.used - s.amount;
          -- | A row without usage is skipped when read, so it becomes the row of the previous window.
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
            if r.ends = epoch + interval '1 ms' * (r.at_ms + 2 * r.every_ms) then r.ends := r.ends + interval '1001 ms'; end if;
          end if;
        end if;
        update holdfast_rate set at_ms = r.at_ms, used = r.used, previous = r.previous, ends = r.ends where key = r.key;
      end loop;
      continue;
    elsif s.kind = 'block' then
      insert into holdfast_rate as o (key, at_ms, ends) values (s.k, now_ms + s.duration, epoch + interval '1 ms' * (now_ms + s.duration))
      on conflict (key) do update set at_ms = excluded.at_ms, ends = excluded.ends where o.at_ms < excluded.at_ms;
      continue;
    elsif s.kind = 'read' then
      select * into r from holdfast_rate where key = s.k and at_ms > now_ms;
    elsif s.kind = 'undo' then
      update holdfast_rate set used = greatest(0, used - (previous = 0)::int) where key = s.k and at_ms > now_ms returning * into r;
    else
      insert into holdfast_rate as o (key, used, at_ms, ends)
      values (s.k, 1, now_ms + s.duration, epoch + interval '1 ms' * (now_ms + s.duration))
      on conflict (key) do update set used = case when o.at_ms > now_ms then o.used + (o.previous = 0)::int else 1 end,
        previous = case when o.at_ms > now_ms then o.previous else 0 end,
        at_ms = case when o.at_ms > now_ms then o.at_ms else excluded.at_ms end,
        ends = case when o.at_ms > now_ms then o.ends else excluded.ends end
      returning * into r;
    end if;
    continue when not found;
    -- | The window may have begun during the wait for the row.
    if r.at_ms <> now_ms + s.duration then now_ms := floor(date_part('epoch', clock_timestamp()) * 1000); end if;
    if s.kind in ('restart', 'double', 'freeze') and r.used > s.most and r.previous = 0 then
      if s.kind = 'freeze' then r.previous := r.at_ms; end if;
      r.at_ms := now_ms + least(3153600000000, s.amount * case when s.kind = 'double' then 2 ^ least(42, r.used - s.most - 1) else 1 end);
      update holdfast_rate set previous = r.previous, at_ms = r.at_ms, ends = epoch + interval '1 ms' * r.at_ms where key = s.k;
    end if;
    results[s.n] := json_build_array(r.used, greatest(0, r.at_ms - now_ms),
      case when r.previous = 0 then -1 else greatest(0, r.previous - now_ms) end);
  end loop;
  delete from holdfast_rate where key = any(array(select o.key from holdfast_rate o where o.ends <= statement_timestamp()
    order by o.ends limit 2 * cardinality(results) for update skip locked));
  return to_json(results);
end $apply$
;
