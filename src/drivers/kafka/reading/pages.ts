/**
 * Reads pages at any offset, and the bounds of partitions.
 */

import type { OffsetBounds, OffsetPage, OffsetRequest } from '../../shared/logs/offset-log.ts'
import { requireWithinLog } from '../../shared/logs/offsets.ts'
import {
  earliest,
  type FetchLimits,
  type FetchResult,
  fetchBytesMax,
  isKafkaError,
  latest,
  type Offsets,
} from '../client.ts'
import { type KafkaCluster, outOfRange } from '../cluster.ts'
import { toEntryRange } from '../record-codec.ts'
import type { ReadAhead } from './read-ahead.ts'

/** Kafka limits bytes, not records. What is fetched beyond a page is kept for the next. */
const bytesPerEntry = 2_048

export const offsetsAt = (
  cluster: KafkaCluster,
  topic: string,
  partitions: readonly number[],
  time: number,
): Promise<Offsets> =>
  cluster.read({ topic, right: 'Describe' }, partitions, (broker, subset) =>
    broker.offsets(topic, subset, time),
  )

export async function readBounds(
  cluster: KafkaCluster,
  topic: string,
  partitions: readonly number[],
): Promise<readonly OffsetBounds[]> {
  const firsts = await offsetsAt(cluster, topic, partitions, earliest)
  const ends = await offsetsAt(cluster, topic, partitions, latest)
  return partitions.map((partition) => ({
    first: firsts.get(partition) ?? 0,
    end: ends.get(partition) ?? 0,
  }))
}

export const fetchFrom = (
  cluster: KafkaCluster,
  topic: string,
  from: Offsets,
  limits: FetchLimits,
): Promise<ReadonlyMap<number, FetchResult>> =>
  cluster.read({ topic, right: 'Read' }, [...from.keys()], (broker, subset) =>
    broker.fetch(
      topic,
      new Map(subset.map((partition) => [partition, from.get(partition) ?? 0])),
      limits,
    ),
  )

interface PartitionRead extends OffsetRequest {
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
  round: readonly PartitionRead[],
): Promise<boolean> {
  const bounds = await readBounds(
    cluster,
    topic,
    round.map(({ partition }) => partition),
  )
  let hasMoved = false
  for (const [index, read] of round.entries()) {
    const range = bounds[index] as OffsetBounds
    requireWithinLog(topic, read, range)
    if (read.offset >= range.first) continue
    read.offset = range.first
    read.missed = true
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
  round: readonly PartitionRead[],
  bytes: number,
): Promise<boolean> {
  const from = new Map(round.map(({ partition, offset }) => [partition, offset]))
  const responses = await fetchFrom(cluster, topic, from, { waitMs: 0, bytes })
  let hasMoved = false
  for (const read of round) {
    const { partition, offset, limit, sizeMax } = read
    const fetched = responses.get(partition)
    if (fetched === undefined) continue
    const range = toEntryRange(partition, offset, fetched)
    const { entries, next } = ahead.keep(topic, partition, range, limit, sizeMax)
    hasMoved ||= next > offset
    read.entries = entries
    read.offset = next
    read.isDone = entries.length > 0 || next >= fetched.end
  }
  return hasMoved
}

async function advance(
  cluster: KafkaCluster,
  ahead: ReadAhead,
  topic: string,
  round: readonly PartitionRead[],
): Promise<void> {
  const bytes = Math.max(
    bytesPerEntry,
    ...round.map(({ limit, sizeMax }) => Math.min(limit * bytesPerEntry, sizeMax)),
  )
  if (await readRound(cluster, ahead, topic, round, bytes)) return
  const stuck = round.filter(({ isDone }) => !isDone)
  if (stuck.length === 0) return
  // KafkaJS does not show a batch that compaction has emptied, so the fetch must reach the next one.
  if (await readRound(cluster, ahead, topic, stuck, fetchBytesMax)) return
  // A throttling broker returns nothing, so the reader polls again later.
  for (const read of stuck) {
    if (!read.isDone) read.isHeldBack = true
    read.isDone = true
  }
}

export async function readPages(
  cluster: KafkaCluster,
  ahead: ReadAhead,
  topic: string,
  requests: readonly OffsetRequest[],
): Promise<readonly OffsetPage[]> {
  const reads = requests.map((read): PartitionRead => {
    const cached = ahead.take(topic, read.partition, read.offset, read.limit, read.sizeMax)
    const { entries = [], next = read.offset } = cached ?? {}
    return { ...read, offset: next, entries, missed: false, isDone: cached !== undefined }
  })
  const unfinished = () => reads.filter(({ isDone }) => !isDone)
  for (let open = unfinished(); open.length > 0; open = unfinished()) {
    // One request names each partition once.
    const round = [...new Map(open.map((read) => [read.partition, read])).values()]
    try {
      await advance(cluster, ahead, topic, round)
    } catch (error) {
      if (!isKafkaError(error, outOfRange)) throw error
      const hasMoved = await skipRemoved(cluster, topic, round)
      if (!hasMoved) throw error
    }
  }
  return reads.map(({ entries, offset, missed, isHeldBack }) => ({
    entries,
    next: offset,
    missed,
    ...(isHeldBack && { isHeldBack }),
  }))
}
