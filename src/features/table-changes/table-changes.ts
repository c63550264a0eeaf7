/**
 * Change data capture by triggers: which keys of a table have changed, whichever program wrote them.
 *
 *   triggers → holdfast_change → holdfast_change_log → caches, search indexes
 *                                                    → a topic → consumer groups
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import { requireNode, requireText } from '../../core/options/arguments.ts'
import type { HoldfastNode, Part } from '../../core/ports/node.ts'
import { engineFamily } from '../../core/ports/transaction.ts'
import { trackCalls } from '../../core/runtime/lifecycle/calls/running-calls.ts'
import { createLifecycle } from '../../core/runtime/lifecycle/lifecycle.ts'
import { openOnce } from '../../core/runtime/lifecycle/open-once.ts'
import {
  qualifyStatements,
  schemaStatements,
} from '../../core/runtime/migrations/sql-statements.ts'
import type { Group } from '../messaging/topic/group.ts'
import { topic } from '../messaging/topic/topic.ts'
import type { GroupOptions } from '../messaging/topic/types.ts'
import { recordReset, type TableChange } from './change-log.ts'
import { startFollower } from './follower.ts'
import { startMonitor, type TableState } from './monitor.ts'
import { defineFeed, type Feed, type TableChangesOptions } from './options.ts'
import { createPublisher } from './publisher.ts'
import { type ChangeSource, changeSource } from './source.ts'
import { TableReader } from './table-reader.ts'
import { changeSchema, createQueries } from './tables.ts'
import { type FollowedTable, installTriggers, triggerEngines } from './triggers/install.ts'

/** The changes of one table. Give it to `follows` of a cache or `source` of a search index, or consume it in a group. */
export interface TableChanges<Key = string> {
  /** The name that it was defined with. */
  readonly name: string
  /** Returns the statements that create the triggers and their tables, for your migration tool. It does not connect. */
  sql(): string[]
  /** Defines a consumer group, as on a topic. Each group gets every change at least once, and in order for a key. */
  group(name: string, options?: GroupOptions): Group<TableChange<Key>>
  /** Sends `reset` to all caches, search indexes and groups, after a write that fires no trigger. It resolves once that is stored. */
  reset(): Promise<void>
}

type KeyOf<Columns> = Columns extends string
  ? string
  : { readonly [Index in keyof Columns]: string }

/**
 * Reports which rows of a table in the node's database have changed, whichever program wrote them. `node.start()` installs
 * triggers for it. A change carries only the key, so consumers read the current row.
 *
 * @param name 1 to 60 characters.
 * @example
 * const changes = tableChanges(node, 'products', { table: 'products', key: 'sku' })
 * changes.group('log').consume((change) => console.log(change.kind, change.key))
 */
export function tableChanges<const Columns extends string | readonly string[]>(
  node: HoldfastNode,
  name: string,
  options: TableChangesOptions<Columns>,
): TableChanges<KeyOf<Columns>> {
  requireNode(node)
  requireText('name of the table changes', name, 60)
  const feed = defineFeed(node, name, options)
  return node.part('table changes', name, options, () =>
    createTableChanges<KeyOf<Columns>>(node, feed, options),
  )
}

function createTableChanges<Key>(
  node: HoldfastNode,
  feed: Feed,
  options: TableChangesOptions,
): TableChanges<Key> & Part & { readonly [changeSource]: ChangeSource } {
  const { name } = feed
  const subject = `the table changes "${name}"`
  const calls = trackCalls(node, subject)
  const { running, stopping } = createLifecycle(subject, { drain: calls.drain })
  let state: TableState | undefined
  const open = openOnce(async (): Promise<FollowedTable & { readonly state: TableState }> => {
    const database = await node.port('database')
    const table = { node, database, queries: createQueries(node.runtime, database), feed, options }
    await installTriggers(table)
    state = await startMonitor(table, stopping)
    return { ...table, state }
  })
  const source: ChangeSource = {
    feedId: feed.id,
    hasListKey: typeof options.key !== 'string',
    comparison: () => state?.comparison,
    follow: async (follower) => startFollower(await open(), follower),
    reader: async () => new TableReader(await open()),
  }

  return {
    ...running,
    [changeSource]: source,
    name,
    sql() {
      const dialect = engineFamily(node.engineOf?.('database')) ?? 'sqlite'
      if (dialect !== 'postgres' && dialect !== 'mysql' && dialect !== 'sqlite') {
        throw new ConfigurationError(
          `sql() of ${subject} does not know the driver "${dialect}"; expected postgres(), mysql(), mariadb() or sqlite() as the node's database`,
        )
      }
      const statements = [
        ...schemaStatements(changeSchema, dialect),
        ...triggerEngines[dialect].create(feed),
      ]
      return [...qualifyStatements(node.databaseSchema, statements)]
    },
    group(groupName, groupOptions) {
      const target = topic(node, `table-changes-${name}`)
      const group = target.group(groupName, groupOptions)
      node.part('table change publisher', name, { source }, () =>
        createPublisher(node, source, target),
      )
      return group as Group<TableChange<Key>>
    },
    async reset() {
      stopping.throwIfAborted()
      await calls.run(async () => recordReset((await open()).queries, feed.id))
    },
    async start() {
      await open()
    },
  }
}
