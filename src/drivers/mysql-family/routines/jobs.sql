-- Jobs and workflows. Times are in milliseconds, by the server's clock, and 9000000000000000 means never. A scope is a
-- namespace and a job name. `../jobs/migrations` describes the tables.
--
-- A worker calls `holdfast_job_exchange_batch`, near the end of this file. The sections before it hold its parts.
--
-- A procedure that sets `innodb_lock_wait_timeout` is one transaction, and waits at most a second for a row. It
-- restores the session's timeout. An error after its commit gets the number 45002, whose outcome is `unknown`.
--
-- `in_bytes` and `io_bytes` are how much the transaction may write to the binary log, whose size servers limit. An
-- update logs its row twice, and a deletion once. A row is changed as long as any bytes are left, so every call makes
-- progress. The server reads a whole value to measure it, so rows are read in pages.

-- =====================================================================================================================
-- Declaring and reading
-- =====================================================================================================================

-- Creates the row of a name, and returns its stored kind. A null `in_paused` leaves the flag unchanged.
create procedure if not exists holdfast_job_declare(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_namespace varchar(100) character set utf8mb4 collate utf8mb4_0900_bin,
  in_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_kind varchar(100) character set ascii collate ascii_bin,
  in_paused boolean
) modifies sql data sql security invoker
begin
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_job_name (scope, namespace, name, kind, paused)
    values (in_scope, in_namespace, in_name, in_kind, coalesce(in_paused, false))
    on duplicate key update paused = coalesce(in_paused, paused);
  commit;
  select kind from holdfast_job_name where scope = in_scope;
end
;

