/**
 * Watches the triggers of a table while the node runs. It installs them on a table that has replaced the followed one. It does
 * not restore them on the same table, because an operator may have removed them for an import.
 *
 * The *fingerprint* of the triggers changes when they are disabled or created again, and is absent while they do not work. Writes may have
 * been missed after any such change, so `recordFingerprint` records a reset as soon as the triggers work.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'
import { findUnfollowed, recordFingerprint } from './feeds.ts'
import type { KeyComparison } from './options.ts'
import type { Inspection } from './triggers/engine.ts'
import {
  type FollowedTable,
  inspectTable,
  installTriggers,
  missingTriggersError,
} from './triggers/install.ts'

const checkEveryMs = 5_000
const hourMs = 3_600_000

/** What the last check found. */
export interface TableState {
  readonly hasTriggers: boolean
  readonly comparison: KeyComparison | undefined
}

/** Checks once, and then in the background until `signal` aborts. */
export async function startMonitor(table: FollowedTable, signal: AbortSignal): Promise<TableState> {
  const { node, database, queries, feed } = table
  const { observer, runtime } = node
  const fields = { name: feed.name, table: feed.table }
  const task = `the check of the table changes "${feed.name}"`
  const outage = trackOutage(node, { task, signal })
  const triggers = trackOutage(node, { task, fields, signal, failedEvent: 'tableTriggersMissing' })
  let reportedWrites: string | undefined
  let unfollowedDueMs = 0
  /** Of the last table whose triggers worked. */
  let tableId: string | undefined
  const state = { hasTriggers: true, comparison: undefined as KeyComparison | undefined }

  async function inspectOrReinstall(): Promise<Inspection> {
    const found = await inspectTable(table)
    if (found.fingerprint !== undefined || found.tableId === tableId) return found
    state.hasTriggers = false
    await installTriggers(table)
    return inspectTable(table)
  }
  /** @returns `undefined` if the triggers do not work. */
  async function inspectTriggers(): Promise<Inspection | undefined> {
    try {
      const found = await inspectOrReinstall()
      const { fingerprint, missedWrites, repairs } = found
      if (fingerprint === undefined) throw missingTriggersError(table)
      tableId = found.tableId
      state.comparison = found.comparison
      triggers.recovered()
      if (missedWrites !== undefined && missedWrites !== reportedWrites)
        observer.event('tableTriggersIncomplete', {
          ...fields,
          missedWrites,
          statements: repairs.map((text) => inSchema(text, database.schema)),
        })
      reportedWrites = missedWrites
      return found
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      triggers.failed(error)
      return undefined
    }
  }
  async function check(): Promise<void> {
    const found = await inspectTriggers()
    state.hasTriggers = found !== undefined
    const isReset = await recordFingerprint(
      queries,
      feed,
      found?.fingerprint ?? '',
      found?.storageId,
    )
    if (isReset) observer.event('tableChangesReset', fields)
  }
  async function reportUnfollowed(): Promise<void> {
    if (runtime.clock.monotonicMs() < unfollowedDueMs) return
    const tables = await findUnfollowed(queries, database.schema, {
      idleMs: hourMs,
      includesStopped: false,
    })
    for (const unfollowed of tables) observer.event('tableUnfollowed', { ...unfollowed })
    unfollowedDueMs = runtime.clock.monotonicMs() + hourMs
  }
  async function run(): Promise<void> {
    for (;;) {
      await sleep(runtime.timers, checkEveryMs, { signal, background: true }).catch(() => {})
      if (signal.aborted) return
      await outage.track(check().then(reportUnfollowed)).catch(() => {})
    }
  }

  await check()
  void run()
  return state
}
