/**
 * The user's own data in a separate SQLite file. Statements run in batches, which are rolled back unless each statement
 * matches the expected number of rows.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import {
  requireNode,
  requireObject,
  requireRuntime,
  requireText,
  shownValue,
} from '../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import type { SqlDatabase } from '../../core/ports/sql-database.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'

export interface SqliteDatabaseOptions {
  /** The file; not the one that `sqlite` uses. Created if absent, its folder must exist. */
  readonly path: string
  /** SQL scripts, applied in order, each once. Never edit one that was released; append. */
  readonly migrations: readonly string[]
}

/**
 * Opens a SQLite file for your own tables. Statements run in atomic batches on a worker thread, and features can join
 * those batches. The node closes the file when it stops.
 * @throws The errors of `SqlEngine.open`.
 * @example
 * const stock = await sqliteDatabase(node, {
 *   path: 'data/stock.db',
 *   migrations: ['CREATE TABLE stock (sku TEXT PRIMARY KEY, count INTEGER)'],
 * })
 */
export async function sqliteDatabase(
  node: HoldfastNode,
  options: SqliteDatabaseOptions,
): Promise<SqlDatabase> {
  requireNode(node)
  checkDatabase(options)
  // A part's name must be short, and the end of a path is what tells files apart.
  const name = options.path.slice(-200)
  return node
    .part('database', name, options, () => createDatabasePart(node.runtime, options))
    .opened()
}

function createDatabasePart(
  runtime: Runtime,
  options: SqliteDatabaseOptions,
): Part & { opened(): Promise<SqlDatabase> } {
  const opened = openOnce(() => openDatabase(runtime, options))
  const lifecycle = createLifecycle(`the database ${options.path}`, {
    close: async () => (await opened.settled())?.close(),
  })
  return { ...lifecycle.running, opened }
}

/** The same without a node. Closing finishes what was sent. */
export async function openDatabase(
  runtime: Runtime,
  options: SqliteDatabaseOptions,
): Promise<SqlDatabase> {
  requireRuntime(runtime)
  checkDatabase(options)
  const { path, migrations } = options
  const file = await runtime.sql.open({ path, migrations })
  return {
    dialect: 'sqlite',
    run: (batch) => file.run(batch),
    listen: (topic, wake) => file.listen(topic, wake),
    close: () => file.close(),
  }
}

function checkDatabase(options: SqliteDatabaseOptions): void {
  requireObject('options of the database', options, ['path', 'migrations'])
  const { path, migrations } = options
  requireText('path', path, 4_096)
  if (Array.isArray(migrations) && migrations.every((script) => typeof script === 'string')) return
  throw new InvalidArgumentError(
    `migrations are ${shownValue(migrations)}; expected a list of SQL scripts`,
  )
}
