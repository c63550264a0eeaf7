/**
 * Cancels a message and frees its id. A row of `holdfast_queue_seen` under the negated queue id records when the id was
 * cancelled.
 */
import { type Definition, nowUs, procedure, varchar } from '../procedure.ts'
import { lockQueue } from './tables.ts'

export const cancelProcedure: Definition = procedure({
  name: 'holdfast_queue_cancel_and_forget',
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
  if its_row is not null then
    delete from holdfast_queue_message where row_id = its_row;
    if its_lane is not null and its_state <> 'b' then call holdfast_queue_release(in_queue, its_lane); end if;
    delete from holdfast_queue_seen where queue = -in_queue and ends <= ${nowUs} order by ends limit 100;
    delete from holdfast_queue_seen where queue = in_queue and id = in_id;
    if row_count() > 0 then
      replace into holdfast_queue_seen (queue, id, ends)
        select -in_queue, in_id, ${nowUs} + retain_ms * 1000 from holdfast_queue where id = in_queue;
    end if;
  end if;`,
  afterCommit: 'select its_row is not null as cancelled;',
})

export const cancelledStatement: string = `
  select cast(greatest(0, (${nowUs} - s.ends) / 1000 + q.retain_ms) as double) as ago
  from holdfast_queue q join holdfast_queue_seen s on s.queue = -q.id
  where q.id = ? and s.id = ? and s.ends > ${nowUs}`
