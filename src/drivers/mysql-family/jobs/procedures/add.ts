/**
 * The procedures that add jobs: one for a batch, and one for the user's transaction.
 *
 * They take no gap locks, which would block jobs with other ids and keys. At REPEATABLE READ a locking read of a missing row
 * takes one, so they insert first, and read a row only if it is in the way. At every level an insert takes one if a unique
 * secondary index has the value, even delete-marked. So debounce keys are primary keys in `holdfast_job_debounce`, and only
 * the first job of a key gets the unique column `debounce`, by which release 0.3 finds it.
 */
import { type Definition, innerProcedure, longText, type ServerKind } from '../../procedure.ts'
import {
  batchProcedure,
  entryKeyText,
  idText,
  jsonRows,
  nowMs,
  scopeText,
  updateJob,
  wordText,
} from '../sql.ts'
import { deleteTags, digestsText, insertTags } from './attachments.ts'
import { logRemoval } from './counts.ts'
import {
  hasEnded,
  isTooLate,
  joinLastJob,
  lastJob,
  lockUniqueKey,
  readUniqueKey,
  updateUniqueKey,
} from './unique-keys.ts'

const debounceTable = `create table if not exists holdfast_job_debounce (
    scope ${scopeText} not null,
    name ${idText} not null,
    job_id ${idText},        -- the last job of this key
    due bigint not null,     -- when its first delay ends
    expires bigint not null,
    primary key (scope, name),
    key holdfast_job_debounce_job (scope, job_id),
    key holdfast_job_debounce_expires (scope, expires)
  ) engine = InnoDB row_format = dynamic`

/** A key is kept after its last job's delay, until InnoDB has purged the delete-marked entries of the column. */
export const keyRetentionMs = 3_600_000

const jobFields = {
  ...{ scope: scopeText, id: idText, input: longText, meta: longText, grp: idText },
  ...{ priority: 'int', delay: 'bigint', child: 'int', debounce: idText, delay_max: 'bigint' },
  ...{ entry: longText, entry_key: entryKeyText, tags: longText, digests: digestsText },
  ...{ due_at: 'bigint', unique_key: idText, until_started: 'int' },
}

// The statements below work on a row `one` with these fields, and set `outcome`.

const locals = `
  declare t bigint default ${nowMs};
  declare outcome ${wordText};
  declare last_id, other_id, other_key, indexed_key ${idText};
  declare last_due, last_created, other_seq, other_entries, other_due, other_latest, debounced_seq bigint;
  declare is_expired, had_tags boolean;
  declare other_status ${wordText};
  declare other_changed bigint;
  declare digests_json ${digestsText};`

const whereJob = (id: string): string => `where scope = one.scope and id = ${id}`
const whereKey = 'where scope = one.scope and name = one.debounce'

/** Unlike a failed insert, an upsert locks the row exclusively, so two transactions do not deadlock over it. */
const lockKey = (row: string): string =>
  `insert into holdfast_job_debounce (scope, name, due, expires) values (${row}.scope, ${row}.debounce, 0, t + ${keyRetentionMs})
      on duplicate key update due = due;`

/** Leaves `last_due` null if another transaction holds the key. */
const readKey = `
      select job_id, due into last_id, last_due from holdfast_job_debounce ${whereKey} for update skip locked;
      set other_id = if(last_due > t, last_id, null), indexed_key = if(last_id is null, one.debounce, null);`

const updateKey = `update holdfast_job_debounce set job_id = other_id, due = other_due, expires = other_latest + ${keyRetentionMs} ${whereKey};`

/** Replaces the input and tags of the job `other_id`, if that is still in its first delay. */
const debounce = `
      set other_latest = null;
      select if(state = 'delayed' and started is null and due > t, latest, null), seq, tags is not null
        into other_latest, debounced_seq, had_tags
        from holdfast_job ${whereJob('other_id')} for update;
      if other_latest is not null then
        set outcome = 'debounced', other_due = least(other_latest, t + one.delay);
        ${updateJob} set input = one.input, meta = one.meta, tags = one.tags, due = other_due ${whereJob('other_id')};
      end if;`

