-- | The functions that `holdfast_begin_job` and the triggers call, and whose names and text are therefore fixed. The
-- | driver calls them too. If it needs other logic, give it a routine with another name.

-- | Returns the id of the job that a duplicate with this unique key joins, or null. With `p_holds`, that job stays
-- | locked so that no worker takes it. Otherwise a rollback of the inner block releases the lock, which would block the
-- | job's heartbeats. Above `read committed`, the lock causes a serialization failure if the job has changed since the
-- | snapshot.
create or replace function holdfast_job_find_holder(p_scope text, p_key text, p_until text, p_holds boolean)
returns text
language plpgsql as $holder$
declare
  v_id text := (select id from holdfast_job_unique where key = p_scope || p_key);
  v_joins boolean;
begin
  if v_id is null then return null; end if;
  select state not in ('reporting', 'ended') and (p_until = 'ended' or started is null) into v_joins
    from holdfast_job
    where key = p_scope || v_id and unique_key = p_key;
  if (v_joins and p_holds) or current_setting('transaction_isolation') in ('repeatable read', 'serializable') then
    begin
      select state not in ('reporting', 'ended') and (p_until = 'ended' or started is null) into v_joins
        from holdfast_job
        where key = p_scope || v_id and unique_key = p_key
        for share;
      if (v_joins and p_holds) is not true then raise sqlstate 'HF001'; end if;
    exception when sqlstate 'HF001' then
      null;
    end;
  end if;

  return case when v_joins then v_id end;
end $holder$
;

-- | Adds jobs, which may have different names. Returns a tuple for each job that was not added, starting with its
-- | position in the batch:
-- | - `[position, id]` if it was debounced into, or joined, the job with that id;
-- | - `[position, null, input, meta]` if its id exists.
-- |
-- | It inserts plain jobs in one statement, and the others one by one. Rows are locked in the order of debounce key,
-- | unique key or id. If a unique job finds no job to join, the function locks its unique key and checks again.
create or replace function holdfast_job_insert(p_jobs json) returns json[]
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set plan_cache_mode = force_generic_plan as $insert$
declare
  v_now bigint;
  v_results json[] := '{}';
  v_holder text;
  v_is_new_key boolean;
  j record;
  r record;
begin
  -- | The lock comes first, so that no scan position moves past a job that is still being added.
  lock table holdfast_job in row exclusive mode;
  v_now := floor(extract(epoch from clock_timestamp()) * 1000)::bigint;
  for j in
    with given as materialized (
      select *, nextval('holdfast_job_seq') as seq, greatest(v_now, coalesce(at, v_now + delay)) as due
      from rows from (
        json_to_recordset(p_jobs) as (
          scope text, id text, input text, meta text, grp text, priority int, delay bigint, child boolean, tags text,
          at bigint, debounce text, latest bigint, value text, name text, unique_key text, until text, holds boolean
        )
      ) with ordinality
    ), inserted as (
      insert into holdfast_job
        (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input, tags)
      select seq, v_now, v_now, due, priority, child, scope || id, scope, id, grp,
        case when given.due = v_now then 'waiting' else 'delayed' end,
        case when given.due = v_now then 'waiting' else 'delayed' end, meta, input, tags
      from given
      where debounce is null and value is null and unique_key is null
      order by (scope || id) collate "C"
      on conflict do nothing
      returning seq
    )
    select * from given
    where seq not in (select seq from inserted)
    order by debounce is not null, unique_key is not null, (scope || coalesce(debounce, unique_key, id)) collate "C"
  loop
    v_is_new_key := false;
    if j.unique_key is not null then
      v_holder := holdfast_job_find_holder(j.scope, j.unique_key, j.until, j.holds);
      if v_holder is null then
        insert into holdfast_job_unique as u (key, id)
          values (j.scope || j.unique_key, j.id)
          on conflict (key) do update set id = excluded.id
          where false;
        v_is_new_key := found;
        if not v_is_new_key then v_holder := holdfast_job_find_holder(j.scope, j.unique_key, j.until, j.holds); end if;
      end if;
      if v_holder is not null then
        v_results := v_results || json_build_array(j.ordinality, v_holder);
        continue;
      end if;
    end if;

    for round in 1..100 loop
      if j.debounce is not null then
        update holdfast_job
          set debounce = case when due > v_now then debounce end,
            input = case when due > v_now then j.input else input end,
            meta = case when due > v_now then j.meta else meta end,
            tags = case when due > v_now then j.tags else tags end,
            due = case when due > v_now then least(latest, v_now + j.delay) else due end
          where debounce is not null and scope || debounce = j.scope || j.debounce
          returning id, debounce into r;
        if r.debounce is not null then
          v_results := v_results || json_build_array(j.ordinality, r.id);
          exit;
        end if;
      end if;
      select seq, state, due, input, meta into r from holdfast_job where key = j.scope || j.id;
      if not found then
        insert into holdfast_job (
          seq, created, changed, due, latest, priority, entries, child, key, scope, id, grp, state, status, debounce,
          meta, input, tags, unique_key
        )
          values (
            j.seq, v_now, v_now, j.due, v_now + j.latest, j.priority, (j.value is not null)::int, j.child,
            j.scope || j.id, j.scope, j.id, j.grp, case when j.due = v_now then 'waiting' else 'delayed' end,
            case when j.due = v_now then 'waiting' else 'delayed' end, j.debounce, j.meta, j.input, j.tags, j.unique_key
          )
          on conflict do nothing;

        if found and j.value is not null then
          insert into holdfast_job_entry (job, position, name, value)
            values (j.seq, 1, j.seq || ':' || j.name, j.value);
        elsif found and j.unique_key is not null then
          insert into holdfast_job_unique as u (key, id)
            values (j.scope || j.unique_key, j.id)
            on conflict (key) do update set id = excluded.id
            where u.id <> j.id;
          exit;
        end if;
        exit when found;
      elsif r.state = 'ended' and r.due <= v_now then
        delete from holdfast_job where key = j.scope || j.id and seq = r.seq and state = 'ended' and due <= v_now;
        if found then delete from holdfast_job_entry where job = r.seq; end if;
      else
        if v_is_new_key then delete from holdfast_job_unique where key = j.scope || j.unique_key; end if;
        v_results := v_results || json_build_array(j.ordinality, null, r.input, r.meta);
        exit;
      end if;
      if round = 100 then raise exception 'a job keeps changing while it is added' using errcode = '55P03'; end if;
    end loop;
  end loop;

  return v_results;
