-- | The tables of queues. `../routines/queues.sql` explains them.

create table if not exists holdfast_queue (
  id int generated always as identity primary key,
  name text collate "C" unique not null,
  length_max int not null default 1000000,
  retain_ms int not null default 600000,
  alarm_at timestamptz -- when one of the idle consumers looks again
);
create table if not exists holdfast_queue_consumer (
  id bigint generated always as identity primary key,
  queue int not null,
  channel text not null,
  alive_until timestamptz not null,
  is_idle boolean not null default false,
  has_messages boolean not null default false
) with (fillfactor = 50);
create index if not exists holdfast_queue_consumer_queue on holdfast_queue_consumer (queue);
create table if not exists holdfast_queue_key (
  queue int not null,
  key text collate "C" not null,
  parked text, -- the reason, if its messages go to the dead letters
  primary key (queue, key)
) with (fillfactor = 70);
create table if not exists holdfast_queue_seen (
  queue int not null,
  id text collate "C" not null,
  until timestamptz not null,
  primary key (queue, id)
);
create index if not exists holdfast_queue_seen_until on holdfast_queue_seen (until);
create sequence if not exists holdfast_queue_position;
create table if not exists holdfast_queue_message (
  row_id bigint generated always as identity primary key,
  queue int not null,
  state "char" not null,
  urgent boolean not null default false,
  consumer bigint,
  attempts int not null default 0,
  since timestamptz not null, -- ready since, due at, or died at
  id text collate "C" not null,
  key text collate "C",
  headers text,
  body text not null,
  published_ms bigint not null,
  reason text,
  position bigint
);
create index if not exists holdfast_queue_ready on holdfast_queue_message (queue, urgent desc, row_id)
  where state = 'r';
create index if not exists holdfast_queue_delayed on holdfast_queue_message (queue, since)
  where state = 'l';
create index if not exists holdfast_queue_blocked on holdfast_queue_message (queue, key, row_id)
  where state = 'b';
create index if not exists holdfast_queue_in_flight on holdfast_queue_message (consumer)
  where state = 'f';
create index if not exists holdfast_queue_dead on holdfast_queue_message (queue, position)
  where state = 'd';
create index if not exists holdfast_queue_dead_id on holdfast_queue_message (queue, id)
  where state = 'd';
create index if not exists holdfast_queue_dead_key on holdfast_queue_message (queue, key)
  where state = 'd' and key is not null;
create index if not exists holdfast_queue_waiting on holdfast_queue_message (queue, id, row_id)
  where state in ('r', 'l', 'b');
;
