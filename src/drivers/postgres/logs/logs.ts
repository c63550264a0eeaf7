/**
 * `LogStore` on Postgres, with one table of entries ordered by transaction, and a row for each partition of a consumer group.
 *
 * The oldest open transaction on the server holds back all readers. Monitor its age, and let no session idle in a transaction.
 *
 * The store is weaker than the port's contract in one case. After a failover to an asynchronous replica, entries can be
 * missing, and a group can read committed entries again.
 */

import type { LogCapabilities } from '../../../core/ports/log-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { ClosableLogStore } from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import type { PostgresConnection } from '../client.ts'
import { postgresLogEntries } from './entries.ts'
import { postgresLogGroups } from './groups.ts'
import { postgresLogNames } from './names.ts'

export interface PostgresLogsOptions {
  readonly runtime: Runtime
  /** The prefix of every log's name. */
  readonly namespace: string
  /** Called when the row of a log is gone. */
  readonly onEmptied?: () => void
}

const capabilities: LogCapabilities = {
  ttlMinMs: 100,
  openTransactions: 'all',
  durability: 'on disk at the commit; on a standby as synchronous_commit is set',
}

/** Requires the tables of `postgresStoreSchema`. */
export function postgresLogs(
  connection: PostgresConnection,
  { runtime, namespace, onEmptied }: PostgresLogsOptions,
): ClosableLogStore {
  const names = postgresLogNames(connection, namespace, onEmptied)
  const entries = postgresLogEntries(connection, runtime, names)
  const groups = postgresLogGroups(names)
  return logStore({ capabilities, ...entries, ...groups }, runtime)
}
