/**
 * The procedure that applies the writes of a batch. `shared/jobs/write-rules.ts` has the same conditions in TypeScript.
 */
import { reportWithinMs } from '../../../../ports/jobs/job-exchange.ts'
import { neverMs } from '../../../../ports/jobs/stored-job.ts'
import { type Definition, innerProcedure, longText } from '../../procedure.ts'
import {
  deleteJob,
  entryKeyText,
  idText,
  jsonRows,
  listText,
  nowMs,
  scopeText,
  updateJob,
  wordText,
} from '../sql.ts'
import { keyRetentionMs } from './add.ts'
import { deletedValuesMax, deleteTags, digestsText, insertTags } from './attachments.ts'
import { logRemoval } from './counts.ts'
import { isLarge, leaseExpiry, slackMs, storeExpiry } from './leases.ts'
import { deleteUniqueKey } from './unique-keys.ts'

/** `job` is a number that the writes of one job share. `changes` has the fields of the move `reschedule`, as JSON. */
const writes = jsonRows('in_writes', {
  ...{ scope: scopeText, id: idText, job: 'int', lease: idText, receipt: idText },
  ...{ repeat_key: entryKeyText, seen: 'int', statuses: wordText, states: wordText },
  ...{ clears: 'int', appended: 'int', entries: longText, progress: longText },
  ...{ attempt: 'int', pin: wordText, move: wordText, ms: 'bigint', requeues: 'int' },
  ...{ end_status: wordText, result: longText, changes: longText },
  ...{ keeps_later: 'int', output: longText, tags: longText, digests: digestsText },
})

const whereJob = 'where scope = one.scope and id = one.id'

const readJob = `select seq, entries, state, status, lease, receipt, pinned, child, due, latest is not null and started is null,
          tags is not null, output_id, changed
        into its_seq, its_entries, its_state, its_status, its_lease, its_receipt, is_pinned, is_child, its_due, is_debounced,
          has_tags, its_output, its_changed
        from holdfast_job ${whereJob}`

const storeRenewal = storeExpiry('one.scope', 'one.id', 'one.lease', 'new_expiry')

/**
 * Without the job's lock, a renewal counts only if the lease is still valid after the renewal is stored: a worker that reclaims
 * the job later finds it.
 */
const renew = `
      set new_expiry = least(${neverMs}, in_now + one.ms), is_large = false;
      select ${leaseExpiry} into its_expiry from holdfast_job ${whereJob};
      if not has_lock then
        if ${nowMs} < coalesce(its_expiry, its_due) then ${storeRenewal} end if;
        if ${nowMs} >= coalesce(its_expiry, its_due) then set outcome = 'locked'; end if;
      else
        if its_due < new_expiry or its_expiry is null then
          select ${isLarge} into is_large from holdfast_job ${whereJob};
          ${updateJob}
            set due = new_expiry + is_large * least(${slackMs.max}, greatest(${slackMs.min}, in_now - started)) ${whereJob};
        end if;
        if is_large or its_expiry is not null then ${storeRenewal} end if;
      end if;`

/**
 * Allocates a `seq` by inserting and deleting a row, because only an insert advances `auto_increment`. The lock on the id
 * lasts until the commit. No name has the empty scope.
 */
export const drawSeq = (id: string, seq = 'null'): string => `
        insert into holdfast_job (scope, id, seq, state, status, grp, priority, negated, entries, child, created, changed, due, meta, input)
          values ('', ${id}, ${seq}, '', '', '', 0, 0, 0, false, 0, 0, 0, '', '');
        delete from holdfast_job where scope = '' and id = ${id};`

const requeue = `${drawSeq('concat(its_seq)')}
        set new_seq = last_insert_id();
        update holdfast_job_entry set job = new_seq where job = its_seq;
        if has_tags then update holdfast_job_tag force index (primary) set job = new_seq where job = its_seq; end if;`

const shiftEntries = (order: string): string =>
  `update holdfast_job_entry force index (primary) set position = position + shift where job = its_seq order by position ${order};`

/** The later entries are shifted in the order in which each finds its new position free. */
const clearSeen = `
        delete from holdfast_job_entry where job = its_seq order by position limit seen_entries;
        set shift = one.appended - seen_entries, append_after = 0, its_entries = its_entries - seen_entries;
        if shift < 0 then ${shiftEntries('asc')} elseif shift > 0 then ${shiftEntries('desc')} end if;`

