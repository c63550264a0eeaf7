-- Logs (topics) and their consumer groups. Times are in microseconds, by the server's clock. `part` is a partition,
-- `seq` the number of an entry in it, and `lane` the entry's key.
--
-- Each procedure that writes to a group locks the group's row first. It gets claims as a JSON list of `[partition,
-- epoch, checkpoint]`. A claim's epoch grows with every change of its holder, which fences the previous one.

-- =====================================================================================================================
-- Entries
-- =====================================================================================================================

-- Creates the log and its partitions if it is missing, and returns its row. A null limit stays as it is.
create procedure if not exists holdfast_log_declare(
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_parts int,
  in_retain_ms bigint,
  in_length_max int
) modifies sql data sql security invoker
begin
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  if not exists (select 1 from holdfast_log where name = in_name) then
    insert ignore into holdfast_log (name, parts) values (in_name, in_parts);
    if row_count() > 0 then
      begin
        declare n bigint default 0;
        while n <= in_parts - 1 do
          insert into holdfast_log_partition (log, part) values (last_insert_id(), n);
          set n = n + 1;
        end while;
      end;
    end if;
  end if;

  if in_length_max is not null or in_retain_ms is not null then
    update holdfast_log
      set length_max = coalesce(in_length_max, length_max), retain_ms = coalesce(in_retain_ms, retain_ms)
      where name = in_name;
  end if;
  commit;
  select id, parts, retain_ms, length_max from holdfast_log where name = in_name;
end
;

-- `auto_increment` does not assign numbers in commit order, so a reader would skip late commits. Instead, a writer
-- locks the log's row and assigns the numbers itself, which leaves no gaps in a partition.
--
-- `n` numbers this call's entries of partition `p`, from 1. Returns the previous last number of each partition.
create procedure if not exists holdfast_log_append(
  in_log int,
  in_entries longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_counts longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare t bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select appended into t from holdfast_log where id = in_log for update;
  set t = greatest(t + 1, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)));
  update holdfast_log set appended = t where id = in_log;
  insert into holdfast_log_entry (log, part, seq, appended, id, lane, headers, body)
    select in_log, e.p, p.newest + e.n, t, e.i, e.k, e.h, e.b
    from json_table(
      in_entries,
      '$[*]' columns (
        p int path '$.p',
        n int path '$.n',
        i varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.i',
        k varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.k',
        h longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.h',
        b longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.b'
      )
    ) as e
    straight_join holdfast_log_partition p on p.log = in_log and p.part = e.p;
  select p.part, p.newest
    from json_table(in_counts, '$[*]' columns (p int path '$[0]', n int path '$[1]')) as c
    straight_join holdfast_log_partition p on p.log = in_log and p.part = c.p;
  update json_table(in_counts, '$[*]' columns (p int path '$[0]', n int path '$[1]')) as c
    straight_join holdfast_log_partition p on p.log = in_log and p.part = c.p
    set p.newest = p.newest + c.n;
  commit;
end
;

-- Returns a result set for each request whose partition has new entries. If retention has deleted them all, it has one
-- row without an entry.
create procedure if not exists holdfast_log_read(
  in_log int,
  in_questions longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare page_end, page_end_max, page_size, step_size bigint;
  declare step int;
  declare is_near_end boolean;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  begin
    declare one_n int;
    declare one_p int;
    declare one_a bigint;
    declare one_l int;
    declare one_s int;
    declare one_newest bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select q.*, p.newest
      from json_table(
        in_questions, '$[*]' columns (
          n for ordinality, p int path '$[0]', a bigint path '$[1]', l int path '$[2]', s int path '$[3]'
        )
      ) as q
      straight_join holdfast_log_partition p on p.log = in_log and p.part = q.p
      where p.newest > q.a;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_n, one_p, one_a, one_l, one_s, one_newest;
      end;
      if one_is_over then leave one_loop; end if;
      -- `length` reads the whole body, so the end of the page is found in steps. They grow while the entries are small.
      set page_end = one_newest;
      if one_newest > one_a + 1 then
        select coalesce(min(seq) - 1, one_newest) into page_end
          from holdfast_log_entry force index (primary) where log = in_log and part = one_p and seq > one_a;
      end if;
      set page_end_max = least(one_newest, page_end + one_l), page_size = 0, step = 4, is_near_end = false;
      while page_end < page_end_max and page_size < one_s do
        set step = least(step, page_end_max - page_end);
        select coalesce(sum(length(body) + coalesce(length(headers), 0)), 0) into step_size
          from holdfast_log_entry force index (primary)
          where log = in_log and part = one_p and seq > page_end and seq <= page_end + step;
        if step > 1 and page_size + step_size > one_s then
          set step = greatest(1, step div 4), is_near_end = true;
        else
          set page_end = page_end + step, page_size = page_size + step_size;
          if not is_near_end then
            set step = greatest(1, least(one_l, (one_s - page_size) * step div (step_size + 1)));
          end if;
        end if;
      end while;
      select one_n - 1 as question, one_newest as newest, e.seq, e.appended, e.id, e.lane, e.headers, e.body
        from holdfast_log l
        left join holdfast_log_entry e force index (primary)
          on e.log = in_log and e.part = one_p and e.seq > one_a and e.seq <= page_end
        where l.id = in_log
        order by e.seq;
    end loop;
    close one_cursor;
  end;

  commit;
end
;

-- Deletes the entries up to `in_seq`, oldest first, until it has used `io_bytes` of the binary log. The server reads a
-- whole value to measure it, so this works in pages.
create procedure if not exists holdfast_log_delete_entries(
  in_log int,
  in_part int,
  in_seq bigint,
  inout io_bytes bigint
) modifies sql data sql security invoker
begin
  declare page_size, page_rows int default 100;
  declare page_bytes bigint;

  while io_bytes > 0 and page_rows >= page_size do
    select count(*), coalesce(sum(bytes), 0) into page_rows, page_bytes
      from (
        select 500 + length(body) + coalesce(length(headers), 0) as bytes
        from holdfast_log_entry
        where log = in_log and part = in_part and seq <= in_seq
        order by seq limit page_size
      ) as measured;

    if page_bytes > io_bytes and page_rows > 1 then
      set page_size = page_rows div 2;
    elseif page_rows > 0 then
      delete from holdfast_log_entry
        where log = in_log and part = in_part and seq <= in_seq
        order by seq limit page_rows;
      set io_bytes = io_bytes - page_bytes;
    end if;
  end while;
end
;

-- Deletes the entries that are past the log's retention or beyond its length. Returns whether more may be left.
create procedure if not exists holdfast_log_sweep(in_log int, in_bytes bigint)
modifies sql data sql security invoker
begin
  declare kept_from, most, outlived, read_to bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) - retain_ms * 1000, length_max into kept_from, most
    from holdfast_log
    where id = in_log;
  begin
    declare one_part int;
    declare one_newest bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for select part, newest from holdfast_log_partition where log = in_log order by part;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_part, one_newest;
      end;
      if one_is_over then leave one_loop; end if;
      select coalesce(
        (
          select e.seq - 1
          from holdfast_log_entry e force index (holdfast_log_entry_appended)
          where e.log = in_log and e.part = one_part and e.appended >= kept_from
          order by e.appended, e.seq limit 1
        ),
        one_newest
      )
        into outlived;
      -- Age spares what a holder has not read: a group whose name has a second row under the negated id of the log.
      select min(coalesce(c.seq, 0)) into read_to
        from holdfast_log_group h
        join holdfast_log_group g on g.log = in_log and g.name = h.name
        join holdfast_log_claim c on c.group_id = g.id and c.part = one_part
        where h.log = -in_log;
      set outlived = least(outlived, coalesce(read_to, outlived));
      call holdfast_log_delete_entries(in_log, one_part, greatest(outlived, one_newest - most), in_bytes);
    end loop;
    close one_cursor;
  end;

  commit;
  select in_bytes <= 0 as more;
end
;

-- =====================================================================================================================
-- Consumer groups
-- =====================================================================================================================

-- The heartbeat of a group's member: it renews the claims of `in_keeps`, and claims free partitions up to the member's
-- share. Returns that share, the partitions it keeps, and then a result set for each newly claimed one.
create procedure if not exists holdfast_log_attend(
  in_log int,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_member varchar(64) character set ascii collate ascii_bin,
  in_ttl_ms bigint,
  in_is_newest boolean,
  in_starts longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_keeps longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_held longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare own, members, ahead, due, wanted int;
  declare t, ending bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(id) into own from holdfast_log_group where log = in_log and name = in_group;
  if own is null then
    insert ignore into holdfast_log_group (log, name) values (in_log, in_group);
    if row_count() > 0 then
      insert into holdfast_log_claim (group_id, part, seq)
        select last_insert_id(), part,
          if(in_is_newest, coalesce(cast(json_extract(in_starts, concat('$[', part, ']')) as signed), newest), null)
        from holdfast_log_partition
        where log = in_log;
    end if;
  end if;

  select max(id) into own from holdfast_log_group where log = in_log and name = in_group;
  select id into own from holdfast_log_group where id = own for update;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the lock
  set ending = t + in_ttl_ms * 1000;
  delete from holdfast_log_member where group_id = own and ends <= t;
  insert ignore into holdfast_log_member (group_id, name, ends) values (own, in_member, ending);
  if row_count() > 0 then update holdfast_log_group set changes = changes + 1 where id = own; end if;
  update holdfast_log_member set ends = ending where group_id = own and name = in_member;
  select count(*), sum(name < in_member) into members, ahead from holdfast_log_member where group_id = own;
  select parts div members + (ahead < parts % members) into due from holdfast_log where id = in_log;
  select due;

  -- Only claims whose epoch is still current are renewed.
  update json_table(in_keeps, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
    straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e
    set c.ends = ending;
  select c.part
    from json_table(in_keeps, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
    straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e;
  select greatest(0, due - count(*)) into wanted
    from json_table(in_keeps, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
    straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e;
  begin
    declare one_part int;
    declare one_epoch int;
    declare one_seq bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select c.part, c.epoch, c.seq
      from holdfast_log_claim c
      where c.group_id = own and (c.ends <= t or c.holder = in_member)
        and (c.part, c.epoch) not in (
          select h.p, h.e
          from json_table(in_held, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
        )
      order by c.part limit wanted;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_part, one_epoch, one_seq;
      end;
      if one_is_over then leave one_loop; end if;
      update holdfast_log_claim
        set epoch = epoch + 1, holder = in_member, ends = ending
        where group_id = own and part = one_part;
      select one_part as part, one_epoch + 1 as epoch, one_seq as seq;
    end loop;
    close one_cursor;
  end;

  commit;
end
;

-- The usual heartbeat, for the members of many groups: it only renews them and their claims. Returns those that hold
-- exactly their share, which need no `holdfast_log_attend`. A member's name is random, so a reset store renews nothing.
create procedure if not exists holdfast_log_renew(in_members longtext character set utf8mb4 collate utf8mb4_0900_bin)
modifies sql data sql security invoker
begin
  declare t bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  -- This only locks the groups. MySQL has no `for update` beside `json_table`.
  update json_table(
      in_members, '$[*]' columns (
        log int path '$.log', name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.group'
      )
    ) as k
    straight_join holdfast_log_group g on g.log = k.log and g.name = k.name
    set g.changes = g.changes;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the locks
  update json_table(
      in_members,
      '$[*]' columns (
        log int path '$.log',
        name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.group',
        member_name varchar(64) character set ascii collate ascii_bin path '$.member',
        ttl_ms bigint path '$.ttlMs',
        nested path '$.keeps[*]' columns (part int path '$.number', epoch int path '$.epoch')
      )
    ) as k
    straight_join holdfast_log_group g on g.log = k.log and g.name = k.name
    straight_join holdfast_log_member m on m.group_id = g.id and m.name = k.member_name
    straight_join holdfast_log_claim c on c.group_id = g.id and c.part = k.part and c.epoch = k.epoch
    set m.ends = t + k.ttl_ms * 1000, c.ends = t + k.ttl_ms * 1000
    where m.ends > t and c.holder = k.member_name;
  select k.n
    from json_table(
      in_members,
      '$[*]' columns (
        n int path '$.n',
        log int path '$.log',
        name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.group',
        member_name varchar(64) character set ascii collate ascii_bin path '$.member',
        ttl_ms bigint path '$.ttlMs',
        kept int path '$.kept'
      )
    ) as k
    straight_join holdfast_log l on l.id = k.log
    straight_join holdfast_log_group g on g.log = k.log and g.name = k.name
    straight_join holdfast_log_member m on m.group_id = g.id and m.ends > t
    where k.kept = (
      select count(*) from holdfast_log_claim c
      where c.group_id = g.id and c.holder = k.member_name and c.ends = t + k.ttl_ms * 1000
    )
    group by k.n, k.kept, l.parts
    having k.kept = l.parts div count(*) + (sum(m.name < k.member_name) < l.parts % count(*));
  commit;
end
;

-- Advances checkpoints. Returns the partitions whose epoch is still current.
create procedure if not exists holdfast_log_commit(
  in_log int,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_held longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare own int;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(id) into own from holdfast_log_group where log = in_log and name = in_group;
  select id into own from holdfast_log_group where id = own for update;
  update json_table(in_held, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
    straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e
    set c.seq = greatest(coalesce(c.seq, 0), h.s);
  select c.part
    from json_table(in_held, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
    straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e;
  commit;
end
;

-- Gives up claims. The group's `changes` tells the other members to look at their share.
create procedure if not exists holdfast_log_release(
  in_log int,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_held longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare own int;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(id) into own from holdfast_log_group where log = in_log and name = in_group;
  select id into own from holdfast_log_group where id = own for update;
  update json_table(in_held, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h
    straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e
    set c.epoch = c.epoch + 1, c.holder = null, c.ends = 0;
  update holdfast_log_group set changes = changes + 1 where id = own;
  commit;
end
;

-- Removes a member, so that the others need not wait for it to expire.
create procedure if not exists holdfast_log_leave(
  in_log int,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_member varchar(64) character set ascii collate ascii_bin
) modifies sql data sql security invoker
begin
  declare own int;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(id) into own from holdfast_log_group where log = in_log and name = in_group;
  select id into own from holdfast_log_group where id = own for update;
  delete from holdfast_log_member where group_id = own and name = in_member;
  update holdfast_log_group set changes = changes + 1 where id = own;
  commit;
end
;

-- Numbers have no gaps, so one entry of each partition says how many wait.
create procedure if not exists holdfast_log_stats(
  in_log int,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare own int;
  declare waiting bigint default 0;
  declare t, oldest bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select max(id) into own from holdfast_log_group where log = in_log and name = in_group;
  begin
    declare one_part int;
    declare one_newest bigint;
    declare one_done bigint;
    declare one_is_over boolean default false;
    declare one_cursor cursor for
      select p.part, p.newest, coalesce(c.seq, 0) as done
      from holdfast_log_partition p
      left join holdfast_log_claim c on c.group_id = own and c.part = p.part
      where p.log = in_log;
    open one_cursor;
    one_loop: loop
      begin
        declare continue handler for not found set one_is_over = true;
        fetch one_cursor into one_part, one_newest, one_done;
      end;
      if one_is_over then leave one_loop; end if;
      begin
        declare head_seq bigint;
        declare head_appended bigint;
        declare head_is_over boolean default false;
        declare head_cursor cursor for
          select seq, appended
          from holdfast_log_entry force index (primary)
          where log = in_log and part = one_part and seq > one_done and seq <= one_newest
          order by seq limit 1;
        open head_cursor;
        head_loop: loop
          begin
            declare continue handler for not found set head_is_over = true;
            fetch head_cursor into head_seq, head_appended;
          end;
          if head_is_over then leave head_loop; end if;
          set waiting = waiting + one_newest - head_seq + 1, oldest = least(oldest, head_appended);
        end loop;
        close head_cursor;
      end;
    end loop;
    close one_cursor;
  end;

  commit;
  select waiting, greatest(0, t - oldest) div 1000 as oldest_ms, count(*) as members
    from holdfast_log_member
    where group_id = own and ends > t;
end
;

-- =====================================================================================================================
-- Detecting a reset store
--
-- The driver calls the procedures above through these, which check in the same round trip that the server still has the
-- history this process has seen. If it has not, they signal error 45001, with an SQLSTATE whose outcome is
-- `not-applied`.
--
-- A failover or a restore can remove the last entries of a log, and new entries then reuse their numbers. A group that
-- kept its position would skip those. Each call therefore passes a watermark (`in_part`, `in_seq`, `in_appended`): the
-- latest entry that the process knows of. Appends to a log are serialized, so a server that has that entry has all
-- earlier ones.
-- =====================================================================================================================

-- Returns the log's latest entry, as a watermark.
create procedure if not exists holdfast_log_latest_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint
) modifies sql data sql security invoker
begin
  declare matches int;

  -- A watermark entry that retention has deleted does not count as a reset, because `newest` still covers its number.
  -- With `if exists`, the query would take shared locks, and readers would wait for writers.
  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;

  -- Selects the next watermark, for a caller that gets a position without its entry.
  select e.part, e.seq, e.appended
    from holdfast_log_partition p
    straight_join holdfast_log_entry e on e.log = p.log and e.part = p.part and e.seq = p.newest
    where p.log = in_log
    order by e.appended desc limit 1;
end
;

create procedure if not exists holdfast_log_append_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_entries longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_counts longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_append(in_log, in_entries, in_counts);
end
;

create procedure if not exists holdfast_log_read_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_questions longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_read(in_log, in_questions);
end
;

-- The usual read, of readers that are at most 16 entries behind: one result set, with a row for each entry that fits
-- into an equal share of its page. A request without new entries has one row without an entry. Whatever is missing is
-- left to `holdfast_log_read_verified`, and so is the error for a lost watermark.
create procedure if not exists holdfast_log_read_tails(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_questions longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select q.n - 1 as question, p.newest, e.seq, e.appended, e.id, e.lane, e.headers, e.body
    from holdfast_log l
    straight_join holdfast_log_partition w on w.log = in_log and w.part = in_part and w.newest >= in_seq
    left join holdfast_log_entry mark on mark.log = in_log and mark.part = in_part and mark.seq = in_seq
    straight_join json_table(
      in_questions, '$[*]' columns (
        n for ordinality, p int path '$[0]', a bigint path '$[1]', l int path '$[2]', s int path '$[3]'
      )
    ) as q
    straight_join holdfast_log_partition p on p.log = in_log and p.part = q.p
    straight_join json_table('[1,2,3,4,5,6,7,8,9,10,11,12,13,14,15,16]', '$[*]' columns (i int path '$')) as step
      on step.i <= greatest(1, p.newest - q.a)
    left join holdfast_log_entry e force index (primary) on e.log = in_log and e.part = q.p and e.seq = q.a + step.i
    where l.id = in_log and l.name = in_name and coalesce(mark.appended, in_appended) = in_appended
      and p.newest - q.a <= least(16, q.l)
      and (p.newest - q.a <= 1 or (length(e.body) + coalesce(length(e.headers), 0)) * (p.newest - q.a) <= q.s);
  commit;
end
;

create procedure if not exists holdfast_log_sweep_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_bytes bigint
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_sweep(in_log, in_bytes);
end
;

create procedure if not exists holdfast_log_attend_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_member varchar(64) character set ascii collate ascii_bin,
  in_ttl_ms bigint,
  in_is_newest boolean,
  in_starts longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_keeps longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_held longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_attend(in_log, in_group, in_member, in_ttl_ms, in_is_newest, in_starts, in_keeps, in_held);
  select e.part, e.seq, e.appended
    from holdfast_log_partition p
    straight_join holdfast_log_entry e on e.log = p.log and e.part = p.part and e.seq = p.newest
    where p.log = in_log
    order by e.appended desc limit 1;
end
;

create procedure if not exists holdfast_log_commit_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_held longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_commit(in_log, in_group, in_held);
end
;

create procedure if not exists holdfast_log_release_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_held longtext character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_release(in_log, in_group, in_held);
end
;

create procedure if not exists holdfast_log_leave_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_member varchar(64) character set ascii collate ascii_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_leave(in_log, in_group, in_member);
end
;

create procedure if not exists holdfast_log_stats_verified(
  in_log int,
  in_name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin,
  in_part int,
  in_seq bigint,
  in_appended bigint,
  in_group varchar(200) character set utf8mb4 collate utf8mb4_0900_bin
) modifies sql data sql security invoker
begin
  declare matches int;

  select count(*) into matches
    from holdfast_log l
    join holdfast_log_partition p on p.log = l.id and p.part = in_part and p.newest >= in_seq
    left join holdfast_log_entry e on e.log = l.id and e.part = in_part and e.seq = in_seq
    where l.id = in_log and l.name = in_name and coalesce(e.appended, in_appended) = in_appended;
  if matches = 0 then
    signal sqlstate '40001' set mysql_errno = 45001, message_text = 'the store was emptied, restored or failed over';
  end if;
  call holdfast_log_stats(in_log, in_group);
end
;
