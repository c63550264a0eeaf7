/**
 * The procedure that applies the writes of an exchange. `shared/jobs/write-rules.ts` has the same conditions in TypeScript.
 */
import {
  type JobWrite,
  reportWithinMs,
  type WriteResult,
} from '../../../ports/jobs/job-exchange.ts'
import { neverMs } from '../../../ports/jobs/stored-job.ts'
import { repeatKeyOf, statesFor } from '../../shared/jobs/write-rules.ts'
import { type Definition, innerProcedure, longText } from '../procedure.ts'
import { deleteJob, entryKeyText, idText, jsonRows, scopeText, wordText } from './tables.ts'

const writes = jsonRows('in_writes', {
  ...{ id: idText, lease: idText, receipt: idText, repeat_key: entryKeyText, seen: 'int' },
  ...{ statuses: wordText, states: wordText, clears: 'int', appended: 'int', entries: longText },
  ...{ progress: longText, attempt: 'int', pin: wordText },
  ...{ move: wordText, ms: 'bigint', end_status: wordText, result: longText },
})

export const writesJson = (list: readonly JobWrite[]): string =>
  JSON.stringify(
    list.map((write) => {
      const { id, lease, receipt, seen, progress, attempt, move, entries = [] } = write
      const end = move?.to === 'end' ? move : undefined
      return {
        ...{ id, lease, receipt, repeat_key: repeatKeyOf(write), seen, progress, attempt },
        ...{ statuses: write.from?.join(), states: statesFor(write).join(), pin: write.status },
        ...{ clears: Number(write.clears === true), appended: entries.length },
        entries: entries.length > 0 ? JSON.stringify(entries) : undefined,
        ms: move !== undefined && 'inMs' in move ? Math.ceil(move.inMs) : undefined,
        ...{ move: move?.to ?? 'none', end_status: end?.status, result: end?.result },
      }
    }),
  )

/** Reads `out_written`: `outcome state status entries;` or `absent;` for each write. */
export const writtenOf = (text: string): readonly WriteResult[] =>
  text
    .split(';')
    .slice(0, -1)
    .map((one) => {
      const [outcome, state, status, entries] = one.split(' ')
      if (outcome === 'absent') return { outcome }
      return { outcome, state, status, entries: Number(entries) } as WriteResult
    })

const apply = `
      set new_state = case one.move
          when 'release' then if(one.ms = 0, 'waiting', 'delayed')
          when 'wake' then if(its_state = 'delayed' and is_pinned, 'waiting', its_state)
          when 'end' then if(is_child, 'reporting', 'ended')
          when 'reported' then 'ended'
          when 'retry' then 'waiting'
          when 'promote' then 'waiting'
          else its_state end;
      set new_status = coalesce(one.end_status, one.pin,
          if(one.move in ('retry', 'promote') or (one.move = 'release' and not is_pinned), new_state, its_status));
      if one.clears = 1 then
        delete from holdfast_job_entry where job = its_seq;
        set its_entries = 0;
      end if;
      if one.appended > 0 then
        set appended_json = one.entries;
        insert into holdfast_job_entry (job, position, name, value)
          select its_seq, its_entries + e.n, e.k, e.v from json_table(appended_json, '$[*]' columns (
            n for ordinality, k ${entryKeyText} path '$.key', v ${longText} path '$.value')) as e;
        set its_entries = its_entries + one.appended;
      end if;
      update holdfast_job set state = new_state, status = new_status, entries = its_entries,
        changed = if(new_status = its_status, changed, in_now),
        pinned = one.pin is not null or (is_pinned and one.move <> 'retry'),
        lease = if(new_state = 'running', lease, null),
        debounce = if(new_state = 'delayed', debounce, null),
        receipt = coalesce(one.receipt, receipt),
        attempt = coalesce(one.attempt, attempt),
        progress = coalesce(one.progress, if(one.move = 'retry', null, progress)),
        result = if(one.move in ('end', 'retry'), one.result, result),
        due = case
          when one.move in ('renew', 'release') then least(${neverMs}, in_now + one.ms)
          when one.move = 'end' then in_now + if(is_child, ${reportWithinMs}, one.ms)
          when one.move = 'reported' then in_now + retain_ms
          when new_state <> its_state then in_now
          else due end,
        retain_ms = if(one.move = 'end', one.ms, retain_ms)
        where scope = in_scope and id = one.id;
      set its_state = new_state, its_status = new_status;`

export const writeProcedure: Definition = innerProcedure({
  name: 'holdfast_job_write',
  parameters: `in_scope ${scopeText}, in_now bigint, in_writes ${longText}, inout out_written text character set ascii`,
  loops: [writes.columns],
  locals: `
  declare its_seq bigint;
  declare its_entries, repeats int;
  declare its_state, its_status, new_state, new_status, outcome ${wordText};
  declare its_lease, its_receipt ${idText};
  declare is_pinned, is_child, is_expired boolean;
  declare appended_json ${longText};`,
  body: `
  for one in (${writes.query}) do
    set its_seq = null, repeats = 0;
    select seq, entries, state, status, lease, receipt, pinned, child, state = 'ended' and due <= in_now
      into its_seq, its_entries, its_state, its_status, its_lease, its_receipt, is_pinned, is_child, is_expired
      from holdfast_job where scope = in_scope and id = one.id for update;
    if one.repeat_key is not null then
      select count(*) into repeats from holdfast_job_entry where job = its_seq and name = one.repeat_key;
    end if;
    set outcome = case
      when its_seq is null or is_expired then 'absent'
      when repeats > 0 or one.receipt = its_receipt then 'repeated'
      when one.lease is not null and not (one.lease <=> its_lease) then 'refused'
      when find_in_set(its_status, one.statuses) = 0 or find_in_set(its_state, one.states) = 0 then 'refused'
      when one.seen <> its_entries then 'behind'
      else 'applied' end;
    if outcome = 'applied' and one.move = 'delete' then
      ${deleteJob('one.id', 'its_seq')}
    elseif outcome = 'applied' then${apply}
    end if;
    set out_written = concat(out_written, concat_ws(' ', outcome, its_state, its_status, its_entries), ';');
  end for;`,
})
