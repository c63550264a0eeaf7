-- Records: versioned values with a due time and an expiry. Times are in microseconds, by the server's clock.
--
-- A version is derived from the clock, as ms × 1,024 (`t * 128 div 125`), so that those of a new store start above
-- those of its predecessor. A deleted or expired record stays for an hour as a tombstone, so that the next one with its
-- key gets a larger version even if the clock is set back.

-- Writes a record if it has the version `in_expected`, or if that is null and the record is absent. Returns the new
-- version, or null. A null value, due time or expiry stays as it is. A negative `in_due_ms` clears the due time, and an
-- `in_expires_ms` of 0 deletes the record.
create procedure if not exists holdfast_record_put(
  in_space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin,
  in_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin,
  in_expected bigint,
  in_value longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_due_ms bigint,
  in_expires_ms bigint,
  in_wakes boolean
) modifies sql data sql security invoker
begin
  declare t, old, ends, new_version bigint;
  declare is_there boolean default false;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  if in_expected is null then
    -- A missing row cannot be locked, so a creation upserts one first.
    insert into holdfast_record (space, name, version)
      values (in_space, in_name, 0)
      on duplicate key update version = holdfast_record.version;
  end if;

  select version, expires, value is not null into old, ends, is_there
    from holdfast_record
    where space = in_space and name = in_name for update;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the lock
  set is_there = is_there and (ends is null or ends > t);
  if old is not null and if(in_expected is null, not is_there, is_there and old = in_expected) then
    set new_version = greatest(old + 1, (t * 128 div 125));
    update holdfast_record
      set version = new_version,
        value = if(in_expires_ms = 0, null, coalesce(in_value, value)),
        due = case
          when in_expires_ms = 0 or in_due_ms < 0 then null
          when in_due_ms is not null then t + in_due_ms * 1000
          when is_there then due
        end,
        expires = case when in_expires_ms is not null then t + in_expires_ms * 1000 when is_there then expires end,
        woke = if(in_wakes, new_version, woke)
      where space = in_space and name = in_name;
  end if;

  commit;
  select cast(new_version as char) as answer;
end
;

-- Does what `holdfast_record_put` does, for an array of writes to different records. It returns sets of them, as the
-- bits `1 << place`: those that it has written, and those that it has skipped. The rest are conflicts. An
-- `expected` of 0 matches any version.
--
-- It skips a locked row, which must not delay the others. All records get the version that the clock gives, so it also
-- skips one whose version is ahead. It can still wait for a row that is being inserted, so callers sort the writes.
create procedure if not exists holdfast_record_put_many(in_writes json)
modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare new_version bigint default t * 128 div 125;
  declare all_bits bigint default (2 << json_length(in_writes)) - 2;
  declare locked, matching, skipped, missing bigint default 0;
  -- Another process has inserted one of the missing records.
  declare exit handler for 1062 begin
    rollback;
    select '0' as version, '0' as written, cast(all_bits as char) as skipped;
  end;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  select bit_or(1 << w.place),
      bit_or((r.version < new_version and if(r.value is not null and (r.expires is null or r.expires > t),
        w.expected in (0, r.version), w.expected is null)) << w.place),
      bit_or((r.version >= new_version) << w.place)
    into locked, matching, skipped
    -- MySQL locks beside `json_table` only if that is in a derived table with a limit.
    from (
      select * from json_table(in_writes, '$[*]' columns (
        place for ordinality,
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
        expected bigint path '$.expected'
      )) as given limit 64
    ) as w
    straight_join holdfast_record as r force index (primary) on r.space = w.space and r.name = w.name
    for update skip locked;

  if locked <> all_bits then
    -- A read without a lock tells a row that was skipped from one that is missing.
    select skipped | bit_or((r.version is not null) << w.place),
        bit_or((r.version is null and w.expected is null) << w.place)
      into skipped, missing
      from json_table(in_writes, '$[*]' columns (
        place for ordinality,
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
        expected bigint path '$.expected'
      )) as w
      left join holdfast_record as r force index (primary) on r.space = w.space and r.name = w.name
      where locked & (1 << w.place) = 0;
  end if;

  if missing <> 0 then
    insert into holdfast_record (space, name, version, value, due, expires, woke)
      select w.space, w.name, new_version, if(w.expires_ms = 0, null, w.value),
        if(w.expires_ms = 0 or w.due_ms < 0, null, t + w.due_ms * 1000),
        t + w.expires_ms * 1000,
        if(w.wakes, new_version, null)
      from json_table(in_writes, '$[*]' columns (
        place for ordinality,
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
        value longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.value',
        due_ms bigint path '$.dueMs',
        expires_ms bigint path '$.expiresMs',
        wakes int path '$.wakes'
      )) as w
      where missing & (1 << w.place);
  end if;

  if matching <> 0 then
    update json_table(in_writes, '$[*]' columns (
        place for ordinality,
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
        expected bigint path '$.expected',
        value longtext character set utf8mb4 collate utf8mb4_0900_bin path '$.value',
        due_ms bigint path '$.dueMs',
        expires_ms bigint path '$.expiresMs',
        wakes int path '$.wakes'
      )) as w
      straight_join holdfast_record as r force index (primary) on r.space = w.space and r.name = w.name
      set r.version = new_version,
        r.value = if(w.expires_ms = 0, null, coalesce(w.value, r.value)),
        r.due = case
          when w.expires_ms = 0 or w.due_ms < 0 then null
          when w.due_ms is not null then t + w.due_ms * 1000
          when w.expected is not null then r.due
        end,
        r.expires = coalesce(t + w.expires_ms * 1000, if(w.expected is null, null, r.expires)),
        r.woke = if(w.wakes, new_version, r.woke)
      where matching & (1 << w.place);
  end if;

  commit;
  select cast(new_version as char) as version, cast(matching | missing as char) as written,
    cast(skipped as char) as skipped;
