/**
 * Requests over `@platformatic/kafka`. Its `Admin` keeps the connections and picks the versions of requests.
 * Reads and writes go over those connections as single requests.
 */

import { CapabilityMissingError, UnavailableError } from '../../core/errors/errors.ts'
import { unref } from '../../core/runtime/lifecycle/process-hold.ts'
import {
  allReplicas,
  brokerResource,
  brokerTimeoutMs,
  type FetchedRecord,
  type FetchResult,
  fetchBytesMax,
  type KafkaBroker,
  type KafkaClient,
  readCommitted,
  type TopicConfigs,
  topicResource,
} from './client.ts'
import type {
  Address,
  Api,
  FetchedPartition,
  MetadataResponse,
  Platformatic,
  PlatformaticClient,
  PlatformaticConnection,
  ProduceResponse,
  RecordBatch,
} from './platformatic-api.ts'
import { isIpAddress, type PlatformaticSource } from './source.ts'

/** Bits of a batch's attributes. */
const hasAppendTime = 8
const isTransactional = 16
const isControl = 32
/** The requests whose version is fixed here. */
const neededVersions = { Fetch: 12, ListOffsets: 5 }

function requireVersions(apis: Awaited<ReturnType<PlatformaticClient['listApis']>>): void {
  for (const [name, version] of Object.entries(neededVersions)) {
    const { minVersion = 0, maxVersion = -1 } = apis.find((entry) => entry.name === name) ?? {}
    if (minVersion <= version && version <= maxVersion) continue
    throw new CapabilityMissingError(
      `the broker does not offer version ${version} of the request ${name}; expected Kafka 2.8 or newer, or give kafka() a client of KafkaJS`,
    )
  }
}

/**
 * The library looks a new coordinator up in its cached metadata, which lacks a broker that has just come back.
 * It would then throw inside a callback, and end the process.
 */
function guardUnknownBrokers(client: PlatformaticClient): void {
  type Get = (broker: Address | undefined, callback?: (error: Error) => void) => unknown
  const pool: { get: Get } = client.connections as { get: Get }
  const get = pool.get.bind(pool)
  pool.get = (broker, callback) => {
    if (broker !== undefined) return get(broker, callback)
    client.clearMetadata()
    const error = Object.assign(new Error('the coordinator is not in the metadata yet'), {
      apiId: 'COORDINATOR_NOT_AVAILABLE',
    })
    return callback === undefined ? Promise.reject(error) : callback(error)
  }
}

/**
 * A client of the library without retries, which starts from the first seed that answers. The library itself takes the first
 * that accepts a connection, which a paused broker does, too.
 */
export function createLazyClient<Client extends PlatformaticClient>(
  { seeds, options }: PlatformaticSource,
  createClient: (options: object) => Client,
): { client(): Promise<Client>; close(): void } {
  const closers = new Map<Client, () => void>()
  let first: Promise<Client> | undefined
  let isClosed = false

  async function start(seed: Address, common: { readonly tls?: object }): Promise<Client> {
    const tls: { servername?: string | undefined } | undefined = common.tls && { ...common.tls }
    const bootstrapBrokers = [seed, ...seeds.filter((other) => other !== seed)]
    const client = createClient({
      ...common,
      tls,
      tlsServerName: false,
      bootstrapBrokers,
      retries: 0,
    })
    const open = new Set<PlatformaticConnection>()
    client.connections.on('connecting', ({ broker, connection }) => {
      // The library reads it next. Its own setting would also send IP addresses, which TLS forbids.
      if (tls) tls.servername = isIpAddress(broker.host) ? undefined : broker.host
      open.add(connection)
      connection.on('error', () => {}) // its requests fail, too
      connection.on('close', () => {
        open.delete(connection)
        void connection.close() // ends its timer for re-authentication, which would keep the process alive
      })
      connection.on('connect', () => unref(connection.socket)) // callers keep the process alive during a request
    })
    closers.set(client, () => {
      client.close().catch(() => {}) // the sockets are destroyed either way
      for (const { socket } of open) socket?.destroy() // `close` alone waits until a paused broker reads
    })
    requireVersions(await client.listApis())
    guardUnknownBrokers(client)
    return client
  }

  function closeOthers(winner?: Client): void {
    for (const [client, close] of closers) {
      if (client === winner) continue
      closers.delete(client)
      close()
    }
  }

  async function race(): Promise<Client> {
    const common = await options()
    if (isClosed) throw new UnavailableError('the client of Kafka was closed')
    try {
      const client = await Promise.any(seeds.map((seed) => start(seed, common)))
      closeOthers(client)
      return client
    } catch (error) {
      closeOthers()
      first = undefined
      const { errors } = error as AggregateError
      throw errors.find((entry) => entry instanceof CapabilityMissingError) ?? error
    }
  }

  return {
    client() {
      first ??= race()
      return first
    },
    close() {
      isClosed = true
      closeOthers()
    },
  }
}

