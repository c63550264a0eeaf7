/**
 * What a follower needs to keep a copy of a table: its keys, an order for concurrent reads of a row, and how far the copy is behind.
 */
import { textOf } from '../../core/sql/join/runner.ts'
import { lastBatchSql, lastSeqSql } from './change-log.ts'
import { claimMs } from './follower.ts'
import { type KeyCursor, type KeyPage, listKeys } from './keys.ts'
import type { FollowedTable } from './triggers/install.ts'

export interface FollowerPosition {
  /** The last batch that it has applied. */
  readonly batch: number
  /** Whether a process is polling for it. */
  readonly isClaimed: boolean
  /** The age of the oldest batch that it has not applied. */
  readonly lagMs: number
}

export interface TableReader {
  keys(after: KeyCursor | undefined, limit: number): Promise<KeyPage>
  /**
   * Returns a number of at least `min`, above all that any process had got before this call. Take it before you read rows, and the
   * read with the higher number has seen every commit that preceded it, whatever the clocks say.
   */
  nextVersion(min: number): Promise<number>
  /**
   * @param feedId default: that of this table.
   * @returns `undefined` if the follower has never started.
   */
  positionOf(follower: string, feedId?: string): Promise<FollowerPosition | undefined>
  /** Counts the changes that are in no batch yet, up to 10_000. */
  countWaiting(): Promise<number>
  /** @returns a function that tells whether the follower has applied all that was committed before this call. */
  mark(follower: string): Promise<() => Promise<boolean>>
  /** Deletes the cursors of the followers that have this text in their names, so that the log is no longer kept for them. */
  forget(text: string): Promise<void>
}

/** The counter is the `batch` of this row, which no process claims. It is above every real batch, so it keeps none in the log. */
const counterName = 'versions'

export function createTableReader({ queries, feed }: FollowedTable): TableReader {
  const { read, write, time, ago } = queries
  const followerRow = 'holdfast_change_follower WHERE feed = ? AND name = ?'

  async function nextVersion(min: number): Promise<number> {
    const isCounted = await write(
      'UPDATE holdfast_change_follower SET batch = CASE WHEN batch < ? THEN ? ELSE batch + 1 END WHERE feed = ? AND name = ?',
      min,
      min,
      feed.id,
      counterName,
    )
    const [row] = isCounted
      ? await read(`SELECT batch FROM ${followerRow}`, feed.id, counterName)
      : []
    if (row !== undefined) return Number(row.batch)
    const into = "holdfast_change_follower (feed, name, batch, holder, at) VALUES (?, ?, ?, '', 0)"
    await queries.insertMissing(into, feed.id, counterName, min)
    return nextVersion(min)
  }

  async function positionOf(
    follower: string,
    feedId = feed.id,
  ): Promise<FollowerPosition | undefined> {
    const [row] = await read(
      `SELECT batch, holder, at, ${time} AS clock, (SELECT at FROM holdfast_change_log AS pending
        WHERE pending.feed = ? AND pending.batch > holdfast_change_follower.batch ORDER BY pending.batch LIMIT 1) AS since
      FROM ${followerRow}`,
      ago(0),
      feedId,
      feedId,
      follower,
    )
    if (row === undefined) return undefined
    const nowMs = Number(row.clock)
    return {
      batch: Number(row.batch),
      isClaimed: textOf(row.holder) !== '' && Math.abs(nowMs - Number(row.at)) <= claimMs,
      lagMs: row.since === null ? 0 : Math.max(0, Math.round(nowMs - Number(row.since))),
    }
  }

  async function mark(follower: string): Promise<() => Promise<boolean>> {
    const [newest] = await read(`SELECT ${lastSeqSql} AS seq`, feed.id)
    let head: number | undefined
    return async () => {
      if (head === undefined) {
        // A row is deleted only after its batch has been appended.
        const [row] = await read(
          `SELECT ${lastBatchSql} AS head, (SELECT seq FROM holdfast_change WHERE feed = ? AND seq <= ? LIMIT 1) AS waiting`,
          feed.id,
          feed.id,
          Number(newest?.seq ?? 0),
        )
        if (row?.waiting !== null) return false
        head = Number(row.head)
      }
      return ((await positionOf(follower))?.batch ?? -1) >= head
    }
  }

  return {
    keys: (after, limit) => listKeys(queries, feed, after, limit),
    nextVersion,
    positionOf,
    mark,
    async countWaiting() {
      const [row] = await read(
        'SELECT count(*) AS waiting FROM (SELECT 1 FROM holdfast_change WHERE feed = ? LIMIT 10000) AS listed',
        feed.id,
      )
      return Number(row?.waiting)
    },
    async forget(text) {
      const rows = await read('SELECT name FROM holdfast_change_follower WHERE feed = ?', feed.id)
      for (const name of rows.map((row) => textOf(row.name))) {
        if (name.includes(text)) await write(`DELETE FROM ${followerRow}`, feed.id, name)
      }
    },
  }
}
