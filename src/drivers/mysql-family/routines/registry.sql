-- The registry: sessions and their entries. Times are in microseconds, by the server's clock.
--
-- An entry counts while its session has not ended. Every write except a heartbeat first locks the row of
-- `holdfast_registry`, by an upsert that changes nothing, so writes cannot deadlock.

-- Deletes a session with its entries, in the caller's transaction.
create procedure if not exists holdfast_registry_delete(
  in_registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin,
  in_session bigint
) modifies sql data sql security invoker
begin
  delete from holdfast_registry_session where registry = in_registry and incarnation = in_session;
  delete e
    from holdfast_registry_entry e force index (by_session)
    where e.registry = in_registry and e.incarnation = in_session;
end
;

-- Opens a session, and deletes up to 100 that expired over a minute ago. Incarnations are derived from the clock, as
-- tokens are.
create procedure if not exists holdfast_registry_open(
  in_registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin,
  in_owner varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_ttl_ms bigint
) modifies sql data sql security invoker
begin
  declare t, opened, expired bigint;
  declare swept int default 0;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_registry (registry, incarnation)
    values (in_registry, 0)
    on duplicate key update incarnation = holdfast_registry.incarnation;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  sweeping: while swept < 100 do
    select min(incarnation) into expired
      from holdfast_registry_session
      where registry = in_registry and ends < t - 60000000;
    if expired is null then leave sweeping; end if;
    call holdfast_registry_delete(in_registry, expired);
    set swept = swept + 1;
  end while;

  select greatest(incarnation + 1, (t * 128 div 125)) into opened from holdfast_registry where registry = in_registry;
  update holdfast_registry set incarnation = opened where registry = in_registry;
  insert into holdfast_registry_session (registry, incarnation, owner, ends)
    values (in_registry, opened, in_owner, t + in_ttl_ms * 1000);
  commit;
  select cast(opened as char) as result;
end
;

-- Extends a session. One that has expired stays over, because another session may already have its entries.
create procedure if not exists holdfast_registry_renew(
  in_registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin,
  in_session bigint,
  in_ttl_ms bigint
) modifies sql data sql security invoker
begin
  declare t, old_ends bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(ends) into old_ends
    from holdfast_registry_session
    where registry = in_registry and incarnation = in_session for update;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the lock
  if old_ends > t then
    update holdfast_registry_session
      set ends = t + in_ttl_ms * 1000
      where registry = in_registry and incarnation = in_session;
  end if;
  commit;
  select if(old_ends > t, 'alive', 'over') as result;
end
;

-- Stores an entry, unless a live session of another owner has its key.
create procedure if not exists holdfast_registry_register(
  in_registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin,
  in_session bigint,
  in_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin,
  in_value longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare t, rival bigint;
  declare is_alive, is_taken boolean default false;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_registry (registry, incarnation)
    values (in_registry, 0)
    on duplicate key update incarnation = holdfast_registry.incarnation;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  select count(*) into is_alive
    from holdfast_registry_session
    where registry = in_registry and incarnation = in_session and ends > t;
  select max(incarnation) into rival from holdfast_registry_entry where registry = in_registry and name = in_name;
  if is_alive and rival <> in_session then
    -- The lock waits for a heartbeat that is about to commit.
    select count(*) into is_taken
      from holdfast_registry_session
      where registry = in_registry and incarnation = rival and ends > t for update;
    if not is_taken then call holdfast_registry_delete(in_registry, rival); end if;
  end if;

  if is_alive and not is_taken then
    insert into holdfast_registry_entry (registry, name, value, incarnation)
      values (in_registry, in_name, in_value, in_session)
      on duplicate key update value = in_value;
  end if;
  commit;
  select case when not is_alive then 'over' when is_taken then 'taken' else 'registered' end as result;
end
;

-- Deletes an entry if it belongs to this session.
create procedure if not exists holdfast_registry_deregister(
  in_registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin,
  in_session bigint,
  in_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare was_present boolean;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_registry (registry, incarnation)
    values (in_registry, 0)
    on duplicate key update incarnation = holdfast_registry.incarnation;
  delete from holdfast_registry_entry where registry = in_registry and name = in_name and incarnation = in_session;
  set was_present = row_count() > 0;
  commit;
  select if(was_present, 'removed', 'absent') as result;
end
;

-- Ends a session at once.
create procedure if not exists holdfast_registry_close(
  in_registry varchar(110) character set utf8mb4 collate utf8mb4_0900_bin,
  in_session bigint
) modifies sql data sql security invoker
begin
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_registry (registry, incarnation)
    values (in_registry, 0)
    on duplicate key update incarnation = holdfast_registry.incarnation;
  call holdfast_registry_delete(in_registry, in_session);
  commit;
end
;
