/**
 * Reads pages at any offset, and the bounds of partitions.
 */

import {
  type OffsetBounds,
  type OffsetPage,
  type OffsetRequest,
  requireWithinLog,
} from '../../shared/logs/offset-log.ts'
import {
  earliest,
  type Fetched,
  type FetchLimits,
  fetchBytesMax,
  isKafkaError,
  latest,
  type Offsets,
} from '../client.ts'
import { type KafkaCluster, outOfRange } from '../cluster.ts'
import { stretchOf } from '../record-codec.ts'
import type { ReadAhead } from './read-ahead.ts'

/** Kafka limits bytes, not records. What is fetched beyond a page is kept for the next. */
const bytesPerEntry = 2_048

export const offsetsAt = (
  cluster: KafkaCluster,
  topic: string,
  partitions: readonly number[],
  time: number,
): Promise<Offsets> =>
  cluster.read({ topic, right: 'Describe' }, partitions, (broker, own) =>
    broker.offsets(topic, own, time),
  )

export async function boundsOf(
  cluster: KafkaCluster,
  topic: string,
  partitions: readonly number[],
): Promise<readonly OffsetBounds[]> {
  const firsts = await offsetsAt(cluster, topic, partitions, earliest)
  const ends = await offsetsAt(cluster, topic, partitions, latest)
  return partitions.map((one) => ({ first: firsts.get(one) ?? 0, end: ends.get(one) ?? 0 }))
}

export const fetchFrom = (
  cluster: KafkaCluster,
  topic: string,
  from: Offsets,
  limits: FetchLimits,
): Promise<ReadonlyMap<number, Fetched>> =>
  cluster.read({ topic, right: 'Read' }, [...from.keys()], (broker, own) =>
    broker.fetch(topic, new Map(own.map((one) => [one, from.get(one) ?? 0])), limits),
  )

interface Reading extends OffsetRequest {
  offset: number
  entries: OffsetPage['entries']
  missed: boolean
  isDone: boolean
  isHeldBack?: boolean
}

/**
 * Moves reads whose records were deleted to the oldest remaining offset.
 * @returns Whether any read moved.
 */
async function skipRemoved(
  cluster: KafkaCluster,
  topic: string,
  round: readonly Reading[],
): Promise<boolean> {
  const bounds = await boundsOf(
    cluster,
    topic,
    round.map(({ partition }) => partition),
  )
  let hasMoved = false
  for (const [index, reading] of round.entries()) {
    const own = bounds[index] as OffsetBounds
    requireWithinLog(topic, reading, own)
    if (reading.offset >= own.first) continue
    reading.offset = own.first
    reading.missed = true
    hasMoved = true
  }
  return hasMoved
}

/**
 * A read stays unfinished if its first batch did not fit into the response or had no visible records.
 * @returns Whether any read advanced.
 */
async function readRound(
  cluster: KafkaCluster,
  ahead: ReadAhead,
  topic: string,
  round: readonly Reading[],
  bytes: number,
): Promise<boolean> {
  const from = new Map(round.map(({ partition, offset }) => [partition, offset]))
  const answers = await fetchFrom(cluster, topic, from, { waitMs: 0, bytes })
  let hasMoved = false
  for (const reading of round) {
    const { partition, offset, limit } = reading
    const fetched = answers.get(partition)
    if (fetched === undefined) continue
    const stretch = stretchOf(partition, offset, fetched)
    const { entries, next } = ahead.keep(topic, partition, stretch, limit)
    hasMoved ||= next > offset
    reading.entries = entries
    reading.offset = next
    reading.isDone = entries.length > 0 || next >= fetched.end
  }
  return hasMoved
}

async function advance(
  cluster: KafkaCluster,
  ahead: ReadAhead,
  topic: string,
  round: readonly Reading[],
): Promise<void> {
  const bytes = Math.max(...round.map(({ limit }) => limit)) * bytesPerEntry
  if (await readRound(cluster, ahead, topic, round, bytes)) return
  const stuck = round.filter(({ isDone }) => !isDone)
  if (stuck.length === 0) return
  // KafkaJS does not show a batch that compaction has emptied, so the fetch must reach the next one.
  if (await readRound(cluster, ahead, topic, stuck, fetchBytesMax)) return
  // A throttling broker returns nothing, so the reader polls again later.
  for (const reading of stuck) {
    if (!reading.isDone) reading.isHeldBack = true
    reading.isDone = true
  }
}

export async function readPages(
  cluster: KafkaCluster,
  ahead: ReadAhead,
  topic: string,
  questions: readonly OffsetRequest[],
): Promise<readonly OffsetPage[]> {
  const readings = questions.map((one): Reading => {
    const kept = ahead.take(topic, one.partition, one.offset, one.limit)
    const { entries = [], next = one.offset } = kept ?? {}
    return { ...one, offset: next, entries, missed: false, isDone: kept !== undefined }
  })
  const undone = () => readings.filter(({ isDone }) => !isDone)
  for (let open = undone(); open.length > 0; open = undone()) {
    // One request names each partition once.
    const round = [...new Map(open.map((one) => [one.partition, one])).values()]
    try {
      await advance(cluster, ahead, topic, round)
    } catch (error) {
      if (!isKafkaError(error, outOfRange) || !(await skipRemoved(cluster, topic, round)))
        throw error
    }
  }
  return readings.map(({ entries, offset, missed, isHeldBack }) => ({
    entries,
    next: offset,
    missed,
    ...(isHeldBack && { isHeldBack }),
  }))
}
