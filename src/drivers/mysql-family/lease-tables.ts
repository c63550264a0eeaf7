/**
 * The tables and procedures for leases in MySQL and MariaDB. Each name has a row that outlives its leases and holds the last
 * token. Every acquire or release that changes the holders locks that row first.
 */
import {
  attemptText,
  clockTokenAt,
  type Definition,
  nowUs,
  procedure,
  varchar,
} from './procedure.ts'

/** A namespace and a name: see `scopeOf`. */
const nameText = varchar(620)

/** The number of names in one page of a listing, and in one sweep. */
export const listMax = 1_000

/**
 * Releases the lease of one attempt (`*` for all) and acquires another, atomically. Either may be null. A null `in_old_token`
 * matches any token. A refusal is first checked without a lock, so that many waiters do not delay the holder.
 */
const exchange: Definition = procedure({
  name: 'holdfast_lease_exchange',
  parameters: `in_name ${nameText}, in_old ${attemptText}, in_old_token bigint, in_attempt ${attemptText},
    in_ttl_ms bigint, in_holder ${varchar(200)}, in_capacity int`,
  locals: `
  declare t bigint default ${nowUs};
  declare others, smallest int;
  declare new_token, soonest bigint;
  declare was_held boolean default false;`,
  body: `
  if in_old is null then
    select count(*), min(capacity), min(ends), max(if(attempt = in_attempt, token, null))
      into others, smallest, soonest, new_token
      from holdfast_lease_holder where name = in_name and ends > t;
  end if;
  if in_old is not null or new_token is not null or others < least(in_capacity, coalesce(smallest, in_capacity)) then
    set new_token = null;
    insert into holdfast_lease (name, token) values (in_name, 0)
      on duplicate key update token = holdfast_lease.token;
    set t = ${nowUs}; -- after the wait for the lock
    delete from holdfast_lease_holder where name = in_name and ends <= t;
    if in_old is not null then
      delete from holdfast_lease_holder where name = in_name and (attempt = in_old or in_old = '*')
        and (in_old_token is null or token = in_old_token);
      set was_held = row_count() > 0;
    end if;
    if in_attempt is not null then
      select count(*), min(capacity), max(if(attempt = in_attempt, token, null)),
        coalesce(max(if(attempt = in_attempt, ends, null)), min(ends))
        into others, smallest, new_token, soonest
        from holdfast_lease_holder where name = in_name;
      if new_token is null and others < least(in_capacity, coalesce(smallest, in_capacity)) then
        select greatest(token + 1, ${clockTokenAt('t')}) into new_token from holdfast_lease where name = in_name;
        set soonest = t + in_ttl_ms * 1000;
        update holdfast_lease set token = new_token where name = in_name;
        insert into holdfast_lease_holder (name, attempt, token, ends, capacity, holder)
          values (in_name, in_attempt, new_token, soonest, in_capacity, in_holder);
      end if;
    end if;
  end if;`,
  afterCommit: `select was_held as held, cast(coalesce(new_token, 0) as char) as token,
    cast((soonest - t) / 1000 as double) as ms;`,
})

/** Returns the remaining time to live, or no row if the lease is lost. */
const renew: Definition = procedure({
  name: 'holdfast_lease_renew',
  parameters: `in_name ${nameText}, in_attempt ${attemptText}, in_token bigint, in_ttl_ms bigint`,
  locals: `declare t bigint default ${nowUs};`,
  body: `
  update holdfast_lease_holder set ends = greatest(ends, t + in_ttl_ms * 1000)
    where name = in_name and attempt = in_attempt and token = in_token and ends > t;`,
  afterCommit: `select cast((ends - t) / 1000 as double) as ms from holdfast_lease_holder
    where name = in_name and attempt = in_attempt and token = in_token and ends > t;`,
})

/**
 * Deletes the names that have not been acquired for an hour, among the next thousand after `in_after`. Their tokens start from
 * the clock again, so they still grow unless it was set back by more than that. Returns the next cursor, or null to start
 * over.
 */
const sweep: Definition = procedure({
  name: 'holdfast_lease_sweep',
  parameters: `in_after ${nameText}`,
  locals: `
  declare old bigint default ${nowUs} - 3600000000;
  declare last_name ${nameText};`,
  body: `
  select max(name) into last_name from (
    select name from holdfast_lease where name > in_after order by name limit ${listMax}) as page;
  delete from holdfast_lease_holder where name > in_after and name <= last_name and ends < old;
  delete from holdfast_lease where name > in_after and name <= last_name and token < ${clockTokenAt('old')}
    and not exists (select 1 from holdfast_lease_holder h where h.name = holdfast_lease.name);`,
  afterCommit: 'select last_name as last;',
})

export const leaseTables: readonly Definition[] = [
  `create table if not exists holdfast_lease (
    name ${nameText} not null primary key,
    token bigint not null
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_lease_holder (
    name ${nameText} not null,
    attempt ${attemptText} not null,
    token bigint not null,
    ends bigint not null,      -- in microseconds, by the server's clock
    capacity int not null,     -- how many may hold the name at once, as this holder sees it
    holder ${varchar(200)} not null,
    primary key (name, attempt)
  ) engine = InnoDB row_format = dynamic`,
  exchange,
  renew,
  sweep,
]

export const readStatement: string = `select cast(token as char) as token, holder,
    cast((ends - ${nowUs}) / 1000 as double) as ms
  from holdfast_lease_holder where name = ? and ends > ${nowUs} order by holdfast_lease_holder.token desc`

/** Arguments: the last name of the previous page, the prefix, and the upper bound of the names with that prefix. */
export const listStatement: string = `select distinct name from holdfast_lease_holder
  where name > ? and name >= ? and name < ? and ends > ${nowUs} order by name limit ${listMax}`
