/**
 * Synchronizes the auxiliary data that must follow moved rows: deduplication markers, pending outbox messages and the
 * positions of sequences.
 */

import type { Runtime } from '../../../../core/runtime/runtime.ts'
import { sleep } from '../../../../core/runtime/sleep.ts'
import { deleteChanges } from '../../database/ownership.ts'
import type { Shard, Steps } from '../../database/shard.ts'
import { type CopyContext, read } from '../rows/copy.ts'
import { createMissing, type FeatureTable, listPresentTables } from './feature-tables.ts'
import { copyMarkers, responseLeadMs } from './markers.ts'
import { handOverOutbox, type OutboxProgress } from './outbox.ts'
import { advanceSequences, followSequences } from './sequences.ts'

/** Brings the target up to date. @param relayMs how long the relay of an outbox may take. */
export type AuxiliarySync = (copy: CopyContext, relayMs: number) => Promise<void>

/** Allows for a step in a writer's clock. */
const slackMs = 2_000
const timesMax = 5_000

/** Deletes and returns a page of the logged times. A new attempt copies all markers, so a crash after this loses nothing. */
function* takeTimes(shard: Shard, buckets: readonly number[]): Steps<number[]> {
  const { rows } = yield shard.sql(
    `SELECT id, shard_key FROM holdfast_shard_change WHERE scope = ? AND bucket IN (${buckets.map((bucket) => ~bucket)}) LIMIT ${timesMax}`,
    shard.scope,
  )
  if (rows.length > 0)
    yield deleteChanges(
      shard,
      rows.map(({ id }) => id),
    )
  return rows.map((row) => Number(row.shard_key))
}

/**
 * @param buckets all that move from this source to this target.
 * @param appTarget the target, connected with the application's role.
 */
export function createAuxiliarySync(
  { clock, timers }: Runtime,
  signal: AbortSignal,
  buckets: readonly number[],
  appTarget: Shard,
): AuxiliarySync {
  const outbox: OutboxProgress = { copied: new Set() }
  let syncedTables: readonly FeatureTable[] = []
  let previousMs = 0
  let leadMs = 0
  let syncSequences: (() => Promise<void>) | undefined

  return async (copy, relayMs) => {
    const [source, target] = [copy.source.shard, copy.target.shard]
    const throttle = () => copy.throttle(true)
    const untilMs = clock.monotonicMs() + relayMs
    syncSequences ??= await followSequences(copy, source, target)
    await syncSequences()
    if (copy.target.schema.sequences.length > 0)
      await read(copy.target, advanceSequences(copy.target))
    // On SQLite the first use creates a table, so one can appear at any time.
    const tables = await listPresentTables(source)
    if (tables.length === 0) return
    const isNew = String(tables) !== String(syncedTables)
    if (isNew) await createMissing(source, appTarget, tables)
    const nowMs = Math.floor(clock.wallMs())
    if (isNew && tables.includes('holdfast_answer')) leadMs = await responseLeadMs(source, nowMs)
    let oldestMs = previousMs
    for (let isMore = true; isMore; ) {
      const times = await source.write(takeTimes(source, buckets))
      oldestMs = Math.min(oldestMs, ...times)
      isMore = times.length === timesMax
    }
    const sinceMs = isNew ? undefined : oldestMs - slackMs
    await copyMarkers({ source, target, tables, sinceMs, responseLeadMs: leadMs, throttle })
    syncedTables = tables
    previousMs = nowMs
    if (!tables.includes('holdfast_outbox')) return
    const wait = () => sleep(timers, 10, { signal }).then(() => clock.monotonicMs() < untilMs)
    await handOverOutbox({ source, target, wait, throttle }, outbox)
  }
}
