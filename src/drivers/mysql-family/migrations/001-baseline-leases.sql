-- | The tables of leases. Each name has a row that outlives its leases and holds the last token.
create table if not exists holdfast_lease (
    -- | A namespace and a name: see `scopeOf`.
    name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin not null primary key,
    token bigint not null
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_lease_holder (
    name varchar(620) character set utf8mb4 collate utf8mb4_0900_bin not null,
    attempt varchar(64) character set ascii collate ascii_bin not null,
    token bigint not null,
    ends bigint not null,      -- in microseconds, by the server's clock
    capacity int not null,     -- how many may hold the name at once, as this holder sees it
    holder varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    primary key (name, attempt)
  ) engine = InnoDB row_format = dynamic
;
