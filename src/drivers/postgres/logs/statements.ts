/**
 * The statements of logs in Postgres. In each, `$1` is the id of the log and the last parameter its name.
 */
import { withIdCheck } from '../server/row-ids.ts'

/** The suffix in the name of every group member that can read beyond a jump. Must agree with `002-topic-positions.sql`. */
export const memberSuffix = '+'

/** Adds a bigint to a transaction id, which has no arithmetic of its own. */
const shiftXid = (xid: string, offset: string): string =>
  `((${xid})::text::bigint + ${offset})::text::xid8`
/** Entries below this transaction id are either committed or never will be. */
const horizon = (offset: string): string =>
  shiftXid('pg_snapshot_xmin(pg_current_snapshot())', offset)

export const channelPrefix = 'holdfast_log_'

const offset = 'holdfast_log_offset($1::int)'
const channel = `'${channelPrefix}' || $1::int`

const unchecked = {
  append: `
with shift as materialized (select ${offset} as amount),
own as materialized (
  select ${shiftXid('pg_current_xact_id()', 'shift.amount')} as xid, ${horizon('shift.amount')} as horizon from shift)
insert into holdfast_log_entry (log, partition, xid, horizon, id, key, headers, body)
select $1::int, e.p, own.xid, own.horizon, e.i, e.k, e.h, e.b
from own, json_to_recordset($2::text::json) as e (n int, p int, i text, k text, h text, b text) order by e.n
returning xid::text, number::text`,
  read: `select * from holdfast_log_read($1::int, $2::text::json, ${offset})`,
  newest: `select ${horizon(offset)}::text as xid, '0' as number`,
  at: `select * from holdfast_log_at($1::int, $2::int, $3::float8, ${offset})`,
  now: `select date_part('epoch', clock_timestamp()) * 1000 as now_ms, $1::int as log`,
  sweep: `select holdfast_log_sweep($1::int, ${offset})::text as swept`,
  attend: `select holdfast_log_attend(
  $1::int, $2, $3, $4::float8, $5::text::json, $6::text::json, $7::text::json, ${channel}, ${offset})::text as answer`,
  commit: 'select array_to_json(holdfast_log_commit($1::int, $2, $3::text::json))::text as answer',
  release: `select holdfast_log_release($1::int, $2, $3::text::json, ${channel})::text as answer`,
  leave: `select holdfast_log_leave($1::int, $2, $3, ${channel})::text as answer`,
  stats: 'select * from holdfast_log_stats($1::int, $2)',
  // Even an insert that does nothing uses up an id.
  addHolder: `insert into holdfast_log_group (log, name) select -$1::int, $2::text
  where not exists (select from holdfast_log_group where log = -$1::int and name = $2::text) on conflict do nothing`,
  removeHolder: 'delete from holdfast_log_group where log = -$1::int and name = $2::text',
  holders: `select g.name, c.partition, c.position from holdfast_log_group h
  join holdfast_log_group g on g.log = $1::int and g.name = h.name
  join holdfast_log_claim c on c.group_id = g.id where h.log = -$1::int`,
  deleteGroup: `
with groups as (delete from holdfast_log_group where log in ($1::int, -$1::int) and name = $2::text returning id),
members as (delete from holdfast_log_member where group_id in (select id from groups))
delete from holdfast_log_claim where group_id in (select id from groups)`,
}

type LogStatements = Readonly<Record<keyof typeof unchecked, string>>

export const logStatements: LogStatements = Object.fromEntries(
  Object.entries(unchecked).map(([name, text]) => [name, withIdCheck('holdfast_log', text)]),
) as LogStatements
