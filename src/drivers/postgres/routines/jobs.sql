-- Jobs and workflows. One call serves many job names, and the common cases use one statement for all of them, so an
-- extra name costs a few index lookups. `../jobs/exchange-call.ts` has the formats of arguments and results. Times are
-- milliseconds since 1970.
--
-- A `scope` is the namespace and job name, and no scope is a prefix of another. It ends with `:`, so the same text
-- ending with `;` is the upper bound of its keys. Each access path has an index on its own expression, such as `scope
-- || grp`, so that no query can pick the wrong index.
--
-- The `set` clauses fix the plans. A plan made for an empty table would scan all of it, and be kept when it is full.
-- With sequential scans disabled, a query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms
-- a statement, so JIT is off too. A function without such clauses inherits those of its caller.
--
-- A lookup by a unique key is written as a range with `order by … desc limit 1`. While an open transaction keeps the
-- old versions of a busy row, a lookup with `=` reads them all. Equal keys are indexed in the order of their pages, so
-- a backward scan usually meets the current version first. The planner would drop the order after `=`.
--
-- `holdfast_job_insert`, `holdfast_job_find_holder` and `holdfast_job_merge_counts` are in
-- `../jobs/migrations/002-shared-batches-functions.sql`, because triggers and `holdfast_begin_job` call them by a fixed
-- name.

-- # Adding jobs

-- Returns what `holdfast_job_insert` returns, and `[position]` for a job whose row another transaction has locked.
--
-- A batched statement waits for the table for as long as a statement may take, because no name can proceed without it.
-- It waits for a row only as long as Holdfast's own statements lock one. That is also too short for the deadlock
-- detector to abort it. An insert cannot skip a locked row, so if the batch hits one, it is rolled back and each job is
-- tried separately.
create or replace function holdfast_job_add_batch(p_jobs json, p_waits boolean) returns text
language plpgsql set lock_timeout = '4s' as $add$
declare
  v_results json[] := '{}';
  v_one json;
  j record;
begin
  lock table holdfast_job in row exclusive mode;
  perform set_config('lock_timeout', case when p_waits then '1s' else '10ms' end, true);
  begin
    return array_to_json(holdfast_job_insert(p_jobs))::text;
  exception when lock_not_available or deadlock_detected then
    perform set_config('lock_timeout', '1ms', true);
  end;
  for j in select * from json_array_elements(p_jobs) with ordinality as given (job, place) loop
    begin
      v_one := (holdfast_job_insert(json_build_array(j.job)))[1];
      if v_one is not null then
        v_results := v_results || json_build_array(j.place, v_one -> 1, v_one -> 2, v_one -> 3);
      end if;
    exception when lock_not_available or deadlock_detected then
      v_results := v_results || json_build_array(j.place);
    end;
  end loop;

  return array_to_json(v_results)::text;
end $add$
;

-- A fast path for jobs without a debounce key, unique key or journal entry. It assumes that their ids are new, which
-- saves the conflict check, and falls back to `holdfast_job_add_batch` if one is not.
create or replace function holdfast_job_add_new(p_jobs json) returns text
language plpgsql set lock_timeout = '10ms' set plan_cache_mode = force_generic_plan as $add_new$
declare
  v_now bigint;
begin
  -- The lock comes first, so that no scan position moves past a job that is still being added.
  lock table holdfast_job in row exclusive mode;
  v_now := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
  insert into holdfast_job
    (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input, tags)
    select nextval('holdfast_job_seq'), v_now, v_now, due, priority, child, scope || id, scope, id, grp,
      case when given.due = v_now then 'waiting' else 'delayed' end,
      case when given.due = v_now then 'waiting' else 'delayed' end, meta, input, tags
    from (
      select *, greatest(v_now, coalesce(at, v_now + delay)) as due
      from json_to_recordset(p_jobs) as (
        scope text, id text, input text, meta text, grp text, priority int, delay bigint, child boolean, tags text,
        at bigint
      )
    ) given;
  return '[]';
exception when unique_violation or lock_not_available or deadlock_detected then
  return holdfast_job_add_batch(p_jobs, false);
end $add_new$
;

-- # The exchange

-- A worker's round trip: it applies writes, does maintenance, leases jobs and counts the jobs of each group, in this
-- order. `p_scans` is set while an open transaction keeps old row versions, and selects the functions that start from
-- scan positions.
--
-- If a scope of `p_pauses` is in a timed pause, nothing changes, and the result is an object with the time left of each
-- such scope. An element of `p_pauses` is `pause:` and the scope.
create or replace function holdfast_job_exchange_batch(
  p_writes json, p_count int, p_routes text, p_waits boolean, p_maintained text[], p_takes json, p_gated boolean,
  p_surveys json, p_scans jsonb, p_bytes bigint, p_pauses text[]
) returns text
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set plan_cache_mode = force_generic_plan set lock_timeout = '4s' as $exchange$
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
  -- The lock comes before the clock is read, so that no scan position moves past a job that this call changes.
  if p_routes <> 'probe' or p_maintained is not null or p_takes is not null then
    lock table holdfast_job in row exclusive mode;
  end if;
  v_now := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
  if p_pauses is not null then
    perform from holdfast_job_linger where scope = any(p_pauses) and expires > v_now;
    if found then
      return (
        select coalesce(json_object_agg(substr(scope, 7), expires - v_now), '{}')::text
        from holdfast_job_linger
        where scope = any(p_pauses) and expires > v_now
      );
    end if;
  end if;

  if strpos(p_routes, 'revive') > 0 then
    v_written := holdfast_job_write_each(p_writes, p_waits, v_now);
  elsif p_writes is not null then
    v_written := holdfast_job_write_batch(p_writes, p_count, p_routes, p_waits, v_now);
  end if;
  if p_scans is not null then v_positions := holdfast_job_locate_all(p_scans, null); end if;
  if p_maintained is not null then
    if p_scans is null then
      v_outcome := holdfast_job_maintain(p_maintained, v_now, p_bytes, null, null);
    else
      v_outcome := holdfast_job_maintain_from(p_maintained, v_now, p_bytes, p_scans, v_positions);
    end if;
    v_maintained := v_outcome.o_results;
    v_positions := v_outcome.p_positions;
  end if;

  if p_gated then v_admitted := holdfast_job_admit(p_takes, v_now); end if;
  if p_takes is not null and p_scans is null then
    -- A single take often finds nothing, and this lookup costs less than the statement that leases.
    if p_count <= 1 and json_array_length(p_takes) = 1 then
      perform from holdfast_job
        where state = 'waiting' and scope || grp >= (p_takes -> 0 ->> 'scope')
          and scope || grp < left((p_takes -> 0 ->> 'scope'), -1) || ';'
        order by scope || grp desc limit 1;
      if not found then p_takes := null; end if;
    end if;

    if p_takes is not null then v_taken := holdfast_job_lease(p_takes, v_admitted, v_now, null); end if;
  elsif p_takes is not null then
    v_taken := holdfast_job_lease_from(p_takes, v_admitted, v_now, v_positions);
  end if;

  if p_surveys is not null then
    if p_scans is not null and v_taken is not null then
      v_positions := holdfast_job_locate_all(p_scans, v_positions);
    end if;
    select json_agg(
      holdfast_job_survey_from(one ->> 'scope', one, v_now, v_positions -> (one ->> 'scope')) order by place
    )
      into v_surveyed
      from json_array_elements(p_surveys) with ordinality as survey (one, place);
  end if;

  return json_build_array(v_now, v_written, v_maintained, v_taken, v_surveyed, v_positions)::text;
end $exchange$
;

-- A fast path for an exchange that only appends one journal entry under a lease, as when a single workflow is running.
-- Setting up the batch statement would cost the server more than that write.
--
-- Returns `[status, entries]`, or null if it changed nothing. The caller then sends a full exchange.
create or replace function holdfast_job_append(p_key text, p_lease text, p_receipt text, p_attempt int, p_value text)
returns text
language plpgsql set enable_seqscan = off set plan_cache_mode = force_generic_plan set lock_timeout = '10ms' as $append$
declare
  j record;
