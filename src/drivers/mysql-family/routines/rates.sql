-- Rate limits. Times are in milliseconds, by the server's clock. `shared/rates/remaining.ts` explains the three numbers
-- of a limit. Every call locks its rows in key order, so that no two callers deadlock.

-- Decides `in_times` equal requests in the caller's transaction, which has locked their rows. `in_limits` is a list of
-- `[name, kind, refill, span, capacity, cost, name of its block]`. A request consumes from all its limits or from none.
-- `out_answer` is `[how many are allowed, [used before them, earlier, time left of a block], …]`.
--
-- It also reads rows that were stored under other options, and saves such a row before a lossy write, as
-- `shared/rates/stored-rate.ts` describes. The saved row's name begins with `!`, and the lock of its original protects
-- it.
create procedure if not exists holdfast_rate_decide(
  in_now bigint,
  in_limits longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_times int,
  out out_answer text character set ascii
) modifies sql data sql security invoker
begin
  declare used_now, earlier_now, earlier_in_period, refill, span, capacity, cost, lifetime, blocked_ms bigint;
  declare row_at_ms, row_used, row_earlier, row_every_ms, per_call, passed, room bigint;
  declare allowed int default in_times;
  declare limit_count int default json_length(in_limits);
  declare place int default 0;
  declare is_lossy, is_original boolean;
  declare one_name, block_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin;
  declare kind varchar(20) character set ascii;
  declare ask longtext character set utf8mb4 collate utf8mb4_0900_bin;
  declare states, lossy_places text character set ascii default '';

  while place < limit_count do
    set ask = json_extract(in_limits, concat('$[', place, ']'));
    set one_name = json_value(ask, '$[0]'),
      kind = json_value(ask, '$[1]'),
      refill = json_value(ask, '$[2]'),
      span = json_value(ask, '$[3]'),
      capacity = json_value(ask, '$[4]'),
      cost = json_value(ask, '$[5]'),
      block_name = json_value(ask, '$[6]');
    select coalesce(max(ends_ms) - in_now, 0) into blocked_ms
      from holdfast_rate force index (primary)
      where name = block_name and ends_ms > in_now;
    set used_now = 0, earlier_now = 0, earlier_in_period = null, is_lossy = false;
    begin
      declare limits cursor for
        select name = one_name, at_ms, used, earlier, every_ms, ends_ms - at_ms
        from holdfast_rate force index (primary)
        where name in (one_name, concat('!', one_name)) and ends_ms > in_now;
      declare exit handler for not found begin end;
      open limits;
      loop
        fetch limits into is_original, row_at_ms, row_used, row_earlier, row_every_ms, lifetime;
        -- A stored bucket can have the lifetime of a window. Its own rule still recognizes it.
        set per_call = if(
          lifetime <> 2 * row_every_ms
            or kind = 'bucket' and row_every_ms = span and lifetime = row_used div refill + 1,
          row_every_ms, 1
        );

        set is_lossy = is_lossy
          or is_original
            and (
              row_every_ms <> span
              or per_call <> if(kind = 'bucket', span, 1)
              or row_used > capacity * per_call
              or row_earlier > refill
            );

        if kind = 'bucket' then
          set used_now = greatest(
            used_now,
            least(cast(row_used as decimal(40)), capacity * per_call) * span div per_call
              - greatest(0, in_now - row_at_ms) * refill
          );
        else
          set passed = in_now div span - row_at_ms div span,
            row_used = least(refill, (row_used + per_call - 1) div per_call);
          set row_earlier = case passed when 0 then least(refill, row_earlier) when 1 then row_used else 0 end;
          set used_now = greatest(used_now, if(passed = 0, row_used, 0)),
            earlier_now = greatest(earlier_now, row_earlier);
          if row_every_ms = span then
            set earlier_in_period = greatest(coalesce(earlier_in_period, 0), row_earlier);
          end if;
        end if;
      end loop;
    end;
    set earlier_now = coalesce(earlier_in_period, earlier_now);
    set room = capacity * span - used_now * if(kind = 'bucket', 1, span)
      - if(kind = 'sliding-window', earlier_now * (span - in_now % span), 0);
    set allowed = case
      when blocked_ms > 0 or room < 0 then 0
      when cost = 0 then allowed
      else least(allowed, room div (cost * span))
    end;
    if is_lossy then set lossy_places = concat(lossy_places, ',', place); end if;
    set states = concat(states, ',[', used_now, ',', earlier_now, ',', blocked_ms, ']'), place = place + 1;
  end while;

  -- The second pass over the limits writes, now that the requests are decided.
  set out_answer = concat('[', allowed, states, ']'), place = 0;
  while allowed > 0 and place < limit_count do
    set ask = json_extract(in_limits, concat('$[', place, ']'));
    set one_name = json_value(ask, '$[0]'),
      kind = json_value(ask, '$[1]'),
      refill = json_value(ask, '$[2]'),
      span = json_value(ask, '$[3]'),
      cost = json_value(ask, '$[5]'),
      used_now = json_extract(out_answer, concat('$[', place + 1, '][0]')),
      earlier_now = json_extract(out_answer, concat('$[', place + 1, '][1]'));
    if cost > 0 then
      if find_in_set(place, lossy_places) then
        replace into holdfast_rate (name, at_ms, used, earlier, every_ms, ends_ms)
          select concat('!', name), at_ms, used, earlier, every_ms, ends_ms
          from holdfast_rate
          where name = one_name;
      end if;
      set used_now = used_now + allowed * cost * if(kind = 'bucket', span, 1);
      set lifetime = used_now div refill + 1;
      update holdfast_rate
        set at_ms = in_now,
          every_ms = span,
          used = used_now,
          earlier = earlier_now,
          ends_ms = in_now + if(kind = 'bucket', lifetime + (lifetime = 2 * span), 2 * span)
        where name = one_name;
    end if;
    set place = place + 1;
  end while;
