/**
 * The tables for logs in MySQL and MariaDB, and the procedures that append, read and delete entries.
 *
 * `auto_increment` does not assign numbers in commit order, so a reader would skip late commits. Instead, a writer locks the
 * log's row and assigns the numbers itself, which leaves no gaps in a partition.
 */
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import { type Definition, longText, nowUs, procedure, varchar } from '../procedure.ts'

const nameText = varchar(200)
/** The most entries that one sweep deletes from a partition. */
const sweptMax = 10_000

const tables: readonly string[] = [
  `create table if not exists holdfast_log (
    id int not null auto_increment primary key,
    name ${varchar(310)} not null unique,
    parts int not null,
    retain_ms bigint not null default ${logDefaults.retainMs},
    length_max int not null default ${logDefaults.lengthMax},
    appended bigint not null default 0 -- the last append in microseconds; it grows even if the clock is set back
  ) engine = InnoDB row_format = dynamic`,
  `create table if not exists holdfast_log_partition (
    log int not null,
    part int not null,
    newest bigint not null default 0, -- the number of its last entry
    primary key (log, part)
  ) engine = InnoDB`,
  `create table if not exists holdfast_log_entry (
    log int not null,
    part int not null,
    seq bigint not null,
    appended bigint not null,
    id ${nameText} not null,
    lane ${nameText}, -- its key
    headers ${longText},
    body ${longText} not null,
    primary key (log, part, seq),
    key holdfast_log_entry_appended (log, part, appended, seq)
  ) engine = InnoDB row_format = dynamic`,
]

const declare = procedure({
  name: 'holdfast_log_declare',
  parameters: `in_name ${varchar(310)}, in_parts int, in_retain_ms bigint, in_length_max int`,
  body: `
  if not exists (select 1 from holdfast_log where name = in_name) then
    insert ignore into holdfast_log (name, parts) values (in_name, in_parts);
    if row_count() > 0 then
      for n in 0 .. in_parts - 1 do
        insert into holdfast_log_partition (log, part) values (last_insert_id(), n);
      end for;
    end if;
  end if;
  if in_length_max is not null or in_retain_ms is not null then
    update holdfast_log set length_max = coalesce(in_length_max, length_max),
      retain_ms = coalesce(in_retain_ms, retain_ms) where name = in_name;
  end if;`,
  afterCommit: 'select id, parts, retain_ms, length_max from holdfast_log where name = in_name;',
})

const counts = `json_table(in_counts, '$[*]' columns (p int path '$[0]', n int path '$[1]')) as c
    straight_join holdfast_log_partition p on p.log = in_log and p.part = c.p`

/** `n` numbers this call's entries of partition `p`, from 1. Returns the previous last number of each partition. */
const append = procedure({
  name: 'holdfast_log_append',
  parameters: `in_log int, in_entries ${longText}, in_counts ${longText}`,
  locals: 'declare t bigint;',
  body: `
  select appended into t from holdfast_log where id = in_log for update;
  set t = greatest(t + 1, ${nowUs});
  update holdfast_log set appended = t where id = in_log;
  insert into holdfast_log_entry (log, part, seq, appended, id, lane, headers, body)
    select in_log, e.p, p.newest + e.n, t, e.i, e.k, e.h, e.b
    from json_table(in_entries, '$[*]' columns (p int path '$.p', n int path '$.n', i ${nameText} path '$.i',
      k ${nameText} path '$.k', h ${longText} path '$.h', b ${longText} path '$.b')) as e
    straight_join holdfast_log_partition p on p.log = in_log and p.part = e.p;
  select p.part, p.newest from ${counts};
  update ${counts} set p.newest = p.newest + c.n;`,
})

/** Returns two result sets for each request whose partition has new entries: the request's index, and the entries. */
const read = procedure({
  name: 'holdfast_log_read',
  loops: ['n int, p int, a bigint, l int'],
  parameters: `in_log int, in_questions ${longText}`,
  locals: 'declare page_max int;',
  body: `
  for one in (select q.* from json_table(in_questions, '$[*]' columns (
      n for ordinality, p int path '$[0]', a bigint path '$[1]', l int path '$[2]')) as q
    straight_join holdfast_log_partition p on p.log = in_log and p.part = q.p where p.newest > q.a)
  do
    set page_max = one.l;
    select one.n - 1 as question;
    select seq, appended, id, lane, headers, body from holdfast_log_entry force index (primary)
      where log = in_log and part = one.p and seq > one.a order by seq limit page_max;
  end for;`,
})

/** The number before the first entry of a partition that was appended at this time or later; else `newest`. */
export const numberBefore = (log: string, part: string, timeUs: string, newest: string): string =>
  `coalesce((select e.seq - 1 from holdfast_log_entry e force index (holdfast_log_entry_appended)
    where e.log = ${log} and e.part = ${part} and e.appended >= ${timeUs}
    order by e.appended, e.seq limit 1), ${newest})`

const sweep = procedure({
  name: 'holdfast_log_sweep',
  loops: ['part int, newest bigint'],
  parameters: 'in_log int',
  locals: 'declare kept_from, most, outlived bigint;',
  body: `
  select ${nowUs} - retain_ms * 1000, length_max into kept_from, most from holdfast_log where id = in_log;
  for one in (select part, newest from holdfast_log_partition where log = in_log order by part) do
    select ${numberBefore('in_log', 'one.part', 'kept_from', 'one.newest')} into outlived;
    delete from holdfast_log_entry
      where log = in_log and part = one.part and seq <= greatest(outlived, one.newest - most)
      order by seq limit ${sweptMax};
  end for;`,
})

export const entryTables: readonly Definition[] = [...tables, declare, append, read, sweep]
