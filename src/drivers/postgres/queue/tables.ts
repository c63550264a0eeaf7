/**
 * The tables for queues in Postgres, and the functions that publish.
 *
 * A message is one row in one of five states: `r` ready, `l` delayed (later), `b` blocked behind another message with its key,
 * `f` in flight, `d` dead. A key has a row while one of its messages is ready, delayed or in flight, or while it is parked.
 * Every publish or settlement for the key locks that row first, so that the next message is always unblocked.
 */
import type { SqlMigration } from '../../../runtime/migrations/sql-schema.ts'

/**
 * A plan made for an empty queue would scan the whole table, and be kept when it is full. With sequential scans disabled, a
 * query without an index looks so expensive that Postgres JIT-compiles it, at 100 ms a statement, so JIT is off too.
 */
export const plannerSettings = 'set enable_seqscan = off set jit = off'

/**
 * Every take passes the index entries of what was taken since the last vacuum. By default, autovacuum waits until a fifth
 * of the table is dead, and skips the indexes if the dead rows lie on few pages, as those at the front of a queue do.
 */
export const vacuumSettings =
  'autovacuum_vacuum_scale_factor = 0.02, autovacuum_vacuum_cost_delay = 0, vacuum_index_cleanup = true'

/** The migration keeps any settings that an operator has given the table. Its lock blocks neither reads nor writes. */
export const vacuumMigration: SqlMigration = {
  name: 'queue-vacuum',
  postgres: [
    `if (select reloptions from pg_class where oid = 'holdfast_queue_message'::regclass) is null then
  alter table holdfast_queue_message set (${vacuumSettings});
end if`,
  ],
}

/** After a move by logical replication, the usual tools advance only the sequences that a column owns. */
export const sequenceOwnerMigration: SqlMigration = {
  name: 'queue-position-owner',
  postgres: ['alter sequence holdfast_queue_position owned by holdfast_queue_message.position'],
}

const tables = `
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
`

/** `n` is the message's index in the batch. The other fields have one-letter names, because they are sent with every message. */
const messageRows = `json_to_recordset(messages) as
  m (n int, i text, b text, k text, h text, t bigint, d bigint, u boolean, o text)`

const publish = `
create or replace function holdfast_queue_publish(in_queue int, messages json) returns void
language plpgsql ${plannerSettings} as $publish$ -- which keeps its plan, as a function in SQL does not
begin
  insert into holdfast_queue_message (queue, state, urgent, since, id, headers, body, published_ms)
  select in_queue, case when m.d > 0 then 'l' else 'r' end::"char", m.u,
    clock_timestamp() + m.d * interval '1 ms', m.i, m.h, m.b, m.t
  from ${messageRows} order by m.n;
end $publish$;

-- With keys, or with ids that are stored once. Returns the numbers of those that were stored.
create or replace function holdfast_queue_publish_checked(in_queue int, messages json)
returns int[] language plpgsql ${plannerSettings} as $publish$
declare
  began timestamptz := clock_timestamp();
  retain interval;
  stored int[];
  coalesced int[];
begin
  select q.retain_ms * interval '1 ms' into retain from holdfast_queue q where q.id = in_queue;
  delete from holdfast_queue_seen s where (s.queue, s.id) in (
    select o.queue, o.id from holdfast_queue_seen o where o.until <= began
    order by o.until limit 100 for update skip locked);

  with fresh as (
    insert into holdfast_queue_seen as s (queue, id, until)
    select in_queue, ids.i, began + retain
      from (select distinct m.i from ${messageRows} where m.o = 'remembered' order by 1) ids
    on conflict (queue, id) do update set until = excluded.until where s.until <= began
    returning s.id
  )
  select array_agg(one.n) into stored from (
    select m.n from ${messageRows} where m.o is null
    union all
    select min(m.n) from ${messageRows} where m.o = 'remembered' and m.i in (select id from fresh)
      group by m.i
  ) one;

  -- Two that send the same id at once must see each other: whoever is second waits here.
  perform pg_advisory_xact_lock(1752132708, bucket) from (
    select distinct hashtext(in_queue || ' ' || m.i) & 63 as bucket from ${messageRows}
    where m.o = 'while-waiting' order by 1) buckets;
  select array_agg(one.n) into coalesced from (
    select min(m.n) as n from ${messageRows} where m.o = 'while-waiting' and not exists (
      select from holdfast_queue_message w
      where w.queue = in_queue and w.id = m.i and w.state in ('r', 'l', 'b'))
    group by m.i) one;
  stored := coalesce(stored, '{}') || coalesce(coalesced, '{}');

  with keys as (
    insert into holdfast_queue_key as k (queue, key)
    select in_queue, names.k from (
      select distinct m.k from ${messageRows} where m.k is not null and m.n = any(stored) order by 1) names
    on conflict (queue, key) do update set parked = k.parked
    returning k.key, k.parked, xmax = 0 as is_free
  ), ranked as (
    select m.*, keys.parked, keys.is_free, row_number() over (partition by m.k order by m.n) as place
    from ${messageRows} left join keys on keys.key = m.k where m.n = any(stored)
  ), states as (
    select r.*, case when r.d > 0 then 'l' when r.k is null then 'r' when r.parked is not null then 'd'
      when r.is_free and r.place = 1 then 'r' else 'b' end as state
    from ranked r order by r.n
  )
  insert into holdfast_queue_message
    (queue, state, urgent, since, id, key, headers, body, published_ms, reason, position)
  select in_queue, s.state::"char", s.u, clock_timestamp() + s.d * interval '1 ms', s.i, s.k, s.h, s.b,
    s.t, s.parked, case when s.state = 'd' then nextval('holdfast_queue_position') end
  from states s order by s.n;
  return stored;
end $publish$;
`

export const publishFunctions: string = tables + publish
