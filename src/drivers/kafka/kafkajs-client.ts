/**
 * Requests over the user's KafkaJS 2.2. Its consumer reads only within a group, but hands its cluster to
 * each partition assigner; the brokers of that cluster take single requests. The consumer itself never runs.
 */
import { CapabilityMissingError, UnavailableError } from '../../core/errors/errors.ts'
import {
  allReplicas,
  brokerResource,
  brokerTimeoutMs,
  type FetchedRecord,
  type FetchResult,
  fetchBytesMax,
  type KafkaBroker,
  type KafkaClient,
  type ProducerId,
  readCommitted,
  type TopicConfigs,
  topicResource,
} from './client.ts'
import { type RawBroker, readTopicId } from './kafkajs-topic-id.ts'

/** `new Kafka({ brokers })` of KafkaJS. */
export interface KafkaJs {
  consumer(options: never): unknown
}

interface Cluster {
  connect(): Promise<void>
  disconnect(): Promise<void>
  refreshMetadata(): Promise<void>
  addTargetTopic(topic: string): Promise<void>
  getNodeIds(): string[]
  findBroker(which: { nodeId: string }): Promise<Broker>
}

type ByPartition<Fields> = { partitions: (Fields & { partition: number })[] }[]

interface Broker extends RawBroker {
  apiVersions(): Promise<unknown>
  metadata(
    topics: string[],
  ): Promise<{ topicMetadata: [{ partitionMetadata: { partitionId: number; leader: number }[] }] }>
  createTopics(request: object): Promise<unknown>
  describeConfigs(request: object): Promise<{ resources: [{ configEntries: ConfigEntry[] }] }>
  alterConfigs(request: object): Promise<unknown>
  fetch(request: object): Promise<{ responses: ByPartition<FetchedPartition> }>
  initProducerId(request: object): Promise<ProducerId>
  produce(request: object): Promise<{ topics: ByPartition<{ baseOffset: string }> }>
  listOffsets(request: object): Promise<{ responses: ByPartition<{ offset: string }> }>
}

interface ConfigEntry {
  configName: string
  configValue: string
  configSource: number
}

interface FetchedPartition {
  lastStableOffset: string
  abortedTransactions: FetchResult['aborted']
  messages: Message[]
}

interface Message {
  key: Buffer | null
  value: Buffer | null
  headers: Record<string, Buffer | Buffer[] | null>
  offset: string
  timestamp: string
  isControlRecord: boolean
  batchContext: {
    inTransaction: boolean
    producerId: string
    firstOffset: string
    lastOffsetDelta: number
  }
}

/** The source of a setting that was made for this topic. */
const setForTopic = 1

const toConfigEntries = (configs: TopicConfigs) =>
  Object.entries(configs).map(([name, value]) => ({ name, value }))
const toTopicConfigs = (entries: readonly ConfigEntry[]): TopicConfigs =>
  Object.fromEntries(entries.map((entry) => [entry.configName, entry.configValue]))

function captureCluster(kafka: KafkaJs): Cluster {
  let captured: Cluster | undefined
  let cause: unknown
  const assigner = ({ cluster }: { cluster: Cluster }): void => {
    captured = cluster
  }
  try {
    kafka.consumer({
      groupId: 'holdfast',
      allowAutoTopicCreation: false,
      partitionAssigners: [assigner],
    } as never)
  } catch (error) {
    cause = error
  }
  if (captured !== undefined) return captured
  throw new CapabilityMissingError(
    "this client of Kafka cannot read a partition at an offset; expected KafkaJS 2.2 itself, or kafka(['host:port'])",
    { cause },
  )
}

