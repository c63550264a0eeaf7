/**
 * The tables and procedures for records in MySQL and MariaDB. A deleted or expired record stays for an hour as a tombstone, so
 * that the next record with its key gets a larger version even if the clock is set back.
 */
import { clockTokenAt, type Definition, longText, nowUs, procedure, varchar } from './procedure.ts'

const spaceText = varchar(210)
const nameText = varchar(512)

const versionAfter = (old: string): string => `greatest(${old} + 1, ${clockTokenAt('t')})`

const put: Definition = procedure({
  name: 'holdfast_record_put',
  parameters: `in_space ${spaceText}, in_name ${nameText}, in_expected bigint, in_value ${longText},
    in_due_ms bigint, in_expires_ms bigint, in_wakes boolean`,
  locals: `
  declare t, old, ends, new_version bigint;
  declare is_there boolean default false;`,
  // A missing row cannot be locked, so a creation upserts one first.
  body: `
  if in_expected is null then
    insert into holdfast_record (space, name, version) values (in_space, in_name, 0)
      on duplicate key update version = holdfast_record.version;
  end if;
  select version, expires, value is not null into old, ends, is_there
    from holdfast_record where space = in_space and name = in_name for update;
  set t = ${nowUs}; -- after the wait for the lock
  set is_there = is_there and (ends is null or ends > t);
  if old is not null and if(in_expected is null, not is_there, is_there and old = in_expected) then
    set new_version = ${versionAfter('old')};
    update holdfast_record set version = new_version,
      value = if(in_expires_ms = 0, null, coalesce(in_value, value)),
      due = case when in_expires_ms = 0 or in_due_ms < 0 then null
        when in_due_ms is not null then t + in_due_ms * 1000 when is_there then due end,
      expires = case when in_expires_ms is not null then t + in_expires_ms * 1000 when is_there then expires end,
      woke = if(in_wakes, new_version, woke)
      where space = in_space and name = in_name;
  end if;`,
  afterCommit: 'select cast(new_version as char) as answer;',
})

/** Returns the sum, null if it is refused, or an empty string if the record is not a number. */
const add: Definition = procedure({
  name: 'holdfast_record_add',
  parameters: `in_space ${spaceText}, in_name ${nameText}, in_by bigint, in_min bigint, in_max bigint,
    in_id ${varchar(200)}, in_retain_ms bigint`,
  locals: `
  declare t, old, ends bigint;
  declare old_value ${longText};
  declare total decimal(22, 0) default 0;
  declare result varchar(22);
  declare is_there, is_done boolean default false;
  declare id_hash binary(32) default unhex(sha2(concat_ws(char(0), in_space, in_name, in_id), 256));`,
  body: `
  insert into holdfast_record (space, name, version, expires) values (in_space, in_name, 0, ${nowUs})
    on duplicate key update version = holdfast_record.version;
  select version, expires, value into old, ends, old_value
    from holdfast_record where space = in_space and name = in_name;
  set t = ${nowUs}; -- after the wait for the lock
  if in_id is not null then
    select answer, true into result, is_done from holdfast_record_addition where id = id_hash and forget > t;
  end if;
  if not is_done then
    set is_there = old_value is not null and (ends is null or ends > t);
    if is_there then
      if char_length(old_value) < 21 and old_value regexp '^(0|-?[1-9][0-9]{0,18})$'
        and old_value not regexp '[^-0-9]' then
        set total = cast(old_value as decimal(22, 0));
      else
        set result = '';
      end if;
      if abs(total) > 9223372036854775807 then set result = ''; end if;
    end if;
    set total = total + in_by;
    if result is null and total >= coalesce(in_min, -9223372036854775807)
      and total <= coalesce(in_max, 9223372036854775807) then
      set result = cast(total as char);
      update holdfast_record set version = ${versionAfter('old')}, value = result,
        due = if(is_there, due, null), expires = if(is_there, expires, null)
        where space = in_space and name = in_name;
      if in_id is not null then
        insert into holdfast_record_addition (id, answer, forget) values (id_hash, result, t + in_retain_ms * 1000)
          on duplicate key update answer = result, forget = t + in_retain_ms * 1000;
      end if;
    end if;
  end if;`,
  afterCommit: 'select result as answer;',
})

/**
 * Returns a result set for each record that it takes, and then the milliseconds until the next record is due. The index is
 * forced, because a sort would lock all due rows, even those past the limit, and other callers would skip them.
 */
const take: Definition = procedure({
  name: 'holdfast_record_take',
  loops: [`name ${nameText}, version bigint`],
  parameters: `in_space ${spaceText}, in_limit int, in_hold_ms bigint`,
  locals: `
  declare t bigint default ${nowUs};
  declare new_version bigint;`,
  body: `
  for taken in (select name, version from holdfast_record force index (holdfast_record_due)
    where space = in_space and due <= t and value is not null and (expires is null or expires > t)
    order by due limit in_limit for update skip locked)
  do
    set new_version = ${versionAfter('taken.version')};
    update holdfast_record set version = new_version, due = t + in_hold_ms * 1000
      where space = in_space and name = taken.name;
    select name, value, cast(version as char) as version from holdfast_record
      where space = in_space and name = taken.name;
  end for;`,
  afterCommit: `select cast((min(due) - t) / 1000 as double) as next from holdfast_record
    where space = in_space and due > t;`,
})

const sweepMax = 1_000

/** Deletes a batch of records that expired over an hour ago, and of expired addition ids. Returns whether more are left. */
const sweep: Definition = procedure({
  name: 'holdfast_record_sweep',
  parameters: '',
  locals: `
  declare t bigint default ${nowUs};
  declare more boolean default false;`,
  body: `
  delete from holdfast_record where expires < t - 3600000000 order by expires limit ${sweepMax};
  set more = row_count() = ${sweepMax};
  delete from holdfast_record_addition where forget < t order by forget limit ${sweepMax};
  set more = more or row_count() = ${sweepMax};`,
  afterCommit: 'select more;',
})

export const recordTables: readonly Definition[] = [
  `create table if not exists holdfast_record (
    space ${spaceText} not null,
    name ${nameText} not null,
    version bigint not null,
    value ${longText},
    due bigint,                -- in microseconds, by the server's clock
    expires bigint,
    woke bigint,               -- the last version that was to wake others
    primary key (space, name),
    key holdfast_record_due (space, due),
    key holdfast_record_expires (expires),
    key holdfast_record_woke (space, woke)
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_record_addition (
    id binary(32) not null primary key, -- a digest of space, name and id, which are too long for a key
    answer varchar(22) not null,
    forget bigint not null,
    key holdfast_record_addition_forget (forget)
  ) engine = InnoDB`,
  put,
  add,
  take,
  sweep,
]

const isLive = `value is not null and (expires is null or expires > ${nowUs})`

export const getStatement: string = `select name, value, cast(version as char) as version
  from holdfast_record where space = ? and name = ? and ${isLive}`

export const listStatement: string = `select name, value, cast(version as char) as version
  from holdfast_record where space = ? and name > ? and ${isLive} order by name limit ?`

export const lastWakeStatement =
  'select cast(max(woke) as char) as woke from holdfast_record where space = ?'