end
;

-- Adds to a counter. A repeated `in_id` gets its first answer. Returns the sum, null if it is out of bounds, or an
-- empty string if the record is not a number.
create procedure if not exists holdfast_record_add(
  in_space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin,
  in_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin,
  in_by bigint,
  in_min bigint,
  in_max bigint,
  in_id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,
  in_retain_ms bigint
) modifies sql data sql security invoker
begin
  declare t, old, ends bigint;
  declare old_value longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare total decimal(22, 0) default 0;
  declare result varchar(22);
  declare is_there, is_done boolean default false;
  declare id_hash binary(32) default unhex(sha2(concat_ws(char(0), in_space, in_name, in_id), 256));
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_record (space, name, version, expires)
    values (in_space, in_name, 0, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)))
    on duplicate key update version = holdfast_record.version;
  select version, expires, value into old, ends, old_value
    from holdfast_record
    where space = in_space and name = in_name;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the lock
  if in_id is not null then
    select answer, true into result, is_done from holdfast_record_addition where id = id_hash and forget > t;
  end if;
  if not is_done then
    set is_there = old_value is not null and (ends is null or ends > t);
    if is_there then
      if char_length(old_value) < 21 and old_value regexp '^(0|-?[1-9][0-9]{0,18})$'
          and old_value not regexp '[^-0-9]' then
        set total = cast(old_value as decimal(22, 0));
      else
        set result = '';
      end if;
      if abs(total) > 9223372036854775807 then set result = ''; end if;
    end if;

    set total = total + in_by;
    if result is null and total >= coalesce(in_min, -9223372036854775807)
        and total <= coalesce(in_max, 9223372036854775807) then
      set result = cast(total as char);
      update holdfast_record
        set version = greatest(old + 1, (t * 128 div 125)),
          value = result,
          due = if(is_there, due, null),
          expires = if(is_there, expires, null)
        where space = in_space and name = in_name;
      if in_id is not null then
        insert into holdfast_record_addition (id, answer, forget)
          values (id_hash, result, t + in_retain_ms * 1000)
          on duplicate key update answer = result, forget = t + in_retain_ms * 1000;
      end if;
    end if;
  end if;

  commit;
  select result as answer;
end
;