begin
  update holdfast_job
    set entries = entries + 1, receipt = p_receipt, attempt = coalesce(p_attempt, attempt)
    where key = p_key and lease = p_lease and receipt is distinct from p_receipt
    returning seq, status, entries into j;
  if not found then return null; end if;
  insert into holdfast_job_entry (job, position, value) values (j.seq, j.entries, p_value);
  return '["' || j.status || '",' || j.entries || ']';
exception when lock_not_available or deadlock_detected then
  return null;
end $append$
;

-- # Writes

-- Returns `[position, outcome, state, status, entries]` for each write. The routes `probe` and `bulk` (steps, renewals
-- and results under a valid lease) each use one statement for all their writes. Other writes are applied one by one. If
-- the batch hits a locked row, it is rolled back and each write is tried separately.
create or replace function holdfast_job_write_batch(
  p_writes json, p_count int, p_routes text, p_waits boolean, p_now bigint
) returns json
language plpgsql set lock_timeout = '10ms' as $write$
declare
  v_results json[];
  v_places bigint[];
  v_locked text[] := '{}';
  one record;
begin
  if p_waits then perform set_config('lock_timeout', '1s', true); end if;
  begin
    -- A single write without journal entries needs only the update.
    if p_count = 1 and p_routes = 'bulk' and p_writes -> 0 -> 'entries' is null then
      update holdfast_job j
        set state = case when w.move = 'end' then case when child then 'reporting' else 'ended' end else state end,
          status = coalesce(w.ending, status),
          changed = case when w.move = 'end' then p_now else changed end,
          due = coalesce(p_now + case when w.move = 'end' and child then 10000 else w.ms end, due),
          retain = case when w.move = 'end' then w.ms end,
          lease = case when w.move = 'end' then null else j.lease end,
          entries = j.entries + coalesce(json_array_length(w.entries), 0),
          attempt = coalesce(w.attempt, j.attempt),
          receipt = coalesce(w.receipt, j.receipt),
          progress = coalesce(w.progress, j.progress),
          result = w.result
        from rows from (
          json_to_recordset(p_writes) as (
            route text, scope text, id text, lease text, receipt text, seen int, entries json, progress text,
            attempt int, move text, ms bigint, ending text, result text
          )
        ) with ordinality as w
        where w.route = 'bulk' and j.key = w.scope || w.id and j.lease = w.lease and (w.receipt = j.receipt) is not true
          and (w.seen <> j.entries) is not true
        returning array[json_build_array(1, 'applied', j.state, j.status, j.entries)] into v_results;
      if found then return array_to_json(v_results); end if;
    elsif strpos(p_routes, 'bulk') > 0 then
      with applied as (
        update holdfast_job j
        set state = case when w.move = 'end' then case when child then 'reporting' else 'ended' end else state end,
          status = coalesce(w.ending, status),
          changed = case when w.move = 'end' then p_now else changed end,
          due = coalesce(p_now + case when w.move = 'end' and child then 10000 else w.ms end, due),
          retain = case when w.move = 'end' then w.ms end,
          lease = case when w.move = 'end' then null else j.lease end,
          entries = j.entries + coalesce(json_array_length(w.entries), 0),
          attempt = coalesce(w.attempt, j.attempt),
          receipt = coalesce(w.receipt, j.receipt),
          progress = coalesce(w.progress, j.progress),
          result = w.result
        from rows from (
          json_to_recordset(p_writes) as (
            route text, scope text, id text, lease text, receipt text, seen int, entries json, progress text,
            attempt int, move text, ms bigint, ending text, result text
          )
        ) with ordinality as w
        where w.route = 'bulk' and j.key = w.scope || w.id and j.lease = w.lease and (w.receipt = j.receipt) is not true
          and (w.seen <> j.entries) is not true
        returning w.ordinality as place, j.seq, j.state, j.status, j.entries, w.entries as appended
      ), appended as (
        insert into holdfast_job_entry (job, position, name, value)
        select seq, entries - json_array_length(appended) + e.place, seq || ':' || (e.entry ->> 1), e.entry ->> 0
        from applied, json_array_elements(appended) with ordinality as e (entry, place)
      )
      select array_agg(json_build_array(place, 'applied', state, status, entries)), array_agg(place)
      into v_results, v_places
      from applied;
    end if;

    if strpos(p_routes, 'probe') > 0 then
      select v_results || array_agg(json_build_array(w.ordinality, 'applied', state, status, entries)),
        v_places || array_agg(w.ordinality)
        into v_results, v_places
        from rows from (
          json_to_recordset(p_writes) as (route text, scope text, id text, lease text)
        ) with ordinality as w,
          lateral (
            select state, status, entries from holdfast_job j
            where j.key = w.scope || w.id and j.lease = w.lease
            limit 1
          ) job
        where w.route = 'probe';
    end if;

    if cardinality(v_places) is distinct from p_count then
      for one in
        select *
        from json_array_elements(p_writes) with ordinality as w (write, place)
        where (place = any(v_places)) is not true
      loop
        v_results := v_results || holdfast_job_write_one(one.write, one.place, p_now);
      end loop;
    end if;

    return array_to_json(v_results);
  exception when lock_not_available or deadlock_detected then
    perform set_config('lock_timeout', '1ms', true);
  end;

  v_results := '{}';
  for one in
    select *, (write ->> 'scope') || (write ->> 'id') as key
    from json_array_elements(p_writes) with ordinality as w (write, place)
  loop
    begin
      -- After a locked row, the later writes of that job are skipped too, so that their order holds.
      if one.key <> all(v_locked) then
        v_results := v_results || holdfast_job_write_one(one.write, one.place, p_now);
        continue;
      end if;
    exception when lock_not_available or deadlock_detected then
      v_locked := v_locked || one.key;
    end;

    v_results := v_results || json_build_array(one.place, 'locked');
  end loop;

  return array_to_json(v_results);
end $write$
;

-- `holdfast_job_write_batch` for a call that has the route `revive`.
create or replace function holdfast_job_write_each(p_writes json, p_waits boolean, p_now bigint) returns json
language plpgsql set lock_timeout = '10ms' as $each$
declare
  v_results json[];
  v_locked text[] := '{}';
  one record;
begin
  if p_waits then perform set_config('lock_timeout', '1s', true); end if;
  begin
    return (
      select json_agg(holdfast_job_revive(write, place, p_now))
      from json_array_elements(p_writes) with ordinality as w (write, place)
    );
  exception when lock_not_available or deadlock_detected then
    perform set_config('lock_timeout', '1ms', true);
  end;

  for one in
    select *, (write ->> 'scope') || (write ->> 'id') as key
    from json_array_elements(p_writes) with ordinality as w (write, place)
  loop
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
end $each$
;

-- The route `revive`: a `retry` that takes a unique key, or a `delete` with a successor. Like an add, a retry locks the
-- key before the job. A write with no allowed `states` is refused.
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
      insert into holdfast_job_unique (key, id)
        values (v_scope || v_key, v_id)
        on conflict (key) do update set id = excluded.id
        where false;
      v_is_new_key := found;
      v_is_refused := holdfast_job_find_holder(v_scope, v_key, 'ended', false) is not null;
    end if;
  else
    select * into s
      from json_to_record(p_write -> 'successor') as (
        replaces json, input text, meta text, "group" text, priority int, "delayMs" bigint, "dueAtMs" bigint, tags text,
        entries json
      );
    select created into v_created
      from holdfast_job
      where key = v_scope || v_id and created = (s.replaces ->> 'createdAtMs')::bigint
        and changed = (s.replaces ->> 'changedAtMs')::bigint
      for update;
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
    insert into holdfast_job
      (seq, created, changed, due, priority, entries, child, key, scope, id, grp, state, status, meta, input, tags)
      values (
        nextval('holdfast_job_seq'), greatest(p_now, v_created + 1), p_now, v_due, s.priority,
        json_array_length(s.entries), false, v_scope || v_id, v_scope, v_id, s."group", v_state, v_state, s.meta,
        s.input, s.tags
      )
      returning seq into v_seq;
    insert into holdfast_job_entry (job, position, name, value)
      select v_seq, place, v_seq || ':' || (one ->> 'key'), one ->> 'value'
      from json_array_elements(s.entries) with ordinality as e (one, place);
    return json_build_array(p_place, 'applied', v_state, v_state, json_array_length(s.entries));
  end if;

  return v_result;
