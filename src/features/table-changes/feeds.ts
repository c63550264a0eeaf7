/**
 * The register of followed tables. It holds the fingerprint of each table's triggers, and outlives the code that installed them.
 */

import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import { recordReset } from './change-log.ts'
import type { Feed } from './options.ts'
import { advanceAutoIncrement, advanceSequence } from './sequence.ts'
import type { Queries } from './tables.ts'
import { tableOf } from './triggers/engine.ts'
import { triggerEngines } from './triggers/install.ts'

/**
 * Records a reset if the triggers work, and writes may have gone unnoticed since the last call.
 * @param fingerprint empty while they do not work.
 * @returns whether it did.
 */
export async function recordFingerprint(
  queries: Queries,
  feed: Feed,
  fingerprint: string,
  storageId?: string,
): Promise<boolean> {
  const [row] = await queries.read(
    'SELECT fingerprint, definition FROM holdfast_change_feed WHERE feed = ?',
    feed.id,
  )
  // It is not in the fingerprint, because only some users can read it.
  const knownId: string | undefined = row && JSON.parse(textOf(row.definition)).storageId
  const definition = JSON.stringify({ ...feed, storageId: storageId ?? knownId })
  const hadOldNumbers = await advanceSequence(queries, feed.id)
  if (row === undefined) {
    const into = `holdfast_change_feed (feed, definition, fingerprint, at) VALUES (?, ?, ?, ${queries.time})`
    await queries.insertMissing(into, feed.id, definition, fingerprint, queries.ago(0))
    return false
  }
  const hasNewId = storageId !== undefined && storageId !== knownId
  const wasTruncated = hasNewId && knownId !== undefined
  const hasChanged = textOf(row.fingerprint) !== fingerprint || hadOldNumbers || wasTruncated
  if (!hasChanged && !hasNewId) return false
  const isReset = hasChanged && fingerprint !== ''
  // In this order, a crash can only repeat the reset.
  if (isReset) {
    await advanceAutoIncrement(queries, feed.id)
    await recordReset(queries, feed.id)
  }
  await queries.write(
    'UPDATE holdfast_change_feed SET fingerprint = ?, definition = ? WHERE feed = ?',
    fingerprint,
    definition,
    feed.id,
  )
  return isReset
}

export interface UnfollowedTable {
  readonly name: string
  readonly table: string
  /** The SQL that removes its triggers and rows. */
  readonly removal: string
}

/**
 * Lists the tables of all namespaces that no process has followed for `idleMs`.
 * @param includesStopped also those whose followers have shut down since, or never started.
 */
export async function findUnfollowed(
  queries: Queries,
  schema: string | undefined,
  { idleMs, includesStopped }: { readonly idleMs: number; readonly includesStopped: boolean },
): Promise<UnfollowedTable[]> {
  const { dialect, time, ago } = queries
  const rows = await queries.read(
    `SELECT definition FROM holdfast_change_feed AS f WHERE at <= ${time} AND NOT EXISTS (SELECT 1 FROM holdfast_change_follower AS r
      WHERE r.feed = f.feed AND r.at > ${time}${includesStopped ? " AND holder <> ''" : ''}) ORDER BY feed`,
    ago(includesStopped ? 0 : idleMs),
    ago(idleMs),
  )
  return Promise.all(
    rows.map(async ({ definition }) => {
      const feed = JSON.parse(textOf(definition)) as Feed
      const statements = [
        ...(await triggerEngines[dialect].drop(queries, feed)),
        ...['', '_log', '_follower', '_feed'].map(
          (suffix) => `DELETE FROM holdfast_change${suffix} WHERE feed = '${feed.id}'`,
        ),
      ]
      const removal = inSchema(`${statements.join('; ')};`, schema)
      return { name: `${feed.namespace}/${feed.name}`, table: tableOf(dialect, feed), removal }
    }),
  )
}