-- Does what `holdfast_record_add` does, for an array of additions. Those of a record are adjacent, have different ids
-- and the same number `record`, from 0, and the first is marked. It returns a word for each: the sum, `range`, `nan` or
-- `skipped`. Unless `in_waits`, it skips locked rows as `holdfast_record_put_many` does.
--
-- Whether an addition is within its bounds depends on those before it, so a loop decides. It touches no table.
create procedure if not exists holdfast_record_add_many(in_additions json, in_records int, in_waits boolean)
modifies sql data sql security invoker
begin
  declare t bigint;
  declare remaining int default json_length(in_additions);
  declare all_bits bigint default (1 << in_records) - 1;
  declare locked, skipped bigint default 0;
  declare total, one_stored decimal(22, 0);
  declare one_is_first boolean;
  declare one_addend, one_low, one_high bigint;
  declare one_reply varchar(22) character set ascii;
  -- 21 characters for each addition, so that statements find it by its place. The first is `+` if it was applied.
  declare replies text character set ascii default '';
  declare additions cursor for
    select a.is_first, a.addend, coalesce(a.low, -9223372036854775807), coalesce(a.high, 9223372036854775807),
      case
        when not a.is_first or r.value is null or r.expires <= t then 0
        when length(r.value) > 20 or r.value regexp '[^-0-9]' then null
        when r.value not regexp '^(0|-?[1-9][0-9]{0,18})$' then null
        when abs(cast(r.value as decimal(22, 0))) <= 9223372036854775807 then cast(r.value as decimal(22, 0))
      end,
      if(skipped & (1 << a.record), 'skipped', seen.answer)
    from json_table(in_additions, '$[*]' columns (
      place for ordinality,
      record int path '$.record',
      is_first int path '$.first',
      space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
      name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
      addend bigint path '$.by',
      low bigint path '$.min',
      high bigint path '$.max',
      id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id'
    )) as a
    left join holdfast_record as r force index (primary) on a.is_first and r.space = a.space and r.name = a.name
    left join holdfast_record_addition as seen force index (primary)
      on a.id is not null and seen.id = unhex(sha2(concat_ws(char(0), a.space, a.name, a.id), 256)) and seen.forget > t
    order by a.place;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  if not in_waits then
    select bit_or(1 << a.record) into locked
      from (
        select * from json_table(in_additions, '$[*]' columns (
          record int path '$.record',
          is_first int path '$.first',
          space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
          name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name'
        )) as given where is_first limit 64
      ) as a
      straight_join holdfast_record as r force index (primary) on r.space = a.space and r.name = a.name
      for update skip locked;
  end if;

  if locked <> all_bits and not in_waits then
    select bit_or(1 << a.record) into skipped
      from json_table(in_additions, '$[*]' columns (
        record int path '$.record',
        is_first int path '$.first',
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name'
      )) as a
      straight_join holdfast_record as r force index (primary) on r.space = a.space and r.name = a.name
      where a.is_first and locked & (1 << a.record) = 0;
  end if;

  if (locked | skipped) <> all_bits then
    -- A missing row cannot be locked, so it is upserted first.
    insert into holdfast_record (space, name, version, expires)
      select a.space, a.name, 0, timestampdiff(microsecond, '1970-01-01', utc_timestamp(6))
      from json_table(in_additions, '$[*]' columns (
        record int path '$.record',
        is_first int path '$.first',
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name'
      )) as a
      where a.is_first and (locked | skipped) & (1 << a.record) = 0
      on duplicate key update version = holdfast_record.version;
  end if;

  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)); -- after the wait for the locks
  open additions;
  while remaining > 0 do
    fetch additions into one_is_first, one_addend, one_low, one_high, one_stored, one_reply;
    if one_is_first then set total = one_stored; end if;
    if one_reply is null and total + one_addend between one_low and one_high then
      set total = total + one_addend;
      set replies = concat(replies, '+', rpad(total, 20, ' '));
    else
      set replies = concat(replies, ' ', rpad(coalesce(one_reply, if(total is null, 'nan', 'range')), 20, ' '));
    end if;
    set remaining = remaining - 1;
  end while;
  close additions;

  update (
      select a.space, a.name, max(a.place) as place
      from json_table(in_additions, '$[*]' columns (
        place for ordinality,
        space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name'
      )) as a
      where substr(replies, a.place * 21 - 20, 1) = '+'
      group by a.space, a.name
    ) as latest
    straight_join holdfast_record as r force index (primary) on r.space = latest.space and r.name = latest.name
    set r.version = greatest(r.version + 1, (t * 128 div 125)),
      r.due = if(r.value is null or r.expires <= t, null, r.due),
      r.expires = if(r.value is null or r.expires <= t, null, r.expires),
      r.value = rtrim(substr(replies, latest.place * 21 - 19, 20));
  insert into holdfast_record_addition (id, answer, forget)
    select unhex(sha2(concat_ws(char(0), a.space, a.name, a.id), 256)),
      rtrim(substr(replies, a.place * 21 - 19, 20)), t + a.retain_ms * 1000
    from json_table(in_additions, '$[*]' columns (
      place for ordinality,
      space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin path '$.space',
      name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.name',
      id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin path '$.id',
      retain_ms bigint path '$.retainMs'
    )) as a
    where a.id is not null and substr(replies, a.place * 21 - 20, 1) = '+'
    on duplicate key update answer = values(answer), forget = values(forget);
  commit;
  select replies;