export function platformaticClient(source: PlatformaticSource): KafkaClient {
  const { library } = source
  const { client, close } = createLazyClient(
    source,
    (options) => new library.Admin({ ...options, timeout: brokerTimeoutMs }),
  )
  const addresses = new Map<number, Address>()

  /** The library fails a whole topic if one partition has no leader. The other partitions can be read. */
  function recoverPartialMetadata(cause: { message: string; response?: MetadataResponse }) {
    if (cause.message.startsWith('Unknown topic'))
      throw Object.assign(cause, { apiId: 'UNKNOWN_TOPIC_OR_PARTITION' })
    const { brokers = [], topics: [info] = [] } = cause.response ?? {}
    if (info?.errorCode !== 0) throw cause
    for (const broker of brokers) addresses.set(broker.nodeId, broker)
    const leaders = new Map(info.partitions.map((entry) => [entry.partitionIndex, entry.leaderId]))
    return { id: info.topicId, leaders }
  }

  async function brokerIds(): Promise<number[]> {
    const { brokers } = await (await client()).metadata({ topics: [], forceUpdate: true })
    return [...brokers.keys()]
  }

  async function describe(resourceType: number, resourceName: string): Promise<TopicConfigs> {
    const resources = [{ resourceType, resourceName, configurationKeys: null }]
    const [{ configs }] = await (await client()).describeConfigs({ resources })
    return Object.fromEntries(configs.map(({ name, value }) => [name, value]))
  }

  return {
    metadata: async (topic) =>
      (await client())
        .metadata({ topics: [topic], forceUpdate: true })
        .then(({ brokers, topics }) => {
          for (const [id, broker] of brokers) addresses.set(id, broker)
          const info = topics.get(topic)
          if (info === undefined)
            throw new CapabilityMissingError(`"${topic}" is an internal topic of Kafka`)
          const leaders = new Map(info.partitions.map(({ leader }, index) => [index, leader]))
          return { id: info.id, leaders }
        }, recoverPartialMetadata),
    async create(topic, partitions, replicas, settings) {
      const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
      await (await client()).createTopics({ topics: [topic], partitions, replicas, configs })
    },
    countBrokers: async () => (await brokerIds()).length,
    brokerConfigs: async () => describe(brokerResource, String((await brokerIds())[0])),
    configs: (topic) => describe(topicResource, topic),
    async configure(resourceName, settings) {
      const configs = Object.entries(settings).map(([name, value]) => ({
        name,
        value,
        configOperation: 0,
      }))
      const resources = [{ resourceType: topicResource, resourceName, configs }]
      await (await client()).incrementalAlterConfigs({ resources })
    },
    async broker(id) {
      const address = addresses.get(id)
      if (address === undefined) throw new UnavailableError(`broker ${id} of Kafka has no address`)
      const admin = await client()
      return wrapBroker(library, admin, await admin.connections.get(address))
    },
    close,
  }
}

