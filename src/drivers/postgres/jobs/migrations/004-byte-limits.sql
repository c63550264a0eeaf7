-- | Limits the maintenance of each name to about `p_bytes` in one call. Each function succeeds that of
-- | `002-shared-batches.sql`, which describes it.
create or replace function holdfast_job_maintain_one_v2(p_scope text, p_now bigint, p_dues bigint[], p_until bigint, p_bytes bigint) returns json
language plpgsql as $maintain_one$
declare
  v_unreported json;
  v_next bigint := p_until;
  v_due bigint;
  v_state text;
  v_keys text[];
  v_bytes bigint;
  v_parts bigint := 0;
  one record;
  v_linger bigint := 0;
begin
  for place in 1..4 loop
    v_state := ('{reporting,delayed,running,ended}'::text[])[place];
    v_due := p_dues[place];
    if v_state = 'ended' and v_due <= p_now then v_linger := coalesce((select 60000 from holdfast_job_linger l where l.scope = p_scope and l.expires > p_now), 0); end if;
    if v_due + v_linger <= p_now and p_bytes > 0 then
      v_keys := '{}';
      -- | `octet_length` does not read a value that is stored out of line.
      for one in
        select key, seq, entries, outputs,
          500 + octet_length(input) + octet_length(meta) + coalesce(octet_length(progress), 0) + coalesce(octet_length(result), 0) as bytes
        from holdfast_job where scope || state = p_scope || v_state and due <= p_now - v_linger and due >= v_due
        order by due limit 1000 for no key update skip locked
      loop
        v_keys := array_append(v_keys, one.key);
        p_bytes := p_bytes - one.bytes;
        if v_state = 'ended' and (one.entries > 0 or one.outputs > 0) then
          select (select coalesce(sum(100 + octet_length(value)), 0) from holdfast_job_entry where job = one.seq)
            + (select coalesce(sum(100 + octet_length(value)), 0) from holdfast_job_output where job = one.key) into v_bytes;
          p_bytes := p_bytes - v_bytes;
          v_parts := v_parts + coalesce(one.outputs, 0);
        end if;
        exit when p_bytes <= 0 or v_parts >= 100000;
      end loop;
      if v_state = 'reporting' then
        with asked as (
          update holdfast_job set due = p_now + 10000 where key = any(v_keys)
          returning id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created, started, changed, due, tags, receipt)
        select json_agg(asked) into v_unreported from asked;
      elsif v_state = 'ended' then
        with gone as (delete from holdfast_job where key = any(v_keys) returning seq, entries)
        delete from holdfast_job_entry where job = any(array(select seq from gone where entries > 0));
      else
        update holdfast_job set state = 'waiting', receipt = coalesce(lease, receipt), lease = null, debounce = null,
          status = case when pinned then status else 'waiting' end, changed = case when pinned then changed else greatest(changed, p_now) end
        where key = any(v_keys);
      end if;
      select due into v_due from holdfast_job where scope || state = p_scope || v_state and due between v_due and greatest(v_next, p_now)
      order by due limit 1;
    end if;
    v_next := least(v_next, v_due + v_linger);
  end loop;
  return json_build_array(v_unreported, v_next);
end $maintain_one$;

create or replace function holdfast_job_maintain_v2(p_scopes text[], p_now bigint, p_bytes bigint, p_scans jsonb, inout p_positions jsonb, out o_results json)
language plpgsql set lock_timeout = '10ms' as $maintain$
declare
  v_results json[] := '{}';
  v_done json;
  v_more boolean;
  v_due bigint;
  one record;
