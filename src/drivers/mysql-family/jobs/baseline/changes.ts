/**
 * Frozen: the procedures that add and change jobs, as release 0.3 created them. Processes of 0.3 call these
 * procedures on the same rows. The text must keep its digest in `tests/migrations/released.json`.
 */

import { neverMs } from '../../../../ports/jobs/stored-job.ts'
import { type Definition, innerProcedure, longText, procedure } from '../../procedure.ts'
import { entryKeyText, idText, jsonRows, nowMs, scopeText, wordText } from '../sql.ts'
import { deleteJob, reportWithinMs } from './tables.ts'

const insertInto = `holdfast_job (scope, id, input, meta, grp, priority, negated, debounce, latest,
    state, status, created, changed, due, child, entries, mark)`

const jobs = jsonRows('in_jobs', {
  ...{ id: idText, input: longText, meta: longText, grp: idText, priority: 'int' },
  ...{ delay: 'bigint', child: 'int', debounce: idText, delay_max: 'bigint' },
  ...{ entry: longText, entry_key: entryKeyText },
})

export const addProcedure: Definition = procedure({
  name: 'holdfast_job_add',
  parameters: `in_scope ${scopeText}, in_jobs ${longText}`,
  loops: [jobs.columns],
  locals: `
  declare t bigint default ${nowMs};
  declare other_seq, other_due bigint;
  declare other_id ${idText};
  declare is_settled, is_expired boolean;`,
  body: `
  for one in (${jobs.query}) do
    set is_settled = false;
    while not is_settled do
      insert ignore into ${insertInto}
        values (in_scope, one.id, one.input, one.meta, one.grp, one.priority, -one.priority, one.debounce,
          t + one.delay_max, if(one.delay = 0, 'waiting', 'delayed'), if(one.delay = 0, 'waiting', 'delayed'),
          t, t, t + one.delay, one.child, one.entry is not null, null);
      set is_settled = row_count() > 0;
      if is_settled and one.entry is not null then
        insert into holdfast_job_entry (job, position, name, value) values (last_insert_id(), 1, one.entry_key, one.entry);
      elseif not is_settled then
        set other_id = null, other_seq = null;
        if one.debounce is not null then
          select id, due into other_id, other_due from holdfast_job force index (holdfast_job_debounce)
            where scope = in_scope and debounce = one.debounce for update;
        end if;
        if other_id is null then
          select seq, state = 'ended' and due <= t into other_seq, is_expired from holdfast_job
            where scope = in_scope and id = one.id for update;
          if other_seq is not null and is_expired then
            ${deleteJob('one.id', 'other_seq')}
          elseif other_seq is not null then
            select one.n as n, 'exists' as outcome, input, meta from holdfast_job where scope = in_scope and id = one.id;
            set is_settled = true;
          end if;
        elseif other_due <= t then
          update holdfast_job set debounce = null where scope = in_scope and id = other_id;
        else
          update holdfast_job set input = one.input, meta = one.meta, due = least(latest, t + one.delay)
            where scope = in_scope and id = other_id;
          select one.n as n, 'debounced' as outcome, other_id as id;
          set is_settled = true;
        end if;
      end if;
    end while;
  end for;`,
})

const writes = jsonRows('in_writes', {
  ...{ id: idText, lease: idText, receipt: idText, repeat_key: entryKeyText, seen: 'int' },
  ...{ statuses: wordText, states: wordText, clears: 'int', appended: 'int', entries: longText },
  ...{ progress: longText, attempt: 'int', pin: wordText },
  ...{ move: wordText, ms: 'bigint', end_status: wordText, result: longText },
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
