-- Leases: locks, semaphores and elections. Times are in microseconds, by the server's clock.
--
-- Every acquisition or release first locks the name's row in `holdfast_lease`, which outlives its leases and holds the
-- last token. A write lease has the capacity 1, and a read lease 2147483647. A waiter whose `ends` has passed is
-- skipped, but keeps its position for a minute in case it was only slow.

-- Releases the lease and the queue entry of one attempt (`*` for all leases) and acquires another, in the caller's
-- transaction. Either may be null. `in_is_fair` is null if the request does not wait. `out_token` is 0 after a refusal,
-- and -1 if the queue is full. `out_us` is the time to live, or the delay before the next request.
--
-- Every write names its index or a whole key, because a scan would wait for the rows of other names, and could
-- deadlock.
create procedure if not exists holdfast_lease_step(
  in_name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin,
  in_old varchar(64) character set ascii collate ascii_bin,
  in_old_token bigint,
  in_attempt varchar(64) character set ascii collate ascii_bin,
  in_ttl_ms bigint,
  in_holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_capacity int,
  in_is_fair boolean,
  out out_held boolean,
  out out_token bigint,
  out out_us bigint
) modifies sql data sql security invoker
step: begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare holders, smallest, waiters, head_capacity int;
  declare ahead, blockers int default 0;
  declare own_token, own_ends, own_since, first_ends, last_since, heartbeat_us bigint;
  declare head varchar(64) character set ascii collate ascii_bin;
  declare continue handler for not found begin end;

  set out_held = false, out_token = 0, out_us = 0;

  -- A single try of a held name is refused without a lock, so that many of them do not delay the holder.
  if in_old is null and in_is_fair is null then
    select count(*), min(capacity), min(ends), max(if(attempt = in_attempt, token, null))
      into holders, smallest, first_ends, own_token
      from holdfast_lease_holder
      where name = in_name and ends > t;
    if own_token is null and holders >= least(in_capacity, smallest) then
      set out_us = least(first_ends - t, 1000000);
      leave step;
    end if;
  end if;

  -- A missing row cannot be locked, so this upserts one.
  insert into holdfast_lease (name, token) values (in_name, 0) on duplicate key update token = holdfast_lease.token;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the lock
  select count(*), min(ends), max(since) into waiters, first_ends, last_since
    from holdfast_lease_waiter
    where name = in_name;
  if first_ends < t - 60000000 then
    delete w from holdfast_lease_waiter w force index (primary) where w.name = in_name and w.ends < t - 60000000;
  end if;
  if in_old = '*' then
    delete h from holdfast_lease_holder h force index (primary) where h.name = in_name and h.ends > t;
    set out_held = row_count() > 0;
  elseif in_old is not null then
    delete from holdfast_lease_holder
      where name = in_name and attempt = in_old and ends > t and (in_old_token is null or token = in_old_token);
    set out_held = row_count() > 0;
    if waiters > 0 and not out_held then
      delete from holdfast_lease_waiter where name = in_name and attempt = in_old;
    end if;
  end if;

  if out_held and in_attempt is null and waiters = 0 then leave step; end if;

  -- Expired leases are deleted and not just ignored, because a renewal may be about to commit.
  counting: loop
    select count(*), coalesce(min(capacity), 2147483647), min(ends), max(if(attempt = in_attempt, token, null)),
      max(if(attempt = in_attempt, ends, null))
      into holders, smallest, first_ends, own_token, own_ends
      from holdfast_lease_holder
      where name = in_name;
    if holders = 0 or first_ends > t then leave counting; end if;
    delete h from holdfast_lease_holder h force index (primary) where h.name = in_name and h.ends <= t;
  end loop;

  if own_token is not null then
    set out_token = own_token, out_us = own_ends - t;
  elseif in_attempt is not null then
    if waiters > 0 then
      select max(since) into own_since from holdfast_lease_waiter where name = in_name and attempt = in_attempt;
      -- Nobody overtakes a waiter that is fair or has waited for 100 ms. Readers do not wait for each other.
      select count(*),
        count(if((is_fair or in_is_fair or since < t - 100000) and least(capacity, in_capacity) < 2147483647, 1, null))
        into ahead, blockers
        from holdfast_lease_waiter
        where name = in_name and ends > t and (own_since is null or since < own_since);
    end if;

    if blockers = 0 and holders < least(in_capacity, smallest) then
      -- A token is derived from the clock, as ms × 1,024, so that those of a new store start above those of its
      -- predecessor.
      select greatest(token + 1, (t * 128 div 125)) into out_token from holdfast_lease where name = in_name;
      set out_us = in_ttl_ms * 1000, holders = holders + 1, smallest = least(smallest, in_capacity);
      update holdfast_lease set token = out_token where name = in_name;
      insert into holdfast_lease_holder (name, attempt, token, ends, capacity, holder)
        values (in_name, in_attempt, out_token, t + out_us, in_capacity, in_holder);
      if own_since is not null then
        delete from holdfast_lease_waiter where name = in_name and attempt = in_attempt;
      end if;
    elseif in_is_fair is not null and own_since is null and ahead >= 1000 then
      set out_token = -1;
    else
      -- Heartbeats are rarer far back in a long queue. They fall on half seconds, so those of one process can share a
      -- commit.
      set heartbeat_us = greatest(1000000, ahead * 20000) - t mod 500000;
      set out_us = least(heartbeat_us, coalesce(first_ends - t, heartbeat_us));
      if in_is_fair is not null then
        insert into holdfast_lease_waiter (name, attempt, since, ends, is_fair, capacity, holder)
          values (
            in_name, in_attempt, greatest(t, coalesce(last_since + 1, t)), t + heartbeat_us + 1000000, in_is_fair,
            in_capacity, in_holder
          )
          on duplicate key update ends = t + heartbeat_us + 1000000, is_fair = in_is_fair;
      end if;
    end if;
  end if;

  -- If there is room for the first waiter, it has one second (`turnMs`) to take it.
  if waiters > 0 and holders < smallest then
    select attempt, capacity into head, head_capacity
      from holdfast_lease_waiter
      where name = in_name and ends > t
      order by since limit 1;
    if holders < head_capacity then
      update holdfast_lease_waiter set ends = least(ends, t + 1000000) where name = in_name and attempt = head;
    end if;
  end if;