-- Reads jobs by id. It hides their padding, and gives the exact expiry of each lease.
create procedure if not exists holdfast_job_read(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ids longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_includes_expired boolean
) modifies sql data sql security invoker
begin
  select id, state, status, input, meta, grp, priority, attempt, lease,
    coalesce(
      (select used from holdfast_job_padding where job = seq and job_lease = lease and job_entries = entries), entries
    ) as entries,
    progress, result, tags, receipt, created, started, changed,
    if(
      state = 'running',
      coalesce(
        (select expires from holdfast_job_lease where job_scope = scope and job_id = id and job_lease = lease), due
      ),
      due
    ) as due
    from json_table(
      in_ids, '$[*]' columns (wanted varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$')
    ) as ids
    straight_join holdfast_job force index (primary) on scope = in_scope and id = wanted
    where in_includes_expired
      or (state <> 'ended' or due > (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000));
end
;

-- =====================================================================================================================
-- Adding
--
-- These take no gap locks, which would block jobs with other ids and keys. At REPEATABLE READ a locking read of a
-- missing row takes one, so they insert first, and read a row only if it is in the way.
-- =====================================================================================================================

-- Selects a row for each job that it did not add. It locks debounce keys, unique keys and then, with `in_waits`,
-- existing jobs, each in sorted order.
--
-- An insert has no `skip locked`. At READ UNCOMMITTED a plain read finds the uncommitted row that it would wait for.
-- Whatever is stored or returned is read under a lock.
create procedure if not exists holdfast_job_add_batch(
  in_jobs longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_has_keys boolean,
  in_waits boolean
) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare outcome varchar(100) character set ascii collate ascii_bin;
  declare last_id, other_id, other_key, indexed_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare last_due, last_created, other_seq, other_entries, other_due, other_latest, debounced_seq bigint;
  declare is_expired, had_tags boolean;
  declare other_status varchar(100) character set ascii collate ascii_bin;
  declare other_changed bigint;
  -- A list of digests in hex, as JSON.
  declare digests_json varchar(400) character set ascii;
  declare lockable int;
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  declare is_committed boolean default false;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read uncommitted;
  start transaction;
  if in_has_keys then
    begin
      declare wanted_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
      declare wanted_debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
      declare wanted_is_over boolean default false;
      declare wanted_cursor cursor for
        select j.scope, j.debounce
        from json_table(
          in_jobs,
          '$[*]' columns (
            n for ordinality,
            scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
            id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
            input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
            meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
            grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
            priority int path '$.priority',
            delay bigint path '$.delay',
            child int path '$.child',
            debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.debounce',
            delay_max bigint path '$.delay_max',
            entry longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entry',
            entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.entry_key',
            tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
            digests varchar(400) character set ascii path '$.digests',
            due_at bigint path '$.due_at',
            unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.unique_key',
            until_started int path '$.until_started'
          )
        ) as j
        where j.debounce is not null
        order by 1, 2;
      open wanted_cursor;
      wanted_loop: loop
        begin
          declare continue handler for not found set wanted_is_over = true;
          fetch wanted_cursor into wanted_scope, wanted_debounce;
        end;
        if wanted_is_over then leave wanted_loop; end if;
        select count(*) into lockable from holdfast_job_debounce where scope = wanted_scope and name = wanted_debounce;
        -- Unlike a failed insert, an upsert locks the row exclusively, so two transactions do not deadlock over it.
        if in_waits or lockable = 0 then
          insert into holdfast_job_debounce (scope, name, due, expires)
            values (wanted_scope, wanted_debounce, 0, t + 3600000)
            on duplicate key update due = due;
        end if;
      end loop;
      close wanted_cursor;
    end;

    begin
      declare wanted_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
      declare wanted_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
      declare wanted_is_over boolean default false;
      declare wanted_cursor cursor for
        select j.scope, j.unique_key
        from json_table(
          in_jobs,
          '$[*]' columns (
            n for ordinality,
            scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
            id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
            input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
            meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
            grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
            priority int path '$.priority',
            delay bigint path '$.delay',
            child int path '$.child',
            debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.debounce',
            delay_max bigint path '$.delay_max',
            entry longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entry',
            entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.entry_key',
            tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
            digests varchar(400) character set ascii path '$.digests',
            due_at bigint path '$.due_at',
            unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.unique_key',
            until_started int path '$.until_started'
          )
        ) as j
        where j.unique_key is not null
        order by 1, 2;
      open wanted_cursor;
      wanted_loop: loop
        begin
          declare continue handler for not found set wanted_is_over = true;
          fetch wanted_cursor into wanted_scope, wanted_unique_key;
        end;
        if wanted_is_over then leave wanted_loop; end if;
        select count(*) into lockable from holdfast_job_unique where scope = wanted_scope and name = wanted_unique_key;
        -- Unlike a failed insert, an upsert locks the row exclusively, so two transactions do not deadlock over it.
        if in_waits or lockable = 0 then
          insert into holdfast_job_unique (scope, name)
            values (wanted_scope, wanted_unique_key)
            on duplicate key update job_id = job_id;
        end if;
      end loop;
      close wanted_cursor;
    end;
  end if;

  if in_waits then
    begin
      declare wanted_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
      declare wanted_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
      declare wanted_is_over boolean default false;
      declare wanted_cursor cursor for
        select j.scope, j.id
        from json_table(
          in_jobs,
          '$[*]' columns (
            n for ordinality,
            scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
            id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
            input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
            meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
            grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
            priority int path '$.priority',
            delay bigint path '$.delay',
            child int path '$.child',
            debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.debounce',
            delay_max bigint path '$.delay_max',
            entry longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entry',
            entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.entry_key',
            tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
            digests varchar(400) character set ascii path '$.digests',
            due_at bigint path '$.due_at',
            unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.unique_key',
            until_started int path '$.until_started'
          )
        ) as j
        order by 1, 2;
      open wanted_cursor;
      wanted_loop: loop
        begin
          declare continue handler for not found set wanted_is_over = true;
          fetch wanted_cursor into wanted_scope, wanted_id;
        end;
        if wanted_is_over then leave wanted_loop; end if;
        select count(*) into lockable from holdfast_job where scope = wanted_scope and id = wanted_id for update;
      end loop;
      close wanted_cursor;
    end;
  end if;

  begin
    declare one_n int;
    declare one_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_input longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_meta longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_priority int;
    declare one_delay bigint;
    declare one_child int;
    declare one_debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_delay_max bigint;
    declare one_entry longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_tags longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_digests varchar(400) character set ascii;
    declare one_due_at bigint;
    declare one_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_until_started int;
    declare one_is_present boolean;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select j.*, (select true from holdfast_job where scope = j.scope and id = j.id) as is_present
      from json_table(
        in_jobs,
        '$[*]' columns (
          n for ordinality,
          scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
          id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
          input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
          meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
          grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
          priority int path '$.priority',
          delay bigint path '$.delay',
          child int path '$.child',
          debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.debounce',
          delay_max bigint path '$.delay_max',
          entry longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entry',
          entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.entry_key',
          tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
          digests varchar(400) character set ascii path '$.digests',
          due_at bigint path '$.due_at',
          unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.unique_key',
          until_started int path '$.until_started'
        )
      ) as j
      order by n;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_n, one_scope, one_id, one_input, one_meta, one_grp, one_priority, one_delay, one_child, one_debounce,
            one_delay_max, one_entry, one_entry_key, one_tags, one_digests, one_due_at, one_unique_key,
            one_until_started, one_is_present;
      end;
      if one_is_over then leave one_loop; end if;
      set outcome = null, indexed_key = null;
      if one_debounce is not null then
        set last_id = null, last_due = null;
        -- Leaves `last_due` null if another transaction holds the key.
        select job_id, due into last_id, last_due
          from holdfast_job_debounce
          where scope = one_scope and name = one_debounce for update skip locked;
        set other_id = if(last_due > t, last_id, null), indexed_key = if(last_id is null, one_debounce, null);
        select if(due > t, id, other_id), null into other_id, indexed_key
          from holdfast_job force index (holdfast_job_debounce)
          where scope = one_scope and debounce = one_debounce; -- a job stored by 0.3 has its key only here
        if last_due is null then
          set outcome = 'locked';
        elseif other_id is not null and not in_waits then
          select count(*) into lockable
            from holdfast_job
            where scope = one_scope and id = other_id for update skip locked;
          if lockable = 0 then
            select if(count(*) > 0, 'locked', null) into outcome
              from holdfast_job
              where scope = one_scope and id = other_id;
          end if;
        end if;

        if outcome is null and other_id is not null then
          -- Replaces the input and tags of the job `other_id`, if that is still in its first delay.
          set other_latest = null;
          select if(state = 'delayed' and started is null and due > t, latest, null), seq, tags is not null
            into other_latest, debounced_seq, had_tags
            from holdfast_job
            where scope = one_scope and id = other_id for update;
          if other_latest is not null then
            set outcome = 'debounced', other_due = least(other_latest, t + one_delay);
            update holdfast_job force index (primary)
              set input = one_input, meta = one_meta, tags = one_tags, due = other_due
              where scope = one_scope and id = other_id;
          end if;
        end if;
      elseif one_unique_key is not null then
        -- The outcome is `locked` if another transaction holds the key.
        set outcome = 'locked', last_id = null;
        select null, job_id, job_created into outcome, last_id, last_created
          from holdfast_job_unique
          where scope = one_scope and name = one_unique_key for update skip locked;
        if last_id is not null and not in_waits then
          select count(*) into lockable
            from holdfast_job
            where scope = one_scope and id = last_id for update skip locked;
          if lockable = 0 then
            select if(count(*) > 0, 'locked', null) into outcome
              from holdfast_job
              where scope = one_scope and id = last_id;
          end if;
        end if;

        if last_id is not null and outcome is null then
          select if(state in ('reporting', 'ended') or (one_until_started and started is not null), null, 'joined'), id
            into outcome, other_id
            from holdfast_job force index (primary)
            where scope = one_scope and id = last_id and created = last_created and unique_key = one_unique_key
            for update;
        end if;
      end if;

      if one_is_present and outcome is null and not in_waits then
        select count(*) into lockable from holdfast_job where scope = one_scope and id = one_id for update skip locked;
        if lockable = 0 then
          select if(count(*) > 0, 'locked', null) into outcome
            from holdfast_job
            where scope = one_scope and id = one_id;
        end if;
      end if;

      -- Clients differ in how an upsert counts rows, so `last_insert_id()` tells whether it has inserted one.
      while outcome is null do
        insert into holdfast_job (
          scope, id, input, meta, grp, priority, negated, debounce, latest, state, status, created, changed, due, child,
          entries, tags, unique_key
        )
          values (
            one_scope, one_id, one_input, one_meta, one_grp, one_priority, -one_priority, indexed_key,
            t + one_delay_max, if(greatest(t, coalesce(one_due_at, t + one_delay)) = t, 'waiting', 'delayed'),
            if(greatest(t, coalesce(one_due_at, t + one_delay)) = t, 'waiting', 'delayed'), t, t,
            greatest(t, coalesce(one_due_at, t + one_delay)), one_child, one_entry is not null, one_tags, one_unique_key
          )
          on duplicate key update entries = entries + last_insert_id(0);

        if last_insert_id() > 0 then
          set outcome = 'added', other_id = one_id, other_due = t + one_delay, other_latest = t + one_delay_max;
        else
          set other_seq = null, other_id = null;
          select seq, entries, debounce, state = 'ended' and due <= t, status, changed
            into other_seq, other_entries, other_key, is_expired, other_status, other_changed
            from holdfast_job
            where scope = one_scope and id = one_id for update;
          if indexed_key is not null and (other_seq is null or other_key = indexed_key) then
            select id into other_id
              from holdfast_job force index (holdfast_job_debounce)
              where scope = one_scope and debounce = indexed_key for update;
            set indexed_key = null;
            set other_latest = null;
            select if(state = 'delayed' and started is null and due > t, latest, null), seq, tags is not null
              into other_latest, debounced_seq, had_tags
              from holdfast_job
              where scope = one_scope and id = other_id for update;
            if other_latest is not null then
              set outcome = 'debounced', other_due = least(other_latest, t + one_delay);
              update holdfast_job force index (primary)
                set input = one_input, meta = one_meta, tags = one_tags, due = other_due
                where scope = one_scope and id = other_id;
            end if;
          elseif is_expired then
            -- Logging a removal is only an insert, so it never blocks. A job that has just ended is not logged, because
            -- no watermark has reached it.
            if other_status in ('completed', 'failed', 'cancelled')
                and other_changed < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
              insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
                values (
                  one_scope,
                  concat(
                    other_seq, ':', other_changed, ':',
                    (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)
                  ),
                  other_status, other_changed, 1,
                  (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) + 1200000
                );
            end if;
            delete from holdfast_job where scope = one_scope and id = one_id;
            begin
              declare place bigint default 1;
              while place <= other_entries do -- one range would lock its gaps
                delete from holdfast_job_entry where job = other_seq and position = place;
                set place = place + 1;
              end while;
            end;
          else
            set outcome = 'exists';
          end if;
        end if;
      end while;

      if one_debounce is not null and outcome in ('added', 'debounced') then
        update holdfast_job_debounce
          set job_id = other_id, due = other_due, expires = other_latest + 3600000
          where scope = one_scope and name = one_debounce;
        if outcome = 'debounced' and had_tags then
          delete holdfast_job_tag from holdfast_job_tag force index (primary) where job = debounced_seq;
        end if;
      elseif one_unique_key is not null and outcome = 'added' then
        update holdfast_job_unique
          set job_id = one_id, job_created = t
          where scope = one_scope and name = one_unique_key;
      end if;

      if one_tags is not null and outcome in ('added', 'debounced') then
        set digests_json = one_digests, other_seq = if(outcome = 'added', last_insert_id(), debounced_seq);
        -- It reads no row, so it takes no gap lock at any isolation level, and works with a snapshot that is older than
        -- the table.
        insert ignore into holdfast_job_tag (job, digest)
          select other_seq, unhex(d.in_hex)
          from json_table(digests_json, '$[*]' columns (in_hex char(32) character set ascii path '$')) as d;
      end if;

      if outcome = 'exists' then
        select one_n as n, outcome, input, meta from holdfast_job where scope = one_scope and id = one_id;
      elseif outcome <> 'added' then
        select one_n as n, outcome, other_id as id;
      elseif one_entry is not null then
        insert into holdfast_job_entry (job, position, name, value)
          values (last_insert_id(), 1, one_entry_key, one_entry);
      end if;
    end loop;
    close one_cursor;
  end;

  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
end
;

-- Adds jobs that have no key, tag or entry, in one insert. If any id is taken, even by an uncommitted job, it leaves
-- the batch to `holdfast_job_add_batch`.
--
-- So it does if `insert … select` would lock the table's counter, as by default on MariaDB: an insert that waits for a
-- user's transaction would then block that transaction's next job.
create procedure if not exists holdfast_job_add_new(
  in_jobs longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_waits boolean
) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare taken_ids int;
  declare is_committed boolean default false;
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;

  if @@innodb_autoinc_lock_mode = 2 then
    begin
      -- Another transaction has taken an id since the check.
      declare exit handler for 1062 begin
        rollback;
        set session innodb_lock_wait_timeout = session_timeout;
      end;
      declare exit handler for sqlexception begin
        rollback;
        set session innodb_lock_wait_timeout = session_timeout;
        if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
        resignal;
      end;

      set session innodb_lock_wait_timeout = 1;
      set transaction isolation level read uncommitted;
      start transaction;
      select count(*) into taken_ids
        from json_table(
          in_jobs,
          '$[*]' columns (
            scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
            id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id'
          )
        ) as j
        straight_join holdfast_job as other force index (primary) on other.scope = j.scope and other.id = j.id;
      if taken_ids = 0 then
        insert into holdfast_job (
          scope, id, input, meta, grp, priority, negated, state, status, created, changed, due, child, entries
        )
          select scope, id, input, meta, grp, priority, -priority,
            if(coalesce(due_at, t + delay) > t, 'delayed', 'waiting'),
            if(coalesce(due_at, t + delay) > t, 'delayed', 'waiting'),
            t, t, greatest(t, coalesce(due_at, t + delay)), child, 0
          from json_table(
            in_jobs,
            '$[*]' columns (
              n for ordinality,
              scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
              id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
              input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
              meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
              grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
              priority int path '$.priority',
              delay bigint path '$.delay',
              child int path '$.child',
              due_at bigint path '$.due_at'
            )
          ) as j
          order by n;
      end if;
      commit;
      set is_committed = taken_ids = 0;
      set session innodb_lock_wait_timeout = session_timeout;
    end;
  end if;

  if not is_committed then call holdfast_job_add_batch(in_jobs, false, in_waits); end if;
end
;

-- Adds a single job that has no key, tag or entry, without the cost of JSON. If its id is taken, even by an uncommitted
-- job, it changes nothing and selects `is_taken`. The caller then repeats it with `holdfast_job_add_batch`.
--
-- With `in_lease`, a job that is the next to run is stored as `holdfast_job_lease_group` would leave it, and the
-- procedure selects `leased_at`. A large job is left waiting, because its lease needs a row in `holdfast_job_lease`.
create procedure if not exists holdfast_job_add_single(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_input longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_meta longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_priority int,
  in_delay bigint,
  in_due_at bigint,
  in_is_child boolean,
  in_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint,
  in_pins boolean,
  in_attempt int
) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare its_due bigint default greatest(t, coalesce(in_due_at, t + in_delay));
  declare its_state varchar(100) character set ascii collate ascii_bin default if(its_due > t, 'delayed', 'waiting');
  declare is_taken, is_leased, is_committed boolean default false;
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  -- Another transaction has taken the id since the check.
  declare continue handler for 1062 set is_taken = true;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read uncommitted;
  start transaction;
  select count(*) into is_taken from holdfast_job force index (primary) where scope = in_scope and id = in_id;
  if in_lease is not null and not is_taken and its_due = t and length(in_input) + length(in_meta) <= 2000 then
    select count(*) into is_leased
      from holdfast_job_name as n
      left join holdfast_job_pause as p on p.scope = in_scope
      where n.scope = in_scope and not paused and coalesce(p.expires, 0) <= t and not exists (
        select 1 from holdfast_job as j force index (holdfast_job_ready) where j.scope = in_scope and state = 'waiting'
      );
  end if;
  if is_leased then
    insert into holdfast_job (
      scope, id, input, meta, grp, priority, negated, state, status, created, changed, due, child, entries, pinned,
      lease, mark, attempt, started
    )
      values (
        in_scope, in_id, in_input, in_meta, in_group, in_priority, -in_priority, 'running', 'running', t, t,
        t + in_ttl_ms, in_is_child, 0, in_pins, in_lease, t, in_attempt, t
      );
  elseif not is_taken then
    insert into holdfast_job (
      scope, id, input, meta, grp, priority, negated, state, status, created, changed, due, child, entries
    )
      values (
        in_scope, in_id, in_input, in_meta, in_group, in_priority, -in_priority, its_state, its_state, t, t, its_due,
        in_is_child, 0
      );
  end if;
  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  if is_taken then
    select is_taken;
  elseif is_leased then
    select t as leased_at;
  end if;
end
;

-- Adds one job in the caller's transaction. A procedure keeps its own `sql_mode`, and no ROLLBACK can come between its
-- statements. Not every client returns a procedure's rows, so the outcome is stored in a session variable, at
-- `in_path`.
--
-- With `in_checks`, a job that is in the transaction's snapshot is not locked, and the outcome is `visible`. If that
-- job turns out to be gone, the caller calls again without `in_checks`. The outcome `unreadable` means that the id is
-- taken.
create procedure if not exists holdfast_job_add_in(
  in_base64 longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_checks boolean,
  in_path varchar(100) character set ascii collate ascii_bin
) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare outcome varchar(100) character set ascii collate ascii_bin;
  declare last_id, other_id, other_key, indexed_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare last_due, last_created, other_seq, other_entries, other_due, other_latest, debounced_seq bigint;
  declare is_expired, had_tags boolean;
  declare other_status varchar(100) character set ascii collate ascii_bin;
  declare other_changed bigint;
  declare digests_json varchar(400) character set ascii;
  declare job_json longtext character set utf8mb4 collate utf8mb4_0900_bin default convert(
    from_base64(in_base64) using utf8mb4
  );
  declare details longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare holder varchar(100) character set ascii collate ascii_bin;
  declare can_read_keys, can_read_jobs boolean default true;
  declare callers_insert_id bigint unsigned default last_insert_id();

  begin
    -- A ROLLBACK can get ahead of the call, which would then commit by itself. Outside a transaction the savepoint is
    -- gone at once.
    declare exit handler for 1305
      signal sqlstate '25000' set message_text = 'the transaction has ended, so the job was not added';
    savepoint holdfast_job_open;
    release savepoint holdfast_job_open;
  end;
  begin
    -- A snapshot that is older than a table cannot read it: see `holdfast_job_canary`.
    declare exit handler for 1412 set can_read_keys = false;
    select id into other_seq from holdfast_job_canary lock in share mode;
  end;
  if not can_read_keys then
    begin
      declare exit handler for 1412 set can_read_jobs = false;
      select seq into other_seq from holdfast_job limit 1;
    end;
  end if;

  begin
    declare one_n int;
    declare one_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_input longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_meta longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_priority int;
    declare one_delay bigint;
    declare one_child int;
    declare one_debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_delay_max bigint;
    declare one_entry longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_tags longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_digests varchar(400) character set ascii;
    declare one_due_at bigint;
    declare one_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_until_started int;
    declare one_holder_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_holder_created bigint;
    declare one_holder varchar(100) character set ascii collate ascii_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select *
      from json_table(
        job_json,
        '$[*]' columns (
          n for ordinality,
          scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
          id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
          input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
          meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
          grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
          priority int path '$.priority',
          delay bigint path '$.delay',
          child int path '$.child',
          debounce varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.debounce',
          delay_max bigint path '$.delay_max',
          entry longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entry',
          entry_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.entry_key',
          tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
          digests varchar(400) character set ascii path '$.digests',
          due_at bigint path '$.due_at',
          unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.unique_key',
          until_started int path '$.until_started',
          holder_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.holder_id',
          holder_created bigint path '$.holder_created',
          holder varchar(100) character set ascii collate ascii_bin path '$.holder'
        )
      ) as j
      order by n;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_n, one_scope, one_id, one_input, one_meta, one_grp, one_priority, one_delay, one_child, one_debounce,
            one_delay_max, one_entry, one_entry_key, one_tags, one_digests, one_due_at, one_unique_key,
            one_until_started, one_holder_id, one_holder_created, one_holder;
      end;
      if one_is_over then leave one_loop; end if;
      set indexed_key = one_debounce;
      if one_debounce is not null and can_read_keys then
        insert into holdfast_job_debounce (scope, name, due, expires)
          values (one_scope, one_debounce, 0, t + 3600000)
          on duplicate key update due = due;
        set t = (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
        select job_id, due into last_id, last_due
          from holdfast_job_debounce
          where scope = one_scope and name = one_debounce for update skip locked;
        set other_id = if(last_due > t, last_id, null), indexed_key = if(last_id is null, one_debounce, null);
        if other_id is not null then
          set other_latest = null;
          select if(state = 'delayed' and started is null and due > t, latest, null), seq, tags is not null
            into other_latest, debounced_seq, had_tags
            from holdfast_job
            where scope = one_scope and id = other_id for update;
          if other_latest is not null then
            set outcome = 'debounced', other_due = least(other_latest, t + one_delay);
            update holdfast_job force index (primary)
              set input = one_input, meta = one_meta, tags = one_tags, due = other_due
              where scope = one_scope and id = other_id;
          end if;
        end if;
      elseif one_unique_key is not null and can_read_keys then
        insert into holdfast_job_unique (scope, name)
          values (one_scope, one_unique_key)
          on duplicate key update job_id = job_id;
        set t = (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
        set outcome = 'locked', last_id = null;
        select null, job_id, job_created into outcome, last_id, last_created
          from holdfast_job_unique
          where scope = one_scope and name = one_unique_key for update skip locked;
        if last_id is not null then
          set holder = if(last_id = one_holder_id and last_created = one_holder_created, one_holder, null);
          -- A lock on the key's last job would last until the user's commit, and the snapshot may be stale. The outcome
          -- is therefore `held`, unless the snapshot shows that the job has released the key. The caller then reads the
          -- committed job, and calls again with `holder` set to `free`, to `lock` (decide under a lock), or to `absent`
          -- (only a job of this transaction can hold the key).
          if holder = 'absent' or (holder is null and @@transaction_isolation <> 'SERIALIZABLE') then
            select case
              when (one_until_started and started is not null) then 'free'
              when holder = 'absent' or state in ('reporting', 'ended') then 'lock'
            end
              into holder
              from holdfast_job force index (primary)
              where scope = one_scope and id = last_id and created = last_created and unique_key = one_unique_key;
          end if;

          if holder is null then
            set outcome = 'held', details = concat(hex(last_id), ' ', last_created);
          elseif holder = 'lock' then
            select if(state in ('reporting', 'ended') or (one_until_started and started is not null), null, 'joined'),
              id
              into outcome, other_id
              from holdfast_job force index (primary)
              where scope = one_scope and id = last_id and created = last_created and unique_key = one_unique_key
              for update;
          end if;
        end if;
      elseif one_unique_key is not null then
        begin
          -- With a snapshot that is older than the table, only a new key can be taken.
          declare exit handler for 1062
            signal sqlstate '40001' set mysql_errno = 1412, message_text =
              'the transaction is older than the table of unique keys, so the job was not added; retry the transaction';
          insert into holdfast_job_unique (scope, name, job_id, job_created)
            values (one_scope, one_unique_key, one_id, t);
        end;
      end if;
      -- At SERIALIZABLE a plain read takes locks, also on gaps.
      if outcome is null and in_checks and can_read_jobs and @@transaction_isolation <> 'SERIALIZABLE' then
        select 'visible' into outcome from holdfast_job where scope = one_scope and id = one_id;
      end if;
      if can_read_jobs then
        -- A job whose debounce key is taken is added without it, as the other job cannot be updated.
        while outcome is null do
          insert into holdfast_job (
            scope, id, input, meta, grp, priority, negated, debounce, latest, state, status, created, changed, due,
            child, entries, tags, unique_key
          )
            values (
              one_scope, one_id, one_input, one_meta, one_grp, one_priority, -one_priority, indexed_key,
              t + one_delay_max, if(greatest(t, coalesce(one_due_at, t + one_delay)) = t, 'waiting', 'delayed'),
              if(greatest(t, coalesce(one_due_at, t + one_delay)) = t, 'waiting', 'delayed'), t, t,
              greatest(t, coalesce(one_due_at, t + one_delay)), one_child, one_entry is not null, one_tags,
              one_unique_key
            )
            on duplicate key update entries = entries + last_insert_id(0);

          if last_insert_id() > 0 then
            set outcome = 'added', other_id = one_id, other_due = t + one_delay, other_latest = t + one_delay_max;
          else
            set other_seq = null, other_id = null;
            select seq, entries, debounce, state = 'ended' and due <= t, status, changed
              into other_seq, other_entries, other_key, is_expired, other_status, other_changed
              from holdfast_job
              where scope = one_scope and id = one_id for update;
            if indexed_key is not null and (other_seq is null or other_key = indexed_key) then
              select id into other_id
                from holdfast_job force index (holdfast_job_debounce)
                where scope = one_scope and debounce = indexed_key for update;
              set indexed_key = null;
              set other_latest = null;
              select if(state = 'delayed' and started is null and due > t, latest, null), seq, tags is not null
                into other_latest, debounced_seq, had_tags
                from holdfast_job
                where scope = one_scope and id = other_id for update;
              if other_latest is not null then
                set outcome = 'debounced', other_due = least(other_latest, t + one_delay);
                update holdfast_job force index (primary)
                  set input = one_input, meta = one_meta, tags = one_tags, due = other_due
                  where scope = one_scope and id = other_id;
              end if;
            elseif is_expired then
              if other_status in ('completed', 'failed', 'cancelled')
                  and other_changed < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
                insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
                  values (
                    one_scope,
                    concat(
                      other_seq, ':', other_changed, ':',
                      (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)
                    ),
                    other_status, other_changed, 1,
                    (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) + 1200000
                  );
              end if;
              delete from holdfast_job where scope = one_scope and id = one_id;
              begin
                declare place bigint default 1;
                while place <= other_entries do -- one range would lock its gaps
                  delete from holdfast_job_entry where job = other_seq and position = place;
                  set place = place + 1;
                end while;
              end;
            else
              set outcome = 'exists';
            end if;
          end if;
        end while;
      else
        while outcome is null do
          begin
            declare exit handler for 1062 set outcome = if(indexed_key is null, 'unreadable', null), indexed_key = null;
            insert into holdfast_job (
              scope, id, input, meta, grp, priority, negated, debounce, latest, state, status, created, changed, due,
              child, entries, tags, unique_key
            )
              values (
                one_scope, one_id, one_input, one_meta, one_grp, one_priority, -one_priority, indexed_key,
                t + one_delay_max, if(greatest(t, coalesce(one_due_at, t + one_delay)) = t, 'waiting', 'delayed'),
                if(greatest(t, coalesce(one_due_at, t + one_delay)) = t, 'waiting', 'delayed'), t, t,
                greatest(t, coalesce(one_due_at, t + one_delay)), one_child, one_entry is not null, one_tags,
                one_unique_key
              );
            set outcome = 'added';
          end;
        end while;
      end if;

      if one_debounce is not null and can_read_keys and outcome in ('added', 'debounced') then
        update holdfast_job_debounce
          set job_id = other_id, due = other_due, expires = other_latest + 3600000
          where scope = one_scope and name = one_debounce;
      elseif one_unique_key is not null and can_read_keys and outcome = 'added' then
        update holdfast_job_unique
          set job_id = one_id, job_created = t
          where scope = one_scope and name = one_unique_key;
      end if;

      if one_tags is not null and outcome in ('added', 'debounced') then
        set digests_json = one_digests, other_seq = if(outcome = 'added', last_insert_id(), debounced_seq);
        insert ignore into holdfast_job_tag (job, digest)
          select other_seq, unhex(d.in_hex)
          from json_table(digests_json, '$[*]' columns (in_hex char(32) character set ascii path '$')) as d;
      end if;

      if outcome = 'exists' then
        select concat(hex(input), ' ', hex(meta)) into details
          from holdfast_job
          where scope = one_scope and id = one_id for update;
      elseif outcome in ('debounced', 'joined') then
        set details = hex(other_id);
      end if;
    end loop;
    close one_cursor;
  end;

  set @holdfast_job_outcomes = convert(coalesce(@holdfast_job_outcomes, '{}') using utf8mb4);
  if outcome <> 'added' then
    set @holdfast_job_outcomes = json_set(@holdfast_job_outcomes, in_path, concat_ws(' ', outcome, details));
  end if;
  -- The caller may still read the id of its own last insert.
  do last_insert_id(callers_insert_id);
end
;

-- =====================================================================================================================
-- Deleting a job's other rows
-- =====================================================================================================================

-- Deletes the unused padding of a journal. The caller has locked the job, and is about to end its lease.
create procedure if not exists holdfast_job_remove_padding(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  inout io_bytes bigint,
  in_row_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_seq, its_used bigint;

  select max(seq), max(used) into its_seq, its_used
    from holdfast_job
    join holdfast_job_padding on job = seq and job_lease = lease and job_entries = entries
    where scope = in_scope and id = in_id;
  if its_used is not null then
    delete from holdfast_job_entry where job = its_seq and position > its_used;
    delete from holdfast_job_padding where job = its_seq;
    update holdfast_job force index (primary) set entries = its_used where scope = in_scope and id = in_id;
    set io_bytes = io_bytes - 2 * in_row_bytes;
  end if;
end
;

-- Deletes a job's journal. If this leaves any bytes, all rows are gone.
create procedure if not exists holdfast_job_delete_entries(in_job bigint, inout io_bytes bigint)
modifies sql data sql security invoker
begin
  declare page_size, page_rows int default 100;
  declare page_bytes bigint;

  while io_bytes > 0 and page_rows >= page_size do
    select count(*), coalesce(sum(bytes), 0) into page_rows, page_bytes
      from (
        select 100 + length(value) as bytes from holdfast_job_entry where job = in_job order by position limit page_size
      ) as measured;
    if page_bytes > io_bytes and page_rows > 1 then
      set page_size = page_rows div 2;
    elseif page_rows > 0 then
      delete from holdfast_job_entry where job = in_job order by position limit page_rows;
      set io_bytes = io_bytes - page_bytes;
    end if;
  end while;
end
;

-- Deletes a job's output. If this leaves any bytes, all rows are gone. Each value counts at least 1,600 bytes, which
-- limits a call to 10,000 of them.
create procedure if not exists holdfast_job_delete_output(in_output bigint, inout io_bytes bigint)
modifies sql data sql security invoker
begin
  declare page_size, page_rows int default 100;
  declare page_bytes bigint;

  while io_bytes > 0 and page_rows >= page_size do
    select count(*), coalesce(sum(bytes), 0) into page_rows, page_bytes
      from (
        select greatest(1600, length(value)) as bytes
        from holdfast_job_output_value
        where output_id = in_output
        order by position limit page_size
      ) as measured;

    if page_bytes > io_bytes and page_rows > 1 then
      set page_size = page_rows div 2;
    elseif page_rows > 0 then
      delete from holdfast_job_output_value where output_id = in_output order by position limit page_rows;
      set io_bytes = io_bytes - page_bytes;
    end if;
  end while;

  if io_bytes > 0 then delete from holdfast_job_output where output_id = in_output; end if;
end
;

-- Deletes a unique key if it still names this job. A row that is locked is left to the sweep.
create procedure if not exists holdfast_job_delete_unique(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_created bigint
) modifies sql data sql security invoker
begin
  declare has_lock boolean;

  select count(*) into has_lock
    from holdfast_job_unique
    where scope = in_scope and name = in_key and job_id <=> in_id and job_created <=> in_created for update skip locked;
  if has_lock then delete from holdfast_job_unique where scope = in_scope and name = in_key; end if;
end
;

-- Deletes the keys without a job from the page after the cursor, and advances the cursor. No scope is empty, so `''`
-- restarts it.
create procedure if not exists holdfast_job_sweep_unique(
  inout io_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  inout io_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  inout out_has_more boolean
) modifies sql data sql security invoker
begin
  declare end_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin default '';
  declare end_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin default '';

  select scope, name into end_scope, end_name
    from holdfast_job_unique force index (primary)
    where scope > io_scope or (scope = io_scope and name > io_name)
    order by scope, name limit 1 offset 999;
  begin
    declare one_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_job_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_job_created bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select *
      from (
        select scope, name, job_id, job_created
        from holdfast_job_unique force index (primary)
        where scope > io_scope or (scope = io_scope and name > io_name)
        order by scope, name limit 1000
      ) as k
      where (
        select true
        from holdfast_job as j force index (primary)
        where j.scope = k.scope and j.id = k.job_id and j.created = k.job_created and j.unique_key = k.name
      ) is null;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_scope, one_name, one_job_id, one_job_created;
      end;
      if one_is_over then leave one_loop; end if;
      call holdfast_job_delete_unique(one_scope, one_name, one_job_id, one_job_created);
      set out_has_more = out_has_more or end_scope <> '';
    end loop;
    close one_cursor;
  end;

  set io_scope = end_scope, io_name = end_name;
end
;

-- Deletes the tags, output, padding and unique keys of jobs that are gone, from one page of each table and for all
-- names. Each search reads one snapshot, in which a job and its rows appear together. `out_has_more`: the next sweep is
-- likely to find more.
create procedure if not exists holdfast_job_sweep_orphans(inout out_has_more boolean, inout io_bytes bigint)
modifies sql data sql security invoker
begin
  declare job_below, output_below, lowest bigint;
  declare has_row, is_full boolean;
  declare scope_after varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
  declare name_after varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;

  select count(*) into has_row from holdfast_job_sweep;
  if not has_row then insert ignore into holdfast_job_sweep (id) values (1); end if;
  select count(*), max(next_job), max(next_output), coalesce(max(next_scope), ''), coalesce(max(next_name), '')
    into has_row, job_below, output_below, scope_after, name_after
    from holdfast_job_sweep
    where id = 1 for update skip locked;
  if has_row then
    -- Finds the next page of keys in descending order, so that new rows cannot keep a pass from ending.
    set job_below = coalesce(job_below, ~0 >> 1);
    select min(job), count(*) = 1000 into lowest, is_full
      from (
        select job from holdfast_job_tag force index (primary) where job < job_below order by job desc limit 1000
      ) as page_rows;
    begin
      declare one_job bigint;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select distinct job
        from holdfast_job_tag force index (primary)
        where job >= lowest and job < job_below
          and (select seq from holdfast_job force index (holdfast_job_seq) where seq = job limit 1) is null;
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_job;
        end;
        if one_is_over then leave one_loop; end if;
        -- This must not run at REPEATABLE READ, where it would lock gaps. The index is forced, because a scan of a
        -- small table would wait for the uncommitted rows of others.
        delete holdfast_job_tag from holdfast_job_tag force index (primary) where job = one_job;
        set out_has_more = is_full;
      end loop;
      close one_cursor;
    end;

    set job_below = if(is_full, lowest, null);
    set output_below = coalesce(output_below, ~0 >> 1);
    select min(output_id), count(*) = 1000 into lowest, is_full
      from (
        select output_id
        from holdfast_job_output force index (primary)
        where output_id < output_below
        order by output_id desc limit 1000
      ) as page_rows;

    begin
      declare one_output_id bigint;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select output_id
        from holdfast_job_output as o
        where output_id >= lowest and output_id < output_below
          and not (
            output_id <=> (select j.output_id from holdfast_job as j where scope = o.job_scope and id = o.job_id)
          );
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_output_id;
        end;
        if one_is_over then leave one_loop; end if;
        if io_bytes > 0 then call holdfast_job_delete_output(one_output_id, io_bytes); end if;
        set out_has_more = out_has_more or is_full or io_bytes <= 0;
      end loop;
      close one_cursor;
    end;

    if io_bytes > 0 then set output_below = if(is_full, lowest, null); end if;
    begin
      declare one_job bigint;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select job
        from holdfast_job_padding
        where (
          select seq from holdfast_job force index (holdfast_job_seq) where seq = job and state <> 'ended' limit 1
        ) is null
        limit 1000;
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_job;
        end;
        if one_is_over then leave one_loop; end if;
        delete from holdfast_job_padding where job = one_job;
      end loop;
      close one_cursor;
    end;

    call holdfast_job_sweep_unique(scope_after, name_after, out_has_more);
    update holdfast_job_sweep
      set next_job = job_below, next_output = output_below, next_scope = scope_after, next_name = name_after
      where id = 1;
  end if;
end
;

-- =====================================================================================================================
-- Maintenance of one name
--
-- Each of these skips locked rows, subtracts from `io_budget`, and sets `out_is_cut` if it had to leave a row. It can
-- pass over 2,000 locked rows.
--
-- Each scans without locks, and locks each row by its primary key. A locking scan would keep its locks on the index
-- entries of skipped rows and of the first row that is not due, and deadlock with the transactions that change those.
-- =====================================================================================================================

-- Makes running jobs wait again whose lease has expired, unless `holdfast_job_lease` has a renewal.
create procedure if not exists holdfast_job_reclaim(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_bytes bigint;
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;
  declare its_expiry bigint;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_seq bigint;
    declare one_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_has_tags boolean;
    declare one_output_id bigint;
    declare one_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_created bigint;
    declare one_status varchar(100) character set ascii collate ascii_bin;
    declare one_changed bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select id, seq, lease, tags is not null as has_tags, output_id, unique_key, created, status, changed
      from holdfast_job force index (holdfast_job_due)
      where scope = in_scope and state = 'running' and due <= in_now
      order by due limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_id, one_seq, one_lease, one_has_tags, one_output_id, one_unique_key, one_created, one_status,
            one_changed;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*),
          max(500 + length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0))
          into has_lock, its_bytes
          from holdfast_job force index (primary)
          where scope = in_scope and id = one_id and state = 'running' and due <= in_now and seq = one_seq
            and lease <=> one_lease
          for update skip locked;

        if has_lock and (rows_left = 0 or io_bytes <= 0) then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1, io_bytes = io_bytes - 2 * its_bytes;
          select max(expires) into its_expiry
            from holdfast_job_lease
            where job_scope = in_scope and job_id = one_id and job_lease = one_lease for update;
          if its_expiry > in_now then
            update holdfast_job force index (primary) set due = its_expiry where scope = in_scope and id = one_id;
          else
            call holdfast_job_remove_padding(in_scope, one_id, io_bytes, its_bytes);
            -- The status follows the state unless it is pinned. `in_now` is the start of the call, and the row can be
            -- newer.
            update holdfast_job force index (primary)
              set state = 'waiting',
                status = if(pinned, status, 'waiting'),
                changed = if(pinned, changed, greatest(changed, in_now)),
                receipt = one_lease,
                lease = null
              where scope = in_scope and id = one_id;
            if its_expiry is not null then
              delete from holdfast_job_lease where job_scope = in_scope and job_id = one_id;
            end if;
          end if;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Reclaims the jobs that have expired by `holdfast_job_lease`, and deletes the rows of leases that have ended
-- otherwise.
create procedure if not exists holdfast_job_reclaim_large(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_bytes bigint;
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;
  declare leased int;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_expires bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select job_id as id, job_lease as lease, expires
      from holdfast_job_lease force index (holdfast_job_lease_expires)
      where job_scope = in_scope and expires <= in_now
      order by expires limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_id, one_lease, one_expires;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*) into has_lock
          from holdfast_job_lease force index (primary)
          where job_scope = in_scope and job_id = one_id and job_lease = one_lease and expires <= in_now
          for update skip locked;
        if has_lock and (rows_left = 0 or io_bytes <= 0) then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1;
          select count(*),
            max(500 + length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0))
            into leased, its_bytes
            from holdfast_job
            where scope = in_scope and id = one_id and lease = one_lease for update skip locked;
          if leased > 0 then
            set io_bytes = io_bytes - 2 * its_bytes;
            call holdfast_job_remove_padding(in_scope, one_id, io_bytes, its_bytes);
            update holdfast_job force index (primary)
              set state = 'waiting',
                status = if(pinned, status, 'waiting'),
                changed = if(pinned, changed, greatest(changed, in_now)),
                receipt = one_lease,
                lease = null,
                due = one_expires
              where scope = in_scope and id = one_id;
          end if;
          select count(*) into leased from holdfast_job where scope = in_scope and id = one_id and lease = one_lease;
          if leased = 0 then delete from holdfast_job_lease where job_scope = in_scope and job_id = one_id; end if;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Appends to `out_seqs` the ended children whose parent has not been told, and claims each for 10 seconds.
create procedure if not exists holdfast_job_claim_unreported(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_bytes bigint;
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_seq bigint;
    declare one_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_has_tags boolean;
    declare one_output_id bigint;
    declare one_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_created bigint;
    declare one_status varchar(100) character set ascii collate ascii_bin;
    declare one_changed bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select id, seq, lease, tags is not null as has_tags, output_id, unique_key, created, status, changed
      from holdfast_job force index (holdfast_job_due)
      where scope = in_scope and state = 'reporting' and due <= in_now
      order by due limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_id, one_seq, one_lease, one_has_tags, one_output_id, one_unique_key, one_created, one_status,
            one_changed;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*),
          max(500 + length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0))
          into has_lock, its_bytes
          from holdfast_job force index (primary)
          where scope = in_scope and id = one_id and state = 'reporting' and due <= in_now and seq = one_seq
            and lease <=> one_lease
          for update skip locked;

        if has_lock and (rows_left = 0 or io_bytes <= 0) then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1, io_bytes = io_bytes - 2 * its_bytes;
          update holdfast_job force index (primary) set due = in_now + 10000 where scope = in_scope and id = one_id;
          set out_seqs = concat(out_seqs, ',', one_seq);
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Makes delayed jobs wait whose time has come.
create procedure if not exists holdfast_job_promote(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_bytes bigint;
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_seq bigint;
    declare one_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_has_tags boolean;
    declare one_output_id bigint;
    declare one_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_created bigint;
    declare one_status varchar(100) character set ascii collate ascii_bin;
    declare one_changed bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select id, seq, lease, tags is not null as has_tags, output_id, unique_key, created, status, changed
      from holdfast_job force index (holdfast_job_due)
      where scope = in_scope and state = 'delayed' and due <= in_now
      order by due limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_id, one_seq, one_lease, one_has_tags, one_output_id, one_unique_key, one_created, one_status,
            one_changed;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*),
          max(500 + length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0))
          into has_lock, its_bytes
          from holdfast_job force index (primary)
          where scope = in_scope and id = one_id and state = 'delayed' and due <= in_now and seq = one_seq
            and lease <=> one_lease
          for update skip locked;

        if has_lock and (rows_left = 0 or io_bytes <= 0) then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1, io_bytes = io_bytes - 2 * its_bytes;
          update holdfast_job force index (primary)
            set state = 'waiting',
              status = if(pinned, status, 'waiting'),
              changed = if(pinned, changed, greatest(changed, in_now)),
              debounce = null
            where scope = in_scope and id = one_id;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Deletes the expired rate limit states of groups. The caller holds the lock on the name.
