/**
 * What a follower needs to keep a copy of a table: its keys, an order for concurrent reads of a row, and how far the copy is behind.
 */

import { textOf } from '../../core/sql/join/runner.ts'
import { lastBatchSql, lastSeqSql } from './change-log.ts'
import { claimMs } from './follower.ts'
import { type KeyCursor, type KeyPage, listKeys } from './keys.ts'
import type { Feed } from './options.ts'
import type { Queries } from './tables.ts'
import type { FollowedTable } from './triggers/install.ts'

export interface FollowerPosition {
  /** The last batch that it has applied. */
  readonly batch: number
  /** Whether a process is polling for it. */
  readonly isClaimed: boolean
  /** The age of the oldest batch that it has not applied. */
  readonly lagMs: number
}

/** The counter is the `batch` of this row, which no process claims. It is above every real batch, so it keeps none in the log. */
const counterName = 'versions'
const followerRow = 'holdfast_change_follower WHERE feed = ? AND name = ?'

export class TableReader {
  readonly #queries: Queries
  readonly #feed: Feed

  constructor(table: FollowedTable) {
    const { queries, feed } = table
    this.#queries = queries
    this.#feed = feed
  }

  keys(after: KeyCursor | undefined, limit: number): Promise<KeyPage> {
    return listKeys(this.#queries, this.#feed, after, limit)
  }

  /**
   * Returns a number of at least `min`, above all that any process had got before this call. Take it before you read rows, and the
   * read with the higher number has seen every commit that preceded it, whatever the clocks say.
   */
  async nextVersion(min: number): Promise<number> {
    const { write, read } = this.#queries
    const isCounted = await write(
      'UPDATE holdfast_change_follower SET batch = CASE WHEN batch < ? THEN ? ELSE batch + 1 END WHERE feed = ? AND name = ?',
      min,
      min,
      this.#feed.id,
      counterName,
    )
    const [row] = isCounted
      ? await read(`SELECT batch FROM ${followerRow}`, this.#feed.id, counterName)
      : []
    if (row !== undefined) return Number(row.batch)
    const into = "holdfast_change_follower (feed, name, batch, holder, at) VALUES (?, ?, ?, '', 0)"
    await this.#queries.insertMissing(into, this.#feed.id, counterName, min)
    return this.nextVersion(min)
  }

  /**
   * @param feedId default: that of this table.
   * @returns `undefined` if the follower has never started.
   */
  async positionOf(
    follower: string,
    feedId: string = this.#feed.id,
  ): Promise<FollowerPosition | undefined> {
    const { read, time, ago } = this.#queries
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

  /** @returns a function that tells whether the follower has applied all that was committed before this call. */
  async mark(follower: string): Promise<() => Promise<boolean>> {
    const { read } = this.#queries
    const [newest] = await read(`SELECT ${lastSeqSql} AS seq`, this.#feed.id)
    let head: number | undefined
    return async () => {
      if (head === undefined) {
        // A row is deleted only after its batch has been appended.
        const [row] = await read(
          `SELECT ${lastBatchSql} AS head, (SELECT seq FROM holdfast_change WHERE feed = ? AND seq <= ? LIMIT 1) AS waiting`,
          this.#feed.id,
          this.#feed.id,
          Number(newest?.seq ?? 0),
        )
        if (row?.waiting !== null) return false
        head = Number(row.head)
      }
      return ((await this.positionOf(follower))?.batch ?? -1) >= head
    }
  }

  /** Counts the changes that are in no batch yet, up to 10_000. */
  async countWaiting(): Promise<number> {
    const [row] = await this.#queries.read(
      'SELECT count(*) AS waiting FROM (SELECT 1 FROM holdfast_change WHERE feed = ? LIMIT 10000) AS listed',
      this.#feed.id,
    )
    return Number(row?.waiting)
  }

  /** Deletes the cursors of the followers that have this text in their names, so that the log is no longer kept for them. */
  async forget(text: string): Promise<void> {
    const { read, write } = this.#queries
    const rows = await read(
      'SELECT name FROM holdfast_change_follower WHERE feed = ?',
      this.#feed.id,
    )
    for (const name of rows.map((row) => textOf(row.name))) {
      if (name.includes(text)) await write(`DELETE FROM ${followerRow}`, this.#feed.id, name)
    }
  }
}
