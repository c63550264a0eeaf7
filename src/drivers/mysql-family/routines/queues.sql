-- Queues. Times are in microseconds, by the server's clock. `in_me` is the id of the calling consumer, and `lane` is a
-- message's key.
--
-- A message is in one of five states: `r` ready, `l` delayed (later), `b` blocked behind another message with its key,
-- `f` in flight, `d` dead. A lock on the queue's row serializes the operations on keys and deduplication ids. Other
-- publishes never take it.
--
-- `in_bytes` and `io_bytes` are how much the transaction may write to the binary log, whose size servers limit. An
-- update logs its row twice, and a deletion once. A row is changed as long as any bytes are left, so every call makes
-- progress. The server reads a whole value to measure it, so rows are read in pages.

-- =====================================================================================================================
-- Publishing
-- =====================================================================================================================

-- Creates the queue if it is missing, and returns its row. A null limit stays as it is. It looks before it inserts,
-- because an ignored insert would use up an id.
create procedure if not exists holdfast_queue_declare(
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_length_max int,
  in_retain_ms int
) modifies sql data sql security invoker
begin
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  if not exists (select 1 from holdfast_queue where name = in_name) then
    insert ignore into holdfast_queue (name) values (in_name);
  end if;
  if in_length_max is not null or in_retain_ms is not null then
    update holdfast_queue
      set length_max = coalesce(in_length_max, length_max), retain_ms = coalesce(in_retain_ms, retain_ms)
      where name = in_name;
  end if;
  commit;
  select id, length_max, retain_ms from holdfast_queue where name = in_name;
end
;

-- Numbers the dead letters. `holdfast_queue_position` is a sequence on MariaDB. MySQL has none, so there it is a table
-- that stays empty, whose counter the server keeps across restarts.
create procedure if not exists holdfast_queue_next_position(out out_position bigint)
modifies sql data sql security invoker
begin
  if version() like '%MariaDB%' then
    set out_position = nextval(holdfast_queue_position);
  else
    insert into holdfast_queue_position () values ();
    set out_position = last_insert_id();
    delete from holdfast_queue_position where id = out_position;

    -- A restore of only the data brings the dead letters without the counter.
    if out_position = 1 then
      select coalesce(max(position), 0) + 1 into out_position from holdfast_queue_message;
      insert into holdfast_queue_position (id) values (out_position);
      delete from holdfast_queue_position where id = out_position;
    end if;
  end if;
end
;

-- Inserts messages without keys, in the caller's transaction.
--
-- The fields have one-letter names, because they are sent with every message: `n` is the index in the batch, `i` the
-- id, `b` the body, `k` the key, `h` the headers, `t` the time of publishing, `d` the delay, `u` whether it is urgent,
-- `o` the kind of deduplication, and `g` the digest.
create procedure if not exists holdfast_queue_insert(
  in_queue int,
  in_messages longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint
) modifies sql data sql security invoker
begin
  insert into holdfast_queue_message (queue, state, class, since, id, headers, body, published_ms)
    select in_queue, if(m.d > 0, 'l', 'r'), 1 - m.u, in_now + m.d * 1000, m.i, m.h, m.b, m.t
    from json_table(
      in_messages,
      '$[*]' columns (
        n int path '$.n',
        i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.i',
        b longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.b',
        h longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.h',
        t bigint path '$.t',
        d bigint path '$.d',
        u int path '$.u'
      )
    ) as m
    order by m.n;
end
;

-- Publishes messages without keys or deduplication.
create procedure if not exists holdfast_queue_publish(
  in_queue int,
  in_messages longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  call holdfast_queue_insert(in_queue, in_messages, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)));
  commit;
end
;