create procedure if not exists holdfast_job_delete_rates(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii
) modifies sql data sql security invoker
begin
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;

  begin
    declare one_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select grp
      from holdfast_job_rate force index (holdfast_job_rate_expires)
      where scope = in_scope and expires <= in_now limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_grp;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*) into has_lock
          from holdfast_job_rate force index (primary)
          where scope = in_scope and grp = one_grp and expires <= in_now for update skip locked;
        if has_lock and rows_left = 0 then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1;
          delete from holdfast_job_rate where scope = in_scope and grp = one_grp;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Deletes expired debounce keys.
create procedure if not exists holdfast_job_delete_keys(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii
) modifies sql data sql security invoker
begin
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;

  begin
    declare one_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select name
      from holdfast_job_debounce force index (holdfast_job_debounce_expires)
      where scope = in_scope and expires <= in_now limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_name;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*) into has_lock
          from holdfast_job_debounce force index (primary)
          where scope = in_scope and name = one_name and expires <= in_now for update skip locked;
        if has_lock and rows_left = 0 then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1;
          delete from holdfast_job_debounce where scope = in_scope and name = one_name;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Deletes expired rows from the log of removed jobs, which `../jobs/counts.ts` reads.
create procedure if not exists holdfast_job_delete_removals(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii
) modifies sql data sql security invoker
begin
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;

  begin
    declare one_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select name
      from holdfast_job_removal force index (holdfast_job_removal_expires)
      where scope = in_scope and expires <= in_now limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_name;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*) into has_lock
          from holdfast_job_removal force index (primary)
          where scope = in_scope and name = one_name and expires <= in_now for update skip locked;
        if has_lock and rows_left = 0 then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1;
          delete from holdfast_job_removal where scope = in_scope and name = one_name;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Deletes ended jobs after their retention. A job stays until its output and journal are gone, which can take several
