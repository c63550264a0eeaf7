/**
 * Synchronizes the auxiliary data that must follow moved rows: deduplication markers, pending outbox messages and the
 * positions of sequences.
 */

import { sleep } from '../../../../core/runtime/sleep.ts'
import { deleteChanges } from '../../database/ownership.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { type CopyContext, read } from '../rows/copy.ts'
import type { StandbyContext } from '../standbys.ts'
import { createMissing, type FeatureTable, listPresentTables } from './feature-tables.ts'
import { copyMarkers, type MarkerCopy, responseLeadMs } from './markers.ts'
import { handOverOutbox, type OutboxProgress } from './outbox.ts'
import { advanceSequences, followSequences } from './sequences.ts'

/** Allows for a step in a writer's clock. */
const slackMs = 2_000
const timesMax = 5_000

/** Deletes and returns a page of the logged times. A new attempt copies all markers, so a crash after this loses nothing. */
function* takeTimes(shard: Shard, buckets: readonly number[]): Steps<number[]> {
  const { rows } = yield shard.sql(
    `SELECT id, shard_key FROM holdfast_shard_change WHERE scope = ? AND bucket IN (${buckets.map((bucket) => ~bucket)}) LIMIT ${timesMax}`,
    shard.scope,
  )
  const ids = rows.map(({ id }) => id)
  if (ids.length > 0) yield deleteChanges(shard, ids)
  return rows.map((row) => Number(row.shard_key))
}

/** One serves all groups that move from one source to one target, so that only the first copies all markers. */
export class AuxiliarySync {
  readonly #context: StandbyContext
  readonly #buckets: readonly number[]
  readonly #outbox: OutboxProgress = { copied: new Set() }
  #syncSequences: (() => Promise<void>) | undefined
  /** The tables that the last copy of markers found, and the wall-clock time at which it began. */
  #syncedTables: readonly FeatureTable[] = []
  #syncedAtMs = 0
  #responseLeadMs = 0

  constructor(context: StandbyContext, buckets: readonly number[]) {
    this.#context = context
    this.#buckets = buckets
  }

  /** Brings the target up to date. @param relayMs how long the relay of an outbox may take. */
  async sync(copy: CopyContext, relayMs: number): Promise<void> {
    const source = copy.source.shard
    const target = copy.target.shard
    const { node, signal } = this.#context
    const { clock, timers } = node.runtime
    const untilMs = clock.monotonicMs() + relayMs
    this.#syncSequences ??= await followSequences(copy, source, target)
    await this.#syncSequences()
    if (copy.target.schema.sequences.length > 0)
      await read(copy.target, advanceSequences(copy.target))

    // On SQLite the first use creates a table, so one can appear at any time.
    const tables = await listPresentTables(source)
    if (tables.length === 0) return
    const databases = { source, target, throttle: () => copy.throttle(true) }
    await this.#syncMarkers({ ...databases, tables })
    if (!tables.includes('holdfast_outbox')) return
    const wait = () => sleep(timers, 10, { signal }).then(() => clock.monotonicMs() < untilMs)
    await handOverOutbox({ ...databases, wait }, this.#outbox)
  }

  async #syncMarkers(copy: Omit<MarkerCopy, 'sinceMs' | 'responseLeadMs'>): Promise<void> {
    const { source, target, tables } = copy
    const isFullCopy = String(tables) !== String(this.#syncedTables)
    if (isFullCopy) await createMissing(source, this.#context.appShard(target.name), tables)
    const nowMs = Math.floor(this.#context.node.runtime.clock.wallMs())
    if (isFullCopy && tables.includes('holdfast_answer'))
      this.#responseLeadMs = await responseLeadMs(source, nowMs)
    const oldestMs = await this.#takeOldestTime(source)
    const sinceMs = isFullCopy ? undefined : oldestMs - slackMs
    await copyMarkers({ ...copy, sinceMs, responseLeadMs: this.#responseLeadMs })
    this.#syncedTables = tables
    this.#syncedAtMs = nowMs
  }

  /** The start of the last copy, or of an older transaction that has committed since. */
  async #takeOldestTime(source: Shard): Promise<number> {
    let oldestMs = this.#syncedAtMs
    for (;;) {
      const times = await source.write(takeTimes(source, this.#buckets))
      oldestMs = Math.min(oldestMs, ...times)
      if (times.length < timesMax) return oldestMs
    }
  }
}
