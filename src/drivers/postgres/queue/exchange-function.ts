/**
 * The successor of `holdfast_queue_exchange`, which `functions.ts` describes. It skips the statements that have nothing to do, and
 * with `scan` it starts from a position and returns the next one in `located`.
 */
import type { SqlMigration } from '../../../runtime/migrations/sql-schema.ts'
import { extractFunction } from '../positions/derive-function.ts'
import { rangesIn } from '../positions/locate-function.ts'
import { inIndexOrder, newestVersion } from '../positions/newest-version.ts'
import { queueTables } from './functions.ts'
import { positionFunctions, readyIn, toTimestamp } from './position-functions.ts'

const isHeldByCaller = "m.consumer = me and m.state = 'f'"
/** In this form no plan uses the index of messages in flight, which has an entry for each delivery since the last vacuum. */
const isStillHeld = `(${isHeldByCaller}) is true`

const settleFunction = extractFunction(queueTables, 'holdfast_queue_settle')
  .replace('holdfast_queue_settle', 'holdfast_queue_settle_v2')
  .replaceAll(isHeldByCaller, isStillHeld)

const readOthers = (consumers: string): string => `
    select min(c.alive_until), min(c.alive_until) filter (where c.has_messages) into first_expiry, first_busy_expiry
    from ${consumers} c where c.queue = in_queue and c.id <> me;`

/**
 * The caller is never expired, however late it is. Without its row, nothing would ever requeue the messages that it takes
 * next.
 */
const expireOthers = `
  if scan is null then${readOthers('holdfast_queue_consumer')}
  else${readOthers('holdfast_queue_consumers(in_queue)')}
  end if;
  if first_expiry < began then
    for silent in
      delete from holdfast_queue_consumer c where c.id = any(array(
        select s.id from holdfast_queue_consumer s
        where s.queue = in_queue and s.id <> me and s.alive_until < began for update skip locked))
      returning c.id
    loop
      update holdfast_queue_message m set state = 'r', consumer = null, since = clock_timestamp()
        where m.consumer = silent and m.state = 'f';
    end loop;${readOthers('holdfast_queue_consumer')}
  end if;`

const delayed =
  "holdfast_queue_message l where l.queue = in_queue and l.state = 'l' and l.since >= first_due"
const readFirstDue = `select l.since into first_due from ${delayed} order by l.since limit 1;`

const promoteDue = `
  if scan is not null then
    place := holdfast_queue_locate(in_queue, scan);
    first_due := coalesce(${toTimestamp("place ->> 'ready'")}, first_due);
  end if;
  ${readFirstDue}
  if first_due <= began then
    chosen := array(select l.ctid from ${delayed} and l.since <= began order by l.since limit 1000 for update skip locked);
    update holdfast_queue_message m set state = 'r' where m.ctid = any(chosen);
    ${readFirstDue}
    if place is not null then place := holdfast_queue_locate(in_queue, jsonb_set(scan, '{position}', place)); end if;
  end if;`

const allReady = `holdfast_queue_message m where m.queue = in_queue and m.state = 'r' order by m.urgent desc, m.row_id`
const ranges = "place -> 'ranges'"

/** The update is a statement of its own, so that its snapshot has the row versions that were locked. */
const claim = `
  chosen := '{}';
  if take > 0 and ${ranges} is null then
    chosen := array(select m.ctid from ${allReady} limit take for update skip locked);
  elsif take > 0 and ${ranges} <> '[]' then
    for span in select * from ${rangesIn(ranges)} order by r.priority desc loop
      chosen := chosen || array(select m.ctid from ${readyIn('span')} limit take - cardinality(chosen) for update skip locked);
    end loop;
  end if;
  taken := cardinality(chosen);
  if taken > 0 then
    return query with claimed as (
      update holdfast_queue_message m set state = 'f', consumer = me, attempts = m.attempts + 1 where m.ctid = any(chosen)
      returning m.row_id, m.urgent, m.id, m.key, m.headers, m.body, m.published_ms, m.attempts
    ) select c.row_id::text, c.id, c.key, c.headers, c.body, c.published_ms::float8, c.attempts,
      null::float8, null::boolean, null::text from claimed c order by c.urgent desc, c.row_id;
  end if;`

const exchangeFunction = `
create or replace function holdfast_queue_exchange_v2(
  in_queue int, me bigint, ttl_ms int, take int, held int, done bigint[], settlements json, known bigint[],
  in_channel text, in_name text, scan jsonb
) returns table (
  row_id text, id text, key text, headers text, body text, published_ms float8, attempts int,
  look_in_ms float8, has_more boolean, located text
) language plpgsql ${inIndexOrder} set enable_hashjoin = off set enable_mergejoin = off as $exchange$
declare
  own record;
  span record;
  began timestamptz;
  first_expiry timestamptz;
  first_busy_expiry timestamptz;
  first_due timestamptz := '-infinity';
  next_look timestamptz;
  silent bigint;
  place jsonb;
  chosen tid[];
  taken int;
begin
  perform set_config('synchronous_commit', 'off', true);
  -- After the tables were emptied or restored, the id of a consumer may be that of another.
  select c.ctid as tid, c.is_idle, c.channel = in_channel and c.queue = in_queue
    and in_name = (select q.name from holdfast_queue q where ${newestVersion('q.id', 'in_queue')}) as is_mine
  into own from holdfast_queue_consumer c where ${newestVersion('c.id', 'me')} for update;
  if own.is_mine is not true then return; end if;
  if done <> '{}' then
    delete from holdfast_queue_message m where m.row_id = any(done) and ${isStillHeld};
  end if;
  if settlements is not null then perform holdfast_queue_settle_v2(in_queue, me, settlements); end if;
  if known is not null then
    update holdfast_queue_message m
      set state = 'r', consumer = null, attempts = m.attempts - 1, since = clock_timestamp()
      where ${isHeldByCaller} and m.row_id <> all(known);
  end if;
  began := clock_timestamp();${expireOthers}${promoteDue}${claim}

  -- An idle one is looked for when there is work, so one that died must soon be known.
  update holdfast_queue_consumer c set is_idle = taken < take, has_messages = held + taken > 0,
    alive_until = clock_timestamp() + case when held + taken > 0 then ttl_ms else 15000 end * interval '1 ms'
    where c.ctid = own.tid;
  next_look := least(first_due, first_busy_expiry);
  if taken < take and not own.is_idle then
    look_in_ms := 0; -- a publisher may have looked for the idle before this one was seen to be
  elsif taken < take and next_look is not null then
    update holdfast_queue q set alarm_at = next_look where q.id = in_queue
      and (q.alarm_at is null or q.alarm_at > next_look or q.alarm_at <= clock_timestamp());
    if found then look_in_ms := greatest(1, extract(epoch from next_look - clock_timestamp()) * 1000); end if;
  end if;
  -- After a full batch, a guess is cheaper than a look.
  has_more := taken >= take and first_expiry is not null;
  if has_more and taken < 16 then
    if ${ranges} is null then perform from ${allReady} limit 1;
    else perform from ${rangesIn(ranges)}, lateral (select from ${readyIn('r')} limit 1) head;
    end if;
    has_more := found;
  end if;
  located := place;
  return next;
end $exchange$;
`

export const exchangeMigration: SqlMigration = {
  name: 'queue-scan-positions',
  altersTable: 'holdfast_queue_consumer',
  postgres: [settleFunction + exchangeFunction + positionFunctions],
}
