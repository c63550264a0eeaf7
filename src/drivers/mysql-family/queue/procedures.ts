/**
 * The procedures that deliver, settle, cancel and redrive queue messages in MySQL and MariaDB. Each call is one round trip and
 * one transaction.
 */
import {
  type Definition,
  innerProcedure,
  longText,
  nowUs,
  procedure,
  varchar,
} from '../procedure.ts'
import { lockQueue, publishTables } from './tables.ts'

/**
 * In the JSON, `i` is the row id, `o` the outcome, `d` the delay, `c` whether the attempt counts, `r` the reason, and `p`
 * whether to park the key. The caller has locked the queue.
 */
const settle: Definition = innerProcedure({
  name: 'holdfast_queue_settle',
  loops: [`i bigint, o varchar(10), d bigint, c int, r ${longText}, p int`, 'row_id bigint'],
  parameters: `in_queue int, in_me bigint, in_settlements ${longText}`,
  locals: `
  declare t bigint default ${nowUs};
  declare is_mine int;
  declare its_lane ${varchar(200)};`,
  body: `
  for one in (select * from json_table(in_settlements, '$[*]' columns (
    i bigint path '$.i', o varchar(10) character set ascii path '$.o', d bigint path '$.d', c int path '$.c',
    r ${longText} path '$.r', p int path '$.p')) as s)
  do
    select count(*), max(lane) into is_mine, its_lane from holdfast_queue_message
      where row_id = one.i and consumer = in_me and state = 'f';
    if is_mine = 1 and one.o = 'retry' then
      update holdfast_queue_message set state = if(one.d > 0, 'l', 'r'), consumer = null,
        attempts = attempts - 1 + one.c, since = t + one.d * 1000 where row_id = one.i;
    elseif is_mine = 1 then
      if one.o = 'dead' then
        update holdfast_queue_message set state = 'd', consumer = null, since = t, reason = one.r,
          position = nextval(holdfast_queue_position) where row_id = one.i;
      else
        delete from holdfast_queue_message where row_id = one.i;
      end if;
      if its_lane is not null and one.p = 1 then
        update holdfast_queue_key set parked = one.r where queue = in_queue and name = its_lane;
        for follower in (select row_id from holdfast_queue_message
          where queue = in_queue and lane = its_lane and state = 'b' order by row_id)
        do
          update holdfast_queue_message set state = 'd', since = t, reason = one.r,
            position = nextval(holdfast_queue_position) where row_id = follower.row_id;
        end for;
      elseif its_lane is not null then
        call holdfast_queue_release(in_queue, its_lane);
      end if;
    end if;
  end for;`,
})

/** Promotes due messages and reclaims those of expired consumers. Concurrent calls skip each other's locked rows. */
const maintenance: Definition = innerProcedure({
  name: 'holdfast_queue_tick',
  loops: ['row_id bigint', 'id bigint'],
  parameters: 'in_queue int, in_me bigint',
  locals: `declare t bigint default ${nowUs};`,
  body: `
  for due in (select row_id from holdfast_queue_message force index (holdfast_queue_due)
    where queue = in_queue and state = 'l' and since <= t order by since limit 1000 for update skip locked)
  do
    update holdfast_queue_message set state = 'r' where row_id = due.row_id;
  end for;
  for silent in (select id from holdfast_queue_consumer
    where queue = in_queue and alive_until < t and id <> in_me for update skip locked)
  do
    update holdfast_queue_message set state = 'r', consumer = null, since = t
      where consumer = silent.id and state = 'f';
    delete from holdfast_queue_consumer where id = silent.id;
  end for;`,
})

/**
 * Settles deliveries, renews the consumer and claims the next messages. If `in_known` is set, it lists the rows that the
 * consumer has received, and all others that it owns are requeued. Returns whether the consumer is alive and whether more
 * messages are ready, and then the messages.
 */
