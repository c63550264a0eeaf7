/**
 * After any restore of a database, counters that do not follow a clock must be advanced past the values that the lost commits
 * used, and copies of its tables must forget those commits.
 */

import { errorMessage } from '../../../core/errors/describe-error.ts'
import { UnavailableError } from '../../../core/errors/errors.ts'
import { requireInteger, requireNode, requireOptions } from '../../../core/options/arguments.ts'
import { checkOptionNames, optionNames } from '../../../core/options/option-names.ts'
import type { RestoredTables } from '../../../core/ports/data/backup-engine.ts'
import type { Port, Stores } from '../../../core/ports/driver.ts'
import type { HoldfastNode } from '../../../core/ports/node.ts'
import type { SqlDialect } from '../../../core/ports/transaction.ts'
import { hasTable } from '../../../core/runtime/migrations/sql-target.ts'
import { markRestoredSql } from '../../coordination/ids/gapless-sequence.ts'
import { sequenceRecords, skipSequences } from '../../coordination/ids/sequence.ts'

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
 * It also sends `reset` to the caches, search indexes and groups that follow a table of the node's `database`, and makes
 * gapless sequences wait for `continueAfter`.
 *
 * A backup's `restore` does all this itself. After a restore by another program, call it on a node with the application's
 * engines, before the application starts. It is safe to repeat; sequences then jump again.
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
  const skip = resolveSkip(options)
  const store = async <Name extends Port>(port: Name): Promise<Stores[Name] | undefined> =>
    node.hasEngine(port) ? node.port(port) : node.sharedPort?.(port)
  const records = await store('records')
  const logs = await store('logs')
  const database = await store('database')
  if (records && skip > 0) await skipSequences(records, skip)
  await logs?.advancePositions?.()
  if (database === undefined) return
  await advanceTables(node, {
    dialect: database.dialect,
    has: (table) => hasTable(database, table),
    run: async (text) => void (await database.run({ text, values: [] })),
  })
}

/** @throws {InvalidArgumentError} */
export function resolveSkip({ skip = 1_000_000 }: AfterRestoreOptions): number {
  requireInteger('skip', skip, 0, 10 ** 15)
  return skip
}

/** What `afterRestore` does, on a copy that has not appeared yet. The engine moves the positions of its topics. */
export async function finishRestore(
  node: HoldfastNode,
  tables: RestoredTables,
  skip: number,
): Promise<void> {
  try {
    if (skip > 0)
      await tables.skipCounters({ ...sequenceRecords, by: skip, namespace: node.namespace })
    await advanceTables(node, tables)
  } catch (cause) {
    throw new UnavailableError(
      `the numbers in the restored copy could not be advanced: ${errorMessage(cause)}; restore with exact: true, repair the copy, and call afterRestore()`,
      { cause },
    )
  }
}

type Tables = Pick<RestoredTables, 'has' | 'run'> & { readonly dialect: SqlDialect }

/** For all namespaces, because the whole database was restored. */
async function advanceTables({ runtime }: HoldfastNode, tables: Tables): Promise<void> {
  const { dialect, has, run } = tables
  if (await has('holdfast_sequence')) await run(markRestoredSql(dialect))
  // A change without keys is a reset.
  if (await has('holdfast_change_feed'))
    await run('INSERT INTO holdfast_change (feed) SELECT feed FROM holdfast_change_feed')
  if (await has('holdfast_event'))
    await advanceEvents(tables, Math.floor(runtime.clock.wallMs()) * 1_024)
}

/** `floor` comes from the clock, so that a second restore of the same backup does not repeat positions either. */
async function advanceEvents({ dialect, run }: Tables, floor: number): Promise<void> {
  if (dialect === 'postgres') {
    const sequence = "pg_get_serial_sequence('holdfast_event', 'seq')"
    return run(`SELECT setval(${sequence}, greatest(nextval(${sequence}), ${floor}))`)
  }
  if (dialect === 'mysql') {
    // Unlike ALTER TABLE, a row moves the counter without DDL rights. No aggregate has a path without a slash.
    const columns = '(seq, aggregate, `key`, revision, id, events, at)'
    const remove = () => run("DELETE FROM holdfast_event WHERE aggregate = '-'")
    await remove() // left by an interrupted call
    await run(
      `INSERT IGNORE INTO holdfast_event ${columns} VALUES (${floor}, '-', '-', 0, '-', '[]', 0)`,
    )
    return remove()
  }
  const isOurs = "name = 'holdfast_event'"
  await run(
    `INSERT INTO sqlite_sequence SELECT 'holdfast_event', 0 WHERE NOT EXISTS (SELECT 1 FROM sqlite_sequence WHERE ${isOurs})`,
  )
  await run(`UPDATE sqlite_sequence SET seq = max(seq, ${floor}) WHERE ${isOurs}`)
}