function wrapBroker(
  { fetchV12, listOffsetsV5, kGetApi }: Platformatic,
  client: PlatformaticClient,
  connection: PlatformaticConnection,
): KafkaBroker {
  /** Sends the newest version that the broker offers. */
  async function request<Reply>(name: string, ...fields: unknown[]): Promise<Reply> {
    const api = await new Promise<Api<Reply>>((resolve, reject) =>
      Reflect.get(client, kGetApi).call(
        client,
        name,
        (error: Error | null, selected: Api<Reply>) => (error ? reject(error) : resolve(selected)),
      ),
    )
    return api.async(connection, ...fields)
  }
  return {
    async fetch(topicId, from, { waitMs, bytes }) {
      const partitions = [...from].map(([partition, offset]) => ({
        partition,
        fetchOffset: BigInt(offset),
        partitionMaxBytes: bytes,
        currentLeaderEpoch: -1,
        lastFetchedEpoch: -1,
      }))
      const noSession = [0, -1]
      const fields = [waitMs, 1, fetchBytesMax, readCommitted, ...noSession]
      const { responses } = await fetchV12.api.async(
        connection,
        ...fields,
        [{ topicId, partitions }],
        [],
        '',
      )
      return new Map(
        responses[0]?.partitions.map((entry) => [entry.partitionIndex, toFetchResult(entry)]),
      )
    },
    newProducerId: () => request('InitProducerId', null, brokerTimeoutMs, -1n, -1),
    async produce(topic, batches, { producerId, producerEpoch }, numbers) {
      const messages = [...batches].flatMap(([partition, records]) =>
        records.map(({ key, value, headers }) => ({
          topic,
          partition,
          key,
          value,
          headers: new Map(headers.map(([name, bytes]) => [Buffer.from(name), bytes])),
        })),
      )
      // The library asks for `topic:partition`.
      const sequences = {
        getWithDefault: (key: string) => numbers.get(Number(key.slice(topic.length + 1))),
      }
      const fields = [
        allReplicas,
        brokerTimeoutMs,
        messages,
        { producerId, producerEpoch, sequences },
      ]
      const { responses } = await request<ProduceResponse>('Produce', ...fields)
      return new Map(
        responses[0]?.partitionResponses.map((entry) => [entry.index, Number(entry.baseOffset)]),
      )
    },
    async offsets(name, numbers, time) {
      const partitions = numbers.map((partitionIndex) => ({
        partitionIndex,
        currentLeaderEpoch: -1,
        timestamp: BigInt(time),
      }))
      const { topics } = await listOffsetsV5.api.async(connection, -1, readCommitted, [
        { name, partitions },
      ])
      return new Map(
        topics[0].partitions.map((entry) => [entry.partitionIndex, Number(entry.offset)]),
      )
    },
  }
}

function toFetchResult({
  records = [],
  lastStableOffset,
  abortedTransactions,
}: FetchedPartition): FetchResult {
  const last = records.at(-1)
  return {
    records: records.flatMap(toFetchedRecords),
    next: last === undefined ? 0 : Number(last.firstOffset) + last.lastOffsetDelta + 1,
    end: Number(lastStableOffset),
    aborted: abortedTransactions ?? [],
  }
}

function toFetchedRecords({ attributes, records, ...batch }: RecordBatch): FetchedRecord[] {
  return records.map(({ key, value, headers, offsetDelta, timestampDelta }) => ({
    key,
    value,
    headers: headers.map(([name, bytes]) => [String(name), bytes]),
    offset: Number(batch.firstOffset) + offsetDelta,
    timeMs: Number(
      attributes & hasAppendTime ? batch.maxTimestamp : batch.firstTimestamp + timestampDelta,
    ),
    producerId: attributes & isTransactional ? batch.producerId : undefined,
    isControl: (attributes & isControl) !== 0,
  }))
}