end $revive$
;

-- Applies one write of any other route. A job that is requeued at the back of its group gets a new `seq`, which is also
-- the key of its journal.
create or replace function holdfast_job_write_one(p_write json, p_place bigint, p_now bigint) returns json
language plpgsql as $one$
declare
  v_result json := case
    when p_write ->> 'route' = 'extended' then holdfast_job_write_extended(p_write, p_now)
    else holdfast_job_write(p_write ->> 'scope', json_build_array(p_write), p_now) -> 0
  end;
  v_key text;
  v_old bigint;
  v_new bigint;
begin
  if p_write ->> 'requeue' is not null and v_result ->> 0 = 'applied' then
    v_key := (p_write ->> 'scope') || (p_write ->> 'id');
    select seq into v_old from holdfast_job where key = v_key;
    update holdfast_job set seq = nextval('holdfast_job_seq') where key = v_key returning seq into v_new;
    update holdfast_job_entry set job = v_new, name = v_new || substr(name, strpos(name, ':')) where job = v_old;
  end if;

  return json_build_array(p_place, v_result -> 0, v_result -> 1, v_result -> 2, v_result -> 3);
end $one$
;

-- The route `extended`: a write with output or tags, one that clears only the entries it has seen, or a `reschedule`.
create or replace function holdfast_job_write_extended(p_write json, p_now bigint) returns json
language plpgsql as $extended$
declare
  v_result json;
  v_outputs int;
  v_due bigint;
  v_state text;
  w record;
  j record;
begin
  select *, scope || id as key into w
    from json_to_record(p_write) as (
      scope text, id text, seen int, keeps boolean, entries jsonb, output json, tags text, move text, ms bigint,
      at bigint, priority int, input text, meta text
    );
  if w.keeps then
    select seq, entries into j from holdfast_job where key = w.key for no key update;
    if j.entries > w.seen then
      p_write := p_write::jsonb || jsonb_build_object(
        'seen', j.entries,
        'entries', coalesce(w.entries, '[]') || (
          select jsonb_agg(jsonb_build_array(value, substr(name, strpos(name, ':') + 1)) order by position)
          from holdfast_job_entry
          where job = j.seq and position > w.seen
        )
      );
    end if;
  end if;

  v_result := holdfast_job_write(w.scope, json_build_array(p_write), p_now) -> 0;
  if v_result ->> 0 = 'applied' and (w.output is not null or w.tags is not null) then
    update holdfast_job
      set tags = nullif(coalesce(w.tags, tags), '{}'),
        outputs = coalesce(coalesce(outputs, 0) + json_array_length(w.output), outputs)
      where key = w.key
      returning outputs - json_array_length(w.output) into v_outputs;
    if v_outputs is not null then
      insert into holdfast_job_output (job, position, value)
        select w.key, v_outputs + place, value
        from json_array_elements_text(w.output) with ordinality as given (value, place)
        on conflict (job, position) do update set value = excluded.value;
    end if;
  end if;

  if v_result ->> 0 = 'applied' and w.move = 'reschedule' then
    v_due := coalesce(p_now + w.ms, w.at);
    v_state := case when v_due > p_now then 'delayed' when v_due <= p_now then 'waiting' else v_result ->> 1 end;
    update holdfast_job
      set state = v_state,
        status = v_state,
        changed = case when status = v_state then changed else p_now end,
        due = case when v_due is null then due else least(9000000000000000, greatest(p_now, v_due)) end,
        debounce = case when v_state = 'delayed' then debounce end,
        priority = coalesce(w.priority, priority),
        input = coalesce(w.input, input),
        meta = coalesce(w.meta, meta)
      where key = w.key;

    -- A waiting job whose priority changes keeps its due time, so no scan position would find it. A new epoch
    -- invalidates them.
    if v_due is null and v_state = 'waiting' and w.priority is not null then
      insert into holdfast_job_epoch as e (scope, epoch)
        values (w.scope, 1)
        on conflict (scope) do update set epoch = e.epoch + 1;
    end if;

    return json_build_array('applied', v_state, v_state, v_result -> 3);
  end if;

  return v_result;
end $extended$
;

-- The state machine of a job. Returns `[outcome, state, status, entries]` for each write. `states` lists the states in
-- which the write is allowed, and the `receipt` recognizes a write that is repeated after a lost reply.
create or replace function holdfast_job_write(p_scope text, p_writes json, p_now bigint) returns json
language plpgsql as $write$
declare
  v_answers json[] := '{}';
  v_outcome text;
  v_state text;
  v_status text;
  w record;
  j record;
begin
  for w in
    select *
    from json_to_recordset(p_writes) as (
      id text, lease text, receipt text, statuses text, states text, seen int, key text, clears boolean, entries json,
      progress text, attempt int, pin text, move text, ms bigint, ending text, result text
    )
  loop
    select seq, state, status, pinned, child, lease, receipt, entries, due, retain into j
      from holdfast_job
      where key = p_scope || w.id
      for no key update;
    if not found or (j.state = 'ended' and j.due <= p_now) then
      v_answers := v_answers || '["absent"]'::json;
      continue;
    end if;
    v_outcome := case
      when w.receipt = j.receipt then 'repeated'
      when w.lease is not null and w.lease is distinct from j.lease then 'refused'
      when strpos(w.statuses, j.status) = 0 or strpos(w.states, j.state) = 0 then 'refused'
      when w.seen <> j.entries then 'behind'
      else 'applied'
    end;

    if w.key is not null then
      if exists (select from holdfast_job_entry where name = j.seq || ':' || w.key) then
        v_outcome := 'repeated';
      end if;
    end if;
    v_state := j.state;
    v_status := j.status;
    if v_outcome = 'applied' then
      if w.clears or w.move = 'delete' then
        delete from holdfast_job_entry where job = j.seq;
        j.entries := 0;
      end if;
      if w.entries is not null then
        insert into holdfast_job_entry (job, position, name, value)
          select j.seq, j.entries + place, j.seq || ':' || (one ->> 1), one ->> 0
          from json_array_elements(w.entries) with ordinality as e (one, place);
        j.entries := j.entries + json_array_length(w.entries);
      end if;

      if w.move = 'renew' then
        j.due := p_now + w.ms;
      elsif w.move = 'release' then
        v_state := case when w.ms = 0 then 'waiting' else 'delayed' end;
        j.due := least(9000000000000000, p_now + w.ms);
      elsif w.move in ('retry', 'promote') or (w.move = 'wake' and j.state = 'delayed' and j.pinned) then
        v_state := 'waiting';
        j.due := p_now;
      elsif w.move = 'end' then
        v_state := case when j.child then 'reporting' else 'ended' end;
        j.due := p_now + case when j.child then 10000 else w.ms end;
        j.retain := w.ms;
      elsif w.move = 'reported' then
        v_state := 'ended';
        j.due := p_now + j.retain;
      end if;
      j.pinned := w.pin is not null or (j.pinned and w.move is distinct from 'retry');
      v_status := coalesce(w.ending, w.pin, case when j.pinned or v_state = 'ended' then j.status else v_state end);
      if w.move = 'delete' then
        delete from holdfast_job where key = p_scope || w.id;
      else
        update holdfast_job
          set state = v_state,
            status = v_status,
            changed = case when status = v_status then changed else p_now end,
            due = j.due,
            retain = j.retain,
            pinned = j.pinned,
            entries = j.entries,
            attempt = coalesce(w.attempt, attempt),
            lease = case when v_state = 'running' then lease end,
            receipt = coalesce(w.receipt, receipt),
            debounce = case when v_state = 'delayed' then debounce end,
            progress = case when w.move = 'retry' then w.progress else coalesce(w.progress, progress) end,
            result = case when w.move = 'retry' then null else coalesce(w.result, result) end
          where key = p_scope || w.id;
      end if;
    end if;

    v_answers := v_answers || json_build_array(v_outcome, v_state, v_status, j.entries);
  end loop;

  return array_to_json(v_answers);