-- calls.
create procedure if not exists holdfast_job_delete_expired(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_entries int;
  declare its_bytes bigint;
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;
  declare values_left, run_jobs int;
  declare run_seq, run_second bigint;
  declare run_status varchar(100) character set ascii collate ascii_bin;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_seq bigint;
    declare one_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_has_tags boolean;
    declare one_output_id bigint;
    declare one_unique_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_created bigint;
    declare one_status varchar(100) character set ascii collate ascii_bin;
    declare one_changed bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select id, seq, lease, tags is not null as has_tags, output_id, unique_key, created, status, changed
      from holdfast_job force index (holdfast_job_due)
      where scope = in_scope and state = 'ended' and due <= in_now
      order by due limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_id, one_seq, one_lease, one_has_tags, one_output_id, one_unique_key, one_created, one_status,
            one_changed;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*),
          max(500 + length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0)),
          max(entries)
          into has_lock, its_bytes, its_entries
          from holdfast_job force index (primary)
          where scope = in_scope and id = one_id and state = 'ended' and due <= in_now and seq = one_seq
            and lease <=> one_lease
          for update skip locked;

        if has_lock and (rows_left = 0 or io_bytes <= 0) then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1;
          if one_output_id is not null then call holdfast_job_delete_output(one_output_id, io_bytes); end if;
          if its_entries > 0 then call holdfast_job_delete_entries(one_seq, io_bytes); end if;
          set is_cut = io_bytes <= 0, out_is_cut = out_is_cut or is_cut;
          if not is_cut then
            set io_bytes = io_bytes - its_bytes;
            -- Watermarks are whole seconds, so the jobs of one second can share a row.
            if not (run_status <=> one_status and run_second <=> (one_changed div 1000 * 1000)) then
              if run_status in ('completed', 'failed', 'cancelled')
                  and run_second < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
                insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
                  values (
                    in_scope,
                    concat(
                      run_seq, ':', run_second, ':',
                      (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)
                    ),
                    run_status, run_second, run_jobs,
                    (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) + 1200000
                  );
              end if;
              set run_seq = one_seq, run_status = one_status, run_second = (one_changed div 1000 * 1000), run_jobs = 0;
            end if;
            set run_jobs = run_jobs + 1;
            delete from holdfast_job where scope = in_scope and id = one_id;
            if one_has_tags then
              delete holdfast_job_tag from holdfast_job_tag force index (primary) where job = one_seq;
            end if;
            if one_unique_key is not null then
              call holdfast_job_delete_unique(in_scope, one_unique_key, one_id, one_created);
            end if;
          end if;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;

  if run_status in ('completed', 'failed', 'cancelled')
      and run_second < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
    insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
      values (
        in_scope,
        concat(run_seq, ':', run_second, ':', (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)),
        run_status, run_second, run_jobs,
        (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) + 1200000
      );
  end if;

  if run_second < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
    set values_left = 1000;
    call holdfast_job_delete_removals(
      in_scope, (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000), values_left, is_cut, out_seqs
    );
  end if;
end
;

-- =====================================================================================================================
-- Leasing
--
-- Groups are found by a skip scan over the index of waiting jobs, so the cost does not grow with the backlog. Workers
-- skip the rows that others have locked.
--
-- `io_room` is how many more bytes of input the call may lease. `out_seqs` gets the `seq` of each leased job, negated
-- if its attempt was not counted.
-- =====================================================================================================================

-- Finds the first groups with waiting jobs after `in_after`, wrapping around at the end, as `[{ grp }]`.
create procedure if not exists holdfast_job_groups(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_after varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_max int,
  out out_groups longtext character set utf8mb4 collate utf8mb4_0900_bin,
  out out_count int
) modifies sql data sql security invoker
begin
  declare previous_group, next_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin default in_after;
  declare element longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare has_wrapped, is_over boolean default false;

  set out_groups = '', out_count = 0;
  while out_count < in_max and not is_over do
    select min(grp) into next_group
      from holdfast_job force index (holdfast_job_ready)
      where scope = in_scope and state = 'waiting' and grp > previous_group;
    if next_group is null and not has_wrapped then
      select min(grp) into next_group
        from holdfast_job force index (holdfast_job_ready)
        where scope = in_scope and state = 'waiting';
      set has_wrapped = true;
    end if;

    set is_over = next_group is null or (has_wrapped and next_group > in_after);
    if not is_over then
      set previous_group = next_group, out_count = out_count + 1;
      set element = json_object('grp', next_group); -- MySQL 9 cannot concatenate JSON with a text of our collation
      set out_groups = concat(out_groups, if(out_count = 1, '', ','), element);
    end if;
  end while;

  set out_groups = concat('[', out_groups, ']');
end
;

-- Leases up to `in_count` waiting jobs of one group, by priority and then in order of arrival. `mark` stores the time
-- when the job became ready.
create procedure if not exists holdfast_job_lease_group(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  in_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint,
  in_pins boolean,
  in_counted_max int,
  inout io_room bigint,
  inout out_is_truncated boolean,
  inout out_seqs longtext character set ascii,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_count int,
  inout out_taken int
) modifies sql data sql security invoker
begin
  declare wanted int default in_count;
  declare page_size, unread int default 0;
  declare is_counted boolean;

  while wanted > 0 and unread = 0 and not out_is_truncated do
    -- The server reads a whole input to measure it, so jobs are read in pages.
    set page_size = if(io_room > 0, least(wanted, 50), 1);
    set unread = page_size, wanted = wanted - page_size;
    begin
      declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
      declare one_seq bigint;
      declare one_attempt int;
      declare one_due bigint;
      declare one_bytes bigint;
      declare one_is_large boolean;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select id, seq, attempt, due, length(input) as bytes,
          length(input) + length(meta) + coalesce(length(progress), 0) > 2000 as is_large
        from holdfast_job force index (holdfast_job_ready)
        where scope = in_scope and state = 'waiting' and grp = in_group
        order by negated, seq limit page_size for update skip locked;
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_id, one_seq, one_attempt, one_due, one_bytes, one_is_large;
        end;
        if one_is_over then leave one_loop; end if;
        if io_room <= 0 then
          set out_is_truncated = true;
        else
          set is_counted = in_counted_max is null or one_attempt < in_counted_max;
          update holdfast_job force index (primary)
            set state = 'running',
              status = if(pinned, status, 'running'),
              changed = if(pinned, changed, greatest(changed, in_now)),
              pinned = pinned or in_pins,
              lease = in_lease,
              mark = one_due,
              due = in_now + in_ttl_ms + one_is_large * 300000,
              attempt = attempt + is_counted,
              started = coalesce(started, greatest(changed, in_now))
            where scope = in_scope and id = one_id;
          if one_is_large then
            insert into holdfast_job_lease (job_scope, job_id, job_lease, expires)
              values (in_scope, one_id, in_lease, in_now + in_ttl_ms)
              on duplicate key update job_lease = in_lease, expires = in_now + in_ttl_ms;
          end if;
          set unread = unread - 1,
            out_taken = out_taken + 1,
            io_room = io_room - one_bytes,
            out_seqs = concat(out_seqs, ',', if(is_counted, one_seq, -one_seq));
        end if;
      end loop;
      close one_cursor;
    end;
  end while;
end
;

-- Every group gets an equal share of the limit, and then the first groups get one more job each until it is reached.
create procedure if not exists holdfast_job_lease_round_robin(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  in_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint,
  in_pins boolean,
  in_counted_max int,
  inout io_room bigint,
  inout out_is_truncated boolean,
  inout out_seqs longtext character set ascii,
  in_after varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_limit int
) modifies sql data sql security invoker
begin
  declare group_count, taken int default 0;
  declare found_groups longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare first_group, last_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;

  -- Most names have one group, which needs no search.
  select min(grp), max(grp) into first_group, last_group
    from holdfast_job force index (holdfast_job_ready)
    where scope = in_scope and state = 'waiting';
  if first_group = last_group then
    call holdfast_job_lease_group(
      in_scope, in_now, in_lease, in_ttl_ms, in_pins, in_counted_max, io_room, out_is_truncated, out_seqs, first_group,
      in_limit, taken
    );
  elseif first_group is not null then
    call holdfast_job_groups(in_scope, in_after, in_limit, found_groups, group_count);
  end if;

  if group_count > 0 then
    begin
      declare one_n int;
      declare one_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select *
        from json_table(
          found_groups,
          '$[*]' columns (
            n for ordinality, grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp'
          )
        ) as j
        order by n;
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_n, one_grp;
        end;
        if one_is_over then leave one_loop; end if;
        call holdfast_job_lease_group(
          in_scope, in_now, in_lease, in_ttl_ms, in_pins, in_counted_max, io_room, out_is_truncated, out_seqs, one_grp,
          in_limit div group_count, taken
        );
      end loop;
      close one_cursor;
    end;

    if in_limit % group_count > 0 then
      begin
        declare one_n int;
        declare one_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
        declare one_is_over boolean default false;
        declare one_cursor cursor for
          select *
          from json_table(
            found_groups,
            '$[*]' columns (
              n for ordinality, grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp'
            )
          ) as j
          order by n;
        open one_cursor;
        one_loop: loop
          begin
            declare continue handler for not found set one_is_over = true;
            fetch one_cursor into one_n, one_grp;
          end;
          if one_is_over then leave one_loop; end if;
          if taken < in_limit then
            call holdfast_job_lease_group(
              in_scope, in_now, in_lease, in_ttl_ms, in_pins, in_counted_max, io_room, out_is_truncated, out_seqs,
              one_grp, 1, taken
            );
          end if;
        end loop;
        close one_cursor;
      end;
    end if;
  end if;
end
;