const appendOutput = `
        if its_output is null then
          set its_output = its_seq;
          insert into holdfast_job_output (output_id, job_scope, job_id) values (its_output, one.scope, one.id);
        end if;
        select coalesce(max(position), 0) into output_length from holdfast_job_output_value where output_id = its_output;
        set appended_json = one.output;
        insert into holdfast_job_output_value (output_id, position, value)
          select its_output, output_length + e.n, e.v
          from json_table(appended_json, '$[*]' columns (n for ordinality, v ${longText} path '$')) as e;`

const replaceTags = `
        if has_tags then ${deleteTags('its_seq')} end if;
        set has_tags = one.tags <> '{}', appended_json = one.digests;
        ${insertTags('its_seq', 'appended_json')}`

const logJobRemoval = logRemoval({
  scope: 'one.scope',
  seq: 'its_seq',
  status: 'its_status',
  changed: 'its_changed',
})

/** The rest of a long output is left to the sweep of orphans. */
const remove = `${logJobRemoval}
      select unique_key, created into its_key, its_created from holdfast_job ${whereJob};
      ${deleteUniqueKey('one.scope', 'one.id', 'its_key', 'its_created')}
      ${deleteJob('one.scope', 'one.id', 'its_seq')}
      if has_tags then ${deleteTags('its_seq')} end if;
      if its_output is not null then call holdfast_job_delete_output(its_output, deletable_values); end if;`

const changes = jsonRows('appended_json', {
  ...{ ms: 'bigint', at_ms: 'bigint' },
  ...{ new_priority: 'int', new_input: longText, new_meta: longText },
})

/**
 * `new_due` stays null if the move has no time. A job whose first delay is over loses `latest`, so that it is not debounced
 * again: if release 0.3 ended that delay, the key still names the job.
 */
const reschedule = `
        set appended_json = one.changes;
        select least(${neverMs}, greatest(in_now, coalesce(j.at_ms, in_now + j.ms))), j.new_priority, j.new_input, j.new_meta
          into new_due, given_priority, given_input, given_meta from ${changes.table};
        set new_state = case when new_due > in_now then 'delayed' when new_due = in_now then 'waiting' else its_state end;
        ${updateJob} set due = coalesce(new_due, due), priority = coalesce(given_priority, priority),
          latest = if(its_state = 'delayed', latest, null),
          negated = coalesce(-given_priority, negated), input = coalesce(given_input, input), meta = coalesce(given_meta, meta) ${whereJob};`

/** Moves the end of the first delay in the job's debounce key. With 0, the next job of the key does not lock this one. */
const moveDebounce = (due: string): string => `
        set its_key = null;
        select name into its_key from holdfast_job_debounce force index (holdfast_job_debounce_job)
          where scope = one.scope and job_id = one.id and due > in_now limit 1 for update skip locked;
        update holdfast_job_debounce set due = ${due}, expires = greatest(expires, ${due} + ${keyRetentionMs})
          where scope = one.scope and name = its_key;`

/**
 * A job's own writes can keep its row locked against renewals. They therefore also advance `due`, by which release 0.3
 * reclaims it.
 */
