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
import type { ClosableLogStore, LogEngine, LogListener } from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import { polledChanges } from '../../shared/polling/polled-changes.ts'
import type { MysqlConnection } from '../client.ts'
import type { Poll } from '../polls.ts'
import { varchar } from '../sql.ts'
import { mysqlLogEntries } from './entries.ts'
import { mysqlLogGroups } from './groups.ts'
import { createLogHandles } from './handles.ts'

const capabilities: LogCapabilities = {
  ttlMinMs: 100,
  openTransactions: 'own',
  durability: 'as the server is set: innodb_flush_log_at_trx_commit, on one machine',
}

const columns = `wanted ${varchar(310)} path '$[1]'`
const entriesPoll: Poll = {
  columns,
  answer: '(select appended from holdfast_log where name = k.wanted)',
}
const membersPoll: Poll = {
  columns,
  answer: `(select sum(g.changes) from holdfast_log l
    straight_join holdfast_log_group g on g.log = l.id where l.name = k.wanted)`,
}

/** The database must have the tables and procedures of logs: see `schema.ts`. */
export function mysqlLogs(
  connection: MysqlConnection,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): ClosableLogStore {
  const logs = createLogHandles(connection, namespace, (log) => members.notify(log))

  const changesOf = (poll: Poll) =>
    polledChanges(
      runtime,
      connection.outages(`polling for log entries in ${connection.product}`),
      async (log) => (await connection.poll(poll, `${namespace}:${log}`))[0] ?? null,
    )
  const entries = changesOf(entriesPoll)
  const members = changesOf(membersPoll)

  /** The appends of this process wake only the readers of their partitions. */
  const listeners = new Map<string, LogListener>()
  const onAppended = (log: string, partitions: readonly number[]): void =>
    listeners.get(log)?.entries(partitions)

  const engine: LogEngine = {
    capabilities,
    isPolled: true,
    ...mysqlLogEntries({ connection, logs }, onAppended),
    ...mysqlLogGroups({ connection, logs }, members.notify, runtime.timers),
    declare: logs.declare,
    listen(log, listener) {
      listeners.set(log, listener)
      const endEntries = entries.watch(log, () => listener.entries())
      const endMembers = members.watch(log, () => listener.members())
      return () => {
        listeners.delete(log)
        endEntries()
        endMembers()
      }
    },
  }
  return logStore(engine, runtime)
}
