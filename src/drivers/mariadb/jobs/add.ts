/**
 * Adding jobs: a procedure for a batch, and the same steps as statements for the user's transaction.
 *
 * Both insert first, and look at the conflict only if there is one. At REPEATABLE READ, a locking read of a missing row
 * locks a gap, and two transactions that then insert into it deadlock.
 */
import type { AddResult, NewJob } from '../../../ports/jobs/job-store.ts'
import type { TransactionPart } from '../../../ports/transaction.ts'
import { type Definition, longText, procedure } from '../procedure.ts'
import { deleteJob, entryKeyText, idText, jsonRows, nowMs, scopeText } from './tables.ts'

const insertInto = `holdfast_job (scope, id, input, meta, grp, priority, negated, debounce, latest,
    state, status, created, changed, due, child, entries, mark)`

const jobs = jsonRows('in_jobs', {
  ...{ id: idText, input: longText, meta: longText, grp: idText, priority: 'int' },
  ...{ delay: 'bigint', child: 'int', debounce: idText, delay_max: 'bigint' },
  ...{ entry: longText, entry_key: entryKeyText },
})

export const jobsJson = (list: readonly NewJob[]): string =>
  JSON.stringify(
    list.map(({ id, input, meta, group, priority, delayMs, hasParent, debounce, entry }) => ({
      ...{ id, input, meta, grp: group, priority, delay: Math.ceil(delayMs) },
      ...{ child: Number(hasParent), debounce: debounce?.key },
      delay_max: debounce && Math.ceil(debounce.delayMaxMs),
      ...{ entry: entry?.value, entry_key: entry?.key },
    })),
  )

/** A row of `holdfast_job_add`, for a job that was not added. `n` counts from 1. */
export type NotAdded = Exclude<AddResult, { outcome: 'added' }> & { readonly n: number }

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

/** Unlike `insert ignore`, this locks a conflicting row exclusively, so two transactions do not deadlock over it. */
const insertStatement = `insert into ${insertInto}
  values (?, ?, ?, ?, ?, ?, ?, ?, ${nowMs} + ?, ?, ?, ${nowMs}, ${nowMs}, ${nowMs} + ?, 0, 0, ?)
  on duplicate key update mark = mark`
// Some clients return a column with a binary collation as bytes.
const debouncedStatement = `select convert(id using utf8mb4) as id, cast(mark as char) as mark,
    cast(due <= ${nowMs} as char) as isdue
  from holdfast_job force index (holdfast_job_debounce) where scope = ? and debounce = ? for update`
const existingStatement = `select cast(seq as char) as seq, cast(mark as char) as mark,
    cast(state = 'ended' and due <= ${nowMs} as char) as isexpired,
    if(mark <=> ?, '', convert(input using utf8mb4)) as input, convert(meta using utf8mb4) as meta
  from holdfast_job where scope = ? and id = ? for update`
const ofJob = 'where scope = ? and id = ?'

/** @param mark unique to this call. Clients differ in how they count an upsert, so the row tells who inserted it. */
export function* addingIn(scope: string, job: NewJob, mark: number): TransactionPart<AddResult> {
  const { id, input, meta, group, priority, debounce } = job
  const delayMs = Math.ceil(job.delayMs)
  const state = delayMs === 0 ? 'waiting' : 'delayed'
  const debounced = debounce ? [debounce.key, Math.ceil(debounce.delayMaxMs)] : [null, null]
  const values = [
    ...[scope, id, input, meta, group, priority, 0 - priority, ...debounced],
    ...[state, state, delayMs, mark],
  ]
  for (;;) {
    yield { text: insertStatement, values }
    const [first] = debounce
      ? (yield { text: debouncedStatement, values: [scope, debounce.key] }).rows
      : []
    if (first !== undefined) {
      if (Number(first.mark) === mark) return { outcome: 'added' }
      const key = [scope, String(first.id)]
      if (Number(first.isdue) === 1) {
        yield { text: `update holdfast_job set debounce = null ${ofJob}`, values: key }
        continue
      }
      yield {
        text: `update holdfast_job set input = ?, meta = ?, due = least(latest, ${nowMs} + ?) ${ofJob}`,
        values: [input, meta, delayMs, ...key],
      }
      return { outcome: 'debounced', id: String(first.id) }
    }
    const [found] = (yield { text: existingStatement, values: [mark, scope, id] }).rows
    if (found === undefined) throw new Error('an upsert leaves a row with its id or debounce key')
    if (Number(found.mark) === mark) return { outcome: 'added' }
    if (Number(found.isexpired) !== 1) {
      return { outcome: 'exists', input: String(found.input), meta: String(found.meta) }
    }
    yield { text: `delete from holdfast_job ${ofJob}`, values: [scope, id] }
    yield { text: 'delete from holdfast_job_entry where job = ?', values: [Number(found.seq)] }
  }
}