begin
  for one in
    select name.scope, 9000000000000000 as until, array[
      (select due from holdfast_job where scope || state = name.scope || 'reporting'  order by due limit 1),
      (select due from holdfast_job where scope || state = name.scope || 'delayed'  order by due limit 1),
      (select due from holdfast_job where scope || state = name.scope || 'running'  order by due limit 1),
      (select due from holdfast_job where scope || state = name.scope || 'ended'  order by due limit 1)] as dues,
      (select expires from holdfast_job_rate r where r.scope = name.scope order by expires limit 1) as expires
    from unnest(p_scopes) as name (scope)
  loop
    v_done := null;
    v_due := least(one.until, one.dues[1], one.dues[2], one.dues[3], one.dues[4]);
    v_more := false;
    if least(v_due, one.expires) <= p_now then
      -- | After 100 ms, the remaining names are left for the next call.
      if floor(extract(epoch from clock_timestamp()) * 1000)::bigint < p_now + 100 or cardinality(v_results) = 0 then
        begin
          if one.expires <= p_now then
            delete from holdfast_job_rate where name = any(array(
              select name from holdfast_job_rate where scope = one.scope and expires <= p_now
              order by expires limit 1000 for update skip locked));
          end if;
          v_done := holdfast_job_maintain_one_v2(one.scope, p_now, one.dues, one.until, p_bytes);
          v_due := v_done ->> 1;
        exception when lock_not_available or deadlock_detected then null;
        end;
      end if;
      if p_scans is not null then
        p_positions := p_positions || holdfast_job_locate_all(jsonb_build_object(one.scope, p_scans -> one.scope), p_positions);
      end if;
      if v_due <= p_now then
        perform from holdfast_job where scope || state = one.scope || 'delayed' and due between v_due and p_now
        limit 1 for no key update skip locked;
        v_more := found;
      end if;
    end if;
    v_results := array_append(v_results, json_build_array(nullif(v_due, 9000000000000000), v_done -> 0, v_more));
  end loop;
  o_results := array_to_json(v_results);
end $maintain$;

create or replace function holdfast_job_maintain_from_v2(p_scopes text[], p_now bigint, p_bytes bigint, p_scans jsonb, inout p_positions jsonb, out o_results json)
language plpgsql set lock_timeout = '10ms' as $maintain$
declare
  v_results json[] := '{}';
  v_done json;
  v_more boolean;
  v_due bigint;
  one record;