end $insert$
;

-- | Merges the corrections and advances each watermark towards `p_until`, by about `p_most` jobs if that is set. It
-- | does nothing if another call is merging, or if the caller may not write.
create or replace function holdfast_job_merge_counts(p_scope text, p_until bigint, p_most int) returns void
language plpgsql set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off
set enable_mergejoin = off set jit = off set enable_sort = off as $merge$
declare
  v_status text;
  v_from bigint;
  v_to bigint;
  v_added bigint;
  v_removed bigint;
  v_is_void boolean;
  v_is_old boolean;
begin
  if not pg_try_advisory_xact_lock(hashtextextended('holdfast_job_count ' || p_scope, 0)) then return; end if;
  foreach v_status in array '{completed,failed,cancelled}'::text[] loop
    for round in 1..2 loop
      -- | All jobs are recounted after six hours, because a job that commits behind the watermark is missed. That can
      -- | happen after the clock was set back, or after a slow commit by a role whose transactions the reader may not
      -- | see.
      select coalesce(max(watermark), 0),
        bool_or(counted < floor(extract(epoch from clock_timestamp()) * 1000)::bigint - 21600000)
        into v_from, v_is_old
        from holdfast_job_count
        where scope = p_scope and status = v_status;
      -- | Watermarks are whole seconds, so the jobs of one second share a correction.
      v_to := greatest(v_from, (p_until) / 1000 * 1000);
      if p_most is not null then
        v_to := least(
          v_to,
          (
            select (changed) / 1000 * 1000 + 1000 from holdfast_job
            where scope = p_scope and status = v_status and changed >= v_from and changed < v_to
            order by changed offset p_most limit 1
          )
        );
      end if;

      with merged as (
        delete from holdfast_job_correction where scope = p_scope and status = v_status returning changed, removed
      )
      select bool_or(removed is null), coalesce(sum(removed) filter (where changed < v_from), 0),
        (
          select count(*) from holdfast_job
          where scope = p_scope and status = v_status and changed >= v_from and changed < v_to
        )
      into v_is_void, v_removed, v_added
      from merged;

      -- | A watermark in the future means that the clock was set back.
      if v_from > 0
        and (
          v_is_void
          or (v_is_old and p_until > 0)
          or v_from > floor(extract(epoch from clock_timestamp()) * 1000)::bigint
        )
      then
        delete from holdfast_job_count where scope = p_scope and status = v_status;
        continue;
      end if;
      if v_added > 0 or v_removed > 0 then
        insert into holdfast_job_count as stored (scope, status, watermark, jobs)
          values (p_scope, v_status, v_to, v_added - v_removed)
          on conflict (scope, status) do update set watermark = v_to, jobs = stored.jobs + excluded.jobs;
      end if;
      exit;
    end loop;
  end loop;
exception when read_only_sql_transaction or insufficient_privilege or serialization_failure then
  null;
end $merge$
;
