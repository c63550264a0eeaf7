/**
 * Logs in MariaDB and MySQL, for `holdfast move`.
 */
import type { Collection } from '../../../core/ports/transfer/collection.ts'
import type { LogItem } from '../../../core/ports/transfer/log-items.ts'
import { type LogWriter, logCollection } from '../../shared/transfer/logs.ts'
import {
  type LogQueries,
  numberedPositions,
  readOwnerRow,
  sqlLogReader,
} from '../../shared/transfer/message-tables.ts'
import { splitIntoPackets } from '../packets.ts'
import { longText, varchar } from '../sql.ts'
import type { MysqlTransferContext } from './context.ts'
import { jsonRows, messageTables } from './messages.ts'

const nameText = varchar(200)

const queries: LogQueries = {
  removed: `select position from (
    select coalesce((select e.seq - 1 from holdfast_log_entry e force index (primary)
      where e.log = p.log and e.part = p.part order by e.seq limit 1), p.newest) as position
    from holdfast_log_partition p where p.log = ? and p.part = ?) as removed where position > 0`,
  checkpoints: `select g.name, c.seq as position from holdfast_log_group g
    join holdfast_log_claim c on c.group_id = g.id where g.log = ? and c.part = ?`,
  entries: {
    columns: 'seq as position, appended div 1000 as appended_ms, id, lane, headers, body',
    from: `from holdfast_log_entry force index (primary)
      where log = ? and part = ? and seq > cast(? as signed) order by seq`,
  },
}

const entriesStatement = `replace into holdfast_log_entry (log, part, seq, appended, id, lane, headers, body)
  select ?, ?, j.seq, j.ms * 1000, j.id, j.lane, j.headers, j.body
  from ${jsonRows({ seq: 'bigint', ms: 'bigint', id: nameText, lane: nameText, headers: longText, body: longText })}`

const endStatement = `update holdfast_log l join holdfast_log_partition p on p.log = l.id
  set p.newest = cast(? as signed), l.appended = greatest(l.appended, cast(? as signed) * 1000)
  where l.id = ? and p.part = ?`

const checkpointRows = jsonRows({ name: nameText, seq: 'bigint' })
const groupsStatement = `insert ignore into holdfast_log_group (log, name) select ?, j.name from ${checkpointRows}`
const checkpointsStatement = `replace into holdfast_log_claim (group_id, part, seq)
  select g.id, ?, j.seq from ${checkpointRows} straight_join holdfast_log_group g on g.log = ? and g.name = j.name`

export function mysqlLogTransfer(context: MysqlTransferContext): Collection<LogItem> {
  const { connection, runtime, namespace } = context
  const tables = messageTables(context)
  const { write } = tables
  const writer: LogWriter = {
    create: (log, { partitions, retainMs, lengthMax }) =>
      connection.call('holdfast_log_declare', [
        `${namespace}:${log}`,
        partitions,
        retainMs,
        lengthMax,
      ]),
    async addHolder(log, name) {
      const { id } = await readOwnerRow(tables, 'log', log)
      await write(groupsStatement, -id, JSON.stringify([{ name }]))
    },
    async add(log, { partition, entries, last, checkpoints }) {
      const { id } = await readOwnerRow(tables, 'log', log)
      for (const packet of splitIntoPackets(entries)) {
        const rows = packet.map(({ position, appendedAtMs: ms, key: lane, headers, ...entry }) => {
          return {
            ...entry,
            seq: Number(position),
            ms,
            lane,
            headers: headers && JSON.stringify(headers),
          }
        })
        await write(entriesStatement, id, partition, JSON.stringify(rows))
      }
      const lastMs = entries.at(-1)?.appendedAtMs ?? 0
      await write(endStatement, BigInt(last), BigInt(lastMs), id, partition)
      if (checkpoints.length === 0) return
      const groups = JSON.stringify(
        checkpoints.map(({ group, position }) => ({
          name: group,
          seq: position && Number(position),
        })),
      )
      await write(groupsStatement, id, groups)
      await write(checkpointsStatement, partition, groups, id)
    },
  }
  return logCollection(numberedPositions, sqlLogReader(tables, queries), writer, runtime.clock)
}
