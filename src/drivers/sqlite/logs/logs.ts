/**
 * Logs in one SQLite file, for the processes of one machine. Appending waits for the disk; checkpoints do not.
 */

import type { LogCapabilities } from '../../../core/ports/log-store.ts'
import type { Runtime } from '../../../core/runtime/runtime.ts'
import type { SqlFile } from '../../../core/runtime/sql.ts'
import type { ClosableLogStore, LogEngine } from '../../shared/logs/log-engine.ts'
import { logStore } from '../../shared/logs/log-store.ts'
import { createDueClock } from '../due-clock.ts'
import { advancePositions } from './advance-positions.ts'
import { sqliteLogEntries } from './entries.ts'
import { sqliteLogGroups } from './groups.ts'
import { sqliteLogNames } from './names.ts'

export interface SqliteLogsOptions {
  readonly runtime: Runtime
  /** Logs of two namespaces never see each other. */
  readonly namespace: string
  /** With `relaxed`, a power cut may lose the latest entries. Default: `full`. */
  readonly durability?: 'full' | 'relaxed'
}

const capabilitiesOf = (durability: 'full' | 'relaxed'): LogCapabilities => ({
  ttlMinMs: 100,
  openTransactions: 'own',
  durability:
    durability === 'full'
      ? 'survives a power cut once the call returned'
      : 'survives the death of the process; a power cut may take the last calls',
})

/** The file must have `002-counter.sql` and `002-logs.sql` among its migrations. Closing the store leaves the file open. */
export function sqliteLogs(file: SqlFile, options: SqliteLogsOptions): ClosableLogStore {
  const { runtime, namespace } = options
  return {
    ...logStore(sqliteLogEngine(file, options), runtime),
    advancePositions: () => advancePositions(file, runtime.clock, namespace),
  }
}

/** For a server whose members are on other machines. */
export function sqliteLogEngine(
  file: SqlFile,
  { runtime, namespace, durability = 'full' }: SqliteLogsOptions,
): LogEngine {
  const readClock = createDueClock(runtime.clock)
  const names = sqliteLogNames(file, namespace, durability)
  const entries = sqliteLogEntries(file, names, readClock, durability)
  const groups = sqliteLogGroups(file, names, readClock)
  return { capabilities: capabilitiesOf(durability), ...entries, ...groups }
}
