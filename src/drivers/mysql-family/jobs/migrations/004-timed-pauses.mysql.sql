-- | The end of each name's last timed pause.
create table if not exists holdfast_job_pause (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    expires bigint not null
  ) engine = InnoDB row_format = dynamic
;

-- | If any of `in_checked`, a JSON array of scopes, is in a timed pause, this changes nothing and returns those pauses.
create procedure if not exists holdfast_job_exchange_unless_paused(in_writes longtext character set utf8mb4 collate utf8mb4_0900_bin, in_requests longtext character set utf8mb4 collate utf8mb4_0900_bin,
    in_surveys longtext character set utf8mb4 collate utf8mb4_0900_bin, in_waits boolean, in_sweeps boolean, in_bytes bigint,
    in_checked longtext character set utf8mb4 collate utf8mb4_0900_bin) modifies sql data sql security invoker
begin
  declare t bigint default (timestampdiff(microsecond, '1970-01-01', utc_timestamp(6)) div 1000);
  declare pauses int;
  select count(*) into pauses from holdfast_job_pause where expires > t;
  if pauses > 0 then
    select count(*) into pauses from json_table(in_checked, '$[*]' columns (wanted varchar(310) character set utf8mb4 collate utf8mb4_0900_bin path '$')) as j
      straight_join holdfast_job_pause on scope = wanted where expires > t;
  end if;
  if pauses = 0 then
    call holdfast_job_exchange_batch_v2(in_writes, in_requests, in_surveys, in_waits, in_sweeps, in_bytes);
  else
    select 'pause' as part, scope, expires - t as left_ms from holdfast_job_pause where expires > t;
  end if;
end
;