-- Leases the shares that the worker has computed from its limits, and stores their new state. It does nothing if
-- another worker has changed the limiter version (`gate`) since. The caller holds the lock on the name.
create procedure if not exists holdfast_job_lease_shares(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  in_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint,
  in_pins boolean,
  in_counted_max int,
  inout io_room bigint,
  inout out_is_truncated boolean,
  inout out_seqs longtext character set ascii,
  in_gate bigint,
  in_rate longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_shares longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_rate_ms bigint
) modifies sql data sql security invoker
begin
  declare taken int default 0;

  update holdfast_job_name set gate = gate + 1, rate = in_rate where scope = in_scope and gate = in_gate and not paused;
  if row_count() > 0 then
    begin
      declare one_n int;
      declare one_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
      declare one_share int;
      declare one_rate longtext character set utf8mb4 collate utf8mb4_0900_bin;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select *
        from json_table(
          in_shares,
          '$[*]' columns (
            n for ordinality,
            grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
            share int path '$.share',
            rate longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.rate'
          )
        ) as j
        order by n;
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_n, one_grp, one_share, one_rate;
        end;
        if one_is_over then leave one_loop; end if;
        if one_rate is not null then
          insert into holdfast_job_rate (scope, grp, rate, expires)
            values (in_scope, one_grp, one_rate, in_now + in_rate_ms)
            on duplicate key update rate = one_rate, expires = in_now + in_rate_ms;
        end if;
        call holdfast_job_lease_group(
          in_scope, in_now, in_lease, in_ttl_ms, in_pins, in_counted_max, io_room, out_is_truncated, out_seqs, one_grp,
          one_share, taken
        );
      end loop;
      close one_cursor;
    end;
  end if;
end
;

-- =====================================================================================================================
-- Writing
-- =====================================================================================================================

-- Makes a locked job the last job of its unique key. An add locks the key before the job, so this does not wait for the
-- key. Only an insert can, and the caller repeats a call that has timed out without `inserts`.
create procedure if not exists holdfast_job_take_key(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_json longtext character set utf8mb4 collate utf8mb4_0900_bin,
  inout io_outcome varchar(100) character set ascii collate ascii_bin
) modifies sql data sql security invoker
begin
  declare its_key, last_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare its_created, last_created bigint;
  declare has_row, may_insert boolean;

  select j.wanted, j.inserts into its_key, may_insert
    from json_table(
      in_json,
      '$' columns (
        wanted varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.key', inserts int path '$.inserts'
      )
    ) as j;
  select coalesce(its_key, unique_key), created into its_key, its_created
    from holdfast_job
    where scope = in_scope and id = in_id;
  if its_key is not null then
    select count(*) into has_row from holdfast_job_unique where scope = in_scope and name = its_key;
    if may_insert and not has_row then
      insert into holdfast_job_unique (scope, name) values (in_scope, its_key) on duplicate key update job_id = job_id;
    end if;
    select count(*), max(job_id), max(job_created) into has_row, last_id, last_created
      from holdfast_job_unique
      where scope = in_scope and name = its_key for update skip locked;
    select case when not has_row then 'locked' when count(*) > 0 then 'refused' else 'applied' end into io_outcome
      from holdfast_job force index (primary)
      where scope = in_scope and id = last_id and created = last_created and unique_key = its_key
        and state not in ('reporting', 'ended');
    if io_outcome = 'applied' then
      update holdfast_job_unique
        set job_id = in_id, job_created = its_created
        where scope = in_scope and name = its_key;
      update holdfast_job force index (primary) set unique_key = its_key where scope = in_scope and id = in_id;
    end if;
  end if;
end
;

-- Adds the job that replaces another under the same id. The caller has deleted that one, and still has its lock.
create procedure if not exists holdfast_job_add_successor(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_json longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  in_created bigint
) modifies sql data sql security invoker
begin
  declare its_seq, its_due bigint;
  declare its_priority, its_entries int;
  declare its_input, its_meta, its_group, its_tags, its_digests longtext character set utf8mb4 collate utf8mb4_0900_bin;

  select j.input, j.meta, j.grp, j.priority, j.tags, j.digests, greatest(in_now, coalesce(j.due_at, in_now + j.delay)),
    json_length(in_json, '$.entries')
    into its_input, its_meta, its_group, its_priority, its_tags, its_digests, its_due, its_entries
    from json_table(
      in_json,
      '$' columns (
        input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.input',
        meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.meta',
        grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp',
        tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
        priority int path '$.priority',
        digests varchar(400) character set ascii path '$.digests',
        due_at bigint path '$.due_at',
        delay bigint path '$.delay'
      )
    ) as j;

  insert into holdfast_job (
    scope, id, input, meta, grp, priority, negated, state, status, created, changed, due, child, entries, tags
  )
    values (
      in_scope, in_id, its_input, its_meta, its_group, its_priority, -its_priority,
      if(its_due > in_now, 'delayed', 'waiting'), if(its_due > in_now, 'delayed', 'waiting'),
      greatest(in_now, in_created + 1), in_now, its_due, false, its_entries, its_tags
    );
  set its_seq = last_insert_id();
  insert into holdfast_job_entry (job, position, name, value)
    select its_seq, e.n, e.k, e.v
    from json_table(
      in_json,
      '$.entries[*]' columns (
        n for ordinality,
        k varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.key',
        v longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.value'
      )
    ) as e;
  if its_tags is not null then
    insert ignore into holdfast_job_tag (job, digest)
      select its_seq, unhex(d.in_hex)
      from json_table(its_digests, '$[*]' columns (in_hex char(32) character set ascii path '$')) as d;
  end if;
end
;

-- Applies by sets the writes that are marked `plain`: the only write of its job in the batch, which appends entries,
-- renews or ends the job under a lease. It never waits for a job. It leaves out each write whose outcome would not be
-- `applied`, and each job with padding or a row in `holdfast_job_lease`.
--
-- `out_applied` is a JSON array with `n applied state status entries` for each write that it has applied.
create procedure if not exists holdfast_job_apply_plain(
  in_now bigint,
  in_writes longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_plain_count int,
  out out_applied longtext character set ascii,
  out out_count int
) modifies sql data sql security invoker
begin
  declare entry_count int;

  -- MySQL can lock rows in a join with `json_table` only if that is in a derived table with a limit.
  select sum(w.appended),
    json_arrayagg(
      concat_ws(
        ' ', w.n, 'applied', case when w.end_status is null then 'running' when child then 'reporting' else 'ended' end,
        coalesce(w.end_status, status), entries + w.appended
      )
    )
    into entry_count, out_applied
    from (
      select *
      from json_table(
        in_writes,
        '$[*]' columns (
          n for ordinality,
          plain int path '$.plain',
          scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
          id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
          lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.lease',
          receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.receipt',
          seen int path '$.seen',
          appended int path '$.appended',
          end_status varchar(100) character set ascii collate ascii_bin path '$.end_status'
        )
      ) as given
      where plain limit in_plain_count
    ) as w
    straight_join holdfast_job as j force index (primary) on j.scope = w.scope and j.id = w.id
    left join holdfast_job_padding as p force index (primary) on p.job = j.seq
    left join holdfast_job_lease as l force index (primary) on l.job_scope = j.scope and l.job_id = j.id
    where j.state = 'running' and j.lease = w.lease and not (j.receipt <=> w.receipt)
      and j.entries = coalesce(w.seen, j.entries) and p.job is null and l.job_id is null
    for update skip locked;

  -- MariaDB cuts the array at `group_concat_max_len`.
  if json_valid(out_applied) is not true then set out_applied = '[]'; end if;
  set out_count = json_length(out_applied);
  if out_count > 0 and entry_count > 0 then
    insert into holdfast_job_entry (job, position, name, value)
      select j.seq, j.entries + e.n, e.name, e.value
      from json_table(
        in_writes,
        '$[*]' columns (
          n for ordinality,
          plain int path '$.plain',
          scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
          id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
          entries longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entries'
        )
      ) as w
      straight_join holdfast_job as j force index (primary) on j.scope = w.scope and j.id = w.id
      straight_join json_table(
        w.entries,
        '$[*]' columns (
          n for ordinality,
          name varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.key',
          value longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.value'
        )
      ) as e
      where w.plain and w.entries is not null
        and (out_count = in_plain_count or locate(concat('"', w.n, ' '), out_applied) > 0);
  end if;

  if out_count > 0 then
    -- No assignment reads another assigned column, because their order is undefined in a join. The filter is in the
    -- derived table, so that the update does not wait for the jobs that were left out.
    update (
      select *
      from json_table(
        in_writes,
        '$[*]' columns (
          n for ordinality,
          plain int path '$.plain',
          scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
          id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
          receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.receipt',
          appended int path '$.appended',
          attempt int path '$.attempt',
          ms bigint path '$.ms',
          end_status varchar(100) character set ascii collate ascii_bin path '$.end_status',
          result longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.result'
        )
      ) as given
      where plain and (out_count = in_plain_count or locate(concat('"', n, ' '), out_applied) > 0) limit out_count
    ) as w
      straight_join holdfast_job as j force index (primary) on j.scope = w.scope and j.id = w.id
      set j.entries = j.entries + w.appended,
        j.receipt = w.receipt,
        j.attempt = coalesce(w.attempt, j.attempt),
        j.debounce = null,
        j.state = case when w.end_status is null then 'running' when j.child then 'reporting' else 'ended' end,
        j.status = coalesce(w.end_status, j.status),
        j.changed = if(w.end_status is null, j.changed, in_now),
        j.lease = if(w.end_status is null, j.lease, null),
        j.result = if(w.end_status is null, j.result, w.result),
        j.due = coalesce(in_now + if(w.end_status is not null and j.child, 10000, w.ms), j.due),
        j.retain_ms = if(w.end_status is null, j.retain_ms, w.ms);
  end if;
end
;

