-- | The end of each name's last timed pause.
create table if not exists holdfast_job_pause (
    scope varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    expires bigint not null
  ) engine = InnoDB row_format = dynamic
;