end
;

-- Runs one step in its own transaction. The token is sent as text, because it may not fit a JavaScript number.
create procedure if not exists holdfast_lease_exchange(
  in_name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin,
  in_old varchar(64) character set ascii collate ascii_bin,
  in_old_token bigint,
  in_attempt varchar(64) character set ascii collate ascii_bin,
  in_ttl_ms bigint,
  in_holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_capacity int,
  in_is_fair boolean
) modifies sql data sql security invoker
begin
  declare was_held, is_granted boolean default false;
  declare may_be_free boolean default in_old is null;
  declare new_token, us bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  -- A single try of a held name must take no lock.
  if may_be_free and in_is_fair is null then
    select count(*) = 0 into may_be_free from holdfast_lease_holder where name = in_name;
  end if;

  -- A name without holders and waiters takes two statements. The first locks it, and leaves its next token in
  -- `last_insert_id()`. If the name is in use after all, that token is skipped.
  if may_be_free then
    set new_token = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) * 128 div 125;
    insert into holdfast_lease (name, token)
      values (in_name, last_insert_id(new_token))
      on duplicate key update token = last_insert_id(greatest(token + 1, new_token));
    set new_token = last_insert_id(), us = in_ttl_ms * 1000;
    insert into holdfast_lease_holder (name, attempt, token, ends, capacity, holder)
      select in_name, in_attempt, new_token, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) + us,
        in_capacity, in_holder
      from dual
      where (select 1 from holdfast_lease_holder as h where h.name = in_name limit 1) is null
        and (select 1 from holdfast_lease_waiter as w where w.name = in_name limit 1) is null;
    set is_granted = row_count() = 1;
  end if;

  if not is_granted then
    call holdfast_lease_step(
      in_name, in_old, in_old_token, in_attempt, in_ttl_ms, in_holder, in_capacity, in_is_fair, was_held, new_token, us
    );
  end if;
  commit;
  select concat_ws(' ', was_held, new_token, us) as reply;
end
;

