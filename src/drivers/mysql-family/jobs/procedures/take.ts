/**
 * The procedures with which a worker leases jobs. Groups are found by a skip scan over the index of waiting jobs, so the cost
 * does not grow with the backlog. Workers skip the rows that others have locked.
 */
import { type Definition, innerProcedure, longText } from '../../procedure.ts'
import { idText, jsonRows, listText, scopeText, updateJob } from '../sql.ts'
import { isLarge, slackMs, storeExpiry } from './leases.ts'
import { moveTo } from './maintenance.ts'

export const waitingJobs = (scope: string): string =>
  `holdfast_job force index (holdfast_job_ready) where scope = ${scope} and state = 'waiting'`

/**
 * `io_room` is how many more bytes of input the call may lease. `out_seqs` gets the `seq` of each leased job, negated if its
 * attempt was not counted.
 */
const leaseParameters = `in_scope ${scopeText}, in_now bigint, in_lease ${idText}, in_ttl_ms bigint, in_pins boolean, in_counted_max int,
    inout io_room bigint, inout out_is_truncated boolean, inout out_seqs ${listText}`
const callLease = (count: string): string =>
  `call holdfast_job_lease_group(in_scope, in_now, in_lease, in_ttl_ms, in_pins, in_counted_max,
        io_room, out_is_truncated, out_seqs, one.grp, ${count}, taken);`

/** The server reads a whole input to measure it, so jobs are read in pages. */
const pageMax = 50

/** `mark` stores the time when the job became ready. Release 0.3 compares it with a time in microseconds, which never matches. */
const leaseGroup = innerProcedure({
  name: 'holdfast_job_lease_group',
  parameters: `${leaseParameters}, in_group ${idText}, in_count int, inout out_taken int`,
  loops: [`id ${idText}, seq bigint, attempt int, due bigint, bytes bigint, is_large boolean`],
  locals: `
  declare wanted int default in_count;
  declare page_size, unread int default 0;
  declare is_counted boolean;`,
  body: `
  while wanted > 0 and unread = 0 and not out_is_truncated do
    set page_size = if(io_room > 0, least(wanted, ${pageMax}), 1);
    set unread = page_size, wanted = wanted - page_size;
    for one in (select id, seq, attempt, due, length(input) as bytes, ${isLarge} as is_large
      from ${waitingJobs('in_scope')} and grp = in_group order by negated, seq limit page_size for update skip locked)
    do
      if io_room <= 0 then
        set out_is_truncated = true;
      else
        set is_counted = in_counted_max is null or one.attempt < in_counted_max;
        ${updateJob} set ${moveTo('running')}, pinned = pinned or in_pins, lease = in_lease, mark = one.due,
          due = in_now + in_ttl_ms + one.is_large * ${slackMs.min}, attempt = attempt + is_counted, started = coalesce(started, greatest(changed, in_now))
          where scope = in_scope and id = one.id;
        if one.is_large then ${storeExpiry('in_scope', 'one.id', 'in_lease', 'in_now + in_ttl_ms')} end if;
        set unread = unread - 1, out_taken = out_taken + 1, io_room = io_room - one.bytes,
          out_seqs = concat(out_seqs, ',', if(is_counted, one.seq, -one.seq));
      end if;
    end for;
  end while;`,
})

const groups = jsonRows('found_groups', { grp: idText })

/** Every group gets an equal share of the limit, and then the first groups get one more job each until it is reached. */
const takeRoundRobin = innerProcedure({
  name: 'holdfast_job_lease_round_robin',
  parameters: `${leaseParameters}, in_after ${idText}, in_limit int`,
  loops: [groups.columns, groups.columns],
  locals: `
  declare group_count, taken int default 0;
  declare found_groups ${longText};`,
  body: `
  call holdfast_job_groups(in_scope, in_after, in_limit, found_groups, group_count);
  if group_count > 0 then
    for one in (${groups.query}) do
      ${callLease('in_limit div group_count')}
    end for;
    if in_limit % group_count > 0 then
      for one in (${groups.query}) do
        if taken < in_limit then ${callLease('1')} end if;
      end for;
    end if;
  end if;`,
})

const shares = jsonRows('in_shares', { grp: idText, share: 'int', rate: longText })

/** The caller holds the lock on the name. */
const takeShares = innerProcedure({
  name: 'holdfast_job_lease_shares',
  parameters: `${leaseParameters}, in_gate bigint, in_rate ${longText}, in_shares ${longText}, in_rate_ms bigint`,
  loops: [shares.columns],
  locals: 'declare taken int default 0;',
  body: `
  update holdfast_job_name set gate = gate + 1, rate = in_rate where scope = in_scope and gate = in_gate and not paused;
  if row_count() > 0 then
    for one in (${shares.query}) do
      if one.rate is not null then
        insert into holdfast_job_rate (scope, grp, rate, expires) values (in_scope, one.grp, one.rate, in_now + in_rate_ms)
          on duplicate key update rate = one.rate, expires = in_now + in_rate_ms;
      end if;
      ${callLease('one.share')}
    end for;
  end if;`,
})

export const takeProcedures: readonly Definition[] = [leaseGroup, takeRoundRobin, takeShares]
