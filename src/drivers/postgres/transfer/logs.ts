/**
 * Logs in Postgres, for `holdfast move`. An entry from another engine gets its time in microseconds as its transaction id.
 * The log's offset makes later entries continue from the clock, or from the highest stored id (`002-topic-positions.sql`).
 */
import type { Position } from '../../../core/ports/log-store.ts'
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { LogItem } from '../../../core/ports/transfer/log-items.ts'
import { type LogWriter, logCollection, type PositionFormat } from '../../shared/transfer/logs.ts'
import {
  type LogQueries,
  readOwnerRow,
  sqlLogReader,
} from '../../shared/transfer/message-tables.ts'
import { postgresLogNames } from '../logs/names.ts'
import type { PostgresTransferContext } from './context.ts'
import { messageTables, toEpochMs, toTimestamp } from './messages.ts'

const parsePosition = (position: Position) => position.split('-').map(BigInt) as [bigint, bigint]
const formatPosition = (xid: bigint, number: bigint): Position =>
  `${String(xid).padStart(20, '0')}-${String(number).padStart(19, '0')}`

const format: PositionFormat = {
  zero: formatPosition(0n, 0n),
  next(previous, appendedAtMs) {
    const [xid, number] = parsePosition(previous)
    const timeUs = BigInt(appendedAtMs) * 1_000n
    return formatPosition(timeUs > xid ? timeUs : xid, number + 1n)
  },
  before: (first) => formatPosition(parsePosition(first)[0], parsePosition(first)[1] - 1n),
  floor: (timeMs) => formatPosition(BigInt(timeMs) * 1_000n, 0n),
  isBehind: (checkpoint, removed) => checkpoint < removed,
}

const position = (xid: string, number: string): string =>
  `lpad(${xid}::text, 20, '0') || '-' || lpad(${number}::text, 19, '0') as position`

/** Unlike a group's reads, these do not wait for open transactions: those belong to other namespaces. */
const queries: LogQueries = {
  removed: `select ${position('removed_xid', 'removed_number')} from holdfast_log_partition
    where log = ?::int and partition = ?::int and removed_xid > '0'`,
  checkpoints: `select g.name, c.position from holdfast_log_group g join holdfast_log_claim c on c.group_id = g.id
    where g.log = ?::int and c.partition = ?::int`,
  entries: {
    columns: `${position('xid', 'number')}, ${toEpochMs('appended')} as appended_ms, id, key as lane, headers, body`,
    from: `from holdfast_log_entry where log = ?::int and partition = ?::int
      and (xid, number) > (?::text::xid8, ?::text::bigint) order by xid, number`,
  },
}

/** Without `server_start`, the first user of the log checks the offset against what is stored. */
const offsetStatement = `
update holdfast_log set server_start = null, history = null,
  xid_offset = floor(extract(epoch from clock_timestamp()) * 1000000) - pg_snapshot_xmin(pg_current_snapshot())::text::bigint
where name = $1::text`

const holderStatement =
  'insert into holdfast_log_group (log, name) values ($1::int, $2::text) on conflict do nothing'

const removedStatement = `
insert into holdfast_log_partition (log, partition, removed_xid, removed_number)
values ($1::int, $2::int, $3::text::xid8, $4::text::bigint)
on conflict (log, partition) do update set removed_xid = excluded.removed_xid, removed_number = excluded.removed_number`

/** The setting keeps the trigger from shifting an id that happens to be this transaction's. */
const entriesStatement = `
with unshifted as materialized (select set_config('holdfast.has_offset', 'on', true))
insert into holdfast_log_entry (log, partition, xid, horizon, number, appended, id, key, headers, body)
overriding system value
select $1::int, $2::int, e.xid::xid8, e.xid::xid8, e.number::bigint, ${toTimestamp('e.ms')}, e.id, e.key, e.headers, e.body
from unshifted, json_to_recordset($3::text::json)
  as e (xid text, number text, ms bigint, id text, key text, headers text, body text)
on conflict do nothing`

const checkpointsStatement = `
with wanted as (select * from json_to_recordset($3::text::json) as c ("group" text, position text)),
known as (select g.id, g.name from holdfast_log_group g where g.log = $1::int),
made as (
  insert into holdfast_log_group (log, name)
  select $1::int, w."group" from wanted w where w."group" not in (select name from known) returning id, name)
insert into holdfast_log_claim (group_id, partition, position)
select g.id, $2::int, w.position from wanted w join (table known union all table made) g on g.name = w."group"
on conflict (group_id, partition) do update set position = excluded.position`

export function postgresLogTransfer(context: PostgresTransferContext): Collection<LogItem> {
  const { connection, runtime, namespace } = context
  const tables = messageTables(context)
  const writer: LogWriter = {
    async create(log, shape) {
      await postgresLogNames(connection, namespace).declare(log, shape)
      await connection.query(offsetStatement, [`${namespace}:${log}`])
    },
    async addHolder(log, group) {
      const { id } = await readOwnerRow(tables, 'log', log)
      await connection.query(holderStatement, [-id, group])
    },
    async add(log, { partition, start, entries, checkpoints }) {
      const { id } = await readOwnerRow(tables, 'log', log)
      const run = (text: string, ...values: string[]) =>
        connection.query(text, [id, partition, ...values])
      const rows = entries.map(({ position, appendedAtMs: ms, headers, ...entry }) => {
        const [xid, number] = parsePosition(position).map(String)
        return { ...entry, xid, number, ms, headers: headers && JSON.stringify(headers) }
      })
      if (start?.hasRemoved)
        await run(removedStatement, ...parsePosition(start.position).map(String))
      if (rows.length > 0) await run(entriesStatement, JSON.stringify(rows))
      if (checkpoints.length > 0) await run(checkpointsStatement, JSON.stringify(checkpoints))
    },
  }
  return logCollection(format, sqlLogReader(tables, queries), writer, runtime.clock)
}
