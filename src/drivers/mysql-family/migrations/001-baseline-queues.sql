-- | The tables of queues. `../routines/queues.sql` lists the states of a message. A key has a row while one of its
-- | messages is ready, delayed or in flight, or while it is parked.
create table if not exists holdfast_queue (
    id int not null auto_increment primary key,
    name varchar(310) character set utf8mb4 collate utf8mb4_0900_bin not null unique,
    length_max int not null default 1000000,
    retain_ms int not null default 600000
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_queue_consumer (
    id bigint not null auto_increment primary key,
    queue int not null,
    alive_until bigint not null, -- in microseconds, as all times here, by the server's clock
    key holdfast_queue_consumer_queue (queue, alive_until)
  ) engine = InnoDB
;
create table if not exists holdfast_queue_key (
    queue int not null,
    name varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    parked longtext character set utf8mb4 collate utf8mb4_0900_bin, -- the reason, if its messages go to the dead letters
    primary key (queue, name)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_queue_seen (
    queue int not null,
    id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    ends bigint not null,
    primary key (queue, id),
    key holdfast_queue_seen_ends (queue, ends)
  ) engine = InnoDB row_format = dynamic
;
create table if not exists holdfast_queue_message (
    row_id bigint not null auto_increment primary key,
    queue int not null,
    state char(1) character set ascii collate ascii_bin not null,
    class tinyint not null, -- 0: urgent
    consumer bigint,
    attempts int not null default 0,
    since bigint not null,  -- ready since, due at, taken at, or died at
    id varchar(200) character set utf8mb4 collate utf8mb4_0900_bin not null,
    lane varchar(200) character set utf8mb4 collate utf8mb4_0900_bin,       -- its key
    headers longtext character set utf8mb4 collate utf8mb4_0900_bin,
    body longtext character set utf8mb4 collate utf8mb4_0900_bin not null,
    published_ms bigint not null,
    reason longtext character set utf8mb4 collate utf8mb4_0900_bin,
    position bigint,
    key holdfast_queue_ready (queue, state, class, row_id),
    key holdfast_queue_due (queue, state, since),
    key holdfast_queue_lane (queue, lane, state, row_id),
    key holdfast_queue_in_flight (consumer),
    key holdfast_queue_dead (queue, state, position),
    key holdfast_queue_id (queue, id)
  ) engine = InnoDB row_format = dynamic
;
