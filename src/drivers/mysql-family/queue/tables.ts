/**
 * The tables for queues in MySQL and MariaDB, and the procedures that publish.
 *
 * A message is one row in one of five states: `r` ready, `l` delayed (later), `b` blocked behind another message with its key,
 * `f` in flight, `d` dead. A key has a row while one of its messages is ready, delayed or in flight, or while it is parked.
 * Operations on keys or deduplication ids are serialized by a lock on the queue's row. Other publishes never take that lock.
 */
import {
  type Definition,
  innerProcedure,
  longText,
  nowUs,
  procedure,
  varchar,
} from '../procedure.ts'

const nameText = varchar(200)

export const lockQueue = 'select id into locked from holdfast_queue where id = in_queue for update;'

const tables: readonly string[] = [
  `create table if not exists holdfast_queue (
    id int not null auto_increment primary key,
    name ${varchar(310)} not null unique,
    length_max int not null default 1000000,
    retain_ms int not null default 600000
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_queue_consumer (
    id bigint not null auto_increment primary key,
    queue int not null,
    alive_until bigint not null, -- in microseconds, as all times here, by the server's clock
    key holdfast_queue_consumer_queue (queue, alive_until)
  ) engine = InnoDB`,
  `create table if not exists holdfast_queue_key (
    queue int not null,
    name ${nameText} not null,
    parked ${longText}, -- the reason, if its messages go to the dead letters
    primary key (queue, name)
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_queue_seen (
    queue int not null,
    id ${nameText} not null,
    ends bigint not null,
    primary key (queue, id),
    key holdfast_queue_seen_ends (queue, ends)
  ) engine = InnoDB row_format = dynamic`,
  'create sequence if not exists holdfast_queue_position engine = InnoDB',
  `create table if not exists holdfast_queue_message (
    row_id bigint not null auto_increment primary key,
    queue int not null,
    state char(1) character set ascii collate ascii_bin not null,
    class tinyint not null, -- 0: urgent
    consumer bigint,
    attempts int not null default 0,
    since bigint not null,  -- ready since, due at, taken at, or died at
    id ${nameText} not null,
    lane ${nameText},       -- its key
    headers ${longText},
    body ${longText} not null,
    published_ms bigint not null,
    reason ${longText},
    position bigint,
    key holdfast_queue_ready (queue, state, class, row_id),
    key holdfast_queue_due (queue, state, since),
    key holdfast_queue_lane (queue, lane, state, row_id),
    key holdfast_queue_in_flight (consumer),
    key holdfast_queue_dead (queue, state, position),
    key holdfast_queue_id (queue, id)
  ) engine = InnoDB row_format = dynamic`,
]

const declare: Definition = procedure({
  name: 'holdfast_queue_declare',
  parameters: `in_name ${varchar(310)}, in_length_max int, in_retain_ms int`,
  body: `
  if not exists (select 1 from holdfast_queue where name = in_name) then
    insert ignore into holdfast_queue (name) values (in_name);
  end if;
  if in_length_max is not null or in_retain_ms is not null then
    update holdfast_queue set length_max = coalesce(in_length_max, length_max),
      retain_ms = coalesce(in_retain_ms, retain_ms) where name = in_name;
  end if;`,
  afterCommit: 'select id, length_max, retain_ms from holdfast_queue where name = in_name;',
})

/** `n` is the message's index in the batch. The other fields have one-letter names, because they are sent with every message. */
const messages = `json_table(in_messages, '$[*]' columns (
    n int path '$.n', i ${nameText} path '$.i', b ${longText} path '$.b', k ${nameText} path '$.k',
    h ${longText} path '$.h', t bigint path '$.t', d bigint path '$.d', u int path '$.u',
    o varchar(20) character set ascii path '$.o')) as m`

const publish: Definition = procedure({
  name: 'holdfast_queue_publish',
  parameters: `in_queue int, in_messages ${longText}`,
  locals: `declare t bigint default ${nowUs};`,
  body: `
  insert into holdfast_queue_message (queue, state, class, since, id, headers, body, published_ms)
    select in_queue, if(m.d > 0, 'l', 'r'), 1 - m.u, t + m.d * 1000, m.i, m.h, m.b, m.t
    from ${messages} order by m.n;`,
})

/** Publishes messages that have keys or need deduplication. Returns the indexes of those that were stored. */
const publishChecked: Definition = procedure({
  name: 'holdfast_queue_publish_checked',
  loops: [
    `n int, i ${nameText}, b ${longText}, k ${nameText}, h ${longText}, t bigint, d bigint, u int, o varchar(20)`,
  ],
  parameters: `in_queue int, in_messages ${longText}`,
  locals: `
  declare t, retain_us, new_position bigint;
  declare is_new boolean;
  declare new_state char(1) character set ascii;
  declare why ${longText};
  declare stored text character set ascii default '';`,
  body: `
  select retain_ms * 1000 into retain_us from holdfast_queue where id = in_queue for update;
  set t = ${nowUs}; -- after the wait for the lock
  delete from holdfast_queue_seen where queue = in_queue and ends <= t order by ends limit 100;
  for one in (select * from ${messages} order by m.n) do
    set is_new = true, why = null, new_position = null, new_state = if(one.d > 0, 'l', 'r');
    if one.o = 'remembered' then
      delete from holdfast_queue_seen where queue = in_queue and id = one.i and ends <= t;
      insert ignore into holdfast_queue_seen (queue, id, ends) values (in_queue, one.i, t + retain_us);
      set is_new = row_count() > 0;
    elseif one.o = 'while-waiting' then
      set is_new = not exists (select 1 from holdfast_queue_message
        where queue = in_queue and id = one.i and state in ('r', 'l', 'b'));
    end if;
    if is_new and one.k is not null then
      if exists (select 1 from holdfast_queue_key where queue = in_queue and name = one.k) then
        select parked into why from holdfast_queue_key where queue = in_queue and name = one.k;
        set new_state = if(why is null, 'b', 'd');
        if why is not null then set new_position = nextval(holdfast_queue_position); end if;
      else
        insert into holdfast_queue_key (queue, name) values (in_queue, one.k);
      end if;
    end if;
    if is_new then
      insert into holdfast_queue_message
        (queue, state, class, since, id, lane, headers, body, published_ms, reason, position)
        values (in_queue, new_state, 1 - one.u, t + one.d * 1000, one.i, one.k, one.h, one.b, one.t, why, new_position);
      set stored = concat(stored, one.n, ' ');
    end if;
  end for;`,
  afterCommit: 'select stored;',
})

/** Unblocks the next message of a key whose active message is gone. The caller has locked the queue. */
const release: Definition = innerProcedure({
  name: 'holdfast_queue_release',
  parameters: `in_queue int, in_lane ${nameText}`,
  locals: 'declare next_row bigint;',
  body: `
  select min(row_id) into next_row from holdfast_queue_message
    where queue = in_queue and lane = in_lane and state = 'b';
  if next_row is null then
    delete from holdfast_queue_key where queue = in_queue and name = in_lane;
  else
    update holdfast_queue_message set state = 'r', since = ${nowUs} where row_id = next_row;
  end if;`,
})

export const publishTables: readonly Definition[] = [
  ...tables,
  declare,
  publish,
  publishChecked,
  release,
]
