/**
 * Tables of jobs and workflows in Postgres, and the function that adds jobs. They are created when the first name is declared.
 *
 * A plan that was made while the table was empty is kept when it is full. So each way of finding jobs has an index on an
 * expression of its own, and no query can use a wrong one. `scope` is the prefix of no other scope.
 */
import { vacuumed } from '../queue/tables.ts'

export const planned =
  'set enable_seqscan = off set enable_bitmapscan = off set enable_hashjoin = off set enable_mergejoin = off set jit = off'
export const nowMs = 'floor(extract(epoch from clock_timestamp()) * 1000)::bigint'

export const jobTables: string = `
create sequence if not exists holdfast_job_seq;
create table if not exists holdfast_job_name (
  scope text collate "C" primary key, namespace text not null, name text collate "C" not null, kind text not null,
  paused boolean not null default false, gate bigint not null default 0, rate text);
-- key: scope and id
create table if not exists holdfast_job (
  seq bigint not null, created bigint not null, started bigint, changed bigint not null, due bigint not null,
  retain bigint, latest bigint, priority int not null, attempt int not null default 0, entries int not null default 0,
  pinned boolean not null default false, child boolean not null,
  key text collate "C" primary key, scope text collate "C" not null, id text collate "C" not null, grp text collate "C" not null,
  state text collate "C" not null, status text collate "C" not null, debounce text collate "C",
  lease text, receipt text, meta text not null, progress text, result text, input text not null
) with (fillfactor = 80, ${vacuumed});
create index if not exists holdfast_job_ready on holdfast_job ((scope || grp), priority desc, seq) where state = 'waiting';
create index if not exists holdfast_job_resumable on holdfast_job ((scope || '')) where state = 'waiting' and status <> 'waiting';
create index if not exists holdfast_job_due on holdfast_job ((scope || state), due);
create index if not exists holdfast_job_listed on holdfast_job (scope, status, changed, id);
create unique index if not exists holdfast_job_debounce on holdfast_job ((scope || debounce)) where debounce is not null;
-- name: the job's seq, a colon, and the key of the entry
create table if not exists holdfast_job_entry (
  job bigint not null, position int not null, name text collate "C", value text not null, primary key (job, position)
) with (${vacuumed});
create unique index if not exists holdfast_job_entry_name on holdfast_job_entry (name) where name is not null;
create table if not exists holdfast_job_rate (
  name text collate "C" primary key, scope text collate "C" not null, rate text not null, expires bigint not null);
create index if not exists holdfast_job_rate_expires on holdfast_job_rate (scope, expires);
`

const given = `json_to_recordset(p_jobs) as (
  id text, input text, meta text, grp text, priority int, delay bigint, child boolean, debounce text, latest bigint,
  value text, name text)`
const state = (job: string): string =>
  `case when ${job}.delay = 0 then 'waiting' else 'delayed' end`

/**
 * Returns those that were not added, as `[place, id of the debounced job, input, meta]`. Plain jobs are inserted in one statement,
 * the others one by one. Both go in the order of ids, so two calls do not deadlock.
 */
export const addFunction: string = `
create or replace function holdfast_job_add(p_scope text, p_jobs json) returns text
language plpgsql ${planned} as $add$
declare
  v_now bigint := ${nowMs};
  v_answers json[] := '{}';
  j record;
  r record;
begin
  for j in
    with asked as materialized (
      select *, nextval('holdfast_job_seq') as seq from rows from (${given}) with ordinality),
    inserted as (
      insert into holdfast_job (seq, created, changed, due, priority, child, key, scope, id, grp, state, status, meta, input)
      select seq, v_now, v_now, v_now + delay, priority, child, p_scope || id, p_scope, id, grp, ${state('asked')}, ${state('asked')}, meta, input
      from asked where debounce is null and value is null order by id collate "C"
      on conflict do nothing returning seq)
    select * from asked where seq not in (select seq from inserted) order by id collate "C"
  loop
    for round in 1..100 loop
      if j.debounce is not null then
        update holdfast_job set
          debounce = case when due > v_now then debounce end,
          input = case when due > v_now then j.input else input end,
          meta = case when due > v_now then j.meta else meta end,
          due = case when due > v_now then least(latest, v_now + j.delay) else due end
        where debounce is not null and scope || debounce = p_scope || j.debounce returning id, debounce into r;
        if r.debounce is not null then
          v_answers := v_answers || json_build_array(j.ordinality, r.id);
          exit;
        end if;
      end if;
      select seq, state, due, input, meta into r from holdfast_job where key = p_scope || j.id;
      if not found then
        insert into holdfast_job
          (seq, created, changed, due, latest, priority, entries, child, key, scope, id, grp, state, status, debounce, meta, input)
        values (j.seq, v_now, v_now, v_now + j.delay, v_now + j.latest, j.priority, (j.value is not null)::int, j.child,
          p_scope || j.id, p_scope, j.id, j.grp, ${state('j')}, ${state('j')}, j.debounce, j.meta, j.input)
        on conflict do nothing;
        if found then
          insert into holdfast_job_entry (job, position, name, value)
          select j.seq, 1, j.seq || ':' || j.name, j.value where j.value is not null;
          exit;
        end if;
      elsif r.state = 'ended' and r.due <= v_now then
        delete from holdfast_job where key = p_scope || j.id and seq = r.seq and state = 'ended' and due <= v_now;
        if found then delete from holdfast_job_entry where job = r.seq; end if;
      else
        v_answers := v_answers || json_build_array(j.ordinality, null, r.input, r.meta);
        exit;
      end if;
      if round = 100 then raise exception 'a job keeps changing while it is added' using errcode = '55P03'; end if;
    end loop;
  end loop;
  return array_to_json(v_answers)::text;
end $add$;
`
