/**
 * Reading from Kafka: pages at any offset, the bounds of partitions, and a long poll that notifies of new records.
 */

import { backoffMs } from '../../runtime/backoff.ts'
import type { Outage } from '../../runtime/lifecycle/outage.ts'
import type { Runtime } from '../../runtime/runtime.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { LogListener } from '../shared/logs/log-engine.ts'
import {
  type OffsetBounds,
  type OffsetPage,
  type OffsetQuestion,
  requireWithinLog,
} from '../shared/logs/offset-log.ts'
import {
  earliest,
  type Fetched,
  type FetchLimits,
  isKafkaError,
  type KafkaClient,
  latest,
  type Offsets,
} from './client.ts'
import { type KafkaCluster, kafkaCluster, outOfRange } from './cluster.ts'
import { pageOf } from './record-codec.ts'

/** Kafka limits bytes, not records. What is fetched beyond a page is fetched again for the next. */
const guessedEntryBytes = 256
/** Only the ends of the partitions are wanted; one batch comes along. */
const longPoll: FetchLimits = { waitMs: 1_000, bytes: 1 }
const backoff = { baseMs: 50, capMs: 2_000, jitter: 'equal' } as const

export const offsetsAt = (
  cluster: KafkaCluster,
  topic: string,
  partitions: readonly number[],
  time: number,
): Promise<Offsets> =>
  cluster.read(topic, partitions, (broker, own) => broker.offsets(topic, own, time))

export async function boundsOf(
  cluster: KafkaCluster,
  topic: string,
  partitions: readonly number[],
): Promise<readonly OffsetBounds[]> {
  const firsts = await offsetsAt(cluster, topic, partitions, earliest)
  const ends = await offsetsAt(cluster, topic, partitions, latest)
  return partitions.map((one) => ({ first: firsts.get(one) ?? 0, end: ends.get(one) ?? 0 }))
}

const fetchFrom = (
  cluster: KafkaCluster,
  topic: string,
  from: Offsets,
  limits: FetchLimits,
): Promise<ReadonlyMap<number, Fetched>> =>
  cluster.read(topic, [...from.keys()], (broker, own) =>
    broker.fetch(topic, new Map(own.map((one) => [one, from.get(one) ?? 0])), limits),
  )

interface Reading extends OffsetQuestion {
  offset: number
  entries: OffsetPage['entries']
  missed: boolean
  isDone: boolean
  isHeldBack?: boolean
}

/** Moves those whose records were removed to the oldest that is left. @returns whether there was one. */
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

/** A partition is asked again if its first batch did not fit beside another one, or held nothing to show. */
async function readRound(
  cluster: KafkaCluster,
  topic: string,
  round: readonly Reading[],
): Promise<void> {
  const from = new Map(round.map(({ partition, offset }) => [partition, offset]))
  const bytes = Math.max(16, ...round.map(({ limit }) => limit)) * guessedEntryBytes
  const answers = await fetchFrom(cluster, topic, from, { waitMs: 0, bytes })
  let hasMoved = false
  for (const reading of round) {
    const fetched = answers.get(reading.partition)
    if (fetched === undefined) continue
    const { entries, next } = pageOf(reading, fetched)
    hasMoved ||= next > reading.offset
    reading.entries = entries
    reading.offset = next
    reading.isDone = entries.length > 0 || next >= fetched.end
  }
  // A broker that throttles answers with nothing: the reader looks again later.
  if (hasMoved) return
  for (const reading of round) {
    if (!reading.isDone) reading.isHeldBack = true
    reading.isDone = true
  }
}

export async function readPages(
  cluster: KafkaCluster,
  topic: string,
  questions: readonly OffsetQuestion[],
): Promise<readonly OffsetPage[]> {
  const readings = questions.map(
    (one): Reading => ({ ...one, entries: [], missed: false, isDone: false }),
  )
  for (let open = readings; open.length > 0; open = open.filter(({ isDone }) => !isDone)) {
    // One request names each partition once.
    const round = [...new Map(open.map((one) => [one.partition, one])).values()]
    try {
      await readRound(cluster, topic, round)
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

/** On connections of its own: a broker answers the requests of one connection in turn. @returns ends it. */
export function watchEnds(
  newClient: () => KafkaClient,
  { timers, random }: Runtime,
  topic: string,
  listener: LogListener,
  outage: Outage,
): () => void {
  const stopped = new AbortController()
  const { signal } = stopped
  let cluster: KafkaCluster | undefined
  let failures = 0

  async function pollLeader(own: KafkaCluster, partitions: readonly number[]): Promise<never> {
    const ends = new Map(await offsetsAt(own, topic, partitions, latest))
    listener.entries(partitions)
    for (;;) {
      for (const [partition, { end }] of await fetchFrom(own, topic, ends, longPoll)) {
        if (end !== ends.get(partition)) listener.entries([partition])
        ends.set(partition, end)
      }
      failures = 0
      outage.recovered()
    }
  }

  async function run(): Promise<void> {
    while (!signal.aborted) {
      const own = kafkaCluster(newClient, timers)
      cluster = own
      try {
        await Promise.all((await own.byLeader(topic)).map((list) => pollLeader(own, list)))
      } catch (error) {
        failures += 1
        // The first failure may be a change of leader.
        if (failures > 1 && !signal.aborted) outage.failed(error)
      }
      own.close()
      const pauseMs = backoffMs(backoff, random, 'kafka-watch', failures)
      await sleep(timers, pauseMs, { signal, background: true }).catch(() => {})
    }
  }
  void run()
  return () => {
    stopped.abort()
    cluster?.close()
  }
}
