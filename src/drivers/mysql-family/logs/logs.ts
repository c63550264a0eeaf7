/**
 * `LogStore` on MySQL and MariaDB, with one table of entries and a row for each partition of a consumer group. Appends to one
 * log are serialized. There are no notifications, so a reading process polls: ten times a second after a change, and once a
 * second when idle.
 *
 * The store is weaker than the port's contract in one case. After a failover to an asynchronous replica, entries can be
 * missing, new entries reuse their positions, and a group can read committed entries again. Groups skip no new entry (see
 * `../routines/logs.sql`).
 */
import type { LogCapabilities } from '../../../core/ports/log-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { ClosableLogStore, LogEngine } from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import { polledChanges } from '../../shared/polling/polled-changes.ts'
import type { MysqlConnection } from '../client.ts'
import { mysqlLogEntries } from './entries.ts'
import { mysqlLogGroups } from './groups.ts'
import { createLogHandles, type NumericColumn } from './handles.ts'

const capabilities: LogCapabilities = {
  ttlMinMs: 100,
  openTransactions: 'own',
  durability: 'as the server is set: innodb_flush_log_at_trx_commit, on one machine',
}

/** The database must have the tables and procedures of logs: see `schema.ts`. */
export function mysqlLogs(
  connection: MysqlConnection,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): ClosableLogStore {
  const logs = createLogHandles(connection, namespace, (log) => members.notify(log))

  const pollWith = (statement: string) =>
    polledChanges(
      runtime.timers,
      connection.outages(`polling for log entries in ${connection.product}`),
      async (log) => {
        const values = [`${namespace}:${log}`]
        const [row] = await connection.query<{ seen: NumericColumn | null }>(statement, values)
        return String(row?.seen)
      },
    )
  const entries = pollWith('select appended as seen from holdfast_log where name = ?')
  const members = pollWith(`select sum(g.changes) as seen from holdfast_log l
    join holdfast_log_group g on g.log = l.id where l.name = ?`)

  const engine: LogEngine = {
    capabilities,
    ...mysqlLogEntries({ connection, logs, notify: entries.notify }),
    ...mysqlLogGroups({ connection, logs, notify: members.notify }),
    declare: logs.declare,
    listen(log, listener) {
      const endEntries = entries.watch(log, () => listener.entries())
      const endMembers = members.watch(log, () => listener.members())
      return () => {
        endEntries()
        endMembers()
      }
    },
  }
  return logStore(engine, runtime)
}
