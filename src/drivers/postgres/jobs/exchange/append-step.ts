/**
 * A fast path for an exchange that only appends one journal entry under a lease, as when a single workflow is running. Setting
 * up the batch statement would cost the server more than that write.
 */
import { lockTimeouts } from '../tables.ts'

/** Returns `[status, entries]`, or null if it changed nothing. The caller then sends a full exchange. */
export const appendStepFunction: string = `
create or replace function holdfast_job_append(p_key text, p_lease text, p_receipt text, p_attempt int, p_value text) returns text
language plpgsql set enable_seqscan = off set plan_cache_mode = force_generic_plan set lock_timeout = ${lockTimeouts.row} as $append$
declare
  j record;
begin
  update holdfast_job set entries = entries + 1, receipt = p_receipt, attempt = coalesce(p_attempt, attempt)
  where key = p_key and lease = p_lease and receipt is distinct from p_receipt returning seq, status, entries into j;
  if not found then return null; end if;
  insert into holdfast_job_entry (job, position, value) values (j.seq, j.entries, p_value);
  return '["' || j.status || '",' || j.entries || ']';
exception when lock_not_available or deadlock_detected then return null;
end $append$;
`

export const APPEND =
  'select holdfast_job_append($1::text, $2::text, $3::text, $4::int, $5::text) as result'
