/**
 * Logs in MariaDB: one table of entries, and a row for each partition of a group. The writers of one log take turns.
 * There are no notifications: a process that reads a log polls it, ten times a second after a change and once when idle.
 *
 * Weaker than the port in one case: after a failover to an asynchronous replica, entries can be missing, new entries
 * get their positions, and a group can read again what it had committed.
 */
import type { LogCapabilities, LogShape } from '../../../ports/log-store.ts'
import type { Runtime } from '../../../runtime/runtime.ts'
import { logDefaults } from '../../shared/logs/log-arguments.ts'
import type { ClosableLogStore, LogEngine } from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import { polledChanges } from '../../shared/polling/polled-changes.ts'
import type { MariadbConnection } from '../client.ts'
import { type Counted, mariadbLogEntries } from './entries.ts'
import { groupTables } from './group-tables.ts'
import { mariadbLogGroups } from './groups.ts'
import { entryTables } from './tables.ts'

export const logTables: readonly string[] = [...entryTables, ...groupTables]

const capabilities: LogCapabilities = {
  ttlMinMs: 100,
  openTransactions: 'own',
  durability: 'as the server is set: innodb_flush_log_at_trx_commit, on one machine',
}

interface LogRow {
  readonly id: number
  readonly parts: number
  readonly retain_ms: Counted
  readonly length_max: number
}

/** The connection must have `logTables`. */
export function mariadbLogs(
  connection: MariadbConnection,
  { runtime, namespace }: { readonly runtime: Runtime; readonly namespace: string },
): ClosableLogStore {
  const ids = new Map<string, number>()

  async function declare(log: string, wanted: Partial<LogShape>): Promise<LogRow> {
    const { partitions = logDefaults.partitions, retainMs = null, lengthMax = null } = wanted
    const values = [`${namespace}:${log}`, partitions, retainMs, lengthMax]
    const [[row]] = (await connection.call('holdfast_log_declare', values)) as [[LogRow]]
    ids.set(log, row.id)
    return row
  }
  const idOf = async (log: string): Promise<number> => ids.get(log) ?? (await declare(log, {})).id

  const polled = (statement: string) =>
    polledChanges(
      runtime.timers,
      connection.outages('polling for log entries in MariaDB'),
      async (log) => {
        const [row] = await connection.query<{ seen: Counted | null }>(statement, [await idOf(log)])
        return String(row?.seen)
      },
    )
  const entries = polled('select appended as seen from holdfast_log where id = ?')
  const members = polled('select sum(changes) as seen from holdfast_log_group where log = ?')

  const engine: LogEngine = {
    capabilities,
    ...mariadbLogEntries({ connection, idOf, notify: entries.notify }),
    ...mariadbLogGroups({ connection, idOf, notify: members.notify }),
    async declare(log, wanted) {
      const { parts, retain_ms, length_max } = await declare(log, wanted)
      return { partitions: parts, retainMs: Number(retain_ms), lengthMax: length_max }
    },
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