const due = 'greatest(t, coalesce(one.due_at, t + one.delay))'
const state = `if(${due} = t, 'waiting', 'delayed')`

const insertRow = `insert into holdfast_job (scope, id, input, meta, grp, priority, negated, debounce, latest,
          state, status, created, changed, due, child, entries, tags, unique_key)
        values (one.scope, one.id, one.input, one.meta, one.grp, one.priority, -one.priority, indexed_key, t + one.delay_max,
          ${state}, ${state}, t, t, ${due}, one.child, one.entry is not null, one.tags, one.unique_key)`

/** Clients differ in how an upsert counts rows, so `last_insert_id()` tells whether it has inserted one. */
const insertJob = `
    while outcome is null do
      ${insertRow}
        on duplicate key update entries = entries + last_insert_id(0);
      if last_insert_id() > 0 then
        set outcome = 'added', other_id = one.id, other_due = t + one.delay, other_latest = t + one.delay_max;
      else
        set other_seq = null, other_id = null;
        select seq, entries, debounce, state = 'ended' and due <= t, status, changed
          into other_seq, other_entries, other_key, is_expired, other_status, other_changed
          from holdfast_job ${whereJob('one.id')} for update;
        if indexed_key is not null and (other_seq is null or other_key = indexed_key) then
          select id into other_id from holdfast_job force index (holdfast_job_debounce)
            where scope = one.scope and debounce = indexed_key for update;
          set indexed_key = null;${debounce}
        elseif is_expired then${logRemoval({ scope: 'one.scope', seq: 'other_seq', status: 'other_status', changed: 'other_changed' })}
          delete from holdfast_job ${whereJob('one.id')};
          for place in 1 .. other_entries do -- one range would lock its gaps
            delete from holdfast_job_entry where job = other_seq and position = place;
          end for;
        else
          set outcome = 'exists';
        end if;
      end if;
    end while;`

const indexTags = `
    if one.tags is not null and outcome in ('added', 'debounced') then
      set digests_json = one.digests, other_seq = if(outcome = 'added', last_insert_id(), debounced_seq);
      ${insertTags('other_seq', 'digests_json')}
    end if;`

const batchJobs = jsonRows('in_jobs', jobFields)
const isPresent = '(select true from holdfast_job where scope = j.scope and id = j.id)'

const skipIfLocked = (id: string): string => `
      select count(*) into lockable from holdfast_job ${whereJob(id)} for update skip locked;
      if lockable = 0 then select if(count(*) > 0, 'locked', null) into outcome from holdfast_job ${whereJob(id)}; end if;`

/**
 * Selects a row for each job that it did not add. It locks debounce keys, unique keys and then, with `in_waits`, existing jobs,
 * each in sorted order.
 *
 * An insert has no `skip locked`. At READ UNCOMMITTED a plain read finds the uncommitted row that it would wait for. Whatever
 * is stored or returned is read under a lock.
 */