end
;

-- Returns a result set for each record that it takes, and then the milliseconds until the next record is due. The index
-- is forced, because a sort would lock all due rows, even those past the limit, and other callers would skip them.
create procedure if not exists holdfast_record_take(
  in_space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin,
  in_limit int,
  in_hold_ms bigint
) modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare new_version bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  begin
    declare taken_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin;
    declare taken_version bigint;
    declare taken_is_over boolean default false;
    declare taken_cursor cursor for
      select name, version
      from holdfast_record force index (holdfast_record_due)
      where space = in_space and due <= t and value is not null and (expires is null or expires > t)
      order by due limit in_limit for update skip locked;
    open taken_cursor;
    taken_loop: loop
      begin
        declare continue handler for not found set taken_is_over = true;
        fetch taken_cursor into taken_name, taken_version;
      end;
      if taken_is_over then leave taken_loop; end if;
      set new_version = greatest(taken_version + 1, (t * 128 div 125));
      update holdfast_record
        set version = new_version, due = t + in_hold_ms * 1000
        where space = in_space and name = taken_name;
      select name, value, cast(version as char) as version
        from holdfast_record
        where space = in_space and name = taken_name;
    end loop;
    close taken_cursor;
  end;

  commit;
  select cast((min(due) - t) / 1000 as double) as next from holdfast_record where space = in_space and due > t;
end
;

-- Deletes records until it has used `io_bytes` of the binary log. The server reads a whole value to measure it, so this
-- works in pages. Each record counts at least 16,000 bytes, which limits a call to 1,000 of them.
create procedure if not exists holdfast_record_delete_expired(in_before bigint, inout io_bytes bigint)
modifies sql data sql security invoker
begin
  declare page_size, page_rows int default 100;
  declare page_bytes bigint;

  while io_bytes > 0 and page_rows >= page_size do
    select count(*), coalesce(sum(bytes), 0) into page_rows, page_bytes
      from (
        select greatest(16000, coalesce(length(value), 0)) as bytes
        from holdfast_record
        where expires < in_before
        order by expires limit page_size
      ) as measured;

    if page_bytes > io_bytes and page_rows > 1 then
      set page_size = page_rows div 2;
    elseif page_rows > 0 then
      delete from holdfast_record where expires < in_before order by expires limit page_rows;
      set io_bytes = io_bytes - page_bytes;
    end if;
  end while;
end
;

-- Deletes a batch of records that expired over an hour ago, and of expired addition ids. Returns whether more are left.
create procedure if not exists holdfast_record_sweep(in_bytes bigint)
modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6));
  declare more boolean default false;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  call holdfast_record_delete_expired(t - 3600000000, in_bytes);
  set more = in_bytes <= 0;
  delete from holdfast_record_addition where forget < t order by forget limit 1000;
  set more = more or row_count() = 1000;
  commit;
  select more;
end
;
