/**
 * After any restore of a database, counters that do not follow a clock must be advanced past the values that the lost commits
 * used, and copies of its tables must forget those commits.
 */

import { requireInteger, requireNode, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { DatabaseStore } from '../../../core/ports/database-store.ts'
import type { Port, Stores } from '../../../core/ports/driver.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { isMissingTable } from '../../../core/sql/join/join.ts'
import { skipSequences } from '../../coordination/ids/sequence.ts'

export interface AfterRestoreOptions {
  /**
   * How far every `sequence` jumps. It must exceed what any of them has reserved since the restored moment. 0 to 10^15.
   * @defaultValue 1_000_000
   */
  readonly skip?: number
}

const names = optionNames<AfterRestoreOptions>({ skip: true })

/**
 * Moves sequences, the positions of events, and the positions of topics on SQLite past those that a restore has lost.
 * It also sends `reset` to the caches, search indexes and groups that follow a table of the node's `database`.
 *
 * Call it on a node with the application's engines, after the restore and before the application starts. It is safe to
 * repeat; sequences then jump again. Fencing tokens, record versions and snowflakes follow the clock and do not need it.
 *
 * @example
 * await afterRestore(node, { skip: 1_000_000 })
 */
export async function afterRestore(
  node: HoldfastNode,
  options: AfterRestoreOptions = {},
): Promise<void> {
  requireNode(node)
  requireOptions('options of afterRestore', options)
  checkOptionNames(node, 'afterRestore()', options, names)
  const { skip = 1_000_000 } = options
  requireInteger('skip', skip, 0, 10 ** 15)
  const store = async <Name extends Port>(port: Name): Promise<Stores[Name] | undefined> =>
    node.hasEngine(port) ? node.port(port) : node.sharedPort?.(port)
  const [records, logs, database] = [
    await store('records'),
    await store('logs'),
    await store('database'),
  ]
  if (records && skip > 0) await skipSequences(records, skip)
  await logs?.advancePositions?.()
  if (database === undefined) return
  await resetFollowers(database)
  await advanceEvents(database, Math.floor(node.runtime.clock.wallMs()) * 1_024)
}

/** For all namespaces, because the whole database was restored. A change without keys is a reset. */
async function resetFollowers(database: DatabaseStore): Promise<void> {
  if (!(await hasTable(database, 'holdfast_change_feed'))) return
  const text = 'INSERT INTO holdfast_change (feed) SELECT feed FROM holdfast_change_feed'
  await database.run({ text, values: [] })
}

/** `floor` comes from the clock, so that a second restore of the same backup does not repeat positions either. */
async function advanceEvents(database: DatabaseStore, floor: number): Promise<void> {
  const run = (text: string, ...values: bigint[]) => database.run({ text, values })
  try {
    await run('SELECT 1 FROM holdfast_event LIMIT 1')
  } catch (error) {
    if (isMissingTable(error)) return
    throw error
  }
  if (database.dialect === 'postgres') {
    const sequence = "pg_get_serial_sequence('holdfast_event', 'seq')"
    await run(
      `SELECT setval(${sequence}, greatest(nextval(${sequence}), ?::bigint))`,
      BigInt(floor),
    )
    return
  }
  if (database.dialect === 'mysql') {
    // Unlike ALTER TABLE, a row moves the counter without DDL rights. No aggregate has a path without a slash.
    const row =
      "(seq, aggregate, `key`, revision, id, events, at) VALUES (?, '-', '-', 0, '-', '[]', 0)"
    const remove = () => run("DELETE FROM holdfast_event WHERE aggregate = '-'")
    await remove() // left by an interrupted call
    await run(`INSERT IGNORE INTO holdfast_event ${row}`, BigInt(floor))
    await remove()
    return
  }
  const isOurs = "name = 'holdfast_event'"
  await run(
    `INSERT INTO sqlite_sequence SELECT 'holdfast_event', 0 WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE ${isOurs})`,
  )
  await run(`UPDATE sqlite_sequence SET seq = max(seq, ?) WHERE ${isOurs}`, BigInt(floor))
}