export function kafkaJsClient(kafka: KafkaJs): KafkaClient {
  const cluster = captureCluster(kafka)
  let seed: Promise<string> | undefined
  let isClosed = false
  const disconnect = (): void => void cluster.disconnect().catch(() => {})

  /** KafkaJS cannot abort an attempt to connect, so one that succeeds after `close` is undone. */
  async function whileOpen<Value>(connecting: Promise<Value>): Promise<Value> {
    const value = await connecting
    if (!isClosed) return value
    disconnect()
    throw new UnavailableError('the client of Kafka was closed')
  }
  const connectTo = (nodeId: string) => whileOpen(cluster.findBroker({ nodeId }))

  async function findLiveBroker(topic: string): Promise<string> {
    await whileOpen(cluster.connect())
    // Without a topic that exists, KafkaJS learns the brokers only by asking for all topics.
    await whileOpen(cluster.addTargetTopic(topic).catch(() => cluster.refreshMetadata()))
    return Promise.any(
      cluster.getNodeIds().map(async (nodeId) => {
        await (await connectTo(nodeId)).apiVersions()
        return nodeId
      }),
    )
  }
  function anyBrokerId(topic: string): Promise<string> {
    seed ??= findLiveBroker(topic)
    return seed
  }
  const anyBroker = async (topic: string): Promise<Broker> => connectTo(await anyBrokerId(topic))

  async function describe(name: string): Promise<readonly ConfigEntry[]> {
    const resources = [{ type: topicResource, name }]
    return (await (await anyBroker(name)).describeConfigs({ resources })).resources[0].configEntries
  }

  return {
    async metadata(topic) {
      const broker = await anyBroker(topic)
      const [{ partitionMetadata }] = (await broker.metadata([topic])).topicMetadata
      const id = await readTopicId(broker, topic)
      return {
        ...(id && { id }),
        leaders: new Map(partitionMetadata.map((entry) => [entry.partitionId, entry.leader])),
      }
    },
    async create(topic, numPartitions, replicationFactor, configs) {
      const topics = [
        { topic, numPartitions, replicationFactor, configEntries: toConfigEntries(configs) },
      ]
      await (await anyBroker(topic)).createTopics({ topics, timeout: brokerTimeoutMs })
    },
    async countBrokers(topic) {
      await anyBrokerId(topic)
      return cluster.getNodeIds().length
    },
    async brokerConfigs(topic) {
      const resources = [{ type: brokerResource, name: await anyBrokerId(topic) }]
      const described = await (await anyBroker(topic)).describeConfigs({ resources })
      return toTopicConfigs(described.resources[0].configEntries)
    },
    configs: async (topic) => toTopicConfigs(await describe(topic)),
    async configure(name, configs) {
      // This request resets every setting that it does not name.
      const overrides = toTopicConfigs(
        (await describe(name)).filter((entry) => entry.configSource === setForTopic),
      )
      const resources = [
        { type: topicResource, name, configEntries: toConfigEntries({ ...overrides, ...configs }) },
      ]
      await (await anyBroker(name)).alterConfigs({ resources })
    },
    broker: async (id) => wrapBroker(await connectTo(String(id))),
    close() {
      isClosed = true
      disconnect()
    },
  }
}

function wrapBroker(broker: Broker): KafkaBroker {
  const isolationLevel = readCommitted
  return {
    async fetch(topic, from, { waitMs, bytes }) {
      const partitions = [...from].map(([partition, offset]) => ({
        partition,
        fetchOffset: String(offset),
        maxBytes: bytes,
      }))
      const { responses } = await broker.fetch({
        isolationLevel,
        maxWaitTime: waitMs,
        maxBytes: fetchBytesMax,
        topics: [{ topic, partitions }],
      })
      return new Map(
        responses[0]?.partitions.map((entry) => [entry.partition, toFetchResult(entry)]),
      )
    },
    newProducerId: () => broker.initProducerId({ transactionTimeout: brokerTimeoutMs }),
    async produce(topic, batches, { producerId, producerEpoch }, sequences) {
      const partitions = [...batches].map(([partition, records]) => ({
        partition,
        firstSequence: sequences.get(partition),
        messages: records.map((entry) => ({
          ...entry,
          headers: Object.fromEntries(entry.headers),
        })),
      }))
      const { topics } = await broker.produce({
        producerId,
        producerEpoch,
        acks: allReplicas,
        timeout: brokerTimeoutMs,
        topicData: [{ topic, partitions }],
      })
      return new Map(
        topics[0]?.partitions.map((entry) => [entry.partition, Number(entry.baseOffset)]),
      )
    },
    async offsets(topic, numbers, timestamp) {
      const partitions = numbers.map((partition) => ({ partition, timestamp }))
      const { responses } = await broker.listOffsets({
        isolationLevel,
        topics: [{ topic, partitions }],
      })
      return new Map(
        responses[0]?.partitions.map((entry) => [entry.partition, Number(entry.offset)]),
      )
    },
  }
}

function toFetchResult({
  messages,
  lastStableOffset,
  abortedTransactions,
}: FetchedPartition): FetchResult {
  const last = messages.at(-1)?.batchContext
  return {
    records: messages.map(toFetchedRecord),
    next: last === undefined ? 0 : Number(last.firstOffset) + last.lastOffsetDelta + 1,
    end: Number(lastStableOffset),
    aborted: abortedTransactions,
  }
}

function toFetchedRecord({
  key,
  value,
  headers,
  batchContext,
  ...message
}: Message): FetchedRecord {
  return {
    key,
    value,
    headers: Object.entries(headers).map(([name, all]) => [name, [all].flat().at(-1) ?? null]),
    offset: Number(message.offset),
    timeMs: Number(message.timestamp),
    producerId: batchContext.inTransaction ? batchContext.producerId : undefined,
    isControl: message.isControlRecord,
  }
}