const addBatch = batchProcedure('read uncommitted', {
  name: 'holdfast_job_add_batch',
  parameters: `in_jobs ${longText}, in_has_keys boolean, in_waits boolean`,
  loops: [
    `scope ${scopeText}, debounce ${idText}`,
    `scope ${scopeText}, unique_key ${idText}`,
    `scope ${scopeText}, id ${idText}`,
    `${batchJobs.columns}, is_present boolean`,
  ],
  locals: `${locals}
  declare lockable int;`,
  body: `
  if in_has_keys then
    for wanted in (select j.scope, j.debounce from ${batchJobs.table} where j.debounce is not null order by 1, 2) do
      select count(*) into lockable from holdfast_job_debounce where scope = wanted.scope and name = wanted.debounce;
      if in_waits or lockable = 0 then ${lockKey('wanted')} end if;
    end for;
    for wanted in (select j.scope, j.unique_key from ${batchJobs.table} where j.unique_key is not null order by 1, 2) do
      select count(*) into lockable from holdfast_job_unique where scope = wanted.scope and name = wanted.unique_key;
      if in_waits or lockable = 0 then ${lockUniqueKey('wanted')} end if;
    end for;
  end if;
  if in_waits then
    for wanted in (select j.scope, j.id from ${batchJobs.table} order by 1, 2) do
      select count(*) into lockable from holdfast_job where scope = wanted.scope and id = wanted.id for update;
    end for;
  end if;
  for one in (select j.*, ${isPresent} as is_present from ${batchJobs.table} order by n) do
    set outcome = null, indexed_key = null;
    if one.debounce is not null then
      set last_id = null, last_due = null;${readKey}
      select if(due > t, id, other_id), null into other_id, indexed_key from holdfast_job force index (holdfast_job_debounce)
        where scope = one.scope and debounce = one.debounce; -- a process of 0.3 may have added it
      if last_due is null then
        set outcome = 'locked';
      elseif other_id is not null and not in_waits then${skipIfLocked('other_id')}
      end if;
      if outcome is null and other_id is not null then${debounce}
      end if;
    elseif one.unique_key is not null then${readUniqueKey}
      if last_id is not null and not in_waits then${skipIfLocked('last_id')}
      end if;
      if last_id is not null and outcome is null then${joinLastJob}
      end if;
    end if;
    if one.is_present and outcome is null and not in_waits then${skipIfLocked('one.id')}
    end if;${insertJob}
    if one.debounce is not null and outcome in ('added', 'debounced') then
      ${updateKey}
      if outcome = 'debounced' and had_tags then ${deleteTags('debounced_seq')} end if;
    elseif one.unique_key is not null and outcome = 'added' then
      ${updateUniqueKey}
    end if;${indexTags}
    if outcome = 'exists' then
      select one.n as n, outcome, input, meta from holdfast_job ${whereJob('one.id')};
    elseif outcome <> 'added' then
      select one.n as n, outcome, other_id as id;
    elseif one.entry is not null then
      insert into holdfast_job_entry (job, position, name, value) values (last_insert_id(), 1, one.entry_key, one.entry);
    end if;
  end for;`,
})

const joinedJob = jsonRows('job_json', {
  ...jobFields,
  ...{ holder_id: idText, holder_created: 'bigint', holder: wordText },
})

/**
 * A transaction whose snapshot is older than a table can insert into it, but not read it: ER_TABLE_DEF_CHANGED, which no handler
 * catches in an upsert. This table is the newest and stays empty, so a locking read of it finds that out and blocks no other session.
 */
const canaryTable =
  'create table if not exists holdfast_job_canary (id int not null primary key) engine = InnoDB'

const checkSnapshot = `
  begin
    declare exit handler for 1412 set can_read_keys = false;
    select id into other_seq from holdfast_job_canary lock in share mode;
  end;
  if not can_read_keys then
    begin
      declare exit handler for 1412 set can_read_jobs = false;
      select seq into other_seq from holdfast_job limit 1;
    end;
  end if;`

/** A ROLLBACK can get ahead of the call, which would then commit by itself. */
const requireTransaction = `
  begin
    declare exit handler for 1305
      signal sqlstate '25000' set message_text = 'the transaction has ended, so the job was not added';
    savepoint holdfast_job_open;
    release savepoint holdfast_job_open;
  end;`

/** A job whose debounce key is taken is added without it, as the other job cannot be updated. */
const insertWithoutReading = `
      while outcome is null do
        begin
          declare exit handler for 1062 set outcome = if(indexed_key is null, 'unreadable', null), indexed_key = null;
          ${insertRow};
          set outcome = 'added';
        end;
      end while;`

/** At SERIALIZABLE a plain read takes locks, also on gaps. */
const isolation = { mariadb: '@@tx_isolation', mysql: '@@transaction_isolation' }

/**
 * A lock on the key's last job would last until the user's commit, and the snapshot may be stale. The outcome is therefore
 * `held`, unless the snapshot shows that the job has released the key. The caller then reads the committed job, and calls
 * again with `holder` set to `free`, to `lock` (decide under a lock), or to `absent` (only a job of this transaction can hold
 * the key).
 */
