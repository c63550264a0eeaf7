-- | The wait queue of leases.
create table if not exists holdfast_lease_waiter (
    name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin not null,
    attempt varchar(64) character set ascii collate ascii_bin not null,
    since bigint not null,     -- in microseconds, by the server's clock; orders the queue
    ends bigint not null,      -- when it must have asked again
    is_fair boolean not null,
    capacity int not null,
    holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (name, attempt)
  ) engine = InnoDB row_format = dynamic
;