-- Runs by sets the steps of a batch that meet no rival: the acquisition of a name without holders and waiters, and the
-- release of a lease without waiters. A set of steps is a bit mask, whose lowest bit is the first step.
--
-- `in_plain` has the steps that only acquire or only release, and are alone with their name. `out_done` has those that
-- succeeded. Every lease that it grants has the token `out_token`.
create procedure if not exists holdfast_lease_uncontended(
  in_steps longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_plain bigint unsigned,
  out out_done bigint unsigned,
  out out_token bigint
) modifies sql data sql security invoker
begin
  declare t bigint;
  declare locked, granted, released bigint unsigned;

  -- Only an insert can wait for a name. So the rows of all steps are created first, in order.
  insert into holdfast_lease (name, token)
    select s.name, 0
    from json_table(
      in_steps,
      '$[*]' columns (n for ordinality, name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name')
    ) as s
    where (select 1 from holdfast_lease as known where known.name = s.name) is null
    order by s.n
    on duplicate key update token = holdfast_lease.token;

  -- MySQL can lock rows in a join with `json_table` only if that is in a derived table with a limit.
  select bit_or(1 << (s.n - 1)) into locked
    from (
      select *
      from json_table(
        in_steps,
        '$[*]' columns (
          n for ordinality, name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name'
        )
      ) as given
      where in_plain >> (n - 1) & 1 limit 64
    ) as s
    straight_join holdfast_lease as l force index (primary) on l.name = s.name
    for update skip locked;

  -- This is a statement of its own, so that its snapshot is newer than the locks.
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  set out_token = t * 128 div 125;
  select bit_or((s.old_attempt is null) << (s.n - 1)), bit_or((s.old_attempt is not null) << (s.n - 1))
    into granted, released
    from json_table(
      in_steps,
      '$[*]' columns (
        n for ordinality,
        name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
        old_attempt varchar(64) character set ascii collate ascii_bin path '$.oldAttempt',
        old_token bigint path '$.oldToken'
      )
    ) as s
    where locked >> (s.n - 1) & 1
      and (select 1 from holdfast_lease_waiter as w force index (primary) where w.name = s.name limit 1) is null
      and if(
        s.old_attempt is null,
        (select l.token from holdfast_lease as l where l.name = s.name) < out_token
          and (select 1 from holdfast_lease_holder as h force index (primary) where h.name = s.name limit 1) is null,
        (
          select h.token = s.old_token and h.ends > t
          from holdfast_lease_holder as h
          where h.name = s.name and h.attempt = s.old_attempt
        )
      );

  if granted > 0 then
    insert into holdfast_lease (name, token)
      select s.name, out_token
      from json_table(
        in_steps,
        '$[*]' columns (
          n for ordinality, name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name'
        )
      ) as s
      where granted >> (s.n - 1) & 1
      on duplicate key update token = out_token;
    insert into holdfast_lease_holder (name, attempt, token, ends, capacity, holder)
      select s.name, s.attempt, out_token, t + s.ttl_ms * 1000, s.capacity, s.holder
      from json_table(
        in_steps,
        '$[*]' columns (
          n for ordinality,
          name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
          attempt varchar(64) character set ascii collate ascii_bin path '$.attempt',
          ttl_ms bigint path '$.ttlMs',
          holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.holder',
          capacity int path '$.capacity'
        )
      ) as s
      where granted >> (s.n - 1) & 1;
  end if;

  if released > 0 then
    -- The filter is in the derived table, so that the deletion does not lock the leases of the other steps.
    delete h
      from (
        select *
        from json_table(
          in_steps,
          '$[*]' columns (
            n for ordinality,
            name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
            old_attempt varchar(64) character set ascii collate ascii_bin path '$.oldAttempt'
          )
        ) as given
        where released >> (n - 1) & 1 limit 64
      ) as s
      straight_join holdfast_lease_holder as h force index (primary) on h.name = s.name and h.attempt = s.old_attempt;
  end if;
  set out_done = granted | released;
end
;

-- Runs up to 64 steps in one transaction: by sets where it can, and the rest one by one, for which it has `replies`. It
-- skips a name whose row is locked, which must not delay the others. It can still wait for a row that is being
-- inserted, so callers sort the steps by name. The replies are sent after the commit, so a slow client holds no lock.
create procedure if not exists holdfast_lease_exchange_many(
  in_steps longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_count int,
  in_plain bigint unsigned
) modifies sql data sql security invoker
begin
  declare one_name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin;
  declare one_old, one_attempt varchar(64) character set ascii collate ascii_bin;
  declare one_holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare one_old_token, one_ttl_ms, one_capacity, new_token, us, shared_token bigint;
  declare one_is_fair, was_held, is_available boolean;
  declare done bigint unsigned default 0;
  declare remaining int;
  declare replies text character set ascii;
  declare steps cursor for
    select name, old_attempt, old_token, attempt, ttl_ms, holder, capacity, is_fair
    from json_table(
      in_steps,
      '$[*]' columns (
        n for ordinality,
        name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
        old_attempt varchar(64) character set utf8mb4 collate utf8mb4_0900_bin path '$.oldAttempt',
        old_token bigint path '$.oldToken',
        attempt varchar(64) character set utf8mb4 collate utf8mb4_0900_bin path '$.attempt',
        ttl_ms bigint path '$.ttlMs',
        holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.holder',
        capacity int path '$.capacity',
        is_fair int path '$.isFair'
      )
    ) as given
    where not (done >> (n - 1) & 1)
    order by n;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  if in_plain > 0 then call holdfast_lease_uncontended(in_steps, in_plain, done, shared_token); end if;
  set remaining = in_count - bit_count(done);
  if remaining > 0 then open steps; end if;
  while remaining > 0 do
    fetch steps into one_name, one_old, one_old_token, one_attempt, one_ttl_ms, one_holder, one_capacity, one_is_fair;
    select count(*) into is_available from holdfast_lease where name = one_name for update skip locked;
    if not is_available then select count(*) = 0 into is_available from holdfast_lease where name = one_name; end if;
    if is_available then
      call holdfast_lease_step(
        one_name, one_old, one_old_token, one_attempt, one_ttl_ms, one_holder, one_capacity, one_is_fair, was_held,
        new_token, us
      );
    end if;

    set replies = concat_ws(',', replies, if(is_available, concat_ws(' ', was_held, new_token, us), 'skipped'));
    set remaining = remaining - 1;
  end while;
  commit;
  select cast(done as char) as done, cast(shared_token as char) as token, replies;
end
;

-- Returns the remaining time to live, or no row if the lease is lost.
create procedure if not exists holdfast_lease_renew(
  in_name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin,
  in_attempt varchar(64) character set ascii collate ascii_bin,
  in_token bigint,
  in_ttl_ms bigint
) modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  update holdfast_lease_holder
    set ends = greatest(ends, t + in_ttl_ms * 1000)
    where name = in_name and attempt = in_attempt and token = in_token and ends > t;
  commit;
  select cast((ends - t) / 1000 as double) as ms
    from holdfast_lease_holder
    where name = in_name and attempt = in_attempt and token = in_token and ends > t;
end
;

-- Deletes the names that have not been acquired for an hour, among the `in_size` names after `in_after`. Their tokens
-- start from the clock again, so they still grow unless it was set back by more than that. It skips locked names, so it
-- cannot deadlock with a batch. Returns the next cursor, or null to start over.
create procedure if not exists holdfast_lease_sweep(
  in_after varchar(620) character set utf8mb4 collate utf8mb4_0900_bin,
  in_size int
) modifies sql data sql security invoker
begin
  declare cutoff bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) - 3600000000;
  declare last_name, one_name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin;
  declare matches int;
  declare is_done boolean default false;
  declare unused cursor for
    select name
    from holdfast_lease
    where name > in_after and name <= last_name and token < (cutoff * 128 div 125);
  declare continue handler for not found set is_done = true;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(name) into last_name
    from (select name from holdfast_lease where name > in_after order by name limit in_size) as page;
  open unused;
  fetch unused into one_name;
  while not is_done do
    select count(*) into matches
      from holdfast_lease
      where name = one_name and token < (cutoff * 128 div 125) for update skip locked;
    if matches = 1 then
      delete h from holdfast_lease_holder h force index (primary) where h.name = one_name and h.ends < cutoff;
      delete w from holdfast_lease_waiter w force index (primary) where w.name = one_name and w.ends < cutoff;
      select (select count(*) from holdfast_lease_holder where name = one_name)
        + (select count(*) from holdfast_lease_waiter where name = one_name)
        into matches;
      if matches = 0 then delete from holdfast_lease where name = one_name; end if;
    end if;

    fetch unused into one_name;
  end while;
  close unused;
  commit;
  select last_name as last;
end
;