const checkHolder = (server: ServerKind): string => `
        set holder = if(last_id = one.holder_id and last_created = one.holder_created, one.holder, null);
        if holder = 'absent' or (holder is null and ${isolation[server]} <> 'SERIALIZABLE') then
          select case when ${isTooLate} then 'free' when holder = 'absent' or ${hasEnded} then 'lock' end into holder from ${lastJob};
        end if;
        if holder is null then
          set outcome = 'held', details = concat(hex(last_id), ' ', last_created);
        elseif holder = 'lock' then${joinLastJob}
        end if;`

/** With a snapshot that is older than the table, only a new key can be taken. */
const insertUniqueKey = `
      begin
        declare exit handler for 1062 signal sqlstate '40001' set mysql_errno = 1412,
          message_text = 'the transaction is older than the table of unique keys, so the job was not added; retry the transaction';
        insert into holdfast_job_unique (scope, name, job_id, job_created) values (one.scope, one.unique_key, one.id, t);
      end;`

/** Holds a JSON object, with a member for each call whose job was not added, until the caller has read that. */
export const outcomesVariable = '@holdfast_job_outcomes'

/**
 * Adds one job in the caller's transaction. A procedure keeps its own `sql_mode`, and no ROLLBACK can come between its
 * statements. Not every client returns a procedure's rows, so the outcome is stored in a session variable, at `in_path`.
 *
 * With `in_checks`, a job that is in the transaction's snapshot is not locked, and the outcome is `visible`. If that job turns
 * out to be gone, the caller calls again without `in_checks`. The outcome `unreadable` means that the id is taken.
 */
const addInTransaction = (server: ServerKind): Definition =>
  innerProcedure({
    name: 'holdfast_job_add_in',
    parameters: `in_base64 ${longText}, in_checks boolean, in_path ${wordText}`,
    loops: [joinedJob.columns],
    locals: `${locals}
  declare job_json ${longText} default convert(from_base64(in_base64) using utf8mb4);
  declare details ${longText};
  declare holder ${wordText};
  declare can_read_keys, can_read_jobs boolean default true;
  declare callers_insert_id bigint unsigned default last_insert_id();`,
    body: `${requireTransaction}${checkSnapshot}
  for one in (${joinedJob.query}) do
    set indexed_key = one.debounce;
    if one.debounce is not null and can_read_keys then
      ${lockKey('one')}
      set t = ${nowMs};${readKey}
      if other_id is not null then${debounce}
      end if;
    elseif one.unique_key is not null and can_read_keys then
      ${lockUniqueKey('one')}
      set t = ${nowMs};${readUniqueKey}
      if last_id is not null then${checkHolder(server)}
      end if;
    elseif one.unique_key is not null then${insertUniqueKey}
    end if;
    if outcome is null and in_checks and can_read_jobs and ${isolation[server]} <> 'SERIALIZABLE' then
      select 'visible' into outcome from holdfast_job ${whereJob('one.id')};
    end if;
    if can_read_jobs then${insertJob}
    else${insertWithoutReading}
    end if;
    if one.debounce is not null and can_read_keys and outcome in ('added', 'debounced') then
      ${updateKey}
    elseif one.unique_key is not null and can_read_keys and outcome = 'added' then
      ${updateUniqueKey}
    end if;${indexTags}
    if outcome = 'exists' then
      select concat(hex(input), ' ', hex(meta)) into details from holdfast_job ${whereJob('one.id')} for update;
    elseif outcome in ('debounced', 'joined') then
      set details = hex(other_id);
    end if;
  end for;
  set ${outcomesVariable} = convert(coalesce(${outcomesVariable}, '{}') using utf8mb4);
  if outcome <> 'added' then
    set ${outcomesVariable} = json_set(${outcomesVariable}, in_path, concat_ws(' ', outcome, details));
  end if;
  do last_insert_id(callers_insert_id);`,
  })

export const addDefinitions = (server: ServerKind): readonly Definition[] => [
  debounceTable,
  canaryTable,
  addBatch,
  addInTransaction(server),
]
