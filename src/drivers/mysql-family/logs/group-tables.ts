/**
 * The tables and procedures for consumer groups in MySQL and MariaDB: partition ownership and checkpoints. Each procedure that
 * writes locks its group's row first.
 */
import { attemptText, type Definition, longText, nowUs, procedure, varchar } from '../procedure.ts'

const tables: readonly string[] = [
  `create table if not exists holdfast_log_group (
    id int not null auto_increment primary key,
    log int not null,
    name ${varchar(200)} not null,
    changes bigint not null default 0, -- grows when members should look at their share
    unique (log, name)
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_log_member (
    group_id int not null,
    name ${attemptText} not null,
    ends bigint not null,
    primary key (group_id, name)
  ) engine = InnoDB`,
  `create table if not exists holdfast_log_claim (
    group_id int not null,
    part int not null,
    epoch int not null default 0, -- grows with every holder, and when one gives it back
    holder ${attemptText},
    ends bigint not null default 0,
    seq bigint,                   -- the checkpoint
    primary key (group_id, part)
  ) engine = InnoDB`,
]

const groupParameters = `in_log int, in_group ${varchar(200)}`
const findGroup =
  'select max(id) into own from holdfast_log_group where log = in_log and name = in_group;'
const lockGroup = `${findGroup} select id into own from holdfast_log_group where id = own for update;`
const announce = 'update holdfast_log_group set changes = changes + 1 where id = own;'

const claimRows = (json: string): string =>
  `json_table(${json}, '$[*]' columns (p int path '$[0]', e int path '$[1]', s bigint path '$[2]')) as h`
/** The claims in this JSON list whose epoch is still current. */
const currentClaims = (json: string): string =>
  `${claimRows(json)} straight_join holdfast_log_claim c on c.group_id = own and c.part = h.p and c.epoch = h.e`

/** Returns the member's share, the partitions it keeps, and then a result set for each newly claimed one. */
const heartbeat = procedure({
  name: 'holdfast_log_attend',
  loops: ['part int, epoch int, seq bigint'],
  parameters: `${groupParameters}, in_member ${attemptText}, in_ttl_ms bigint, in_is_newest boolean,
    in_keeps ${longText}, in_held ${longText}`,
  locals: 'declare own, members, ahead, due, wanted int; declare t, ending bigint;',
  body: `
  ${findGroup}
  if own is null then
    insert ignore into holdfast_log_group (log, name) values (in_log, in_group);
    if row_count() > 0 then
      insert into holdfast_log_claim (group_id, part, seq)
        select last_insert_id(), part, if(in_is_newest, newest, null) from holdfast_log_partition where log = in_log;
    end if;
  end if;
  ${lockGroup}
  set t = ${nowUs}; -- after the wait for the lock
  set ending = t + in_ttl_ms * 1000;
  delete from holdfast_log_member where group_id = own and ends <= t;
  insert ignore into holdfast_log_member (group_id, name, ends) values (own, in_member, ending);
  if row_count() > 0 then ${announce} end if;
  update holdfast_log_member set ends = ending where group_id = own and name = in_member;
  select count(*), sum(name < in_member) into members, ahead from holdfast_log_member where group_id = own;
  select parts div members + (ahead < parts % members) into due from holdfast_log where id = in_log;
  select due;

  update ${currentClaims('in_keeps')} set c.ends = ending;
  select c.part from ${currentClaims('in_keeps')};
  select greatest(0, due - count(*)) into wanted from ${currentClaims('in_keeps')};
  for one in (select c.part, c.epoch, c.seq from holdfast_log_claim c
    where c.group_id = own and (c.ends <= t or c.holder = in_member)
      and (c.part, c.epoch) not in (select h.p, h.e from ${claimRows('in_held')})
    order by c.part limit wanted)
  do
    update holdfast_log_claim set epoch = epoch + 1, holder = in_member, ends = ending
      where group_id = own and part = one.part;
    select one.part as part, one.epoch + 1 as epoch, one.seq as seq;
  end for;`,
})

/** Returns the partitions whose epoch is still current. */
const commit = procedure({
  name: 'holdfast_log_commit',
  parameters: `${groupParameters}, in_held ${longText}`,
  locals: 'declare own int;',
  body: `
  ${lockGroup}
  update ${currentClaims('in_held')} set c.seq = greatest(coalesce(c.seq, 0), h.s);
  select c.part from ${currentClaims('in_held')};`,
})

const release = procedure({
  name: 'holdfast_log_release',
  parameters: `${groupParameters}, in_held ${longText}`,
  locals: 'declare own int;',
  body: `
  ${lockGroup}
  update ${currentClaims('in_held')} set c.epoch = c.epoch + 1, c.holder = null, c.ends = 0;
  ${announce}`,
})

const leave = procedure({
  name: 'holdfast_log_leave',
  parameters: `${groupParameters}, in_member ${attemptText}`,
  locals: 'declare own int;',
  body: `
  ${lockGroup}
  delete from holdfast_log_member where group_id = own and name = in_member;
  ${announce}`,
})

/** Numbers have no gaps, so one entry of each partition says how many wait. */
const stats = procedure({
  name: 'holdfast_log_stats',
  loops: ['part int, newest bigint, done bigint', 'seq bigint, appended bigint'],
  parameters: groupParameters,
  locals: `declare own int; declare waiting bigint default 0; declare t, oldest bigint default ${nowUs};`,
  body: `
  ${findGroup}
  for one in (select p.part, p.newest, coalesce(c.seq, 0) as done from holdfast_log_partition p
    left join holdfast_log_claim c on c.group_id = own and c.part = p.part where p.log = in_log)
  do
    for head in (select seq, appended from holdfast_log_entry force index (primary)
      where log = in_log and part = one.part and seq > one.done and seq <= one.newest order by seq limit 1)
    do
      set waiting = waiting + one.newest - head.seq + 1, oldest = least(oldest, head.appended);
    end for;
  end for;`,
  afterCommit: `select waiting, greatest(0, t - oldest) div 1000 as oldest_ms, count(*) as members
    from holdfast_log_member where group_id = own and ends > t;`,
})

export const groupTables: readonly Definition[] = [
  ...tables,
  heartbeat,
  commit,
  release,
  leave,
  stats,
]