end $write$
;

-- # Maintenance

-- Returns `[next due time, unreported jobs, has more due]` for each name. Only names with something due are changed.
create or replace function holdfast_job_maintain(
  p_scopes text[], p_now bigint, p_bytes bigint, p_scans jsonb, inout p_positions jsonb, out o_results json
)
language plpgsql set lock_timeout = '10ms' as $maintain$
declare
  v_results json[] := '{}';
  v_done json;
  v_more boolean;
  v_due bigint;
  one record;
begin
  for one in
    select name.scope, 9000000000000000 as until,
      array[
        (select due from holdfast_job where scope || state = name.scope || 'reporting' order by due limit 1),
        (select due from holdfast_job where scope || state = name.scope || 'delayed' order by due limit 1),
        (select due from holdfast_job where scope || state = name.scope || 'running' order by due limit 1),
        (select due from holdfast_job where scope || state = name.scope || 'ended' order by due limit 1)
      ] as dues,
      (select expires from holdfast_job_rate r where r.scope = name.scope order by expires limit 1) as expires
    from unnest(p_scopes) as name (scope)
  loop
    v_done := null;
    v_due := least(one.until, one.dues[1], one.dues[2], one.dues[3], one.dues[4]);
    v_more := false;
    if least(v_due, one.expires) <= p_now then
      -- After 100 ms, the remaining names are left for the next call.
      if floor(extract(epoch from clock_timestamp()) * 1000)::bigint < p_now + 100 or cardinality(v_results) = 0 then
        begin
          if one.expires <= p_now then
            delete from holdfast_job_rate
              where name = any(array(
                select name from holdfast_job_rate
                where scope = one.scope and expires <= p_now
                order by expires limit 1000 for update skip locked
              ));
          end if;
          v_done := holdfast_job_maintain_one(one.scope, p_now, one.dues, one.until, p_bytes);
          v_due := v_done ->> 1;
        exception when lock_not_available or deadlock_detected then
          null;
        end;
      end if;
      if p_scans is not null then
        p_positions := p_positions
          || holdfast_job_locate_all(jsonb_build_object(one.scope, p_scans -> one.scope), p_positions);
      end if;
      if v_due <= p_now then
        perform from holdfast_job
          where scope || state = one.scope || 'delayed' and due between v_due and p_now
          limit 1 for no key update skip locked;
        v_more := found;
      end if;
    end if;

    v_results := array_append(v_results, json_build_array(nullif(v_due, 9000000000000000), v_done -> 0, v_more));
  end loop;

  o_results := array_to_json(v_results);
end $maintain$
;

-- `holdfast_job_maintain`, starting from scan positions.
create or replace function holdfast_job_maintain_from(
  p_scopes text[], p_now bigint, p_bytes bigint, p_scans jsonb, inout p_positions jsonb, out o_results json
)
language plpgsql set lock_timeout = '10ms' as $maintain$
declare
  v_results json[] := '{}';
  v_done json;
  v_more boolean;
  v_due bigint;
  one record;
