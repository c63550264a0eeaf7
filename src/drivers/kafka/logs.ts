/**
 * Logs in Kafka: the log `orders` of the namespace `shop` is the topic `shop.orders`. Appends wait for all replicas in
 * sync, and only one request for a partition is under way, which keeps the order of a key.
 */

import { errorMessage } from '../../errors/describe-error.ts'
import {
  CapabilityMissingError,
  InvalidArgumentError,
  OutcomeUnknownError,
  outcomeOf,
  UnavailableError,
} from '../../errors.ts'
import type { DriverContext } from '../../ports/driver.ts'
import type { LogShape } from '../../ports/log-store.ts'
import { sleep } from '../../runtime/sleep.ts'
import type { Outages } from '../shared/connection/outages.ts'
import { logDefaults } from '../shared/logs/log-arguments.ts'
import type { PlacedEntry } from '../shared/logs/log-engine.ts'
import { allAppended, type OffsetLog } from '../shared/logs/offset-log.ts'
import {
  isKafkaError,
  type KafkaClient,
  type KafkaRecord,
  latest,
  type TopicConfigs,
} from './client.ts'
import { type KafkaCluster, kafkaCluster } from './cluster.ts'
import type { KafkaNames } from './names.ts'
import { boundsOf, offsetsAt, readPages, watchEnds } from './reading.ts'
import { recordOf, sizeBytes } from './record-codec.ts'

/** A topic can take less in one batch. */
const requestBytesMax = 1_000_000
const batchHeadBytes = 61
/** The port's largest values stand for "no limit". */
const unlimited = { retainMs: 315_576_000_000, lengthMax: 1_000_000_000 }
const unknownTopic = /UNKNOWN_TOPIC/
/** The brokers learn of a change one after the other. */
const spreading = /UNKNOWN_TOPIC|LEADER|OFFSET_NOT_AVAILABLE/
const spreadWithinMs = 10_000

/** Kafka removes whole segments, so a segment must not stay open for longer than its records are kept. */
const retention = (retainMs: number): TopicConfigs => ({
  'retention.ms': String(retainMs),
  'segment.ms': String(Math.min(retainMs, logDefaults.retainMs)),
})

interface PlacedRecord {
  readonly partition: number
  readonly record: KafkaRecord
}

function* requestsOf(
  entries: readonly PlacedEntry[],
  bytesMax = requestBytesMax,
): Iterable<readonly PlacedRecord[]> {
  let request: PlacedRecord[] = []
  let bytes = 0
  for (const { partition, entry } of entries) {
    const record = recordOf(entry)
    const size = sizeBytes(record)
    if (request.length > 0 && batchHeadBytes + bytes + size > bytesMax) {
      yield request
      request = []
      bytes = 0
    }
    request.push({ partition, record })
    bytes += size
  }
  yield request
}

async function produce(
  cluster: KafkaCluster,
  topic: string,
  records: readonly PlacedRecord[],
): Promise<readonly number[]> {
  const recordsOf = (partition: number) =>
    records.filter((one) => one.partition === partition).map(({ record }) => record)
  const lists = await cluster.byLeader(topic, [
    ...new Set(records.map(({ partition }) => partition)),
  ])
  const answers = await allAppended(
    lists.map((list) =>
      cluster.write(topic, list, (broker) =>
        broker.produce(topic, new Map(list.map((one) => [one, recordsOf(one)]))),
      ),
    ),
  )
  const next = new Map(answers.flatMap((answer) => [...answer]))
  return records.map(({ partition }) => {
    const offset = next.get(partition)
    if (offset === undefined)
      throw new OutcomeUnknownError(`Kafka's response is missing partition ${partition}`)
    next.set(partition, offset + 1)
    return offset
  })
}

