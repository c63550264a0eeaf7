/**
 * The register of followed tables. It holds the fingerprint of each table's triggers, and outlives the code that installed them.
 */

import { inSchema } from '../../core/runtime/text/sql-schema-names.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import { recordReset } from './change-log.ts'
import type { Feed } from './options.ts'
import type { Queries } from './tables.ts'
import { tableOf } from './triggers/engine.ts'
import { triggerEngines } from './triggers/install.ts'

/** Records a reset if the triggers work and have changed. @param fingerprint empty while they do not work. @returns whether it did. */
export async function recordFingerprint(
  queries: Queries,
  feed: Feed,
  fingerprint: string,
): Promise<boolean> {
  const [row] = await queries.read(
    'SELECT fingerprint FROM holdfast_change_feed WHERE feed = ?',
    feed.id,
  )
  if (row === undefined) {
    const into = `holdfast_change_feed (feed, definition, fingerprint, at) VALUES (?, ?, ?, ${queries.time})`
    await queries.insertMissing(into, feed.id, JSON.stringify(feed), fingerprint, queries.ago(0))
    return false
  }
  if (textOf(row.fingerprint) === fingerprint) return false
  // In this order, a crash can only repeat the reset.
  if (fingerprint !== '') await recordReset(queries, feed.id)
  await queries.write(
    'UPDATE holdfast_change_feed SET fingerprint = ? WHERE feed = ?',
    fingerprint,
    feed.id,
  )
  return fingerprint !== ''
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
