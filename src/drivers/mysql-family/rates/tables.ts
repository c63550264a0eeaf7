/**
 * The table and procedures for rate limits in MySQL and MariaDB. A call first creates and locks all its rows in key order, so
 * that no two callers deadlock. `shared/rates/remaining.ts` explains the three numbers of a limit.
 */
import { type Definition, longText, nowUs, procedure, varchar } from '../procedure.ts'

const keyText = varchar(512)

const table = `create table if not exists holdfast_rate (
    name ${keyText} not null primary key,
    at_ms bigint not null default 0,
    used bigint not null default 0,
    earlier bigint not null default 0, -- of a window: taken in the stretch before
    every_ms bigint not null default 1,
    ends_ms bigint not null default 0, -- then the limit is full again
    key holdfast_rate_ends (ends_ms)
  ) engine = InnoDB row_format = dynamic`

/** Selects the limits of one request, joined with their rows. */
const limits = `select a.*, r.at_ms, r.used, r.earlier, r.every_ms from json_table(asks, '$[*]' columns (
      n for ordinality, name ${keyText} path '$[0]', kind varchar(20) character set ascii path '$[1]',
      refill bigint path '$[2]', span bigint path '$[3]', capacity bigint path '$[4]', cost bigint path '$[5]')) as a
    straight_join holdfast_rate r on r.name = a.name order by a.n`

const limitColumns = `n int, name ${keyText}, kind varchar(20), refill bigint, span bigint, capacity bigint, cost bigint,
  at_ms bigint, used bigint, earlier bigint, every_ms bigint`

/** Sets `used_now` and `earlier_now` to the current usage of the limit `one`. */
const baselineUsage = `
      if one.kind = 'bucket' then
        set earlier_now = 0, used_now = greatest(0,
          cast(one.used as decimal(40)) * one.span div one.every_ms - greatest(0, t - one.at_ms) * one.refill);
      else
        set passed = t div one.span - one.at_ms div one.span;
        set used_now = if(passed = 0, one.used, 0),
          earlier_now = case passed when 0 then one.earlier when 1 then one.used else 0 end;
      end if;`

/** As in `shared/rates/stored-rate.ts`. */
const perCall = `if(one.used >= one.every_ms and one.earlier = 0
          and (one.kind = 'bucket' or one.used > one.refill or one.every_ms <> one.span), one.every_ms, 1)`

/** Sets the same variables, also from a row that another rule wrote. */
const convertedUsage = `
      if one.kind = 'bucket' then
        set earlier_now = 0, used_now = greatest(0,
          least(cast(one.used as decimal(40)), one.capacity * ${perCall}) * one.span div ${perCall}
          - greatest(0, t - one.at_ms) * one.refill);
      else
        set passed = t div one.span - one.at_ms div one.span;
        set used_now = least(one.refill, (one.used + ${perCall} - 1) div ${perCall});
        set earlier_now = case passed when 0 then least(one.refill, one.earlier) when 1 then used_now else 0 end;
        set used_now = if(passed = 0, used_now, 0);
      end if;`

/** A row that has fully refilled under the rule that wrote it is reset, so that it counts for no other rule. */
const resetEnded = `used = if(ends_ms <= ${nowUs} div 1000, 0, used), earlier = if(used = 0, 0, earlier)`

/** Returns the time, and `[allowed, [used, earlier], …],` for each request. It also deletes some fully refilled limits. */
const takeProcedure = (name: string, computeUsage: string, onDuplicate: string): Definition =>
  procedure({
    name,
    loops: [limitColumns, limitColumns, `name ${keyText}`],
    parameters: `in_keys ${longText}, in_questions ${longText}`,
    locals: `
  declare t, passed, used_now, earlier_now bigint;
  declare swept_max int default 2 * json_length(in_keys);
  declare allowed boolean;
  declare asks, answers ${longText} default '';`,
    body: `
  insert into holdfast_rate (name)
    select k.wanted from json_table(in_keys, '$[*]' columns (wanted ${keyText} path '$')) as k order by k.wanted
    on duplicate key update ${onDuplicate};
  set t = ${nowUs} div 1000; -- after the wait for the locks
  for question in 0 .. json_length(in_questions) - 1 do
    set allowed = true, asks = json_extract(in_questions, concat('$[', question, ']'));
    for one in (${limits}) do
      ${computeUsage}
      set allowed = allowed and one.cost * one.span <= one.capacity * one.span
        - if(one.kind = 'bucket', used_now, cast(used_now as decimal(40)) * one.span)
        - if(one.kind = 'sliding-window', cast(earlier_now as decimal(40)) * (one.span - t % one.span), 0);
    end for;
    set answers = concat(answers, '[', if(allowed, 'true', 'false'));
    for one in (${limits}) do
      ${computeUsage}
      if allowed and one.cost > 0 then
        set used_now = used_now + one.cost * if(one.kind = 'bucket', one.span, 1);
        update holdfast_rate set at_ms = t, every_ms = one.span, used = used_now, earlier = earlier_now,
          ends_ms = t + if(one.kind = 'bucket', used_now div one.refill + 1, 2 * one.span) where name = one.name;
      end if;
      set answers = concat(answers, ',[', used_now, ',', earlier_now, ']');
    end for;
    set answers = concat(answers, '],');
  end for;
  for ended in (select name from holdfast_rate force index (holdfast_rate_ends)
    where ends_ms <= t order by ends_ms limit swept_max for update skip locked)
  do
    delete from holdfast_rate where name = ended.name and ends_ms <= t;
  end for;`,
    afterCommit: 'select t as now_ms, answers;',
  })

export const rateTables: readonly Definition[] = [
  table,
  takeProcedure('holdfast_rate_take', baselineUsage, 'used = used'),
]

export const takeAnyRule: Definition = takeProcedure(
  'holdfast_rate_take_v2',
  convertedUsage,
  resetEnded,
)
