-- | The tables of records. A deleted or expired record stays for an hour as a tombstone.
create table if not exists holdfast_record (
    space varchar(210) character set utf8mb4 collate utf8mb4_0900_bin not null,
    name varchar(512) character set utf8mb4 collate utf8mb4_0900_bin not null,
    version bigint not null,
    value longtext character set utf8mb4 collate utf8mb4_0900_bin,
    due bigint,                -- in microseconds, by the server's clock
    expires bigint,
    woke bigint,               -- the last version that was to wake others
    primary key (space, name),
    key holdfast_record_due (space, due),
    key holdfast_record_expires (expires),
    key holdfast_record_woke (space, woke)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_record_addition (
    id binary(32) not null primary key, -- a digest of space, name and id, which are too long for a key
    answer varchar(22) not null,
    forget bigint not null,
    key holdfast_record_addition_forget (forget)
  ) engine = InnoDB
;