export function kafkaLogs(
  newClient: () => KafkaClient,
  names: KafkaNames,
  { runtime }: DriverContext,
  outages: Outages,
): OffsetLog & { close(): void } {
  const { clock, timers } = runtime
  const writing = kafkaCluster(newClient, timers)
  /** Apart from appends, which hold their connection while they wait for replicas. */
  const reading = kafkaCluster(newClient, timers)
  const batchBytes = new Map<string, number>()
  const named = names.topic

  /** Looks first: a user may have the right to a topic, and not the right to create it. */
  async function createIfMissing(topic: string, wanted: Partial<LogShape>): Promise<void> {
    const { partitions = logDefaults.partitions, retainMs = logDefaults.retainMs } = wanted
    const configs = {
      ...retention(retainMs),
      'cleanup.policy': 'delete',
      'message.timestamp.type': 'LogAppendTime',
    }
    try {
      await writing.ask((client) => client.metadata(topic))
    } catch (missing) {
      if (!isKafkaError(missing, unknownTopic)) throw missing
      await writing
        .ask((client) => client.create(topic, partitions, configs))
        .catch((error: unknown) => {
          if (!isKafkaError(error, /TOPIC_ALREADY_EXISTS/)) throw error
        })
    }
  }

  async function shapeNow(topic: string): Promise<LogShape> {
    const partitions = (await writing.byLeader(topic)).flat()
    await offsetsAt(writing, topic, partitions, latest) // each leader serves its partitions
    const configs = await writing.ask((client) => client.configs(topic))
    if (configs['cleanup.policy']?.includes('compact')) {
      throw new CapabilityMissingError(
        `the topic "${topic}" is compacted, which drops entries unread; expected cleanup.policy=delete`,
      )
    }
    batchBytes.set(topic, Math.min(requestBytesMax, Number(configs['max.message.bytes'])))
    const retainMs = Number(configs['retention.ms'])
    return { partitions: partitions.length, ...unlimited, ...(retainMs < 0 ? {} : { retainMs }) }
  }

  async function spreadShape(
    topic: string,
    isSpread: (shape: LogShape) => boolean,
  ): Promise<LogShape> {
    const endMs = clock.monotonicMs() + spreadWithinMs
    while (clock.monotonicMs() < endMs) {
      try {
        const shape = await shapeNow(topic)
        if (isSpread(shape)) return shape
      } catch (error) {
        if (!isKafkaError(error, spreading)) throw error
      }
      await sleep(timers, 100)
    }
    return shapeNow(topic)
  }

  return {
    capabilities: {
      openTransactions: 'all',
      lengthMax: 'refused',
      durability: 'the loss of all but one in-sync replica; not a power cut of all',
    },
    async declare(log, wanted) {
      const topic = named(log)
      if (wanted.lengthMax !== undefined) {
        throw new CapabilityMissingError(
          'Kafka does not offer lengthMax; set retention.bytes of the topic',
        )
      }
      await createIfMissing(topic, wanted)
      const shape = await spreadShape(topic, () => true)
      const { retainMs = shape.retainMs } = wanted
      if (retainMs === shape.retainMs) return shape
      await writing.ask((client) => client.configure(topic, retention(retainMs)))
      return spreadShape(topic, (found) => found.retainMs === retainMs)
    },
    async identity(log) {
      const { id, leaders } = await reading.ask((client) => client.metadata(named(log)))
      return { id, partitions: leaders.size }
    },
    async append(log, entries) {
      const offsets: number[] = []
      try {
        for (const records of requestsOf(entries, batchBytes.get(named(log))))
          offsets.push(...(await produce(writing, named(log), records)))
        return offsets
      } catch (cause) {
        if (offsets.length === 0 && entries.length > 1 && cause instanceof InvalidArgumentError) {
          throw new UnavailableError(`one of several entries was refused: ${errorMessage(cause)}`, {
            cause,
          })
        }
        if (offsets.length === 0 || outcomeOf(cause) === 'unknown') throw cause
        throw new OutcomeUnknownError(
          `a part of the entries was not appended: ${errorMessage(cause)}`,
          { cause },
        )
      }
    },
    read: (log, questions) => readPages(reading, named(log), questions),
    bounds: (log, partitions) => boundsOf(reading, named(log), partitions),
    async offsetAt(log, partition, timeMs) {
      const at = async (time: number) =>
        (await offsetsAt(reading, named(log), [partition], time)).get(partition) ?? 0
      const end = await at(latest) // first: what is appended between the two lies behind it
      const found = await at(timeMs)
      return found < 0 ? end : found
    },
    listen: (log, listener) =>
      watchEnds(
        newClient,
        runtime,
        named(log),
        listener,
        outages(`the watch of the Kafka topic ${named(log)}`),
      ),
    close() {
      writing.close()
      reading.close()
    },
  }
}