-- Applies the writes of a batch one by one, except those in `in_applied`.
-- `shared/jobs/write-rules.ts` has the same conditions in TypeScript.
--
-- `job` is a number that the writes of one job share. `changes` has the further fields of the moves `reschedule`,
-- `retry` and `delete`, as JSON. The move `probe` is a renewal that writes nothing. The move `none` with `ms` also
-- renews the lease.
--
-- Appends `n outcome state status entries;` to `out_written` for each write.
create procedure if not exists holdfast_job_apply_writes(
  in_now bigint,
  in_writes longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_waits boolean,
  in_applied longtext character set ascii,
  inout out_written longtext character set ascii,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare padded_entries, padding_count int;
  declare has_padding_row, keeps_receipt boolean;
  declare padding_value longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare its_seq, new_seq, its_created, its_changed, its_due, new_due, its_expiry, new_expiry, its_output,
    output_length bigint;
  declare its_entries, repeats, seen_entries, append_after, shift, given_priority int;
  declare its_state, its_status, new_state, new_status, outcome varchar(100) character set ascii collate ascii_bin;
  declare its_lease, its_receipt, its_key varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare is_pinned, is_child, is_debounced, is_large, has_lock, has_tags, has_lease_rows boolean;
  declare checked_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
  declare locked_jobs longtext character set ascii default '';
  declare appended_json, given_input, given_meta longtext character set utf8mb4 collate utf8mb4_0900_bin;

  begin
    declare one_n int;
    declare one_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_job int;
    declare one_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_repeat_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_seen int;
    declare one_statuses varchar(100) character set ascii collate ascii_bin;
    declare one_states varchar(100) character set ascii collate ascii_bin;
    declare one_clears int;
    declare one_appended int;
    declare one_entries longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_progress longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_attempt int;
    declare one_pin varchar(100) character set ascii collate ascii_bin;
    declare one_move varchar(100) character set ascii collate ascii_bin;
    declare one_ms bigint;
    declare one_requeues int;
    declare one_end_status varchar(100) character set ascii collate ascii_bin;
    declare one_result longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_changes longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_keeps_later int;
    declare one_output longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_tags longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_digests varchar(400) character set ascii;
    declare one_padding longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select *
      from json_table(
        in_writes,
        '$[*]' columns (
          n for ordinality,
          scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
          id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
          job int path '$.job',
          lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.lease',
          receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.receipt',
          repeat_key varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.repeat_key',
          seen int path '$.seen',
          statuses varchar(100) character set ascii collate ascii_bin path '$.statuses',
          states varchar(100) character set ascii collate ascii_bin path '$.states',
          clears int path '$.clears',
          appended int path '$.appended',
          entries longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.entries',
          progress longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.progress',
          attempt int path '$.attempt',
          pin varchar(100) character set ascii collate ascii_bin path '$.pin',
          move varchar(100) character set ascii collate ascii_bin path '$.move',
          ms bigint path '$.ms',
          requeues int path '$.requeues',
          end_status varchar(100) character set ascii collate ascii_bin path '$.end_status',
          result longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.result',
          changes longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.changes',
          keeps_later int path '$.keeps_later',
          output longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.output',
          tags longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.tags',
          digests varchar(400) character set ascii path '$.digests',
          padding longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.padding'
        )
      ) as j
      where locate(concat('"', n, ' '), in_applied) = 0
      order by n;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_n, one_scope, one_id, one_job, one_lease, one_receipt, one_repeat_key, one_seen, one_statuses,
            one_states, one_clears, one_appended, one_entries, one_progress, one_attempt, one_pin, one_move, one_ms,
            one_requeues, one_end_status, one_result, one_changes, one_keeps_later, one_output, one_tags, one_digests,
            one_padding;
      end;
      if one_is_over then leave one_loop; end if;
      set its_seq = null, repeats = 0, padded_entries = null, has_padding_row = false, keeps_receipt = false;
      if one_move <> 'probe' and in_waits then
        select seq, entries, state, status, lease, receipt, pinned, child, due, latest is not null and started is null,
          tags is not null, output_id, changed
          into its_seq, its_entries, its_state, its_status, its_lease, its_receipt, is_pinned, is_child, its_due,
            is_debounced, has_tags, its_output, its_changed
          from holdfast_job
          where scope = one_scope and id = one_id for update;
      elseif one_move <> 'probe' then
        select seq, entries, state, status, lease, receipt, pinned, child, due, latest is not null and started is null,
          tags is not null, output_id, changed
          into its_seq, its_entries, its_state, its_status, its_lease, its_receipt, is_pinned, is_child, its_due,
            is_debounced, has_tags, its_output, its_changed
          from holdfast_job
          where scope = one_scope and id = one_id for update skip locked;
      end if;
      set has_lock = its_seq is not null;
      if not has_lock then
        select seq, entries, state, status, lease, receipt, pinned, child, due, latest is not null and started is null,
          tags is not null, output_id, changed
          into its_seq, its_entries, its_state, its_status, its_lease, its_receipt, is_pinned, is_child, its_due,
            is_debounced, has_tags, its_output, its_changed
          from holdfast_job
          where scope = one_scope and id = one_id;
      end if;

      if its_seq is not null and its_state = 'running' and its_entries > 0 then
        -- Both rows are read in one snapshot, because the job may not be locked.
        select job is not null, if(job_lease = lease and job_entries = entries, entries, null),
          if(job_lease = lease and job_entries = entries, used, entries),
          coalesce(if(job_lease = lease, last_receipt, null), receipt)
          into has_padding_row, padded_entries, its_entries, its_receipt
          from holdfast_job
          left join holdfast_job_padding on job = seq
          where scope = one_scope and id = one_id;
      end if;
      if one_repeat_key is not null then
        select count(*) into repeats from holdfast_job_entry where job = its_seq and name = one_repeat_key;
      end if;
      -- Once one write of a job is locked out, so are its later ones, which keeps them in order.
      set outcome = case
        when find_in_set(one_job, locked_jobs) > 0 then 'locked'
        when its_seq is null then 'absent'
        when not has_lock and one_move not in ('renew', 'probe') then 'locked'
        when its_state = 'ended' and its_due <= in_now then 'absent'
        when repeats > 0 or one_receipt = its_receipt then 'repeated'
        when one_lease is not null and not (one_lease <=> its_lease) then 'refused'
        when find_in_set(its_status, one_statuses) = 0 or find_in_set(its_state, one_states) = 0 then 'refused'
        when one_seen > its_entries or (one_seen < its_entries and one_keeps_later is null) then 'behind'
        else 'applied'
      end;

      if outcome = 'applied' and one_changes is not null then
        set appended_json = one_changes;
        if one_move = 'retry' then
          call holdfast_job_take_key(one_scope, one_id, appended_json, outcome);
        elseif one_move = 'delete' then
          select if(
            created = json_extract(appended_json, '$.createdAtMs') + 0
              and changed = json_extract(appended_json, '$.changedAtMs') + 0,
            'applied', 'refused'
          )
            into outcome
            from holdfast_job
            where scope = one_scope and id = one_id;
        end if;
      end if;

      if outcome = 'applied' and one_move = 'delete' then
        if its_status in ('completed', 'failed', 'cancelled')
            and its_changed < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
          insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
            values (
              one_scope,
              concat(
                its_seq, ':', its_changed, ':', (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)
              ),
              its_status, its_changed, 1,
              (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) + 1200000
            );
        end if;
        select unique_key, created into its_key, its_created from holdfast_job where scope = one_scope and id = one_id;
        if its_key is not null then call holdfast_job_delete_unique(one_scope, its_key, one_id, its_created); end if;
        delete from holdfast_job where scope = one_scope and id = one_id;
        delete from holdfast_job_entry where job = its_seq;
        if has_tags then
          delete holdfast_job_tag from holdfast_job_tag force index (primary) where job = its_seq;
        end if;
        -- The rest of a long output is left to the sweep of orphans.
        if its_output is not null then call holdfast_job_delete_output(its_output, io_bytes); end if;
        if one_changes is not null then
          call holdfast_job_add_successor(one_scope, one_id, appended_json, in_now, its_created);
          select state, status, entries into its_state, its_status, its_entries
            from holdfast_job
            where scope = one_scope and id = one_id;
        end if;
      elseif outcome = 'applied' and one_move = 'renew' then
        -- The margin by which a large job's `due` is set beyond the expiry grows with the time for which the job has
        -- run.
        --
        -- Without the job's lock, a renewal counts only if the lease is still valid after the renewal is stored: a
        -- worker that reclaims the job later finds it.
        set new_expiry = least(9000000000000000, in_now + one_ms), is_large = false;
        select (select expires from holdfast_job_lease where job_scope = scope and job_id = id and job_lease = lease)
          into its_expiry
          from holdfast_job
          where scope = one_scope and id = one_id;
        if not has_lock then
          if (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) < coalesce(its_expiry, its_due) then
            insert into holdfast_job_lease (job_scope, job_id, job_lease, expires)
              values (one_scope, one_id, one_lease, new_expiry)
              on duplicate key update job_lease = one_lease, expires = new_expiry;
          end if;
          if (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) >= coalesce(its_expiry, its_due) then
            set outcome = 'locked';
          end if;
        else
          if its_due < new_expiry or its_expiry is null then
            -- Whether the job is large: see `holdfast_job_lease`.
            select length(input) + length(meta) + coalesce(length(progress), 0) > 2000 into is_large
              from holdfast_job
              where scope = one_scope and id = one_id;
            update holdfast_job force index (primary)
              set due = new_expiry + is_large * least(3600000, greatest(300000, in_now - started))
              where scope = one_scope and id = one_id;
          end if;
          if is_large or its_expiry is not null then
            insert into holdfast_job_lease (job_scope, job_id, job_lease, expires)
              values (one_scope, one_id, one_lease, new_expiry)
              on duplicate key update job_lease = one_lease, expires = new_expiry;
          end if;
        end if;
      elseif outcome = 'applied' and one_move <> 'probe' then
        -- A job's own writes can keep its row locked against renewals. They therefore also advance `due`.
        set new_seq = its_seq,
          append_after = its_entries,
          new_state = case
            one_move
            when 'release' then if(one_ms = 0, 'waiting', 'delayed')
            when 'wake' then if(its_state = 'delayed' and is_pinned, 'waiting', its_state)
            when 'end' then if(is_child, 'reporting', 'ended')
            when 'reported' then 'ended'
            when 'retry' then 'waiting'
            when 'promote' then 'waiting'
            else its_state
          end;

        if one_move = 'reschedule' then
          -- `new_due` stays null if the move has no time. A job whose first delay is over loses `latest`, so that it is
          -- not debounced again while its key still names it.
          set appended_json = one_changes;
          select least(9000000000000000, greatest(in_now, coalesce(j.at_ms, in_now + j.ms))), j.new_priority,
            j.new_input, j.new_meta
            into new_due, given_priority, given_input, given_meta
            from json_table(
              appended_json,
              '$[*]' columns (
                n for ordinality,
                ms bigint path '$.ms',
                at_ms bigint path '$.at_ms',
                new_priority int path '$.new_priority',
                new_input longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.new_input',
                new_meta longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.new_meta'
              )
            ) as j;
          set new_state = case
            when new_due > in_now then 'delayed'
            when new_due = in_now then 'waiting'
            else its_state
          end;
          update holdfast_job force index (primary)
            set due = coalesce(new_due, due),
              priority = coalesce(given_priority, priority),
              latest = if(its_state = 'delayed', latest, null),
              negated = coalesce(-given_priority, negated),
              input = coalesce(given_input, input),
              meta = coalesce(given_meta, meta)
            where scope = one_scope and id = one_id;

          if is_debounced and its_state = 'delayed' and new_due > in_now then
            -- Moves the end of the first delay in the job's debounce key. With 0, the next job of the key does not lock
            -- this one.
            set its_key = null;
            select name into its_key
              from holdfast_job_debounce force index (holdfast_job_debounce_job)
              where scope = one_scope and job_id = one_id and due > in_now limit 1 for update skip locked;
            update holdfast_job_debounce
              set due = new_due, expires = greatest(expires, new_due + 3600000)
              where scope = one_scope and name = its_key;
          end if;
        end if;

        set new_status = coalesce(
          one_end_status, one_pin,
          if(
            one_move in ('retry', 'promote') or (one_move in ('release', 'reschedule') and not is_pinned), new_state,
            its_status
          )
        );

        if its_state in ('ended', 'reporting') and new_status <> its_status then
          if its_status in ('completed', 'failed', 'cancelled')
              and its_changed < (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) - 30000 then
            insert into holdfast_job_removal (scope, name, status, changed, jobs, expires)
              values (
                one_scope,
                concat(
                  its_seq, ':', its_changed, ':', (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000)
                ),
                its_status, its_changed, 1,
                (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000) + 1200000
              );
          end if;
        end if;

        -- Entries that fit into the padding replace it: see `holdfast_job_padding`.
        if one_padding is not null and its_entries + one_appended <= padded_entries then
          delete from holdfast_job_entry
            where job = its_seq and position between its_entries + 1 and its_entries + one_appended;
          update holdfast_job_padding
            set used = its_entries + one_appended, last_receipt = coalesce(one_receipt, its_receipt)
            where job = its_seq;
          -- The update of the job is not logged if it changes nothing.
          set keeps_receipt = true;
        elseif padded_entries is not null then
          delete from holdfast_job_entry where job = its_seq and position > its_entries;
          delete from holdfast_job_padding where job = its_seq;
          set padded_entries = null, has_padding_row = false;
        elseif has_padding_row then
          update holdfast_job_padding set last_receipt = null where job = its_seq;
        end if;

        if one_keeps_later = 1 and one_seen < its_entries then
          set seen_entries = one_seen;
          -- The later entries are shifted in the order in which each finds its new position free.
          delete from holdfast_job_entry where job = its_seq order by position limit seen_entries;
          set shift = one_appended - seen_entries, append_after = 0, its_entries = its_entries - seen_entries;
          if shift < 0 then
            update holdfast_job_entry force index (primary)
              set position = position + shift
              where job = its_seq
              order by position asc;
          elseif shift > 0 then
            update holdfast_job_entry force index (primary)
              set position = position + shift
              where job = its_seq
              order by position desc;
          end if;
        elseif one_clears = 1 then
          delete from holdfast_job_entry where job = its_seq;
          set its_entries = 0, append_after = 0;
        end if;

        if one_appended > 0 then
          set appended_json = one_entries;
          insert into holdfast_job_entry (job, position, name, value)
            select its_seq, append_after + e.n, e.k, e.v
            from json_table(
              appended_json,
              '$[*]' columns (
                n for ordinality,
                k varchar(400) character set utf8mb4 collate utf8mb4_0900_bin path '$.key',
                v longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.value'
              )
            ) as e;
          set its_entries = its_entries + one_appended;
        end if;

        if one_padding is not null and not has_padding_row and @@log_bin and @@binlog_row_image like 'FULL%' then
          -- Unused padding costs a fraction of one update of the job.
          select least(250, 1 + length(input) div 2000), one_padding into padding_count, padding_value
            from holdfast_job
            where scope = one_scope and id = one_id;
          set padded_entries = its_entries + padding_count,
            appended_json = concat('[0', repeat(',0', padding_count - 1), ']');
          insert into holdfast_job_entry (job, position, value)
            select its_seq, its_entries + e.n, padding_value
            from json_table(appended_json, '$[*]' columns (n for ordinality)) as e;
          replace into holdfast_job_padding (job, job_lease, job_entries, used)
            values (its_seq, its_lease, padded_entries, its_entries);
        end if;

        if one_output is not null then
          if its_output is null then
            set its_output = its_seq;
            insert into holdfast_job_output (output_id, job_scope, job_id) values (its_output, one_scope, one_id);
          end if;
          select coalesce(max(position), 0) into output_length
            from holdfast_job_output_value
            where output_id = its_output;
          set appended_json = one_output;
          insert into holdfast_job_output_value (output_id, position, value)
            select its_output, output_length + e.n, e.v
            from json_table(
              appended_json,
              '$[*]' columns (n for ordinality, v longtext character set utf8mb4 collate utf8mb4_0900_bin path '$')
            ) as e;
        end if;

        if one_tags is not null then
          if has_tags then
            delete holdfast_job_tag from holdfast_job_tag force index (primary) where job = its_seq;
          end if;
          set has_tags = one_tags <> '{}', appended_json = one_digests;
          insert ignore into holdfast_job_tag (job, digest)
            select its_seq, unhex(d.in_hex)
            from json_table(appended_json, '$[*]' columns (in_hex char(32) character set ascii path '$')) as d;
        end if;

        -- The job goes to the back of its queue under a new `seq`. Only an insert advances `auto_increment`.
        if one_requeues = 1 then
          insert into holdfast_job (
            scope, id, seq, state, status, grp, priority, negated, entries, child, created, changed, due, meta, input
          )
            values ('', concat(its_seq), null, '', '', '', 0, 0, 0, false, 0, 0, 0, '', '');
          delete from holdfast_job where scope = '' and id = concat(its_seq);
          set new_seq = last_insert_id();
          update holdfast_job_entry set job = new_seq where job = its_seq;
          if has_padding_row then update holdfast_job_padding set job = new_seq where job = its_seq; end if;
          if has_tags then update holdfast_job_tag force index (primary) set job = new_seq where job = its_seq; end if;
        end if;

        if is_debounced and its_state = 'delayed' and new_state <> 'delayed' then
          set its_key = null;
          select name into its_key
            from holdfast_job_debounce force index (holdfast_job_debounce_job)
            where scope = one_scope and job_id = one_id and due > in_now limit 1 for update skip locked;
          update holdfast_job_debounce
            set due = 0, expires = greatest(expires, 0 + 3600000)
            where scope = one_scope and name = its_key;
        end if;

        if its_state = 'running' and new_state <> 'running' then
          if not (one_scope <=> checked_scope) then
            select one_scope, count(*) into checked_scope, has_lease_rows
              from (select 1 from holdfast_job_lease where job_scope = one_scope limit 1) as first_row;
          end if;
          if has_lease_rows then delete from holdfast_job_lease where job_scope = one_scope and job_id = one_id; end if;
        end if;

        if new_state = 'running' then
          select (select expires from holdfast_job_lease where job_scope = scope and job_id = id and job_lease = lease)
            into its_expiry
            from holdfast_job
            where scope = one_scope and id = one_id;
          if its_expiry < in_now + one_ms then
            update holdfast_job_lease set expires = in_now + one_ms where job_scope = one_scope and job_id = one_id;
          end if;
        end if;

        update holdfast_job force index (primary)
          set seq = new_seq,
            state = new_state,
            status = new_status,
            entries = coalesce(padded_entries, its_entries),
            changed = if(new_status = its_status, changed, in_now),
            pinned = one_pin is not null or (is_pinned and one_move <> 'retry'),
            lease = if(new_state = 'running', lease, null),
            debounce = if(new_state = 'delayed', debounce, null),
            tags = if(has_tags, coalesce(one_tags, tags), null),
            output_id = its_output,
            receipt = if(keeps_receipt, receipt, coalesce(one_receipt, its_receipt)),
            attempt = coalesce(one_attempt, attempt),
            progress = coalesce(one_progress, if(one_move = 'retry', null, progress)),
            result = if(one_move in ('end', 'retry'), one_result, result),
            due = case
              when one_move = 'release' then least(9000000000000000, in_now + one_ms)
              when one_move = 'end' then in_now + if(is_child, 10000, one_ms)
              when one_move = 'reported' then in_now + retain_ms
              when new_state <> its_state and one_move <> 'reschedule' then in_now
              when new_state = 'running' then greatest(due, coalesce(in_now + one_ms, its_expiry, 0))
              else due
            end,
            retain_ms = if(one_move = 'end', one_ms, retain_ms)
          where scope = one_scope and id = one_id;
        set its_state = new_state, its_status = new_status;
      end if;
      if outcome = 'locked' then set locked_jobs = concat(locked_jobs, ',', one_job); end if;
      set out_written = concat(out_written, concat_ws(' ', one_n, outcome, its_state, its_status, its_entries), ';');
    end loop;
    close one_cursor;
  end;
end
;

-- =====================================================================================================================
-- The exchange of a worker
-- =====================================================================================================================

-- Finds when the next job of a name is due, after its maintenance. Ended jobs are deleted `in_linger_ms` late.
create procedure if not exists holdfast_job_next_due(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_linger_ms bigint,
  out out_due bigint
) modifies sql data sql security invoker
begin
  select least(
    coalesce(
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = in_scope and state = 'running'
        order by scope, state, due limit 1
      ),
      9000000000000000
    ),
    coalesce(
      (
        select expires
        from holdfast_job_lease force index (holdfast_job_lease_expires)
        where job_scope = in_scope
        order by job_scope, expires limit 1
      ),
      9000000000000000
    ),
    coalesce(
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = in_scope and state = 'reporting'
        order by scope, state, due limit 1
      ),
      9000000000000000
    ),
    coalesce(
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = in_scope and state = 'delayed'
        order by scope, state, due limit 1
      ),
      9000000000000000
    ),
    coalesce(
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = in_scope and state = 'ended'
        order by scope, state, due limit 1
      ) + in_linger_ms,
      9000000000000000
    )
  )
    into out_due;