begin
  for one in
    -- | A finished lease leaves a dead index entry with a future due time. While Postgres must keep those entries, the search
    -- | for a busy name's next due time stops early, and the worker polls again at that time.
    select name.scope, case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end as until, array[
      (select due from holdfast_job where scope || state = name.scope || 'reporting' and due between coalesce((p_positions -> name.scope ->> case when 'reporting' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0) and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end order by due limit 1),
      (select due from holdfast_job where scope || state = name.scope || 'delayed' and due between coalesce((p_positions -> name.scope ->> case when 'delayed' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0) and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end order by due limit 1),
      (select due from holdfast_job where scope || state = name.scope || 'running' and due between coalesce((p_positions -> name.scope ->> case when 'running' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0) and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end order by due limit 1),
      (select due from holdfast_job where scope || state = name.scope || 'ended' and due between coalesce((p_positions -> name.scope ->> case when 'ended' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0) and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end order by due limit 1)] as dues,
      (select expires from holdfast_job_rate r where r.scope = name.scope order by expires limit 1) as expires
    from unnest(p_scopes) as name (scope)
  loop
    v_done := null;
    v_due := least(one.until, one.dues[1], one.dues[2], one.dues[3], one.dues[4]);
    v_more := false;
    if least(v_due, one.expires) <= p_now then
      if floor(extract(epoch from clock_timestamp()) * 1000)::bigint < p_now + 100 or cardinality(v_results) = 0 then
        begin
          if one.expires <= p_now then
            delete from holdfast_job_rate where name = any(array(
              select name from holdfast_job_rate where scope = one.scope and expires <= p_now
              order by expires limit 1000 for update skip locked));
          end if;
          v_done := holdfast_job_maintain_one_v2(one.scope, p_now, one.dues, one.until, p_bytes);
          v_due := v_done ->> 1;
        exception when lock_not_available or deadlock_detected then null;
        end;
      end if;
      if p_scans is not null then
        p_positions := p_positions || holdfast_job_locate_all(jsonb_build_object(one.scope, p_scans -> one.scope), p_positions);
      end if;
      if v_due <= p_now then
        perform from holdfast_job where scope || state = one.scope || 'delayed' and due between v_due and p_now
        limit 1 for no key update skip locked;
        v_more := found;
      end if;
    end if;
    v_results := array_append(v_results, json_build_array(nullif(v_due, 9000000000000000), v_done -> 0, v_more));
  end loop;
  o_results := array_to_json(v_results);
end $maintain$;

-- | The route `revive`: a `retry` that takes a unique key, or a `delete` with a successor. Like an add, a retry locks the key
-- | before the job. A write with no allowed `states` is refused.
create or replace function holdfast_job_revive(p_write json, p_place bigint, p_now bigint) returns json
language plpgsql as $revive$
declare
  v_scope text := p_write ->> 'scope';
  v_id text := p_write ->> 'id';
  v_key text;
  v_is_new_key boolean;
  v_is_refused boolean;
  v_result json;
  v_state text;
  v_due bigint;
  v_seq bigint;
  v_created bigint;
  s record;
begin
  if p_write ->> 'route' <> 'revive' then return holdfast_job_write_one(p_write, p_place, p_now); end if;
  if p_write ->> 'move' = 'retry' then
    v_key := coalesce(p_write ->> 'unique_key', (select unique_key from holdfast_job where key = v_scope || v_id));
    if v_key is not null then
      insert into holdfast_job_unique (key, id) values (v_scope || v_key, v_id) on conflict (key) do update set id = excluded.id where false;
      v_is_new_key := found;
      v_is_refused := holdfast_job_find_holder(v_scope, v_key, 'ended', false) is not null;
    end if;
  else
    select * into s from json_to_record(p_write -> 'successor') as (
      replaces json, input text, meta text, "group" text, priority int, "delayMs" bigint, "dueAtMs" bigint, tags text, entries json);
    select created into v_created from holdfast_job where key = v_scope || v_id
      and created = (s.replaces ->> 'createdAtMs')::bigint and changed = (s.replaces ->> 'changedAtMs')::bigint for update;
    v_is_refused := not found;
  end if;
  if v_is_refused then p_write := p_write::jsonb || '{"states":""}'; end if;
  v_result := holdfast_job_write_one(p_write, p_place, p_now);
  if v_result ->> 1 <> 'applied' then
    if v_is_new_key then delete from holdfast_job_unique where key = v_scope || v_key; end if;
  elsif v_key is not null then
    update holdfast_job_unique set id = v_id where key = v_scope || v_key;
    update holdfast_job set unique_key = v_key where key = v_scope || v_id and unique_key is null;
  elsif p_write ->> 'move' = 'delete' then
    v_due := greatest(p_now, coalesce(s."dueAtMs", p_now + s."delayMs"));
    v_state := case when v_due > p_now then 'delayed' else 'waiting' end;
    insert into holdfast_job (seq, created, changed, due, priority, entries, child, key, scope, id, grp, state, status, meta, input, tags)
    values (nextval('holdfast_job_seq'), greatest(p_now, v_created + 1), p_now, v_due, s.priority, json_array_length(s.entries), false,
      v_scope || v_id, v_scope, v_id, s."group", v_state, v_state, s.meta, s.input, s.tags) returning seq into v_seq;
    insert into holdfast_job_entry (job, position, name, value)
    select v_seq, place, v_seq || ':' || (one ->> 'key'), one ->> 'value' from json_array_elements(s.entries) with ordinality as e (one, place);
    return json_build_array(p_place, 'applied', v_state, v_state, json_array_length(s.entries));
  end if;
  return v_result;
end $revive$;

-- | `holdfast_job_write_batch` for a call that has the route `revive`.
create or replace function holdfast_job_write_each(p_writes json, p_waits boolean, p_now bigint) returns json
language plpgsql set lock_timeout = '10ms' as $each$
declare
  v_results json[];
  v_locked text[] := '{}';
  one record;
begin
  if p_waits then perform set_config('lock_timeout', '1s', true); end if;
  begin
    return (select json_agg(holdfast_job_revive(write, place, p_now)) from json_array_elements(p_writes) with ordinality as w (write, place));
  exception when lock_not_available or deadlock_detected then
    perform set_config('lock_timeout', '1ms', true);
  end;
  for one in select *, (write ->> 'scope') || (write ->> 'id') as key from json_array_elements(p_writes) with ordinality as w (write, place) loop
    begin
      if one.key <> all(v_locked) then
        v_results := v_results || holdfast_job_revive(one.write, one.place, p_now);
        continue;
      end if;
    exception when lock_not_available or deadlock_detected then
      v_locked := v_locked || one.key;
    end;
    v_results := v_results || json_build_array(one.place, 'locked');
  end loop;
  return array_to_json(v_results);
end $each$;

-- | If a scope of `p_pauses` is in a timed pause, nothing changes, and the result is an object with the time left of each such
-- | scope. An element of `p_pauses` is `pause:` and the scope.
create or replace function holdfast_job_exchange_batch_v2(
  p_writes json, p_count int, p_routes text, p_waits boolean, p_maintained text[], p_takes json, p_gated boolean, p_surveys json,
  p_scans jsonb, p_bytes bigint, p_pauses text[])
returns text language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off set enable_mergejoin = off set jit = off set plan_cache_mode = force_generic_plan set lock_timeout = '4s' as $exchange$
declare
  v_now bigint;
  v_written json;
  v_maintained json;
  v_taken json;
  v_surveyed json;
  v_positions jsonb;
  v_admitted bigint[];
  v_outcome record;
begin
  if p_routes <> 'probe' or p_maintained is not null or p_takes is not null then lock table holdfast_job in row exclusive mode; end if;
  v_now := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
  if p_pauses is not null then
    perform from holdfast_job_linger where scope = any(p_pauses) and expires > v_now;
    if found then
      return (select coalesce(json_object_agg(substr(scope, 7), expires - v_now), '{}')::text
        from holdfast_job_linger where scope = any(p_pauses) and expires > v_now);
    end if;
  end if;
  if strpos(p_routes, 'revive') > 0 then v_written := holdfast_job_write_each(p_writes, p_waits, v_now);
  elsif p_writes is not null then v_written := holdfast_job_write_batch(p_writes, p_count, p_routes, p_waits, v_now); end if;
  if p_scans is not null then v_positions := holdfast_job_locate_all(p_scans, null); end if;
  if p_maintained is not null then
    if p_scans is null then v_outcome := holdfast_job_maintain_v2(p_maintained, v_now, p_bytes, null, null);
    else v_outcome := holdfast_job_maintain_from_v2(p_maintained, v_now, p_bytes, p_scans, v_positions);
    end if;
    v_maintained := v_outcome.o_results;
    v_positions := v_outcome.p_positions;
  end if;
  if p_gated then v_admitted := holdfast_job_admit(p_takes, v_now); end if;
  if p_takes is not null and p_scans is null then
    if p_count <= 1 and json_array_length(p_takes) = 1 then perform from holdfast_job where state = 'waiting' and scope || grp >= (p_takes -> 0 ->> 'scope') and scope || grp < left((p_takes -> 0 ->> 'scope'), -1) || ';' order by scope || grp desc limit 1;
      if not found then p_takes := null; end if;
    end if;
    if p_takes is not null then v_taken := holdfast_job_lease(p_takes, v_admitted, v_now, null); end if;
  elsif p_takes is not null then v_taken := holdfast_job_lease_from(p_takes, v_admitted, v_now, v_positions);
  end if;
  if p_surveys is not null then
    if p_scans is not null and v_taken is not null then v_positions := holdfast_job_locate_all(p_scans, v_positions); end if;
    select json_agg(holdfast_job_survey_from(one ->> 'scope', one, v_now, v_positions -> (one ->> 'scope')) order by place) into v_surveyed
    from json_array_elements(p_surveys) with ordinality as survey (one, place);
  end if;
  return json_build_array(v_now, v_written, v_maintained, v_taken, v_surveyed, v_positions)::text;
end $exchange$;
;
