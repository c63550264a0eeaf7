/**
 * A process caches the id of each queue. After the tables are emptied or restored, that id can be unused or belong to
 * another queue. These procedures compare it with the name, in the same round trip as their work.
 */
import {
  type Definition,
  innerProcedure,
  longText,
  nowUs,
  signalReset,
  varchar,
} from '../procedure.ts'

const queueParameters = `in_queue int, in_name ${varchar(310)}`

const verifiedProcedure = (name: string, parameters: string, body: string): Definition =>
  innerProcedure({
    name: `holdfast_queue_${name}`,
    parameters: `${queueParameters}${parameters}`,
    locals: 'declare matches int;',
    // Not `if exists`, which would take a shared lock and wait for the senders of messages with keys.
    body: `select count(*) into matches from holdfast_queue where id = in_queue and name = in_name;
  if matches = 0 then
    ${signalReset}
  end if;
  ${body}`,
  })

export const verifiedQueueProcedures: readonly Definition[] = [
  verifiedProcedure('verify', '', ''),
  ...['publish', 'publish_checked'].map((name) =>
    verifiedProcedure(
      `${name}_verified`,
      `, in_messages ${longText}`,
      `call holdfast_queue_${name}(in_queue, in_messages);`,
    ),
  ),
  verifiedProcedure(
    'begin',
    ', in_me bigint, in_ttl_ms bigint',
    `insert into holdfast_queue_consumer (id, queue, alive_until) values (in_me, in_queue, ${nowUs} + in_ttl_ms * 1000);`,
  ),
]
