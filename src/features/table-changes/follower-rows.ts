/**
 * Reads the rows of followers. Those of one database that poll together share a statement.
 */
import type { DatabaseStore } from '../../core/ports/database-store.ts'
import { createBatcher } from '../../core/primitives/calls/batcher.ts'
import { textOf } from '../../core/sql/join/runner.ts'
import type { FollowedTable } from './triggers/install.ts'

export interface FollowerRow {
  /** The last batch that the follower has applied. */
  readonly applied: number
  /** The last batch of the log. */
  readonly head: number
  /** Whether changes wait to be appended to the log. */
  readonly hasRows: boolean
  /** Empty if the claim was released. */
  readonly holder: string
  /** The time since the claim was renewed. It is negative if the clock was set back. */
  readonly ageMs: number
}

interface FollowerKey {
  readonly feed: string
  readonly name: string
}

export type ReadFollowerRow = (key: FollowerKey) => Promise<FollowerRow | undefined>

/** Unless a correlated subquery is ordered by the whole index, MySQL sorts all rows of the feed. */
const lastOf = (table: string, column: string): string =>
  `(SELECT ${column} FROM ${table} WHERE feed = f.feed ORDER BY feed DESC, ${column} DESC LIMIT 1)`

const readers = new WeakMap<DatabaseStore, ReadFollowerRow>()

export function followerRows({ node, database, queries }: FollowedTable): ReadFollowerRow {
  async function send(keys: readonly FollowerKey[]): Promise<(FollowerRow | undefined)[]> {
    const feeds = [...new Set(keys.map(({ feed }) => feed))]
    const rows = await queries.read(
      `SELECT feed, name, batch, holder, ${queries.time} - at AS age, ${lastOf('holdfast_change_log', 'batch')} AS head, ${lastOf('holdfast_change', 'seq')} AS waiting
      FROM holdfast_change_follower f WHERE feed IN (${feeds.map(() => '?')})`,
      queries.ago(0),
      ...feeds,
    )
    const byKey = new Map(rows.map((row) => [`${textOf(row.feed)} ${textOf(row.name)}`, row]))
    return keys.map(({ feed, name }) => {
      const row = byKey.get(`${feed} ${name}`)
      if (row === undefined) return undefined
      return {
        applied: Number(row.batch),
        head: Number(row.head),
        hasRows: row.waiting !== null,
        holder: textOf(row.holder),
        ageMs: Number(row.age),
      }
    })
  }

  const { defer } = node.runtime.timers
  const read =
    readers.get(database) ??
    createBatcher({ defer, sizeMax: 500, inFlightMax: Number.POSITIVE_INFINITY, send })
  readers.set(database, read)
  return read
}
