/**
 * Watches the triggers of a table while the node runs. It does not repair them, because an operator may have disabled them for an
 * import.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { trackOutage } from '../../core/runtime/lifecycle/outage.ts'
import { sleep } from '../../core/runtime/sleep.ts'
import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'
import { findUnfollowed, recordFingerprint } from './feeds.ts'
import { type FollowedTable, inspectTable, missingTriggersError } from './triggers/install.ts'

const checkEveryMs = 5_000
const hourMs = 3_600_000

/** Checks once, and then in the background until `signal` aborts. */
export async function startMonitor(table: FollowedTable, signal: AbortSignal): Promise<void> {
  const { node, database, queries, feed } = table
  const { observer, runtime } = node
  const fields = { name: feed.name, table: feed.table }
  const task = `the check of the table changes "${feed.name}"`
  const outage = trackOutage(node, { task, signal })
  const triggers = trackOutage(node, { task, fields, signal, failedEvent: 'tableTriggersMissing' })
  let reportedWrites: string | undefined
  let unfollowedDueMs = 0

  async function readFingerprint(): Promise<string> {
    try {
      const { fingerprint, missedWrites, repairs } = await inspectTable(table)
      if (fingerprint === undefined) throw missingTriggersError(table)
      triggers.recovered()
      if (missedWrites !== undefined && missedWrites !== reportedWrites)
        observer.event('tableTriggersIncomplete', {
          ...fields,
          missedWrites,
          statements: repairs.map((text) => inSchema(text, database.schema)),
        })
      reportedWrites = missedWrites
      return fingerprint
    } catch (error) {
      if (!(error instanceof ConfigurationError)) throw error
      triggers.failed(error)
      return ''
    }
  }
  async function check(): Promise<void> {
    if (await recordFingerprint(queries, feed, await readFingerprint()))
      observer.event('tableChangesReset', fields)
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
}