begin
  for one in
    -- A finished lease leaves a dead index entry with a future due time. While Postgres must keep those entries, the
    -- search for a busy name's next due time stops early, and the worker polls again at that time.
    select name.scope,
      case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end as until,
      array[
        (
          select due from holdfast_job
          where scope || state = name.scope || 'reporting'
            and due between
              coalesce((p_positions -> name.scope
                ->> case when 'reporting' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0)
              and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end
          order by due limit 1
        ),
        (
          select due from holdfast_job
          where scope || state = name.scope || 'delayed'
            and due between
              coalesce((p_positions -> name.scope
                ->> case when 'delayed' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0)
              and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end
          order by due limit 1
        ),
        (
          select due from holdfast_job
          where scope || state = name.scope || 'running'
            and due between
              coalesce((p_positions -> name.scope
                ->> case when 'running' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0)
              and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end
          order by due limit 1
        ),
        (
          select due from holdfast_job
          where scope || state = name.scope || 'ended'
            and due between
              coalesce((p_positions -> name.scope
                ->> case when 'ended' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0)
              and case when p_scans -> name.scope ->> 'isBusy' = 'true' then p_now + 250 else 9000000000000000 end
          order by due limit 1
        )
      ] as dues,
      (select expires from holdfast_job_rate r where r.scope = name.scope order by expires limit 1) as expires
    from unnest(p_scopes) as name (scope)
  loop
    v_done := null;
    v_due := least(one.until, one.dues[1], one.dues[2], one.dues[3], one.dues[4]);
    v_more := false;
    if least(v_due, one.expires) <= p_now then
      -- After 100 ms, the remaining names are left for the next call.
      if floor(extract(epoch from clock_timestamp()) * 1000)::bigint < p_now + 100 or cardinality(v_results) = 0 then
        begin
          if one.expires <= p_now then
            delete from holdfast_job_rate
              where name = any(array(
                select name from holdfast_job_rate
                where scope = one.scope and expires <= p_now
                order by expires limit 1000 for update skip locked
              ));
          end if;
          v_done := holdfast_job_maintain_one(one.scope, p_now, one.dues, one.until, p_bytes);
          v_due := v_done ->> 1;
        exception when lock_not_available or deadlock_detected then
          null;
        end;
      end if;
      if p_scans is not null then
        p_positions := p_positions
          || holdfast_job_locate_all(jsonb_build_object(one.scope, p_scans -> one.scope), p_positions);
      end if;
      if v_due <= p_now then
        perform from holdfast_job
          where scope || state = one.scope || 'delayed' and due between v_due and p_now
          limit 1 for no key update skip locked;
        v_more := found;
      end if;
    end if;

    v_results := array_append(v_results, json_build_array(nullif(v_due, 9000000000000000), v_done -> 0, v_more));
  end loop;

  o_results := array_to_json(v_results);
end $maintain$
;

-- Promotes the due jobs of one name, reclaims its expired leases and deletes its expired jobs, up to about `p_bytes`.
-- `p_dues` has the earliest due time of each state, and a state with nothing due is skipped. Returns `[unreported jobs,
-- next due time]`.
create or replace function holdfast_job_maintain_one(
  p_scope text, p_now bigint, p_dues bigint[], p_until bigint, p_bytes bigint
) returns json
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
    if v_state = 'ended' and v_due <= p_now then
      v_linger := coalesce((select 60000 from holdfast_job_linger l where l.scope = p_scope and l.expires > p_now), 0);
    end if;
    if v_due + v_linger <= p_now and p_bytes > 0 then
      v_keys := '{}';
      -- `octet_length` does not read a value that is stored out of line.
      for one in
        select key, seq, entries, outputs,
          500 + octet_length(input) + octet_length(meta) + coalesce(octet_length(progress), 0)
            + coalesce(octet_length(result), 0) as bytes
        from holdfast_job
        where scope || state = p_scope || v_state and due <= p_now - v_linger and due >= v_due
        order by due limit 1000 for no key update skip locked
      loop
        v_keys := array_append(v_keys, one.key);
        p_bytes := p_bytes - one.bytes;
        if v_state = 'ended' and (one.entries > 0 or one.outputs > 0) then
          select (select coalesce(sum(100 + octet_length(value)), 0) from holdfast_job_entry where job = one.seq)
            + (select coalesce(sum(100 + octet_length(value)), 0) from holdfast_job_output where job = one.key)
            into v_bytes;
          p_bytes := p_bytes - v_bytes;
          v_parts := v_parts + coalesce(one.outputs, 0);
        end if;
        -- Without these limits, the statement could time out on every attempt.
        exit when p_bytes <= 0 or v_parts >= 100000;
      end loop;

      if v_state = 'reporting' then
        with asked as (
          update holdfast_job
          set due = p_now + 10000
          where key = any(v_keys)
          returning id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created,
            started, changed, due, tags, receipt
        )
        select json_agg(asked) into v_unreported from asked;
      elsif v_state = 'ended' then
        with gone as (
          delete from holdfast_job where key = any(v_keys) returning seq, entries
        )
        delete from holdfast_job_entry where job = any(array(select seq from gone where entries > 0));
      else
        update holdfast_job
          set state = 'waiting',
            receipt = coalesce(lease, receipt),
            lease = null,
            debounce = null,
            status = case when pinned then status else 'waiting' end,
            changed = case when pinned then changed else greatest(changed, p_now) end
          where key = any(v_keys);
      end if;
      select due into v_due
        from holdfast_job
        where scope || state = p_scope || v_state and due between v_due and greatest(v_next, p_now)
        order by due limit 1;
    end if;

    v_next := least(v_next, v_due + v_linger);
  end loop;

  return json_build_array(v_unreported, v_next);
end $maintain_one$
;

-- # Leasing
--
-- In both lease functions, `offered` picks the groups of each take and locks their first jobs, `ranked` interleaves the
-- groups and sums the input sizes, and `leased` updates the jobs that fit in the response.
--
-- - `t` is a `Take`, as `encodeTake` sends it.
-- - `most` is its `limit`. It is null for a take with permits or rate limits, which has `groups` and `counts` instead.
-- - `counted` is `countedAttemptsMax`.
-- - `place` is the position of a group within its take, and `turn` that of a job within its group.

-- Admits the takes with limits whose limiter version (`gate`) is unchanged, and stores their rate state. A locked
-- version is about to change, so no take waits for it. A take also waits only briefly for a rate row that another
-- call's maintenance is deleting, because that could deadlock.
create or replace function holdfast_job_admit(p_takes json, p_now bigint) returns bigint[]
language plpgsql set lock_timeout = '10ms' as $admit$
declare
  v_admitted bigint[] := '{}';
  t record;
begin
  for t in
    select *
    from rows from (
      json_to_recordset(p_takes) as (scope text, gate bigint, rate text, rates json, "rateMs" bigint)
    ) with ordinality
    where gate is not null
  loop
    begin
      update holdfast_job_name
        set gate = gate + 1, rate = t.rate
        where ctid = (
          select ctid from holdfast_job_name
          where ctid = (
            select n.ctid from holdfast_job_name n
            where n.scope >= t.scope and n.scope <= t.scope
            order by n.scope desc limit 1
          )
            and gate = t.gate and not paused
          for no key update skip locked
        );
      continue when not found;
      if t.rates is not null then
        insert into holdfast_job_rate (name, scope, rate, expires)
          select t.scope || (one ->> 0), t.scope, one ->> 1, p_now + t."rateMs"
          from json_array_elements(t.rates) as one
          on conflict (name) do update set rate = excluded.rate, expires = excluded.expires;
      end if;
      v_admitted := v_admitted || t.ordinality;
    exception when lock_not_available or deadlock_detected then
      null;
    end;
  end loop;

  return v_admitted;
end $admit$
;

-- Returns the leased jobs in order, each as a `LeasedRow`: the position of its take, its fields, the running total of
-- input sizes, and the time when it became ready. A take with limits has already been charged to the rate limit. It
-- therefore gets one job even above the size limit, so that its worker knows to correct the charge.
create or replace function holdfast_job_lease(p_takes json, p_admitted bigint[], p_now bigint, p_positions jsonb)
returns json
language plpgsql as $lease$
declare
  v_result json;
begin
  with offered as (
    select t.ordinality as take, t.lease, t.ttl, t.pins, t.counted, t.most, job.*, share.place
    from rows from (
      json_to_recordset(p_takes) as (
        scope text, lease text, ttl bigint, pins boolean, counted int, most int, after text, groups text[], counts int[]
      )
    ) with ordinality as t,
      lateral (
        select case
          when t.most is null then case when t.ordinality = any(p_admitted) then t.groups end
          -- The empty group sorts first. If it is the last group with waiting jobs, it is the only one.
          else (
            select case
              when (
                select n.paused from holdfast_job_name n
                where n.scope >= t.scope and n.scope <= t.scope
                order by n.scope desc limit 1
              )
                then null
              when grp = '' then array['']
              else holdfast_job_groups(t.scope, t.after, t.most)
            end
            from (
              select grp from holdfast_job
              where state = 'waiting' and scope || grp >= t.scope and scope || grp < left(t.scope, -1) || ';'
              order by scope || grp desc limit 1
            ) last
          )
        end as groups offset 0
      ) found_in,
      unnest(found_in.groups) with ordinality as share (name, place),
      lateral (
        select *, row_number() over () as turn
        from (
          select key, attempt, due, octet_length(input) as size
          from holdfast_job
          where state = 'waiting' and scope || grp = t.scope || share.name
          order by priority desc, seq
          limit coalesce(
            t.counts[share.place], (t.most - share.place + cardinality(found_in.groups)) / cardinality(found_in.groups)
          )
          for no key update skip locked
        ) head
      ) job
  ), ranked as (
    select *, row_number() over turns as rank, sum(size) over turns as total
    from offered
    window turns as (order by turn, take, place)
  ), leased as (
    update holdfast_job j
    set state = 'running',
      lease = o.lease,
      due = p_now + o.ttl,
      started = coalesce(started, greatest(changed, p_now)),
      attempt = case when j.attempt >= coalesce(o.counted, 2147483647) then j.attempt else j.attempt + 1 end,
      status = case when pinned then status else 'running' end,
      changed = case when pinned then changed else greatest(changed, p_now) end,
      pinned = pinned or o.pins
    from ranked o
    where j.key = o.key and (o.total - o.size < 4000000 or (o.most is null and o.turn = 1 and o.place = 1))
    returning o.rank,
      json_build_array(
        o.take, id, status, input, meta, grp, priority, o.attempt + 1::bigint, entries, progress, created, started,
        changed, j.due, o.total, o.due, tags, receipt
      ) as job
  )
  select json_agg(job order by rank) into v_result from leased;
  return v_result;
end $lease$
;

-- `holdfast_job_lease`, starting from scan positions.
create or replace function holdfast_job_lease_from(p_takes json, p_admitted bigint[], p_now bigint, p_positions jsonb)
returns json
language plpgsql as $lease$
declare
  v_result json;
begin
  with offered as (
    select t.ordinality as take, t.lease, t.ttl, t.pins, t.counted, t.most, job.*, share.place
    from rows from (
      json_to_recordset(p_takes) as (
        scope text, lease text, ttl bigint, pins boolean, counted int, most int, after text, groups text[], counts int[]
      )
    ) with ordinality as t,
      lateral (
        select case
          when t.most is null then case when t.ordinality = any(p_admitted) then t.groups end
          else case
            when (
              select n.paused from holdfast_job_name n
              where n.scope >= t.scope and n.scope <= t.scope
              order by n.scope desc limit 1
            )
              then null
            else holdfast_job_groups_in(t.scope, t.after, t.most, p_positions -> t.scope -> 'ranges')
          end
        end as groups offset 0
      ) found_in,
      unnest(found_in.groups) with ordinality as share (name, place),
      lateral (
        select *, row_number() over () as turn
        from (
          select *
          from holdfast_job_offer(
            t.scope, share.name,
            coalesce(
              t.counts[share.place],
              (t.most - share.place + cardinality(found_in.groups)) / cardinality(found_in.groups)
            ),
            p_positions -> t.scope -> 'ranges'
          ) as (key text, attempt int, due bigint, size int)
        ) head
      ) job
  ), ranked as (
    select *, row_number() over turns as rank, sum(size) over turns as total
    from offered
    window turns as (order by turn, take, place)
  ), leased as (
    update holdfast_job j
    set state = 'running',
      lease = o.lease,
      due = p_now + o.ttl,
      started = coalesce(started, greatest(changed, p_now)),
      attempt = case when j.attempt >= coalesce(o.counted, 2147483647) then j.attempt else j.attempt + 1 end,
      status = case when pinned then status else 'running' end,
      changed = case when pinned then changed else greatest(changed, p_now) end,
      pinned = pinned or o.pins
    from ranked o
    where j.key = o.key and (o.total - o.size < 4000000 or (o.most is null and o.turn = 1 and o.place = 1))
    returning o.rank,
      json_build_array(
        o.take, id, status, input, meta, grp, priority, o.attempt + 1::bigint, entries, progress, created, started,
        changed, j.due, o.total, o.due, tags, receipt
      ) as job
  )
  select json_agg(job order by rank) into v_result from leased;
  return v_result;
end $lease$
;

-- Locks the first jobs of a group, and returns the key, attempt, due time and input size of each. Without `p_ranges`,
-- it starts at the front of the index.
create or replace function holdfast_job_offer(p_scope text, p_group text, p_count bigint, p_ranges jsonb)
returns setof record
language plpgsql rows 10 as $offer$
declare
  v_range record;
  v_count int;
begin
  if p_ranges is null then
    return query
      select key, attempt, due, octet_length(input) as size
      from holdfast_job
      where state = 'waiting' and scope || grp = p_scope || p_group
      order by priority desc, seq limit p_count for no key update skip locked;
  end if;

  for v_range in
    select *
    from jsonb_to_recordset(p_ranges) as r (grp text collate "C", priority int, low bigint, high bigint)
    where grp = p_group
    order by priority desc
  loop
    return query
      select key, attempt, due, octet_length(input) as size
      from holdfast_job j
      where j.state = 'waiting' and j.scope || j.grp = p_scope || v_range.grp and j.priority = v_range.priority
        and j.seq between v_range.low and v_range.high
      order by j.seq limit p_count for no key update skip locked;
    get diagnostics v_count = row_count;
    p_count := p_count - v_count;
    exit when p_count = 0;
  end loop;
end $offer$
;

-- Returns up to `p_count` groups with waiting jobs, by a skip scan over their index. It starts after `p_after` and
-- wraps around, so that groups take turns.
create or replace function holdfast_job_groups(p_scope text, p_after text, p_count int) returns text[]
language plpgsql as $groups$
declare
  v_groups text[] := '{}';
  v_group text := p_after;
begin
  while cardinality(v_groups) < p_count loop
    select grp into v_group
      from holdfast_job
      where state = 'waiting' and scope || grp > p_scope || v_group and scope || grp < left(p_scope, -1) || ';'
      order by scope || grp limit 1;
    exit when not found;
    v_groups := v_groups || v_group;
  end loop;

  if cardinality(v_groups) < p_count then
    select grp into v_group
      from holdfast_job
      where state = 'waiting' and scope || grp >= p_scope and scope || grp <= p_scope || p_after
      order by scope || grp limit 1;
    while v_group is not null loop
      v_groups := v_groups || v_group;
      exit when cardinality(v_groups) = p_count or v_group = p_after;
      select grp into v_group
        from holdfast_job
        where state = 'waiting' and scope || grp > p_scope || v_group and scope || grp <= p_scope || p_after
        order by scope || grp limit 1;
    end loop;
  end if;

  return v_groups;
end $groups$
;

-- `holdfast_job_groups`, from the ranges of a scan position.
create or replace function holdfast_job_groups_in(p_scope text, p_after text, p_count int, p_ranges jsonb)
returns text[]
language plpgsql as $groups$
begin
  if p_ranges is null then return holdfast_job_groups(p_scope, p_after, p_count); end if;
  if p_ranges = '[]' then return '{}'; end if;
  return array(
    select grp
    from jsonb_to_recordset(p_ranges) as r (grp text collate "C", priority int, low bigint, high bigint)
    group by grp
    order by grp <= p_after, grp limit p_count
  );
end $groups$
;

-- Counts the waiting and running jobs of each group, from which a worker with limits computes its next take.
create or replace function holdfast_job_survey(p_scope text, p_survey json, p_now bigint) returns json
language plpgsql as $survey$
declare
  v_most int := p_survey ->> 'waitingMax';
  v_groups text[];
  n record;
begin
  select gate, rate, paused into n from holdfast_job_name where scope = p_scope;
  if not found then
    return '"undeclared"';
  elsif n.paused then
    return null;
  end if;
  v_groups := holdfast_job_groups(p_scope, p_survey ->> 'after', (p_survey ->> 'groupsMax')::int);
  return (
    with busy as materialized (
      select grp, count(*) as running from holdfast_job where scope || state = p_scope || 'running' group by grp
    )
    select json_build_object(
      'gate', n.gate,
      'nowMs', p_now,
      'rate', n.rate,
      'running', (select coalesce(sum(running), 0) from busy),
      'groups', coalesce(
        json_agg(
          json_build_array(
            one.name,
            (
              select count(*)
              from (
                select from holdfast_job where state = 'waiting' and scope || grp = p_scope || one.name limit v_most
              ) some_of
            ),
            coalesce(busy.running, 0), (select rate from holdfast_job_rate r where r.name = p_scope || one.name)
          )
          order by place
        ),
        '[]'
      )
    )
    from unnest(v_groups) with ordinality as one (name, place)
    left join busy on busy.grp = one.name
  );
end $survey$
;

-- `holdfast_job_survey`, starting from a scan position.
--
-- The limiter version (`gate`) is read after the position was computed. If one of the position's `writers` has
-- committed a take in between, its leases may be below the position's floor. The count of running jobs therefore starts
-- at the earliest of those writers.
create or replace function holdfast_job_survey_from(p_scope text, p_survey json, p_now bigint, p_position jsonb)
returns json
language plpgsql as $survey$
declare
  v_most int := p_survey ->> 'waitingMax';
  v_ranges jsonb := p_position -> 'ranges';
  v_floor bigint;
  v_groups text[];
  n record;
begin
  if v_ranges is null then return holdfast_job_survey(p_scope, p_survey, p_now); end if;
  select gate, rate, paused into n
    from holdfast_job_name
    where scope >= p_scope and scope <= p_scope
    order by scope desc limit 1;
  if not found then
    return '"undeclared"';
  elsif n.paused then
    return null;
  end if;

  -- A lower bound for the due times of the jobs in this state.
  select least(
    coalesce((p_position ->> case when 'running' in ('delayed', 'running') then 'ready' else 'ended' end)::bigint, 0),
    min(value::bigint)
  )
    into v_floor
    from jsonb_each_text(p_position -> 'writers');
  v_groups := holdfast_job_groups_in(p_scope, p_survey ->> 'after', (p_survey ->> 'groupsMax')::int, v_ranges);
  return (
    with busy as materialized (
      select grp, count(*) as running from holdfast_job
      where scope || state = p_scope || 'running' and due >= v_floor
      group by grp
    )
    select json_build_object(
      'gate', n.gate,
      'nowMs', p_now,
      'rate', n.rate,
      'running', (select coalesce(sum(running), 0) from busy),
      'groups', coalesce(
        json_agg(
          json_build_array(
            one.name,
            (
              select count(*)
              from (
                select from jsonb_to_recordset(v_ranges) as r (
                  grp text collate "C", priority int, low bigint, high bigint
                ),
                  lateral (
                    select from holdfast_job j
                    where j.state = 'waiting' and j.scope || j.grp = p_scope || r.grp and j.priority = r.priority
                      and j.seq between r.low and r.high
                    order by j.seq limit v_most
                  ) job
                where r.grp = one.name
                limit v_most
              ) some_of
            ),
            coalesce(busy.running, 0),
            (
              select rate from holdfast_job_rate own
              where own.name >= p_scope || one.name and own.name <= p_scope || one.name
              order by own.name desc limit 1
            )
          )
          order by place
        ),
        '[]'
      )
    )
    from unnest(v_groups) with ordinality as one (name, place)
    left join busy on busy.grp = one.name
  );
end $survey$
;

-- # Scan positions

-- Both arguments and the result are keyed by scope. `p_newer` holds positions that this exchange has already computed.
create or replace function holdfast_job_locate_all(p_scans jsonb, p_newer jsonb) returns jsonb
language plpgsql as $locate_all$
begin
  return (
    select jsonb_object_agg(
      key, holdfast_job_locate(key, coalesce(jsonb_set(value, '{position}', p_newer -> key), value))
    )
    from jsonb_each(p_scans)
  );
end $locate_all$
;

-- Finds the ready jobs of a name without passing the index entries of those that were taken long ago.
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
create or replace function holdfast_job_locate(p_scope text, p_scan jsonb) returns jsonb
language plpgsql stable as $locate$
declare
  v_settled bigint := p_scan ->> 'settledMs';
  v_old jsonb := p_scan -> 'position';
  v_new jsonb := jsonb_build_object(
    'epoch',
    concat(
      extract(epoch from pg_postmaster_start_time()), ' ',
      (select epoch from holdfast_job_epoch where scope >= p_scope and scope <= p_scope order by scope desc limit 1)
    )
  );
  v_ranges jsonb;
  v_arrived bigint;
  v_rewound bigint;
  v_floor bigint;
  v_ready bigint;
  v_ended bigint;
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
    v_floor := least(
      (
        select due from holdfast_job
        where scope || state = p_scope || 'delayed' and due >= v_ready and due < v_settled
        order by due limit 1
      ),
      (
        select due from holdfast_job
        where scope || state = p_scope || 'running' and due >= v_ready and due < v_settled
        order by due limit 1
      )
    );
  end if;

  v_new := v_new || jsonb_build_object('ready', least(v_floor, v_settled));
  v_ended := least(coalesce((v_old ->> 'ended')::bigint, 0), v_rewound);
  v_floor := null;
  if v_ended < v_settled then
    v_floor := least(
      (
        select due from holdfast_job
        where scope || state = p_scope || 'reporting' and due >= v_ended and due < v_settled
        order by due limit 1
      ),
      (
        select due from holdfast_job
        where scope || state = p_scope || 'ended' and due >= v_ended and due < v_settled
        order by due limit 1
      )
    );
  end if;

  v_new := v_new || jsonb_build_object('ended', least(v_floor, v_settled));
  if v_old -> 'ranges' is not null then
    select coalesce(jsonb_agg(one), '[]'), sum(size) into v_ranges, v_arrived
      from (
        select jsonb_build_object('grp', grp, 'priority', priority, 'low', min(low), 'high', max(high)) as one,
          count(*) as size
        from (
          select r.grp, r.priority, head.low, r.high
          from jsonb_to_recordset(v_old -> 'ranges') as r (grp text collate "C", priority int, low bigint, high bigint),
            lateral (
              select j.seq from holdfast_job j
              where j.state = 'waiting' and j.scope || j.grp = p_scope || r.grp and j.priority = r.priority
                and j.seq between r.low and r.high
              order by j.seq limit 1
            ) head (low)
          -- With 10,000 newly ready rows, as after a bulk insert, the ranges are recomputed from the front.
          union all
          select grp, priority, seq, seq
          from (
            select grp, priority, seq from holdfast_job
            where scope || state = p_scope || 'waiting' and due >= v_ready
            limit 10000
          ) arrived (grp, priority, seq)
        ) ready
        group by grp, priority
      ) merged;
  end if;

  if v_old is null or v_arrived >= 10000 then v_ranges := holdfast_job_ranges(p_scope); end if;
  return case
    when jsonb_array_length(v_ranges) <= 100 then v_new || jsonb_build_object('ranges', v_ranges)
    else v_new
  end;
end $locate$
;

-- Finds the range of each group and priority with a skip scan over the index of waiting jobs.
create or replace function holdfast_job_ranges(p_scope text) returns jsonb
language plpgsql stable as $ranges$
declare
  v_ranges jsonb := '[]';
  v_head record;
  v_next record;
begin
  select grp, priority, seq into v_next
    from holdfast_job
    where state = 'waiting' and scope || grp >= p_scope and scope || grp < left(p_scope, -1) || ';'
    order by scope || grp, priority desc, seq limit 1;

  -- With more than 100 ranges, a position has none until it expires, and takes start at the front of each group.
  while found and jsonb_array_length(v_ranges) <= 100 loop
    v_head := v_next;
    v_ranges := v_ranges || jsonb_build_object(
      'grp', v_head.grp, 'priority', v_head.priority, 'low', v_head.seq, 'high', 9007199254740991
    );
    select grp, priority, seq into v_next
      from holdfast_job
      where state = 'waiting' and scope || grp = p_scope || v_head.grp and priority < v_head.priority
      order by scope || grp, priority desc, seq limit 1;
    if not found then
      select grp, priority, seq into v_next
        from holdfast_job
        where state = 'waiting' and scope || grp > p_scope || v_head.grp and scope || grp < left(p_scope, -1) || ';'
        order by scope || grp, priority desc, seq limit 1;
    end if;
  end loop;

  return v_ranges;
end $ranges$
;

-- # Reads
--
-- These are functions because a function can disable sequential scans. A prepared statement would keep the plan that
-- suited a one-page table until the next `ANALYZE`. They return `record`, because the row type of a table would keep it
-- from being dropped. An expired job counts as gone even before maintenance deletes it.

create or replace function holdfast_job_get(p_scope text, p_ids text[], p_expired boolean) returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  return query
    select job.*
    from unnest(p_ids) as given (wanted),
      lateral (
        select id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created,
          started, changed, due, tags, receipt
        from holdfast_job
        where key = p_scope || wanted and (p_expired or not (state = 'ended' and due <= v_now))
        limit 1
      ) job;
end $read$
;

create or replace function holdfast_job_journal(p_scope text, p_id text, p_after int, p_limit int) returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  return query
    select substr(name, strpos(name, ':') + 1), value from holdfast_job_entry
    where job = (select seq from holdfast_job where key = p_scope || p_id and not (state = 'ended' and due <= v_now))
      and position > p_after
    order by position limit p_limit;
end $read$
;

create or replace function holdfast_job_read_output(p_scope text, p_id text, p_after int, p_limit int)
returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  return query
    select value from holdfast_job_output
    where job = p_scope || p_id and position > p_after
      and position <= (
        select outputs from holdfast_job where key = p_scope || p_id and not (state = 'ended' and due <= v_now)
      )
    order by position limit p_limit;
end $read$
;

-- One page of the jobs with a status, after the cursor `(p_changed, p_id)`. Each direction has its own query, so that
-- both follow the index.
create or replace function holdfast_job_list(
  p_scope text, p_status text, p_group text, p_changed bigint, p_id text, p_last bigint, p_limit int, p_newest boolean,
  p_expired boolean
) returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  if p_newest then
    return query
      select id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created, started,
        changed, due, tags, receipt
      from holdfast_job
      where scope = p_scope and status = p_status and (p_group is null or grp = p_group)
        and (p_expired or not (state = 'ended' and due <= v_now)) and (changed, id) < (p_changed, p_id)
        and changed >= p_last
      order by changed desc, id desc limit p_limit;
  else
    return query
      select id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created, started,
        changed, due, tags, receipt
      from holdfast_job
      where scope = p_scope and status = p_status and (p_group is null or grp = p_group)
        and (p_expired or not (state = 'ended' and due <= v_now)) and (changed, id) > (p_changed, p_id)
        and changed <= p_last
      order by changed asc, id asc limit p_limit;
  end if;
end $read$
;

-- The entry of a tag that lies `p_skipped` entries after the cursor. It bounds how far one call of
-- `holdfast_job_list_tagged` searches.
create or replace function holdfast_job_tag_entry(
  p_scope text, p_name text, p_value text, p_status text, p_newest boolean, p_changed bigint, p_id text, p_last bigint,
  p_skipped int
) returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  if p_newest then
    return query
      select changed, id from holdfast_job_tag t
      -- The key of a tag is a digest, because the longest scope, tag and id would not fit in an index entry.
      where t.tag = substr(sha256(convert_to(p_scope || length(p_name) || ':' || p_name || p_value, 'UTF8')), 1, 16)
        and t.status = p_status and (t.changed, t.id) < (p_changed, p_id) and t.changed >= p_last
      order by changed desc, id desc offset p_skipped limit 1;
  else
    return query
      select changed, id from holdfast_job_tag t
      where t.tag = substr(sha256(convert_to(p_scope || length(p_name) || ':' || p_name || p_value, 'UTF8')), 1, 16)
        and t.status = p_status and (t.changed, t.id) > (p_changed, p_id) and t.changed <= p_last
      order by changed asc, id asc offset p_skipped limit 1;
  end if;
end $read$
;

-- One page of the jobs that have all of `p_tags`, found through the index entries of one tag.
create or replace function holdfast_job_list_tagged(
  p_scope text, p_name text, p_value text, p_status text, p_newest boolean, p_changed bigint, p_id text, p_last bigint,
  p_last_id text, p_group text, p_tags jsonb, p_limit int
) returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  if p_newest then
    return query
      select job.*
      from holdfast_job_tag t,
        lateral (
          -- With `offset 0` the job is looked up by its key alone.
          select id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created,
            started, changed, due, tags, receipt
          from holdfast_job
          where key = p_scope || t.id offset 0
        ) job
      where t.tag = substr(sha256(convert_to(p_scope || length(p_name) || ':' || p_name || p_value, 'UTF8')), 1, 16)
        and t.status = p_status and (t.changed, t.id) < (p_changed, p_id) and t.changed >= p_last
        and (t.changed, t.id) >= (p_last, p_last_id) and job.status = t.status and job.changed = t.changed
        and job.tags::jsonb @> p_tags and (p_group is null or grp = p_group) and not (state = 'ended' and due <= v_now)
      order by t.changed desc, t.id desc limit p_limit;
  else
    return query
      select job.*
      from holdfast_job_tag t,
        lateral (
          select id, state, status, input, meta, grp, priority, attempt, lease, entries, progress, result, created,
            started, changed, due, tags, receipt
          from holdfast_job
          where key = p_scope || t.id offset 0
        ) job
      where t.tag = substr(sha256(convert_to(p_scope || length(p_name) || ':' || p_name || p_value, 'UTF8')), 1, 16)
        and t.status = p_status and (t.changed, t.id) > (p_changed, p_id) and t.changed <= p_last
        and (t.changed, t.id) <= (p_last, p_last_id) and job.status = t.status and job.changed = t.changed
        and job.tags::jsonb @> p_tags and (p_group is null or grp = p_group) and not (state = 'ended' and due <= v_now)
      order by t.changed asc, t.id asc limit p_limit;
  end if;
end $read$
;

create or replace function holdfast_job_leases(p_scope text, p_progress boolean) returns setof record
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $read$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  return query
    select id, lease, attempt, case when p_progress then progress end
    from holdfast_job
    where scope || state = p_scope || 'running' and due > v_now
    limit 10000;
end $read$
;

-- # Counts, history and retention

-- Counts the jobs of each status: the stored count, less its corrections, plus the jobs after its watermark. The
-- function is `stable`, so it shares its caller's snapshot.
create or replace function holdfast_job_count_statuses(p_scope text) returns setof record
language plpgsql stable set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off as $count$
declare
  v_status text;
  v_from bigint;
  v_jobs bigint;
begin
  foreach v_status in array '{delayed,waiting,running,compensating,parked,completed,failed,cancelled}'::text[] loop
    select watermark,
      jobs - (
        select coalesce(sum(removed), 0) from holdfast_job_correction
        where scope = p_scope and status = v_status and changed < watermark
      )
      into v_from, v_jobs
      from holdfast_job_count
      where scope = p_scope and status = v_status
        and not exists (
          select from holdfast_job_correction where scope = p_scope and status = v_status and removed is null
        );
    return query
      select v_status, coalesce(v_jobs, 0) + count(*) from holdfast_job
      where scope = p_scope and status = v_status and changed >= coalesce(v_from, 0);
  end loop;
end $count$
;

-- Advances the watermarks of the stored counts. They stay a minute behind the clock and behind the open transactions
-- that write jobs, such as one that waits for a standby.
create or replace function holdfast_job_advance_counts(p_scopes text[], p_most int) returns void
language plpgsql as $advance$
declare
  v_until bigint;
begin
  v_until := least(
    floor(extract(epoch from clock_timestamp()) * 1000)::bigint,
    (
      select floor(extract(epoch from min(xact_start)) * 1000)::bigint
      from pg_stat_activity
      where datname = current_database() and backend_xid is not null
        and pid in (select pid from pg_locks where relation = 'holdfast_job'::regclass and mode = 'RowExclusiveLock')
    )
  ) - 60000;
  perform holdfast_job_merge_counts(scope, v_until, p_most) from unnest(p_scopes) as given (scope);
exception when insufficient_privilege then
  null;
end $advance$
;

-- Adds to the counts per name and time bucket, and deletes old buckets. Every call locks rows in the same order and
-- deletes only unlocked rows, so calls cannot deadlock.
create or replace function holdfast_job_add_history(p_namespace text, p_buckets text) returns void
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off as $history$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
begin
  insert into holdfast_job_history
    (namespace, width, start_ms, name, started, completed, failed, cancelled, failed_attempts, wait_sum, wait_max)
    select p_namespace, width, start_ms, name, started, completed, failed, cancelled, failed_attempts, wait_sum,
      wait_max
    from json_populate_recordset(null::holdfast_job_history, p_buckets::json)
    order by width, start_ms, name
    on conflict (namespace, width, start_ms, name) do update
      set started = holdfast_job_history.started + excluded.started,
        completed = holdfast_job_history.completed + excluded.completed,
        failed = holdfast_job_history.failed + excluded.failed,
        cancelled = holdfast_job_history.cancelled + excluded.cancelled,
        failed_attempts = holdfast_job_history.failed_attempts + excluded.failed_attempts,
        wait_sum = holdfast_job_history.wait_sum + excluded.wait_sum,
        wait_max = greatest(holdfast_job_history.wait_max, excluded.wait_max);

  -- Buckets of a minute are kept for three hours, and those of 15 minutes for eight days.
  delete from holdfast_job_history
    where ctid = any(array(
      select ctid from holdfast_job_history
      where namespace = p_namespace and width = 60000 and start_ms < v_now - 10800000
      order by start_ms limit 1000 for update skip locked
    ));

  delete from holdfast_job_history
    where ctid = any(array(
      select ctid from holdfast_job_history
      where namespace = p_namespace and width = 900000 and start_ms < v_now - 691200000
      order by start_ms limit 1000 for update skip locked
    ));
end $history$
;

-- Keeps the newest `p_keep` jobs of a status, and returns whether more are left to trim. It only marks jobs as expired.
-- Maintenance deletes them later, within its limits for one call.
create or replace function holdfast_job_trim(p_scope text, p_status text, p_keep bigint) returns boolean
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $trim$
declare
  v_now bigint := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
  v_count int;
  newest record;
begin
  select changed, id into newest
    from holdfast_job
    where scope = p_scope and status = p_status and not (state = 'ended' and due <= v_now)
    order by changed desc, id desc offset p_keep limit 1;
  if not found then return false; end if;
  update holdfast_job
    set due = v_now
    where key = any(array(
      select key from holdfast_job
      where scope = p_scope and status = p_status and (changed, id) <= (newest.changed, newest.id) and state = 'ended'
        and due > v_now
      order by changed, id limit 1000 for no key update skip locked
    ));
  get diagnostics v_count = row_count;
  return v_count = 1000;
end $trim$
;
