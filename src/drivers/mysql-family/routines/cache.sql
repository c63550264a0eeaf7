-- The cache. Each key is a row with its value and its fill lease. Times are in milliseconds, by the server's clock.

-- Deletes `in_drops`, stores `in_puts`, logs `in_keys`, and returns what `in_takes` held. The row of the space orders
-- the changes. The log advances by `steps`: 0 logs nothing, and 2 leaves a gap.
create procedure if not exists holdfast_cache_write(
  in_space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin,
  in_keys longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_drops longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_puts longtext character set utf8mb4 collate utf8mb4_0900_bin,
  in_takes longtext character set utf8mb4 collate utf8mb4_0900_bin,
  steps int
) modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000;
  declare last_place bigint;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  insert into holdfast_cache_space (space, place)
    values (in_space, t * 1000)
    on duplicate key update place = place + steps;
  if in_takes <> '[]' then
    select c.name, c.value, c.ends - t as left_ms
      from json_table(
        in_takes, '$[*]' columns (wanted varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$')
      ) as k
      straight_join holdfast_cache c force index (primary) on c.space = in_space and c.name = k.wanted;
  end if;
  if in_drops <> '[]' then
    delete c
      from json_table(
        in_drops, '$[*]' columns (wanted varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$')
      ) as k
      straight_join holdfast_cache c force index (primary) on c.space = in_space and c.name = k.wanted;
  end if;
  if in_puts <> '[]' then
    insert into holdfast_cache (space, name, value, ends, row_ends)
      select in_space, p.wanted, p.body, t + p.retain_ms, t + p.retain_ms
      from json_table(
        in_puts,
        '$[*]' columns (
          wanted varchar(512) character set utf8mb4 collate utf8mb4_0900_bin path '$[0]',
          body longtext character set utf8mb4 collate utf8mb4_0900_bin path '$[1]',
          retain_ms bigint path '$[2]'
        )
      ) as p
      on duplicate key update value = p.body,
        ends = t + p.retain_ms,
        row_ends = t + p.retain_ms,
        token = null,
        token_ends = 0;
  end if;
  if steps > 0 then
    select place into last_place from holdfast_cache_space where space = in_space;
    insert into holdfast_cache_change (space, place, changed) values (in_space, last_place, in_keys);
    delete from holdfast_cache_change where space = in_space and place in (last_place - 1000, last_place - 1001);
  end if;
  commit;
end
;

-- Deletes rows whose value and fill lease have both expired.
create procedure if not exists holdfast_cache_sweep(rows_max int)
modifies sql data sql security invoker
begin
  declare t bigint default timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000;
  declare exit handler for sqlexception begin rollback; resignal; end;

  set transaction isolation level read committed;
  start transaction;
  delete from holdfast_cache where row_ends <= t order by row_ends limit rows_max;
  select row_count() as swept;
  commit;
end
;