const apply = `
      set new_seq = its_seq, append_after = its_entries, new_state = case one.move
          when 'release' then if(one.ms = 0, 'waiting', 'delayed')
          when 'wake' then if(its_state = 'delayed' and is_pinned, 'waiting', its_state)
          when 'end' then if(is_child, 'reporting', 'ended')
          when 'reported' then 'ended'
          when 'retry' then 'waiting'
          when 'promote' then 'waiting'
          else its_state end;
      if one.move = 'reschedule' then${reschedule}
        if is_debounced and its_state = 'delayed' and new_due > in_now then${moveDebounce('new_due')}
        end if;
      end if;
      set new_status = coalesce(one.end_status, one.pin,
          if(one.move in ('retry', 'promote') or (one.move in ('release', 'reschedule') and not is_pinned), new_state, its_status));
      if its_state in ('ended', 'reporting') and new_status <> its_status then${logJobRemoval}
      end if;
      if one.keeps_later = 1 and one.seen < its_entries then
        set seen_entries = one.seen;${clearSeen}
      elseif one.clears = 1 then
        delete from holdfast_job_entry where job = its_seq;
        set its_entries = 0, append_after = 0;
      end if;
      if one.appended > 0 then
        set appended_json = one.entries;
        insert into holdfast_job_entry (job, position, name, value)
          select its_seq, append_after + e.n, e.k, e.v from json_table(appended_json, '$[*]' columns (
            n for ordinality, k ${entryKeyText} path '$.key', v ${longText} path '$.value')) as e;
        set its_entries = its_entries + one.appended;
      end if;
      if one.output is not null then${appendOutput}
      end if;
      if one.tags is not null then${replaceTags}
      end if;
      if one.requeues = 1 then${requeue}
      end if;
      if is_debounced and its_state = 'delayed' and new_state <> 'delayed' then${moveDebounce('0')}
      end if;
      if its_state = 'running' and new_state <> 'running' then
        if not (one.scope <=> checked_scope) then
          select one.scope, count(*) into checked_scope, has_lease_rows
            from (select 1 from holdfast_job_lease where job_scope = one.scope limit 1) as first_row;
        end if;
        if has_lease_rows then delete from holdfast_job_lease where job_scope = one.scope and job_id = one.id; end if;
      end if;
      if new_state = 'running' then select ${leaseExpiry} into its_expiry from holdfast_job ${whereJob}; end if;
      ${updateJob} set seq = new_seq, state = new_state, status = new_status, entries = its_entries,
        changed = if(new_status = its_status, changed, in_now),
        pinned = one.pin is not null or (is_pinned and one.move <> 'retry'),
        lease = if(new_state = 'running', lease, null),
        debounce = if(new_state = 'delayed', debounce, null),
        tags = if(has_tags, coalesce(one.tags, tags), null), output_id = its_output,
        receipt = coalesce(one.receipt, receipt),
        attempt = coalesce(one.attempt, attempt),
        progress = coalesce(one.progress, if(one.move = 'retry', null, progress)),
        result = if(one.move in ('end', 'retry'), one.result, result),
        due = case
          when one.move = 'release' then least(${neverMs}, in_now + one.ms)
          when one.move = 'end' then in_now + if(is_child, ${reportWithinMs}, one.ms)
          when one.move = 'reported' then in_now + retain_ms
          when new_state <> its_state and one.move <> 'reschedule' then in_now
          when new_state = 'running' then greatest(due, coalesce(its_expiry, 0))
          else due end,
        retain_ms = if(one.move = 'end', one.ms, retain_ms)
        ${whereJob};
      set its_state = new_state, its_status = new_status;`

/** Appends `outcome state status entries;` to `out_written` for each write. The move `probe` is a renewal that writes nothing. */
export const writeProcedure: Definition = innerProcedure({
  name: 'holdfast_job_apply_writes',
  parameters: `in_now bigint, in_writes ${longText}, in_waits boolean, inout out_written ${listText}`,
  loops: [writes.columns],
  locals: `
  declare its_seq, new_seq, its_created, its_changed, its_due, new_due, its_expiry, new_expiry, its_output, output_length bigint;
  declare its_entries, repeats, seen_entries, append_after, shift, given_priority int;
  declare deletable_values int default ${deletedValuesMax};
  declare its_state, its_status, new_state, new_status, outcome ${wordText};
  declare its_lease, its_receipt, its_key ${idText};
  declare is_pinned, is_child, is_debounced, is_large, has_lock, has_tags, has_lease_rows boolean;
  declare checked_scope ${scopeText};
  declare locked_jobs ${listText} default '';
  declare appended_json, given_input, given_meta ${longText};`,
  body: `
  for one in (${writes.query}) do
    set its_seq = null, repeats = 0;
    if one.move <> 'probe' and in_waits then
      ${readJob} for update;
    elseif one.move <> 'probe' then
      ${readJob} for update skip locked;
    end if;
    set has_lock = its_seq is not null;
    if not has_lock then ${readJob}; end if;
    if one.repeat_key is not null then
      select count(*) into repeats from holdfast_job_entry where job = its_seq and name = one.repeat_key;
    end if;
    set outcome = case
      when find_in_set(one.job, locked_jobs) > 0 then 'locked'
      when its_seq is null then 'absent'
      when not has_lock and one.move not in ('renew', 'probe') then 'locked'
      when its_state = 'ended' and its_due <= in_now then 'absent'
      when repeats > 0 or one.receipt = its_receipt then 'repeated'
      when one.lease is not null and not (one.lease <=> its_lease) then 'refused'
      when find_in_set(its_status, one.statuses) = 0 or find_in_set(its_state, one.states) = 0 then 'refused'
      when one.seen > its_entries or (one.seen < its_entries and one.keeps_later is null) then 'behind'
      else 'applied' end;
    if outcome = 'applied' and one.move = 'delete' then${remove}
    elseif outcome = 'applied' and one.move = 'renew' then${renew}
    elseif outcome = 'applied' and one.move <> 'probe' then${apply}
    end if;
    if outcome = 'locked' then set locked_jobs = concat(locked_jobs, ',', one.job); end if;
    set out_written = concat(out_written, concat_ws(' ', outcome, its_state, its_status, its_entries), ';');
  end for;`,
})