const exchange: Definition = procedure({
  name: 'holdfast_queue_exchange',
  loops: ['i bigint', 'row_id bigint', 'row_id bigint'],
  parameters: `in_queue int, in_me bigint, in_ttl_ms bigint, in_take int, in_held int, in_done ${longText},
    in_settlements ${longText}, in_known ${longText}`,
  locals: `
  declare t, me bigint;
  declare locked, had, taken int default 0;`,
  body: `
  if in_settlements is not null then ${lockQueue} end if;
  select id into me from holdfast_queue_consumer where id = in_me for update;
  set t = ${nowUs}; -- after the wait for the locks
  if me is not null then
    for one in (select i from json_table(in_done, '$[*]' columns (i bigint path '$')) as d) do
      delete from holdfast_queue_message where row_id = one.i and consumer = me and state = 'f';
    end for;
    if in_settlements is not null then call holdfast_queue_settle(in_queue, me, in_settlements); end if;
    call holdfast_queue_tick(in_queue, me);
    if in_known is not null then
      select count(*) into had from holdfast_queue_message where consumer = me and state = 'f';
      if had > in_held then
        for one in (select row_id from holdfast_queue_message where consumer = me and state = 'f'
          and row_id not in (select i from json_table(in_known, '$[*]' columns (i bigint path '$')) as k))
        do
          update holdfast_queue_message set state = 'r', consumer = null, attempts = attempts - 1, since = t
            where row_id = one.row_id;
        end for;
      end if;
    end if;
    if in_take > 0 then
      for one in (select row_id from holdfast_queue_message force index (holdfast_queue_ready)
        where queue = in_queue and state = 'r' order by class, row_id limit in_take for update skip locked)
      do
        update holdfast_queue_message set state = 'f', consumer = me, attempts = attempts + 1, since = t
          where row_id = one.row_id;
        set taken = taken + 1;
      end for;
    end if;
    -- An idle one says less often that it is there.
    update holdfast_queue_consumer
      set alive_until = t + if(in_held + taken > 0, in_ttl_ms, greatest(in_ttl_ms, 15000)) * 1000 where id = me;
  end if;`,
  afterCommit: `
  select me is not null as alive, taken >= in_take and exists (
    select 1 from holdfast_queue_message where queue = in_queue and state = 'r') as more;
  select cast(row_id as char) as row_id, id, lane, headers, body, published_ms, attempts
    from holdfast_queue_message where taken > 0 and consumer = me and state = 'f' and since = t
    order by class, row_id;`,
})

const leave: Definition = procedure({
  name: 'holdfast_queue_leave',
  parameters: 'in_me bigint',
  locals: 'declare me bigint;',
  body: `
  select id into me from holdfast_queue_consumer where id = in_me for update;
  update holdfast_queue_message set state = 'r', consumer = null, attempts = attempts - 1, since = ${nowUs}
    where consumer = me and state = 'f';
  delete from holdfast_queue_consumer where id = me;`,
})

const cancel: Definition = procedure({
  name: 'holdfast_queue_cancel',
  parameters: `in_queue int, in_id ${varchar(200)}`,
  locals: `
  declare locked int;
  declare its_row bigint;
  declare its_lane ${varchar(200)};
  declare its_state char(1) character set ascii;`,
  body: `
  ${lockQueue}
  select row_id, lane, state into its_row, its_lane, its_state from holdfast_queue_message
    where queue = in_queue and id = in_id and state in ('r', 'l', 'b') order by row_id limit 1 for update;
  delete from holdfast_queue_message where row_id = its_row;
  if its_lane is not null and its_state <> 'b' then call holdfast_queue_release(in_queue, its_lane); end if;`,
  afterCommit: 'select its_row is not null as cancelled;',
})

const resetColumns = 'attempts = 0, since = t, reason = null, position = null'

/** Redrives at most 500 dead letters up to a position. If `in_ids` is set, it takes only those with one of these ids. */
const redrive: Definition = procedure({
  name: 'holdfast_queue_redrive',
  loops: [`row_id bigint, lane ${varchar(200)}`],
  parameters: `in_queue int, in_ids ${longText}, in_up_to bigint`,
  locals: `
  declare t bigint default ${nowUs};
  declare locked, is_dead, is_used int;
  declare why ${longText};
  declare moved int default 0;`,
  body: `
  ${lockQueue}
  for letter in (select row_id, lane from holdfast_queue_message
    where queue = in_queue and state = 'd' and position <= in_up_to and (in_ids is null
      or id in (select i from json_table(in_ids, '$[*]' columns (i ${varchar(200)} path '$')) as ids))
    order by row_id limit 500)
  do
    -- One before it may have brought the whole key back.
    select count(*) into is_dead from holdfast_queue_message where row_id = letter.row_id and state = 'd';
    if is_dead = 1 and letter.lane is null then
      update holdfast_queue_message set state = 'r', ${resetColumns} where row_id = letter.row_id;
      set moved = moved + 1;
    elseif is_dead = 1 then
      select count(*), max(parked) into is_used, why from holdfast_queue_key
        where queue = in_queue and name = letter.lane;
      if is_used = 0 then insert into holdfast_queue_key (queue, name) values (in_queue, letter.lane); end if;
      update holdfast_queue_message set state = 'b', ${resetColumns}
        where queue = in_queue and lane = letter.lane and state = 'd' and (why is not null or row_id = letter.row_id);
      set moved = moved + row_count();
      update holdfast_queue_key set parked = null where queue = in_queue and name = letter.lane;
      if is_used = 0 or why is not null then call holdfast_queue_release(in_queue, letter.lane); end if;
    end if;
  end for;`,
  afterCommit: 'select moved;',
})

/** In order of creation. Later procedures call earlier ones. */
export const queueTables: readonly Definition[] = [
  ...publishTables,
  settle,
  maintenance,
  exchange,
  leave,
  cancel,
  redrive,
]
