/**
 * The scan positions of queues. Ordinary messages have the priority 0, and urgent ones 1.
 */
import { buildLocateFunction, rangesIn } from '../positions/locate-function.ts'
import { inIndexOrder } from '../positions/newest-version.ts'
import { hasArrivalsIndex, isArrival } from './arrivals-index.ts'

export const toTimestamp = (ms: string): string => `to_timestamp((${ms})::float8 / 1000)`

/** With `urgent =`, the primary key would give this order too, and a plan could walk through all other queues. */
export const readyIn = (range: string): string =>
  `holdfast_queue_message m where m.queue = in_queue and m.state = 'r'
    and m.urgent >= (${range}.priority = 1) and m.urgent <= (${range}.priority = 1)
    and m.row_id between ${range}.low and ${range}.high order by m.urgent desc, m.row_id`

const firstRowId = (order: string): string =>
  `(select m.row_id from holdfast_queue_message m where m.queue = in_queue and m.state = 'r'
      and m.urgent between class.urgent and class.urgent order by ${order} limit 1)`

const locate = buildLocateFunction({
  name: 'holdfast_queue_locate',
  owner: 'in_queue int',
  epoch: "pg_relation_filenode('holdfast_queue_message'::regclass)",
  allRanges: `case when ${hasArrivalsIndex} then (
    select coalesce(jsonb_agg(jsonb_build_object('grp', '', 'priority', class.urgent::int, 'low', head.row_id,
      'high', ${firstRowId('m.urgent, m.row_id desc')})), '[]')
    from (values (true), (false)) class (urgent), lateral ${firstRowId('m.urgent desc, m.row_id')} head) end`,
  firstInRange: `select m.row_id from ${readyIn('r')}`,
  arrivals: `select text '', urgent::int, row_id from holdfast_queue_message
    where queue = in_queue and ${isArrival} and since >= ${toTimestamp('v_ready')} order by since`,
  floors: {
    ready: (fromMs, toMs) => `(
      select floor(extract(epoch from since) * 1000) from holdfast_queue_message
      where queue = in_queue and state = 'l' and since >= ${toTimestamp(fromMs)} and since < ${toTimestamp(toMs)} order by since limit 1)`,
  },
})

/** Skips through the index, from the newest version of one consumer's row to that of the next. */
const consumersFunction = `
create index if not exists holdfast_queue_consumer_order on holdfast_queue_consumer (queue, id);
create or replace function holdfast_queue_consumers(in_queue int)
returns table (id bigint, queue int, channel text, alive_until timestamptz, is_idle boolean, has_messages boolean)
language plpgsql stable rows 10 ${inIndexOrder} as $consumers$
declare
  previous bigint := ${2n ** 63n - 1n};
begin
  loop
    select c.id, c.queue, c.channel, c.alive_until, c.is_idle, c.has_messages into id, queue, channel, alive_until, is_idle, has_messages
    from holdfast_queue_consumer c where c.queue >= in_queue and (c.queue, c.id) < (in_queue, previous)
    order by c.queue desc, c.id desc limit 1;
    exit when not found;
    previous := id;
    return next;
  end loop;
end $consumers$;
`

/** `has_room` is true if the queue is certainly not full. There are no more ready messages than row ids in their ranges. */
const roomFunction = `
create or replace function holdfast_queue_room(in_queue int, length_max int, scan jsonb, out has_room boolean, out located jsonb)
language plpgsql ${inIndexOrder} as $room$
begin
  located := holdfast_queue_locate(in_queue, scan);
  has_room := located -> 'ranges' is not null and length_max >
    (select coalesce(sum(r.high - r.low + 1), 0) from ${rangesIn("located -> 'ranges'")})
    + (select count(*) from (
      select from holdfast_queue_message m where m.queue = in_queue and m.state = 'b' order by m.key, m.row_id limit length_max) blocked);
end $room$;
`

export const positionFunctions: string = locate + roomFunction + consumersFunction