end
;

-- Selects what a worker with limits needs to compute the shares of its next take, for each of `in_surveys`.
create procedure if not exists holdfast_job_survey(
  in_surveys longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint
) modifies sql data sql security invoker
begin
  declare one_request, one_groups_max, one_waiting_max, group_count, waiting int;
  declare one_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
  declare one_after_group, busy_grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare found_groups longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare surveys_left int default json_length(in_surveys);
  declare one_cursor cursor for
    select request, scope, after_group, groups_max, waiting_max
    from json_table(
      in_surveys,
      '$[*]' columns (
        request int path '$.request',
        scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
        after_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.after_group',
        groups_max int path '$.groups_max',
        waiting_max int path '$.waiting_max'
      )
    ) as j;
  declare busy_cursor cursor for
    select grp
    from json_table(
      found_groups,
      '$[*]' columns (n for ordinality, grp varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.grp')
    ) as j
    order by n;

  open one_cursor;
  while surveys_left > 0 do
    fetch one_cursor into one_request, one_scope, one_after_group, one_groups_max, one_waiting_max;
    -- The limiter version (`gate`) is read before the counts.
    select 'gate' as part, one_request as request, gate, rate
      from holdfast_job_name
      where scope = one_scope and not paused
        and (select 1 from holdfast_job_pause where scope = one_scope and expires > in_now) is null;
    select 'running' as part, one_request as request, grp, count(*) as running
      from holdfast_job force index (holdfast_job_ready)
      where scope = one_scope and state = 'running'
      group by grp;
    call holdfast_job_groups(one_scope, one_after_group, one_groups_max, found_groups, group_count);
    if group_count > 0 then
      open busy_cursor;
      while group_count > 0 do
        fetch busy_cursor into busy_grp;
        select count(*) into waiting
          from (
            select 1
            from holdfast_job force index (holdfast_job_ready)
            where scope = one_scope and state = 'waiting' and grp = busy_grp limit one_waiting_max
          ) as counted;
        select 'group' as part, one_request as request, busy_grp as grp, waiting,
          (select rate from holdfast_job_rate where scope = one_scope and grp = busy_grp) as rate;
        set group_count = group_count - 1;
      end while;
      close busy_cursor;
    end if;
    set surveys_left = surveys_left - 1;
  end while;
  close one_cursor;
end
;

-- Selects the jobs of `in_seqs`, a list as the procedures of leasing build it.
create procedure if not exists holdfast_job_select_leased(in_seqs longtext character set ascii)
modifies sql data sql security invoker
begin
  declare seqs longtext character set utf8mb4 collate utf8mb4_0900_bin default substring(replace(in_seqs, '-', ''), 2);
  declare only_seq bigint default if(locate(',', seqs) = 0, seqs, null);

  -- `json_table` costs a temporary table, which is most of the work for a single job.
  if only_seq is not null then
    select 'job' as part, seq, if(state = 'running', mark, null) as ready, id, state, status, input, meta, grp,
      priority, attempt, lease, entries, progress, result, tags, receipt, created, started, changed,
      coalesce(expires, due) as due
      from holdfast_job force index (holdfast_job_seq)
      left join holdfast_job_lease force index (primary)
        on state = 'running' and job_scope = scope and job_id = id and job_lease = lease
      where seq = only_seq;
  else
    select 'job' as part, seq, if(state = 'running', mark, null) as ready, id, state, status, input, meta, grp,
      priority, attempt, lease, entries, progress, result, tags, receipt, created, started, changed,
      coalesce(expires, due) as due
      from json_table(concat('[', seqs, ']'), '$[*]' columns (wanted bigint path '$')) as listed
      straight_join holdfast_job force index (holdfast_job_seq) on seq = wanted
      left join holdfast_job_lease force index (primary)
        on state = 'running' and job_scope = scope and job_id = id and job_lease = lease;
  end if;
end
;

-- Runs the exchanges of many job names in one transaction: all writes, and then the maintenance and take of each name.
-- Maintenance logs about `in_bytes`, and the takes half as much. With 0, only the writes change jobs.
--
-- Without `in_waits` it skips every locked job and name. With it, the caller sorts the writes and the names, so that it
-- locks jobs in order, and then names in order. A name's rates are changed only under the lock on its row.
--
-- Each selected row names its `part`. The part `call` has `results`: for each request, when its next job is due,
-- whether more are due, whether its take was truncated, the time left of a timed pause, and the `seq` of the jobs that
-- it leased or must report. The rows of those jobs are sent after the commit, so that a client that does not read them
-- holds no lock.
create procedure if not exists holdfast_job_exchange_batch(
  in_writes longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_write_count int,
  in_plain_count int,
  in_requests longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_surveys longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_waits boolean,
  in_maintains boolean,
  in_sweeps boolean,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare bytes_left, reserved_bytes bigint default in_bytes;
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare request_count int default json_length(in_requests);
  -- The most rows that maintenance changes in one call. Half are reserved in equal parts, so that no name starves.
  declare budget int default 2000;
  declare room bigint default in_bytes div 4;
  declare next_due, linger_ms, running_due, lease_due, reporting_due, delayed_due, ended_due, rate_due, key_due bigint;
  declare one_ttl_ms, one_gate, one_rate_ms, one_pause_ms bigint;
  declare one_maintains, one_pins, one_counted_max, one_take_max, reserved int;
  declare one_n, applied_count int default 0;
  declare one_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin;
  declare one_lease, one_after_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare one_rate, one_shares longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare one_paused, one_has_waiting, is_due, is_cut, has_more_due, is_truncated, has_name boolean;
  declare has_more_orphans, is_committed boolean default false;
  declare applied longtext character set ascii default '[]';
  declare written, results, seqs, all_seqs longtext character set ascii default '';
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  -- These two read all that an idle name needs. Each subquery is one seek in an index.
  declare one_cursor cursor for
    select j.*,
      (select paused from holdfast_job_name where scope = j.scope) as paused,
      (select expires - t from holdfast_job_pause where scope = j.scope and expires > t) as pause_ms,
      if(
        j.lease is null, null,
        (
          select 1
          from holdfast_job force index (holdfast_job_ready)
          where scope = j.scope and state = 'waiting' limit 1
        )
      ) as has_waiting
    from json_table(
      in_requests,
      '$[*]' columns (
        n for ordinality,
        scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
        maintains int path '$.maintains',
        lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.lease',
        ttl_ms bigint path '$.ttl_ms',
        pins int path '$.pins',
        counted_max int path '$.counted_max',
        after_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.after_group',
        take_max int path '$.take_max',
        gate bigint path '$.gate',
        rate longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.rate',
        shares longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.shares',
        rate_ms bigint path '$.rate_ms'
      )
    ) as j
    order by n;
  declare due_cursor cursor for
    select
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = j.scope and state = 'running'
        order by scope, state, due limit 1
      ) as running_due,
      (
        select expires
        from holdfast_job_lease force index (holdfast_job_lease_expires)
        where job_scope = j.scope
        order by job_scope, expires limit 1
      ) as lease_due,
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = j.scope and state = 'reporting'
        order by scope, state, due limit 1
      ) as reporting_due,
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = j.scope and state = 'delayed'
        order by scope, state, due limit 1
      ) as delayed_due,
      (
        select due
        from holdfast_job force index (holdfast_job_due)
        where scope = j.scope and state = 'ended'
        order by scope, state, due limit 1
      ) as ended_due,
      (
        select expires
        from holdfast_job_rate force index (holdfast_job_rate_expires)
        where scope = j.scope
        order by scope, expires limit 1
      ) as rate_due,
      (
        select expires
        from holdfast_job_debounce force index (holdfast_job_debounce_expires)
        where scope = j.scope
        order by scope, expires limit 1
      ) as key_due
    from json_table(
      in_requests,
      '$[*]' columns (
        n for ordinality,
        scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$.scope',
        maintains int path '$.maintains'
      )
    ) as j
    where maintains
    order by n;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read committed;
  start transaction;
  if in_plain_count > 0 then
    call holdfast_job_apply_plain(t, in_writes, in_plain_count, applied, applied_count);
  end if;
  if applied_count < in_write_count then
    call holdfast_job_apply_writes(t, in_writes, in_waits, applied, written, bytes_left);
  end if;

  if in_maintains then open due_cursor; end if;
  open one_cursor;
  while one_n < request_count do
    fetch one_cursor
      into one_n, one_scope, one_maintains, one_lease, one_ttl_ms, one_pins, one_counted_max, one_after_group,
        one_take_max, one_gate, one_rate, one_shares, one_rate_ms, one_paused, one_pause_ms, one_has_waiting;
    -- The name's row is gone, so the server has lost data. SQLSTATE 40001 gives the error the outcome `not-applied`,
    -- should it reach the user.
    if one_paused is null then
      signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
    end if;

    set seqs = '', is_due = false, has_more_due = false, is_truncated = false, next_due = 9000000000000000;
    if one_maintains then
      fetch due_cursor into running_due, lease_due, reporting_due, delayed_due, ended_due, rate_due, key_due;
      set next_due = least(
        coalesce(running_due, next_due), coalesce(lease_due, next_due), coalesce(reporting_due, next_due),
        coalesce(delayed_due, next_due), coalesce(ended_due, next_due), next_due
      );
      set is_due = least(next_due, coalesce(rate_due, next_due), coalesce(key_due, next_due)) <= t;
    end if;

    if is_due then
      set reserved = (request_count - one_n) * (1000 div request_count);
      set reserved_bytes = (request_count - one_n) * (in_bytes div 2 div request_count);
      set budget = budget - reserved, bytes_left = bytes_left - reserved_bytes, linger_ms = 0, is_cut = false;
      if running_due <= t then call holdfast_job_reclaim(one_scope, t, budget, is_cut, seqs, bytes_left); end if;
      if lease_due <= t then call holdfast_job_reclaim_large(one_scope, t, budget, is_cut, seqs, bytes_left); end if;
      if reporting_due <= t then
        call holdfast_job_claim_unreported(one_scope, t, budget, is_cut, seqs, bytes_left);
      end if;
      if delayed_due <= t then call holdfast_job_promote(one_scope, t, budget, has_more_due, seqs, bytes_left); end if;
      if ended_due <= t then
        select if(max(lingers_until) > t, 60000, 0) into linger_ms from holdfast_job_name where scope = one_scope;
        call holdfast_job_delete_expired(one_scope, t - linger_ms, budget, is_cut, seqs, bytes_left);
      end if;
      if key_due <= t then call holdfast_job_delete_keys(one_scope, t, budget, is_cut, seqs); end if;
      if rate_due <= t then
        select count(*) into has_name from holdfast_job_name where scope = one_scope for update skip locked;
        if has_name then call holdfast_job_delete_rates(one_scope, t, budget, is_cut, seqs); end if;
      end if;
      set budget = budget + reserved, bytes_left = bytes_left + reserved_bytes;
      call holdfast_job_next_due(one_scope, linger_ms, next_due);
      -- A due job that is locked is tried again after 100 ms.
      set next_due = case when is_cut or has_more_due then t when next_due <= t then t + 100 else next_due end;
    end if;

    take: begin
      if one_lease is null or one_pause_ms is not null then leave take; end if;
      if one_shares is null then
        if one_paused or (one_has_waiting is null and not is_due) then leave take; end if;
        call holdfast_job_lease_round_robin(
          one_scope, t, one_lease, one_ttl_ms, one_pins, one_counted_max, room, is_truncated, seqs, one_after_group,
          one_take_max
        );
      elseif room <= 0 and one_take_max > 0 then
        -- The call has reached its size limit, so the limiter state stays unchanged.
        set is_truncated = true;
      else
        if in_waits then
          select count(*) into has_name from holdfast_job_name where scope = one_scope for update;
        else
          select count(*) into has_name from holdfast_job_name where scope = one_scope for update skip locked;
        end if;
        if has_name then
          call holdfast_job_lease_shares(
            one_scope, t, one_lease, one_ttl_ms, one_pins, one_counted_max, room, is_truncated, seqs, one_gate,
            one_rate, one_shares, one_rate_ms
          );
        end if;
      end if;
    end;
    set results = concat(
        results, ',[', next_due, ',', has_more_due, ',', is_truncated, ',', coalesce(one_pause_ms, 0), seqs, ']'
      ),
      all_seqs = concat(all_seqs, seqs);
  end while;
  close one_cursor;
  if in_maintains then close due_cursor; end if;

  if in_sweeps then call holdfast_job_sweep_orphans(has_more_orphans, bytes_left); end if;
  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  select 'call' as part, t, applied, written, has_more_orphans, substring(results, 2) as results;
  if all_seqs <> '' then call holdfast_job_select_leased(all_seqs); end if;
  if in_surveys is not null then call holdfast_job_survey(in_surveys, t); end if;
end
;