end
;

-- Decides the requests of a batch, in order. Each of `in_requests` is `{ times, limits, alone }`, where `alone` marks
-- a request with one limit that no other has. Returns the time, and the answers as `holdfast_rate_decide` gives them.
--
-- One statement reads the state of all requests that are alone, unblocked and stored under the same options. The others
-- go to `holdfast_rate_decide`.
create procedure if not exists holdfast_rate_take(
  in_requests longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_request_count int,
  in_limit_count int
) modifies sql data sql security invoker
begin
  declare t, refill, span, capacity, cost, used_now, earlier_now, room, lifetime bigint;
  declare one_n, one_times, allowed int default 0;
  declare swept_max int default 2 * in_limit_count;
  declare is_plain boolean;
  declare one_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin;
  declare kind varchar(20) character set ascii;
  declare answer, answers mediumtext character set ascii;
  declare requests cursor for
    select q.n, q.times, q.name, q.kind, q.refill, q.span, q.capacity, q.cost,
      q.alone and saved.name is null and blocked.name is null
        and (
          r.name is null
          -- Only a window has a lifetime of two spans.
          or r.every_ms = q.span and (q.kind = 'bucket') = (r.ends_ms - r.at_ms <> 2 * r.every_ms)
            and r.used <= if(q.kind = 'bucket', q.capacity * q.span, least(q.capacity, q.refill))
            and r.earlier <= q.refill
        ),
      case
        when r.name is null then 0
        when q.kind = 'bucket' then greatest(0, r.used - greatest(0, cast(t - r.at_ms as decimal(40))) * q.refill)
        when t div q.span = r.at_ms div q.span then r.used
        else 0
      end,
      case if(q.kind = 'bucket', null, t div q.span - r.at_ms div q.span)
        when 0 then r.earlier
        when 1 then r.used
        else 0
      end
    from json_table(
      in_requests,
      '$[*]' columns (
        n for ordinality,
        times int path '$.times',
        alone int path '$.alone',
        name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.limits[0][0]',
        kind varchar(20) character set ascii path '$.limits[0][1]',
        refill bigint path '$.limits[0][2]',
        span bigint path '$.limits[0][3]',
        capacity bigint path '$.limits[0][4]',
        cost bigint path '$.limits[0][5]',
        block_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$.limits[0][6]'
      )
    ) as q
    left join holdfast_rate as r force index (primary) on r.name = q.name and r.ends_ms > t
    left join holdfast_rate as saved force index (primary) on saved.name = concat('!', q.name) and saved.ends_ms > t
    left join holdfast_rate as blocked force index (primary) on blocked.name = q.block_name and blocked.ends_ms > t
    order by q.n;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  -- Creates and locks all rows before any is read.
  insert into holdfast_rate (name)
    select k.wanted
    from json_table(
      in_requests,
      '$[*].limits[*]' columns (wanted varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$[0]')
    ) as k
    order by k.wanted
    on duplicate key update used = used;
  set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000; -- after the wait for the locks

  open requests;
  while one_n < in_request_count do
    fetch requests
      into one_n, one_times, one_name, kind, refill, span, capacity, cost, is_plain, used_now, earlier_now;
    if is_plain then
      set room = capacity * span - used_now * if(kind = 'bucket', 1, span)
        - if(kind = 'sliding-window', earlier_now * (span - t % span), 0);
      set allowed = case
        when room < 0 then 0
        when cost = 0 then one_times
        else least(one_times, room div (cost * span))
      end;
      set answer = concat('[', allowed, ',[', used_now, ',', earlier_now, ',0]]');
      if allowed * cost > 0 then
        set used_now = used_now + allowed * cost * if(kind = 'bucket', span, 1);
        set lifetime = used_now div refill + 1;
        update holdfast_rate force index (primary)
          set at_ms = t,
            every_ms = span,
            used = used_now,
            earlier = earlier_now,
            ends_ms = t + if(kind = 'bucket', lifetime + (lifetime = 2 * span), 2 * span)
          where name = one_name;
      end if;
    else
      call holdfast_rate_decide(t, json_extract(in_requests, concat('$[', one_n - 1, '].limits')), one_times, answer);
    end if;
    set answers = concat_ws(',', answers, answer);
  end while;
  close requests;

  begin
    -- Deletes some fully refilled limits: more than the call can have created, so the table cannot keep growing.
    declare ended cursor for
      select name
      from holdfast_rate force index (holdfast_rate_ends)
      where ends_ms <= t
      order by ends_ms limit swept_max for update skip locked;
    declare exit handler for not found begin end;
    open ended;
    loop
      fetch ended into one_name;
      delete from holdfast_rate where name = one_name and ends_ms <= t;
    end loop;
  end;

  commit;
  select t as now_ms, answers;
end
;

-- Refunds, resets, blocks and hit counters: see `shared/rates/steps.ts`. A counter has its hits in `used`, and while it
-- is frozen the end of its window in `earlier`. A refund follows `refundRate` in `shared/rates/stored-rate.ts`. Returns
-- an object from the index of each step to its counter.
create procedure if not exists holdfast_rate_apply(in_steps longtext character set utf8mb4 collate utf8mb4_0900_bin)
modifies sql data sql security invoker
begin
  declare t, place, duration, most, amount, row_at_ms, row_used, row_earlier, row_every_ms, row_ends_ms bigint;
  declare swept_max int default 2 * json_length(in_steps);
  declare is_done, is_saved boolean;
  declare one_name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin;
  declare kind, results text character set ascii default '';
  declare steps cursor for
    select s.n - 1, s.a, s.b, s.c, s.d, s.e
    from json_table(
      in_steps,
      '$[*]' columns (
        n for ordinality,
        a varchar(20) path '$[0]',
        b varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$[1]',
        c bigint path '$[2]',
        d bigint path '$[3]',
        e bigint path '$[4]'
      )
    ) as s
    order by s.b, s.n;
  declare continue handler for not found set is_done = true;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  open steps;
  each_step: loop
    set is_done = false, is_saved = false;
    fetch steps into place, kind, one_name, duration, most, amount;
    if is_done then leave each_step; end if;
    if kind = 'clear' then
      delete from holdfast_rate where name = one_name;
      delete from holdfast_rate where name = concat('!', one_name);
      iterate each_step;
    elseif kind in ('block', 'hit', 'restart', 'double', 'freeze') then
      insert into holdfast_rate (name) values (one_name) on duplicate key update used = used;
    end if;

    -- A refund repeats this for the saved row.
    repeat
      set row_ends_ms = 0;
      select at_ms, used, earlier, every_ms, ends_ms into row_at_ms, row_used, row_earlier, row_every_ms, row_ends_ms
        from holdfast_rate
        where name = one_name for update;
      set t = timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000;
      one_row: begin
        if kind like 'refund%' then
          if row_ends_ms <= t or is_saved and row_every_ms <> duration then leave one_row; end if;
          if row_ends_ms - row_at_ms <> 2 * row_every_ms
              or kind = 'refund-bucket' and row_every_ms = duration
                and row_ends_ms - row_at_ms = row_used div most + 1 then
            set row_used = greatest(0, row_used - amount * row_every_ms);
            if row_used between 1 and row_every_ms - 1 then
              set row_at_ms = row_at_ms - (row_every_ms - row_used) * duration div (row_every_ms * most),
                row_used = row_every_ms;
            end if;
            set row_ends_ms = row_ends_ms + (row_ends_ms - row_at_ms = 2 * row_every_ms);
          else
            set row_earlier = greatest(0, row_earlier - greatest(0, amount - row_used)),
              row_used = greatest(0, row_used - amount);
            -- A stored window always has usage, so an empty one becomes the row of the previous window.
            if row_used = 0 then
              set row_used = row_earlier, row_at_ms = row_at_ms - row_at_ms % row_every_ms - 1;
              set row_earlier = 0, row_ends_ms = row_at_ms + 2 * row_every_ms;
            end if;
          end if;
        elseif kind = 'block' then
          set row_ends_ms = greatest(row_ends_ms, t + duration);
        else
          if row_ends_ms <= t then
            if kind in ('read', 'undo') then leave one_row; end if;
            set row_used = 0, row_earlier = 0, row_ends_ms = t + duration;
          end if;
          if kind <> 'read' and row_earlier = 0 then
            set row_used = greatest(0, row_used + if(kind = 'undo', -1, 1));
            if kind not in ('hit', 'undo') and row_used > most then
              set row_earlier = if(kind = 'freeze', row_ends_ms, 0);
              set row_ends_ms = t
                + least(3153600000000, amount * if(kind = 'double', pow(2, least(42, row_used - most - 1)), 1));
            end if;
          end if;
          set results = concat(
            results, ',"', place, '":[', row_used, ',', row_ends_ms - t, ',',
            if(row_earlier = 0, -1, greatest(0, row_earlier - t)), ']'
          );
        end if;
        update holdfast_rate
          set at_ms = row_at_ms, used = row_used, earlier = row_earlier, ends_ms = row_ends_ms
          where name = one_name;
      end;
      set is_saved = kind like 'refund%' and not is_saved;
      if is_saved then set one_name = concat('!', one_name); end if;
    until not is_saved
    end repeat;
  end loop;

  begin
    -- Deletes some fully refilled limits, as `holdfast_rate_take` does.
    declare ended cursor for
      select name
      from holdfast_rate force index (holdfast_rate_ends)
      where ends_ms <= t
      order by ends_ms limit swept_max for update skip locked;
    declare exit handler for not found begin end;
    open ended;
    loop
      fetch ended into one_name;
      delete from holdfast_rate where name = one_name and ends_ms <= t;
    end loop;
  end;

  commit;
  select concat('{', substring(results, 2), '}') as results;
end
;
