/**
 * Logs in SQLite, for `holdfast move`.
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
import { holderStatement } from '../logs/group-statements.ts'
import { sqliteLogNames } from '../logs/names.ts'
import type { SqliteTransferContext } from './context.ts'
import { messageTables, replaceRows } from './messages.ts'

const queries: LogQueries = {
  removed: `
    SELECT position FROM (
      SELECT before_first, coalesce((SELECT min(number) - 1 FROM holdfast_log_entry e
        WHERE e.log = p.log AND e.partition = p.partition), last) AS position
      FROM holdfast_log_partition p WHERE log = ? AND partition = ?)
    WHERE position > before_first`,
  checkpoints: `
    SELECT g.name, c.position FROM holdfast_log_group g JOIN holdfast_log_claim c ON c.group_id = g.id
    WHERE g.log = ? AND c.partition = ?`,
  entries: {
    columns: 'number AS position, appended_ms, id, key AS lane, headers, body',
    from: `FROM holdfast_log_entry
      WHERE log = ? AND partition = ? AND number > CAST(? AS INTEGER) ORDER BY number`,
  },
}

const SET_LAST = 'UPDATE holdfast_log_partition SET last = ?3 WHERE log = ?1 AND partition = ?2'

const GROUPS = `
  INSERT OR IGNORE INTO holdfast_log_group (log, name) SELECT ?1, value ->> 0 FROM json_each(?2)`

const CHECKPOINTS = `
  INSERT OR REPLACE INTO holdfast_log_claim (group_id, partition, position)
  SELECT g.id, ?3, e.value ->> 1
  FROM json_each(?2) e CROSS JOIN holdfast_log_group g ON g.log = ?1 AND g.name = e.value ->> 0`

export function sqliteLogTransfer(context: SqliteTransferContext): Collection<LogItem> {
  const { file, runtime, namespace } = context
  const tables = messageTables(context)
  const writer: LogWriter = {
    create: sqliteLogNames(file, namespace, 'full').declare,
    async addHolder(log, group) {
      const { id } = await readOwnerRow(tables, 'log', log)
      await file.run({ statements: [holderStatement(id, group, true)] })
    },
    async add(log, { partition, start, entries, last, checkpoints }) {
      const { id } = await readOwnerRow(tables, 'log', log)
      const beforeFirst = start && Number(start.position) - Number(start.hasRemoved)
      const groups = JSON.stringify(
        checkpoints.map(({ group, position }) => [group, position && Number(position)]),
      )
      const statements = [
        replaceRows(
          'holdfast_log_partition',
          'log, partition, before_first, last',
          start ? [[id, partition, beforeFirst, 0]] : [],
        ),
        replaceRows(
          'holdfast_log_entry',
          'log, partition, number, appended_ms, id, key, headers, body',
          entries.map((entry) => [
            id,
            partition,
            Number(entry.position),
            entry.appendedAtMs,
            entry.id,
            entry.key,
            entry.headers && JSON.stringify(entry.headers),
            entry.body,
          ]),
        ),
        { sql: SET_LAST, parameters: [id, partition, Number(last)] },
        { sql: GROUPS, parameters: [id, groups] },
        { sql: CHECKPOINTS, parameters: [id, groups, partition] },
      ]
      await file.run({ statements })
    },
  }
  return logCollection(numberedPositions, sqlLogReader(tables, queries), writer, runtime.clock)
}