-- The commonest exchange of a worker that is not busy: it appends one entry under the job's lease. The server's cost
-- for a call grows with the number of parameters and variables, so this is not a case of the next procedure.
--
-- If the write would not be `applied`, or its job is locked, has padding or has a row in `holdfast_job_lease`, this
-- changes nothing and selects nulls. The caller then repeats it with `holdfast_job_exchange_batch`. A result set costs
-- as much as a statement, so there is none if the status is `running` and the entry directly follows `in_known_length`.
create procedure if not exists holdfast_job_append_single(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_known_length int,
  in_entry longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare its_seq, its_entries bigint;
  declare its_status varchar(100) character set ascii collate ascii_bin;
  declare is_committed boolean default false;
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read committed;
  start transaction;
  select seq, entries + 1, status into its_seq, its_entries, its_status
    from holdfast_job force index (primary)
    left join holdfast_job_padding as p force index (primary) on p.job = seq
    left join holdfast_job_lease as l force index (primary) on l.job_scope = in_scope and l.job_id = in_id
    where scope = in_scope and id = in_id and state = 'running' and lease = in_lease and not (receipt <=> in_receipt)
      and debounce is null and p.job is null and l.job_id is null
    for update skip locked;
  if its_seq is not null then
    insert into holdfast_job_entry (job, position, value) values (its_seq, its_entries, in_entry);
    update holdfast_job force index (primary)
      set entries = its_entries, receipt = in_receipt
      where scope = in_scope and id = in_id;
  end if;
  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  if (its_status = 'running' and its_entries = in_known_length + 1) is not true then
    select its_status, its_entries;
  end if;
end
;

-- Another exchange of a worker that is not busy, without the cost of JSON: one name, no maintenance, at most one end of
-- a job under its lease, and at most one take without limits.
--
-- If the end would not be `applied`, or its job is locked or has padding, this changes nothing and selects nothing.
-- The caller then repeats it with `holdfast_job_exchange_batch`, which also describes the rows.
create procedure if not exists holdfast_job_exchange_single(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_receipt varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_seen int,
  in_end_status varchar(100) character set ascii collate ascii_bin,
  in_result longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_retain_ms bigint,
  in_new_lease varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint,
  in_pins boolean,
  in_counted_max int,
  in_after varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_take_max int,
  in_room bigint
) modifies sql data sql security invoker
exchange: begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare its_entries, pause_ms bigint;
  declare its_state varchar(100) character set ascii collate ascii_bin;
  declare has_lease_row, has_waiting, is_paused, is_truncated, is_committed boolean default false;
  declare seqs longtext character set ascii default '';
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read committed;
  start transaction;
  if in_id is not null then
    select entries, if(child, 'reporting', 'ended'), l.job_id is not null into its_entries, its_state, has_lease_row
      from holdfast_job force index (primary)
      left join holdfast_job_padding as p force index (primary) on p.job = seq
      left join holdfast_job_lease as l force index (primary) on l.job_scope = in_scope and l.job_id = in_id
      where scope = in_scope and id = in_id and state = 'running' and lease = in_lease and not (receipt <=> in_receipt)
        and entries = coalesce(in_seen, entries) and p.job is null
      for update skip locked;
    if its_state is null then
      rollback;
      set session innodb_lock_wait_timeout = session_timeout;
      leave exchange;
    end if;

    if has_lease_row then delete from holdfast_job_lease where job_scope = in_scope and job_id = in_id; end if;
    update holdfast_job force index (primary)
      set receipt = in_receipt,
        debounce = null,
        state = its_state,
        status = in_end_status,
        changed = t,
        lease = null,
        result = in_result,
        due = t + if(child, 10000, in_retain_ms),
        retain_ms = in_retain_ms
      where scope = in_scope and id = in_id;
  end if;

  if in_new_lease is not null then
    set is_paused = null;
    select paused, if(p.expires > t, p.expires - t, null), exists (
        select 1 from holdfast_job as j force index (holdfast_job_ready) where j.scope = in_scope and state = 'waiting'
      )
      into is_paused, pause_ms, has_waiting
      from holdfast_job_name as n
      left join holdfast_job_pause as p on p.scope = in_scope
      where n.scope = in_scope;
    if is_paused is null then
      signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
    end if;
    if has_waiting and not is_paused and pause_ms is null then
      call holdfast_job_lease_round_robin(
        in_scope, t, in_new_lease, in_ttl_ms, in_pins, in_counted_max, in_room, is_truncated, seqs, in_after,
        in_take_max
      );
    end if;
  end if;

  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  select concat('applied ', its_state, ' ', in_end_status, ' ', its_entries) as written,
    concat('[', is_truncated, ',', coalesce(pause_ms, 0), seqs, ']') as take;
  if seqs <> '' then call holdfast_job_select_leased(seqs); end if;
end
;

-- =====================================================================================================================
-- Administration and statistics
-- =====================================================================================================================

-- Stores an announcement, or deletes it if `in_ttl_ms` is 0. It also deletes expired ones that are not locked.
create procedure if not exists holdfast_job_announce(
  in_namespace varchar(100) character set utf8mb4 collate utf8mb4_0900_bin,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_value longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint
) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare has_lock boolean;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  if in_ttl_ms = 0 then
    delete from holdfast_job_announcement where namespace = in_namespace and id = in_id;
  else
    insert into holdfast_job_announcement (namespace, id, announced, expires, value)
      values (in_namespace, in_id, t, t + in_ttl_ms, in_value)
      on duplicate key update announced = t, expires = t + in_ttl_ms, value = in_value;
  end if;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select id
      from holdfast_job_announcement
      where namespace = in_namespace and expires <= t limit 1000;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_id;
      end;
      if one_is_over then leave one_loop; end if;
      select count(*) into has_lock
        from holdfast_job_announcement
        where namespace = in_namespace and expires <= t and id = one_id for update skip locked;
      if has_lock then
        delete from holdfast_job_announcement where namespace = in_namespace and expires <= t and id = one_id;
      end if;
    end loop;
    close one_cursor;
  end;

  commit;
end
;

-- Ends the retention of the jobs up to this position, oldest first.
create procedure if not exists holdfast_job_expire_oldest(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  inout io_budget int,
  inout out_is_cut boolean,
  inout out_seqs longtext character set ascii,
  in_status varchar(100) character set ascii collate ascii_bin,
  in_changed bigint,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare its_bytes bigint;
  declare rows_left int default greatest(0, least(io_budget, 1000));
  declare rows_max int default rows_left + 2000;
  declare has_lock, is_cut boolean default false;

  begin
    declare one_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_changed bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select id, changed
      from holdfast_job force index (holdfast_job_listed)
      where scope = in_scope and status = in_status and (changed < in_changed or (changed = in_changed and id <= in_id))
        and state = 'ended' and due > in_now
      order by changed, id limit rows_max;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_id, one_changed;
      end;
      if one_is_over then leave one_loop; end if;
      if not is_cut then
        select count(*),
          max(500 + length(input) + length(meta) + coalesce(length(progress), 0) + coalesce(length(result), 0))
          into has_lock, its_bytes
          from holdfast_job force index (primary)
          where scope = in_scope and id = one_id and state = 'ended' and due > in_now and changed = one_changed
          for update skip locked;

        if has_lock and (rows_left = 0 or io_bytes <= 0) then
          set is_cut = true, out_is_cut = true;
        elseif has_lock then
          set rows_left = rows_left - 1, io_budget = io_budget - 1, io_bytes = io_bytes - 2 * its_bytes;
          -- The hint keeps the optimizer from considering the other indexes that begin with the scope.
          update holdfast_job force index (primary) set due = in_now where scope = in_scope and id = one_id;
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Keeps the newest `in_keep` jobs of a status. They are counted in the index alone. Their rows are read only if one of
-- them has expired, and so does not count. It deletes what it can at once, so that the next call need not pass over
-- those rows.
create procedure if not exists holdfast_job_trim(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_status varchar(100) character set ascii collate ascii_bin,
  in_keep bigint,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare expirable_bytes bigint default in_bytes * 2 div 3;
  declare deletable_bytes bigint default in_bytes div 3;
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare cut_changed, linger_ms bigint;
  declare cut_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare budget int default 2000;
  declare has_expired, has_more, is_cut boolean default false;
  declare seqs longtext character set ascii default '';
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  declare is_committed boolean default false;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read committed;
  start transaction;
  set cut_id = null;
  select changed, id into cut_changed, cut_id
    from holdfast_job force index (holdfast_job_listed)
    where scope = in_scope and status = in_status
    order by changed desc, id desc limit 1 offset in_keep;
  if cut_id is not null then
    select true into has_expired
      from holdfast_job force index (holdfast_job_due)
      where scope = in_scope and state = 'ended' and due <= t and status = in_status
        and (changed > cut_changed or (changed = cut_changed and id > cut_id))
      limit 1;
  end if;

  if has_expired then
    set cut_id = null;
    select changed, id into cut_changed, cut_id
      from holdfast_job force index (holdfast_job_listed)
      where scope = in_scope and status = in_status and (state <> 'ended' or due > t)
      order by changed desc, id desc limit 1 offset in_keep;
  end if;

  if cut_id is not null then
    call holdfast_job_expire_oldest(
      in_scope, t, budget, has_more, seqs, in_status, cut_changed, cut_id, expirable_bytes
    );

    -- How long after the end of their retention the jobs of this name are deleted.
    select if(max(lingers_until) > t, 60000, 0) into linger_ms from holdfast_job_name where scope = in_scope;
    call holdfast_job_delete_expired(in_scope, t - linger_ms, budget, is_cut, seqs, deletable_bytes);
  end if;

  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  select has_more;
end
;

-- Prepares a name for `holdfast move`. It deletes expired jobs, whose ids a moved job may have. Once none is left, it
-- reserves `in_count` values of `seq` and selects the first. The first insert into `holdfast_job` only takes a lock,
-- which serializes concurrent moves.
create procedure if not exists holdfast_job_reserve(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_count bigint,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare first_seq bigint;
  declare budget int default 1000;
  declare is_cut boolean default false;
  declare seqs longtext character set ascii default '';
  declare session_timeout bigint default @@session.innodb_lock_wait_timeout;
  declare is_committed boolean default false;
  declare exit handler for sqlexception begin
    rollback;
    set session innodb_lock_wait_timeout = session_timeout;
    if is_committed then resignal sqlstate 'HY000' set mysql_errno = 45002; end if;
    resignal;
  end;

  set session innodb_lock_wait_timeout = 1;
  set transaction isolation level read committed;
  start transaction;
  call holdfast_job_delete_expired(
    in_scope, (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000), budget, is_cut, seqs, in_bytes
  );
  if not is_cut then
    -- Allocates a `seq` by inserting and deleting a row, because only an insert advances `auto_increment`. The lock on
    -- the id lasts until the commit. No name has the empty scope.
    insert into holdfast_job (
      scope, id, seq, state, status, grp, priority, negated, entries, child, created, changed, due, meta, input
    )
      values ('', 'lock', null, '', '', '', 0, 0, 0, false, 0, 0, 0, '', '');
    delete from holdfast_job where scope = '' and id = 'lock';
    insert into holdfast_job (
      scope, id, seq, state, status, grp, priority, negated, entries, child, created, changed, due, meta, input
    )
      values ('', 'first', null, '', '', '', 0, 0, 0, false, 0, 0, 0, '', '');
    delete from holdfast_job where scope = '' and id = 'first';

    -- The margin is more jobs than other namespaces can add between two statements, each of which waits for a second at
    -- most.
    set first_seq = last_insert_id() + 1000000;
    insert into holdfast_job (
      scope, id, seq, state, status, grp, priority, negated, entries, child, created, changed, due, meta, input
    )
      values ('', 'last', first_seq + in_count, '', '', '', 0, 0, 0, false, 0, 0, 0, '', '');
    delete from holdfast_job where scope = '' and id = 'last';
  end if;

  commit;
  set is_committed = true;
  set session innodb_lock_wait_timeout = session_timeout;
  select first_seq;
end
;

-- Adds to the counts of time buckets, and deletes those past their retention: 3 hours for minutes, and 8 days for
-- quarter hours. Every call locks rows in the same order and deletes only unlocked rows, so calls cannot deadlock.
create procedure if not exists holdfast_job_add_history(
  in_namespace varchar(100) character set utf8mb4 collate utf8mb4_0900_bin,
  in_buckets longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare has_lock boolean;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  begin
    declare one_n int;
    declare one_width bigint;
    declare one_start_ms bigint;
    declare one_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_started bigint;
    declare one_completed bigint;
    declare one_failed bigint;
    declare one_cancelled bigint;
    declare one_failed_attempts bigint;
    declare one_wait_sum bigint;
    declare one_wait_max bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select *
      from json_table(
        in_buckets,
        '$[*]' columns (
          n for ordinality,
          width bigint path '$.width',
          start_ms bigint path '$.start_ms',
          name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
          started bigint path '$.started',
          completed bigint path '$.completed',
          failed bigint path '$.failed',
          cancelled bigint path '$.cancelled',
          failed_attempts bigint path '$.failed_attempts',
          wait_sum bigint path '$.wait_sum',
          wait_max bigint path '$.wait_max'
        )
      ) as j
      order by width, start_ms, name;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor
          into one_n, one_width, one_start_ms, one_name, one_started, one_completed, one_failed, one_cancelled,
            one_failed_attempts, one_wait_sum, one_wait_max;
      end;
      if one_is_over then leave one_loop; end if;
      insert into holdfast_job_history (
        namespace, width, start_ms, name, started, completed, failed, cancelled, failed_attempts, wait_sum, wait_max
      )
        values (
          in_namespace, one_width, one_start_ms, one_name, one_started, one_completed, one_failed, one_cancelled,
          one_failed_attempts, one_wait_sum, one_wait_max
        )
        on duplicate key update started = holdfast_job_history.started + one_started,
          completed = holdfast_job_history.completed + one_completed,
          failed = holdfast_job_history.failed + one_failed,
          cancelled = holdfast_job_history.cancelled + one_cancelled,
          failed_attempts = holdfast_job_history.failed_attempts + one_failed_attempts,
          wait_sum = holdfast_job_history.wait_sum + one_wait_sum,
          wait_max = greatest(holdfast_job_history.wait_max, one_wait_max);
    end loop;
    close one_cursor;
  end;

  begin
    declare one_start_ms bigint;
    declare one_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select start_ms, name
      from holdfast_job_history force index (primary)
      where namespace = in_namespace and width = 60000 and start_ms < t - 10800000 limit 1000;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_start_ms, one_name;
      end;
      if one_is_over then leave one_loop; end if;
      select count(*) into has_lock
        from holdfast_job_history force index (primary)
        where namespace = in_namespace and width = 60000 and start_ms = one_start_ms and name = one_name
        for update skip locked;
      if has_lock then
        delete from holdfast_job_history
          where namespace = in_namespace and width = 60000 and start_ms = one_start_ms and name = one_name;
      end if;
    end loop;
    close one_cursor;
  end;

  begin
    declare one_start_ms bigint;
    declare one_name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select start_ms, name
      from holdfast_job_history force index (primary)
      where namespace = in_namespace and width = 900000 and start_ms < t - 691200000 limit 1000;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_start_ms, one_name;
      end;
      if one_is_over then leave one_loop; end if;
      select count(*) into has_lock
        from holdfast_job_history force index (primary)
        where namespace = in_namespace and width = 900000 and start_ms = one_start_ms and name = one_name
        for update skip locked;
      if has_lock then
        delete from holdfast_job_history
          where namespace = in_namespace and width = 900000 and start_ms = one_start_ms and name = one_name;
      end if;
    end loop;
    close one_cursor;
  end;

  commit;
end
;

-- Stores the counts of ended jobs up to a watermark, unless `holdfast move` has changed the version since they were
-- read.
create procedure if not exists holdfast_job_store_count(
  in_scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_version bigint,
  in_recount_at bigint,
  in_watermark bigint,
  in_completed bigint,
  in_failed bigint,
  in_cancelled bigint
) modifies sql data sql security invoker
begin
  declare budget int default 1000;
  declare is_cut boolean default false;
  declare seqs longtext character set ascii default '';
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_job_count (scope) values (in_scope) on duplicate key update version = version;
  update holdfast_job_count
    set recount_at = in_recount_at,
      watermark = in_watermark,
      completed = in_completed,
      failed = in_failed,
      cancelled = in_cancelled
    where scope = in_scope and version = in_version;
  call holdfast_job_delete_removals(
    in_scope, (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000), budget, is_cut, seqs
  );
  commit;
end
;
