/**
 * Finds jobs in the outbox of a database that also stores the jobs. They come from before a move into that database, or from
 * a process that reaches it through two drivers. That process marks its rows, because others may be for jobs on another engine.
 */

import { outcomeOf } from '../../../../core/errors/errors.ts'
import type { DatabaseStore } from '../../../../core/ports/database-store.ts'
import type { JobStore } from '../../../../core/ports/jobs/job-store.ts'
import type { HoldfastNode } from '../../../../core/ports/node.ts'
import { openOnce } from '../../../../core/runtime/lifecycle/open-once.ts'
import { trackOutage } from '../../../../core/runtime/lifecycle/outage.ts'
import { hasTable } from '../../../../core/runtime/migrations/sql-target.ts'
import { processWide } from '../../../../core/runtime/modules/process-wide.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { locationSql } from '../../../../core/runtime/text/database-location.ts'
import { hasOutboxRows, outboxName } from './pending-rows.ts'

const pollEveryMs = 10_000

const checksAfterMove = processWide(
  'aliases.leftoverChecks',
  () => new WeakMap<HoldfastNode, () => Promise<boolean>>(),
)
const watches = processWide(
  'leftovers.watches',
  () => new WeakMap<HoldfastNode, { hasFound: boolean }>(),
)

export const hasFoundLeftovers = (node: HoldfastNode): boolean =>
  watches.get(node)?.hasFound === true

/** The node's database, if the jobs are not in it, or its outbox has had some nevertheless. */
export async function findOutboxDatabase(
  node: HoldfastNode,
  store: JobStore,
): Promise<DatabaseStore | undefined> {
  const database = node.hasEngine('database') ? await node.port('database') : undefined
  if (database === undefined || database !== store.database || hasFoundLeftovers(node))
    return database
  if (!store.wasMoved) return undefined
  const check = checksAfterMove.get(node) ?? openOnce(() => hasOutboxRows(node, database, 'any'))
  checksAfterMove.set(node, check)
  return (await check()) ? database : undefined
}

/** Whether another driver reaches the database of the jobs. */
export async function isDatabaseOf(store: JobStore, database: DatabaseStore): Promise<boolean> {
  const { dialect } = database
  if (dialect === 'sqlite' || store.database?.dialect !== dialect) return false
  if (store.database.schema !== database.schema) return false
  const select = { text: `SELECT ${locationSql(dialect)} AS location`, values: [] }
  const [one, other] = await Promise.all([database.run(select), store.database.run(select)])
  return String(one.rows[0]?.location) === String(other.rows[0]?.location)
}

/** Polls the outbox until it has a job, and then starts the relay. A node has one such poll for all names. */
export function relayLeftovers(
  node: HoldfastNode,
  store: JobStore,
  database: DatabaseStore,
  startRelay: () => Promise<void>,
): void {
  if (watches.has(node)) return
  const watch = { hasFound: false }
  watches.set(node, watch)
  const { signal, runtime } = node
  const task = `the search for jobs in the outbox "${outboxName}"`
  const outage = trackOutage(node, { task, signal })
  const everyMs = Math.max(pollEveryMs, store.pollMs)
  let isCreated = false

  /** @returns whether to poll again. */
  async function poll(): Promise<boolean> {
    try {
      // A query of a missing table would fill the server's log.
      isCreated ||= await hasTable(database, 'holdfast_outbox')
      watch.hasFound ||= isCreated && (await hasOutboxRows(node, database, 'local'))
      if (watch.hasFound) await startRelay()
      outage.recovered()
      return !watch.hasFound
    } catch (error) {
      outage.failed(error)
      // The role may have no right to read the table.
      return watch.hasFound || outcomeOf(error) !== 'invalid'
    }
  }

  // Each poll is a task of its own, because a stopping node waits for its tasks before it aborts its signal.
  function spawnPoll(): void {
    runtime.tasks.spawn('job-outbox-leftovers', async () => {
      if (!(await poll())) return
      sleep(runtime.timers, everyMs, { signal, background: true }).then(spawnPoll, () => {})
    })
  }
  spawnPoll()
}