-- Publishes by sets a batch whose messages all have a new id to remember, and no key. Otherwise it changes nothing.
-- The caller has locked the queue.
create procedure if not exists holdfast_queue_publish_new(
  in_queue int,
  in_messages longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_now bigint,
  in_retain_us bigint,
  out out_is_stored boolean
) modifies sql data sql security invoker
begin
  declare others int;
  -- An id is known, or repeats in the batch. Only the failed statement is rolled back, and it is the first to write.
  declare exit handler for 1062 begin end;

  set out_is_stored = false;
  select count(*) into others
    from json_table(
      in_messages,
      '$[*]' columns (has_key int exists path '$.k', o varchar(20) character set ascii path '$.o')
    ) as m
    where m.has_key or not (m.o <=> 'remembered');
  if others = 0 then
    insert into holdfast_queue_seen (queue, id, ends, digest)
      select in_queue, m.i, in_now + in_retain_us, m.g
      from json_table(
        in_messages,
        '$[*]' columns (i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.i', g bigint path '$.g')
      ) as m;
    call holdfast_queue_insert(in_queue, in_messages, in_now);
    set out_is_stored = true;
  end if;
end
;

-- Publishes messages that have keys or need deduplication. Returns the indexes of those that were stored, and
-- `-1 - index` for each reused id.
create procedure if not exists holdfast_queue_publish_checked(
  in_queue int,
  in_messages longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare t, retain_us, new_position bigint;
  declare message_count int default json_length(in_messages);
  declare is_new, is_stored boolean default false;
  declare new_state char(1) character set ascii;
  declare why longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare `stored` text character set ascii default '';
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select retain_ms * 1000 into retain_us from holdfast_queue where id = in_queue for update;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the lock
  delete from holdfast_queue_seen where queue = in_queue and ends <= t order by ends limit 100;
  -- Sets parse the JSON once for each statement, which pays only for several small messages.
  if message_count > 2 and length(in_messages) < message_count * 16000 then
    call holdfast_queue_publish_new(in_queue, in_messages, t, retain_us, is_stored);
  end if;

  one_by_one: begin
    declare one_n int;
    declare one_i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_b longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_k varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_h longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_t bigint;
    declare one_d bigint;
    declare one_u int;
    declare one_o varchar(20);
    declare one_g, known_g bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select *
      from json_table(
        in_messages,
        '$[*]' columns (
          n int path '$.n',
          i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.i',
          b longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.b',
          k varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.k',
          h longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.h',
          t bigint path '$.t',
          d bigint path '$.d',
          u int path '$.u',
          o varchar(20) character set ascii path '$.o',
          g bigint path '$.g'
        )
      ) as m
      order by m.n;
    if is_stored then
      set `stored` = json_extract(in_messages, '$[*].n');
      leave one_by_one;
    end if;

    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_n, one_i, one_b, one_k, one_h, one_t, one_d, one_u, one_o, one_g;
      end;
      if one_is_over then leave one_loop; end if;
      set is_new = true, why = null, new_position = null, new_state = if(one_d > 0, 'l', 'r');
      if one_o = 'remembered' then
        delete from holdfast_queue_seen where queue = in_queue and id = one_i and ends <= t;
        insert ignore into holdfast_queue_seen (queue, id, ends, digest)
          values (in_queue, one_i, t + retain_us, one_g);
        set is_new = row_count() > 0;
        if not is_new then
          select max(digest) into known_g from holdfast_queue_seen where queue = in_queue and id = one_i;
          if known_g <> one_g and known_g >> 32 = one_g >> 32 then
            set `stored` = concat(`stored`, -1 - one_n, ' ');
          end if;
        end if;
      elseif one_o = 'while-waiting' then
        set is_new = not exists (
          select 1
          from holdfast_queue_message force index (holdfast_queue_id)
          where queue = in_queue and id = one_i and state in ('r', 'l', 'b')
        );
      end if;

      if is_new and one_k is not null then
        if exists (select 1 from holdfast_queue_key where queue = in_queue and name = one_k) then
          select parked into why from holdfast_queue_key where queue = in_queue and name = one_k;
          set new_state = if(why is null, 'b', 'd');
          if why is not null then call holdfast_queue_next_position(new_position); end if;
        else
          insert into holdfast_queue_key (queue, name) values (in_queue, one_k);
        end if;
      end if;

      if is_new then
        insert into holdfast_queue_message (
          queue, state, class, since, id, lane, headers, body, published_ms, reason, position
        )
          values (
            in_queue, new_state, 1 - one_u, t + one_d * 1000, one_i, one_k, one_h, one_b, one_t, why, new_position
          );
        set `stored` = concat(`stored`, one_n, ' ');
      end if;
    end loop;
    close one_cursor;
  end;

  commit;
  select `stored` as `stored`;
end
;

-- =====================================================================================================================
-- Detecting a reset store
-- =====================================================================================================================

-- A process caches the id of each queue. After the tables are emptied or restored, that id can be unused or belong to
-- another queue. This procedure and the next three compare it with the name, in the same round trip as their work.
create procedure if not exists holdfast_queue_verify(
  in_queue int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  -- Not `if exists`, which would take a shared lock and wait for the senders of messages with keys.
  select count(*) into matches from holdfast_queue where id = in_queue and name = in_name;
  if matches = 0 then
    -- Signals that the server has lost data that the caller had seen. SQLSTATE 40001 gives it the outcome
    -- `not-applied`, should it reach the user.
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
end
;

create procedure if not exists holdfast_queue_publish_verified(
  in_queue int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_messages longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches from holdfast_queue where id = in_queue and name = in_name;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_queue_publish(in_queue, in_messages);
end
;

create procedure if not exists holdfast_queue_publish_checked_verified(
  in_queue int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_messages longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches from holdfast_queue where id = in_queue and name = in_name;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_queue_publish_checked(in_queue, in_messages);
end
;

-- Registers a consumer.
create procedure if not exists holdfast_queue_begin(
  in_queue int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_me bigint,
  in_ttl_ms bigint
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches from holdfast_queue where id = in_queue and name = in_name;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  insert into holdfast_queue_consumer (id, queue, alive_until)
    values (in_me, in_queue, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) + in_ttl_ms * 1000);
end
;

-- =====================================================================================================================
-- Consuming
-- =====================================================================================================================

-- Unblocks the next message of a key whose active message is gone. The caller has locked the queue.
create procedure if not exists holdfast_queue_release(
  in_queue int,
  in_lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare next_row bigint;

  select min(row_id) into next_row
    from holdfast_queue_message force index (holdfast_queue_lane)
    where queue = in_queue and lane = in_lane and state = 'b';
  if next_row is null then
    delete from holdfast_queue_key where queue = in_queue and name = in_lane;
  else
    update holdfast_queue_message
      set state = 'r', since = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))
      where row_id = next_row;
  end if;
end
;

-- Retries, deletes or dead-letters the messages that this consumer still owns. The caller has locked the queue.
--
-- In the JSON, `i` is the row id, `o` the outcome, `d` the delay, `c` whether the attempt counts, `r` the reason, and
-- `p` whether to park the key.
create procedure if not exists holdfast_queue_settle(
  in_queue int,
  in_me bigint,
  in_settlements longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare is_mine int;
  declare new_position bigint;
  declare its_lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;

  begin
    declare one_i bigint;
    declare one_o varchar(10);
    declare one_d bigint;
    declare one_c int;
    declare one_r longtext character set utf8mb4 collate utf8mb4_0900_bin;
    declare one_p int;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select *
      from json_table(
        in_settlements,
        '$[*]' columns (
          i bigint path '$.i',
          o varchar(10) character set ascii path '$.o',
          d bigint path '$.d',
          c int path '$.c',
          r longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.r',
          p int path '$.p'
        )
      ) as s;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_i, one_o, one_d, one_c, one_r, one_p;
      end;
      if one_is_over then leave one_loop; end if;
      select count(*), max(lane) into is_mine, its_lane
        from holdfast_queue_message
        where row_id = one_i and consumer = in_me and state = 'f';
      if is_mine = 1 and one_o = 'retry' then
        update holdfast_queue_message
          set state = if(one_d > 0, 'l', 'r'),
            consumer = null,
            attempts = attempts - 1 + one_c,
            since = t + one_d * 1000
          where row_id = one_i;
      elseif is_mine = 1 then
        if one_o = 'dead' then
          call holdfast_queue_next_position(new_position);
          update holdfast_queue_message
            set state = 'd', consumer = null, since = t, reason = one_r, position = new_position
            where row_id = one_i;
        else
          delete from holdfast_queue_message where row_id = one_i;
        end if;

        if its_lane is not null and one_p = 1 then
          -- The messages behind it become dead letters too, so that none overtakes it.
          update holdfast_queue_key set parked = one_r where queue = in_queue and name = its_lane;
          begin
            declare follower_row_id bigint;
            declare follower_is_over boolean default false;
            declare follower_cursor cursor for
              select row_id
              from holdfast_queue_message
              where queue = in_queue and lane = its_lane and state = 'b'
              order by row_id;
            open follower_cursor;
            follower_loop: loop
              begin
                declare continue handler for not found set follower_is_over = true;
                fetch follower_cursor into follower_row_id;
              end;
              if follower_is_over then leave follower_loop; end if;
              call holdfast_queue_next_position(new_position);
              update holdfast_queue_message
                set state = 'd', since = t, reason = one_r, position = new_position
                where row_id = follower_row_id;
            end loop;
            close follower_cursor;
          end;
        elseif its_lane is not null then
          call holdfast_queue_release(in_queue, its_lane);
        end if;
      end if;
    end loop;
    close one_cursor;
  end;
end
;

-- Reclaims the messages of expired consumers, and promotes those that are due. Concurrent calls skip each other's
-- locked rows. An expired consumer keeps its row until all its messages are ready again.
create procedure if not exists holdfast_queue_tick(in_queue int, in_me bigint, in_bytes bigint)
modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare page_size, unread, promoted, reclaimed int default 0;

  begin
    declare silent_id bigint;
    declare silent_is_over, has_lock boolean default false;
    -- A locking scan would also lock the index entry of the first live consumer, and deadlock with its heartbeat.
    declare silent_cursor cursor for
      select id
      from holdfast_queue_consumer
      where queue = in_queue and alive_until < t and id <> in_me;
    open silent_cursor;
    silent_loop: loop
      begin
        declare continue handler for not found set silent_is_over = true;
        fetch silent_cursor into silent_id;
      end;
      if silent_is_over then leave silent_loop; end if;
      select count(*) into has_lock
        from holdfast_queue_consumer force index (primary)
        where id = silent_id and alive_until < t for update skip locked;
      if not has_lock then iterate silent_loop; end if;
      set unread = 0;
      while unread = 0 and in_bytes > 0 and reclaimed < 100000 do
        set page_size = least(100000 - reclaimed, 100), unread = page_size;
        begin
          declare one_row_id bigint;
          declare one_bytes bigint;
          declare one_is_over boolean default false;
          declare one_cursor cursor for
            select row_id, 200 + length(body) + coalesce(length(headers), 0) + coalesce(length(reason), 0) as bytes
            from holdfast_queue_message force index (holdfast_queue_in_flight)
            where consumer = silent_id and state = 'f' limit page_size;
          open one_cursor;
          one_loop: loop
            begin
              declare continue handler for not found set one_is_over = true;
              fetch one_cursor into one_row_id, one_bytes;
            end;
            if one_is_over then leave one_loop; end if;
            if in_bytes > 0 then
              update holdfast_queue_message set state = 'r', consumer = null, since = t where row_id = one_row_id;
              set unread = unread - 1, reclaimed = reclaimed + 1, in_bytes = in_bytes - 2 * one_bytes;
            end if;
          end loop;
          close one_cursor;
        end;
      end while;
      if in_bytes > 0 and unread > 0 then delete from holdfast_queue_consumer where id = silent_id; end if;
    end loop;
    close silent_cursor;
  end;

  set unread = 0;
  while unread = 0 and in_bytes > 0 and promoted < 1000 do
    set page_size = least(1000 - promoted, 100), unread = page_size;
    begin
      declare one_row_id bigint;
      declare one_bytes bigint;
      declare one_is_over boolean default false;
      declare one_cursor cursor for
        select row_id, 200 + length(body) + coalesce(length(headers), 0) + coalesce(length(reason), 0) as bytes
        from holdfast_queue_message force index (holdfast_queue_due)
        where queue = in_queue and state = 'l' and since <= t
        order by since limit page_size for update skip locked;
      open one_cursor;
      one_loop: loop
        begin
          declare continue handler for not found set one_is_over = true;
          fetch one_cursor into one_row_id, one_bytes;
        end;
        if one_is_over then leave one_loop; end if;
        if in_bytes > 0 then
          update holdfast_queue_message set state = 'r' where row_id = one_row_id;
          set unread = unread - 1, promoted = promoted + 1, in_bytes = in_bytes - 2 * one_bytes;
        end if;
      end loop;
      close one_cursor;
    end;
  end while;
end
;

-- Settles deliveries, renews the consumer and claims the next messages, unless the queue is paused. If `in_known` is
-- set, it lists the rows that the consumer has received, and all others that it owns are requeued. Returns whether the
-- consumer is alive and whether more messages are ready, and then the messages.
create procedure if not exists holdfast_queue_exchange(
  in_queue int,
  in_me bigint,
  in_ttl_ms bigint,
  in_take int,
  in_held int,
  in_done longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_settlements longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_known longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare room bigint default in_bytes div 2;
  declare its_expiry bigint;
  declare page_size, unread int;
  declare t, me bigint;
  declare locked, had, taken int default 0;
  declare is_due boolean;
  declare claimed text character set ascii;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  -- A paused queue has a row for the empty key.
  select if(count(*) = 0, in_take, 0) into in_take from holdfast_queue_key where queue = in_queue and name = '';
  if in_settlements is not null then select id into locked from holdfast_queue where id = in_queue for update; end if;
  select id, alive_until into me, its_expiry from holdfast_queue_consumer where id = in_me for update;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the locks
  if me is not null then
    if in_done <> '[]' then
      delete m
        from json_table(in_done, '$[*]' columns (i bigint path '$')) as d
        straight_join holdfast_queue_message as m force index (primary) on m.row_id = d.i
        where m.consumer = me and m.state = 'f';
    end if;

    if in_settlements is not null then call holdfast_queue_settle(in_queue, me, in_settlements); end if;

    -- An expired consumer may go on only if it has lost no message.
    if its_expiry < t then
      select if(count(*) < in_held, null, me) into me
        from holdfast_queue_message force index (holdfast_queue_in_flight)
        where consumer = in_me and state = 'f';
    end if;
  end if;

  if me is not null then
    select (
        select 1
        from holdfast_queue_consumer force index (holdfast_queue_consumer_queue)
        where queue = in_queue and alive_until < t and id <> me limit 1
      )
      or (
        select since
        from holdfast_queue_message force index (holdfast_queue_due)
        where queue = in_queue and state = 'l'
        order by queue, state, since limit 1
      ) <= t
      into is_due;
    if is_due then call holdfast_queue_tick(in_queue, me, in_bytes); end if;
    if in_known is not null then
      -- The reply to an earlier call may have been lost with the messages that it claimed.
      select count(*) into had
        from holdfast_queue_message force index (holdfast_queue_in_flight)
        where consumer = me and state = 'f';
      if had > in_held then
        begin
          declare one_row_id bigint;
          declare one_is_over boolean default false;
          declare one_cursor cursor for
            select row_id
            from holdfast_queue_message force index (holdfast_queue_in_flight)
            where consumer = me and state = 'f'
              and row_id not in (select i from json_table(in_known, '$[*]' columns (i bigint path '$')) as k);
          open one_cursor;
          one_loop: loop
            begin
              declare continue handler for not found set one_is_over = true;
              fetch one_cursor into one_row_id;
            end;
            if one_is_over then leave one_loop; end if;
            update holdfast_queue_message
              set state = 'r', consumer = null, attempts = attempts - 1, since = t
              where row_id = one_row_id;
          end loop;
          close one_cursor;
        end;
      end if;
    end if;

    set unread = 0;
    while unread = 0 and room > 0 and taken < in_take do
      set page_size = least(in_take - taken, 100), unread = page_size, claimed = null;
      begin
        declare one_row_id bigint;
        declare one_bytes bigint;
        declare one_is_over boolean default false;
        declare one_cursor cursor for
          select row_id, 200 + length(body) + coalesce(length(headers), 0) + coalesce(length(reason), 0) as bytes
          from holdfast_queue_message force index (holdfast_queue_ready)
          where queue = in_queue and state = 'r'
          order by class, row_id limit page_size for update skip locked;
        open one_cursor;
        one_loop: loop
          begin
            declare continue handler for not found set one_is_over = true;
            fetch one_cursor into one_row_id, one_bytes;
          end;
          if one_is_over then leave one_loop; end if;
          if room > 0 then
            set claimed = concat_ws(',', claimed, one_row_id);
            set unread = unread - 1, taken = taken + 1, room = room - 2 * one_bytes;
          end if;
        end loop;
        close one_cursor;
      end;
      if claimed is not null then
        set claimed = concat('[', claimed, ']');
        update json_table(claimed, '$[*]' columns (i bigint path '$')) as c
          straight_join holdfast_queue_message as m force index (primary) on m.row_id = c.i
          set m.state = 'f', m.consumer = me, m.attempts = m.attempts + 1, m.since = t;
      end if;
    end while;

    -- An idle consumer sends heartbeats less often.
    update holdfast_queue_consumer
      set alive_until = t + if(in_held + taken > 0, in_ttl_ms, greatest(in_ttl_ms, 15000)) * 1000
      where id = me;
  end if;

  commit;
  select me is not null as alive,
    (taken >= in_take or room <= 0)
      and exists (
        select 1 from holdfast_queue_message force index (holdfast_queue_ready) where queue = in_queue and state = 'r'
      ) as more;
  if taken > 0 then
    select cast(row_id as char) as row_id, id, lane, headers, body, published_ms, attempts
      from holdfast_queue_message force index (holdfast_queue_in_flight)
      where consumer = me and state = 'f' and since = t
      order by class, row_id;
  end if;
end
;

-- Removes a consumer. Its messages in flight are ready again, and their attempt does not count.
create procedure if not exists holdfast_queue_leave(in_me bigint)
modifies sql data sql security invoker
begin
  declare me bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select id into me from holdfast_queue_consumer where id = in_me for update;
  update holdfast_queue_message force index (holdfast_queue_in_flight)
    set state = 'r',
      consumer = null,
      attempts = attempts - 1,
      since = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))
    where consumer = me and state = 'f';
  delete from holdfast_queue_consumer where id = me;
  commit;
end
;

-- =====================================================================================================================
-- Administration
-- =====================================================================================================================

-- A queue is paused while `holdfast_queue_key` has a row for the empty key, which no message can have.
create procedure if not exists holdfast_queue_pause(in_queue int, in_is_paused int)
modifies sql data sql security invoker
begin
  declare locked int;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select id into locked from holdfast_queue where id = in_queue for update;
  delete from holdfast_queue_key where queue = in_queue and name = '';
  if in_is_paused = 1 then insert into holdfast_queue_key (queue, name, parked) values (in_queue, '', 'paused'); end if;
  commit;
end
;

-- Cancels a message and frees its id. A row of `holdfast_queue_seen` under the negated queue id records when the id was
-- cancelled.
create procedure if not exists holdfast_queue_cancel_and_forget(
  in_queue int,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare locked int;
  declare its_row bigint;
  declare its_lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
  declare its_state char(1) character set ascii;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select id into locked from holdfast_queue where id = in_queue for update;
  select row_id, lane, state into its_row, its_lane, its_state
    from holdfast_queue_message
    where queue = in_queue and id = in_id and state in ('r', 'l', 'b')
    order by row_id limit 1 for update;
  if its_row is not null then
    delete from holdfast_queue_message where row_id = its_row;
    if its_lane is not null and its_state <> 'b' then call holdfast_queue_release(in_queue, its_lane); end if;
    delete from holdfast_queue_seen
      where queue = -in_queue and ends <= timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))
      order by ends limit 100;
    delete from holdfast_queue_seen where queue = in_queue and id = in_id;
    if row_count() > 0 then
      replace into holdfast_queue_seen (queue, id, ends)
        select -in_queue, in_id, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) + retain_ms * 1000
        from holdfast_queue
        where id = in_queue;
    end if;
  end if;

  commit;
  select its_row is not null as cancelled;
end
;

-- Redrives at most 500 dead letters up to a position. If `in_ids` is set, it takes only those with one of these ids.
-- A parked key gets its letters back from the one that parked it, which is its newest with an attempt, or from an older
-- one that is chosen.
create procedure if not exists holdfast_queue_redrive(
  in_queue int,
  in_ids longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_positions text,
  in_up_to bigint,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare locked, is_dead, is_used int;
  declare first_position bigint;
  declare why longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare moved int default 0;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select id into locked from holdfast_queue where id = in_queue for update;
  begin
    declare letter_row_id bigint;
    declare letter_lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare letter_is_over boolean default false;
    declare letter_cursor cursor for
      select row_id, lane
      from holdfast_queue_message
      where queue = in_queue and state = 'd' and position <= in_up_to
        and (in_positions is null or find_in_set(position, in_positions))
        and (
          in_ids is null
          or id in (
            select i
            from json_table(
              in_ids, '$[*]' columns (i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$')
            ) as ids
          )
        )
      order by row_id limit 500;
    open letter_cursor;
    letter_loop: loop
      begin
        declare continue handler for not found set letter_is_over = true;
        fetch letter_cursor into letter_row_id, letter_lane;
      end;
      if letter_is_over then leave letter_loop; end if;
      -- An earlier dead letter may have brought the whole key back.
      select count(*),
        in_bytes - 2 * coalesce(max(200 + length(body) + coalesce(length(headers), 0) + coalesce(length(reason), 0)), 0)
        into is_dead, in_bytes
        from holdfast_queue_message
        where in_bytes > 0 and row_id = letter_row_id and state = 'd';

      if is_dead = 1 and letter_lane is null then
        update holdfast_queue_message
          set state = 'r', attempts = 0, since = t, reason = null, position = null
          where row_id = letter_row_id;
        set moved = moved + 1;
      elseif is_dead = 1 then
        select count(*), max(parked) into is_used, why
          from holdfast_queue_key
          where queue = in_queue and name = letter_lane;
        if is_used = 0 then insert into holdfast_queue_key (queue, name) values (in_queue, letter_lane); end if;
        select least(max(if(attempts > 0, position, 0)), max(if(row_id = letter_row_id, position, 0)))
          into first_position
          from holdfast_queue_message
          where why is not null and queue = in_queue and lane = letter_lane and state = 'd';
        update holdfast_queue_message
          set state = 'b', attempts = 0, since = t, reason = null, position = null
          where queue = in_queue and lane = letter_lane and state = 'd'
            and (position >= first_position or row_id = letter_row_id);
        set moved = moved + row_count();
        update holdfast_queue_key set parked = null where queue = in_queue and name = letter_lane;
        if is_used = 0 or why is not null then call holdfast_queue_release(in_queue, letter_lane); end if;
      end if;
    end loop;
    close letter_cursor;
  end;

  commit;
  select moved;
end
;

-- Deletes the dead letters with these ids, and at most 500 up to a position, and frees their ids. A key continues
-- once its last dead letter is gone, or the one that parked it is deleted by its id.
create procedure if not exists holdfast_queue_discard(
  in_queue int,
  in_ids longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_positions text,
  in_up_to bigint,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare locked, gone int default 0;
  declare other bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select id into locked from holdfast_queue where id = in_queue for update;
  begin
    declare letter_row_id, letter_position bigint;
    declare letter_id, letter_lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare letter_is_over boolean default false;
    -- Newest first, so that no message is restored before it is deleted.
    declare letter_cursor cursor for
      select m.row_id, m.id, m.lane, if(m.attempts > 0, m.position, 0)
      from json_table(
        coalesce(in_ids, '[]'), '$[*]' columns (i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$')
      ) as ids
      straight_join holdfast_queue_message m force index (holdfast_queue_id)
        on m.queue = in_queue and m.id = ids.i and m.state = 'd'
      where in_positions is null or find_in_set(m.position, in_positions)
      order by m.position desc;
    open letter_cursor;
    letter_loop: loop
      begin
        declare continue handler for not found set letter_is_over = true;
        fetch letter_cursor into letter_row_id, letter_id, letter_lane, letter_position;
      end;
      if letter_is_over or in_bytes <= 0 then leave letter_loop; end if;
      select in_bytes
          - coalesce(max(200 + length(body) + coalesce(length(headers), 0) + coalesce(length(reason), 0)), 0)
        into in_bytes
        from holdfast_queue_message
        where row_id = letter_row_id;
      delete from holdfast_queue_message where row_id = letter_row_id and state = 'd';
      set gone = gone + row_count();
      delete from holdfast_queue_seen where queue = in_queue and id = letter_id;

      set other = (
        select row_id
        from holdfast_queue_message
        where queue = in_queue and lane = letter_lane and state = 'd' and attempts > 0 and position > letter_position
        limit 1
      );
      update holdfast_queue_key set parked = null
        where other is null and queue = in_queue and name = letter_lane and parked is not null;
      if row_count() = 1 then
        update holdfast_queue_message
          set state = 'b', since = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)), reason = null,
            position = null
          where queue = in_queue and lane = letter_lane and state = 'd' and attempts = 0;
        call holdfast_queue_release(in_queue, letter_lane);
      end if;
    end loop;
    close letter_cursor;
  end;

  begin
    declare letter_row_id bigint;
    declare letter_id, letter_lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin;
    declare letter_is_over boolean default false;
    declare letter_cursor cursor for
      select row_id, id, lane
      from holdfast_queue_message
      where queue = in_queue and state = 'd' and position <= in_up_to
      order by position limit 500;
    open letter_cursor;
    letter_loop: loop
      begin
        declare continue handler for not found set letter_is_over = true;
        fetch letter_cursor into letter_row_id, letter_id, letter_lane;
      end;
      if letter_is_over then leave letter_loop; end if;
      if in_bytes > 0 then
        select in_bytes - (200 + length(body) + coalesce(length(headers), 0) + coalesce(length(reason), 0))
          into in_bytes
          from holdfast_queue_message
          where row_id = letter_row_id;
        delete from holdfast_queue_message where row_id = letter_row_id;
        set gone = gone + row_count();
        delete from holdfast_queue_seen where queue = in_queue and id = letter_id;
      end if;

      if letter_lane is not null then
        set other = (
          select row_id
          from holdfast_queue_message
          where queue = in_queue and lane = letter_lane and state = 'd' limit 1
        );
        delete from holdfast_queue_key
          where other is null and queue = in_queue and name = letter_lane and parked is not null;
      end if;
    end loop;
    close letter_cursor;
  end;

  commit;
  select gone, in_bytes <= 0 as more;
end
;
