/**
 * Kafka client over `@platformatic/kafka`, which does the wire format, compression, TLS and SASL.
 */

import { UnavailableError } from '../../errors.ts'
import { unref } from '../shared/connection/process-hold.ts'
import {
  allReplicas,
  brokerTimeoutMs,
  type Fetched,
  type FetchedRecord,
  fetchBytesMax,
  type KafkaBroker,
  type KafkaClient,
  readCommitted,
  topicResource,
} from './client.ts'
import type {
  FetchedPartition,
  MetadataAnswer,
  Platformatic,
  PlatformaticConnection,
  RecordBatch,
} from './platformatic-api.ts'
import { type Address, isIpAddress, type PlatformaticSource } from './source.ts'

/** Bits of a batch's attributes. */
const hasAppendTime = 8
const isTransactional = 16
const isControl = 32

export function platformaticClient({ library, seeds, options }: PlatformaticSource): KafkaClient {
  const connections = new Map<
    string,
    { connection?: PlatformaticConnection; ready: Promise<PlatformaticConnection> }
  >()
  const addresses = new Map<number, Address>()
  let seed: Promise<Address> | undefined
  let isClosed = false

  async function connect({ host, port }: Address, name: string): Promise<PlatformaticConnection> {
    // This also waits until the caller has entered the name.
    const { clientId, tls, sasl } = await options()
    const kept = connections.get(name)
    if (isClosed || kept === undefined) throw new UnavailableError('the client of Kafka was closed')
    kept.connection = new library.Connection(clientId, {
      ...(tls && { tls, tlsServerName: !isIpAddress(host) }),
      ...(sasl && { sasl }),
    })
    kept.connection.on('error', () => {}) // its requests fail, too
    await kept.connection.connect(host, port)
    unref(Reflect.get(kept.connection, 'socket')) // `kafkaCluster` keeps the process alive during a request
    return kept.connection
  }

  /** A broker closes connections that are idle. */
  function connectionTo(address: Address): Promise<PlatformaticConnection> {
    const name = `${address.host}:${address.port}`
    const kept = connections.get(name)
    if (kept && !/closed|error/.test(kept.connection?.status ?? '')) return kept.ready
    void kept?.connection?.close()
    const ready = connect(address, name)
    connections.set(name, { ready })
    return ready
  }

  /** The first of the seeds that answers: a paused one accepts connections, too. */
  async function anyBroker(): Promise<PlatformaticConnection> {
    seed ??= Promise.any(
      seeds.map(async (address) => {
        await library.metadataV12.api.async(await connectionTo(address), [], false, false)
        return address
      }),
    )
    return connectionTo(await seed)
  }

  return {
    async metadata(topic) {
      const asked = library.metadataV12.api.async(await anyBroker(), [topic], false, false)
      const { brokers, topics } = await asked.catch((error: { response?: MetadataAnswer }) => {
        if (error.response?.topics[0].errorCode !== 0) throw error
        return error.response // one partition has no leader, and the others work
      })
      for (const broker of brokers) addresses.set(broker.nodeId, broker)
      const [{ topicId, partitions }] = topics
      return {
        id: topicId,
        leaders: new Map(partitions.map((one) => [one.partitionIndex, one.leaderId])),
      }
    },
    async create(name, numPartitions, settings) {
      const configs = Object.entries(settings).map(([name, value]) => ({ name, value }))
      const topic = { name, numPartitions, replicationFactor: -1, assignments: [], configs }
      await library.createTopicsV7.api.async(await anyBroker(), [topic], brokerTimeoutMs, false)
    },
    async configs(resourceName) {
      const resources = [{ resourceType: topicResource, resourceName, configurationKeys: null }]
      const { results } = await library.describeConfigsV4.api.async(
        await anyBroker(),
        resources,
        false,
        false,
      )
      return Object.fromEntries(results[0].configs.map(({ name, value }) => [name, value]))
    },
    async configure(resourceName, settings) {
      const configs = Object.entries(settings).map(([name, value]) => ({
        name,
        value,
        configOperation: 0,
      }))
      const resources = [{ resourceType: topicResource, resourceName, configs }]
      await library.incrementalAlterConfigsV1.api.async(await anyBroker(), resources, false)
    },
    async broker(id) {
      const address = addresses.get(id)
      if (address === undefined) throw new UnavailableError(`broker ${id} of Kafka has no address`)
      return brokerOn(library, await connectionTo(address))
    },
    close() {
      isClosed = true
      for (const { connection } of connections.values()) {
        void connection?.close()
        connection?.socket?.destroy() // `close` alone waits until a paused broker reads
      }
    },
  }
}

function brokerOn(
  { produceV9, fetchV12, listOffsetsV7 }: Platformatic,
  connection: PlatformaticConnection,
): KafkaBroker {
  return {
    async produce(topic, byPartition) {
      const messages = [...byPartition].flatMap(([partition, records]) =>
        records.map(({ key, value, headers }) => ({
          topic,
          partition,
          key: key === undefined ? undefined : Buffer.from(key),
          value: Buffer.from(value),
          headers: new Map(
            Object.entries(headers).map(([name, text]) => [Buffer.from(name), Buffer.from(text)]),
          ),
        })),
      )
      const { responses } = await produceV9.api.async(
        connection,
        allReplicas,
        brokerTimeoutMs,
        messages,
        {},
      )
      return new Map(
        responses[0].partitionResponses.map((one) => [one.index, Number(one.baseOffset)]),
      )
    },
    async fetch(topicId, from, { waitMs, bytes }) {
      const partitions = [...from].map(([partition, offset]) => ({
        ...{ partition, fetchOffset: BigInt(offset), partitionMaxBytes: bytes },
        ...{ currentLeaderEpoch: -1, lastFetchedEpoch: -1 },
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
      return new Map(responses[0]?.partitions.map((one) => [one.partitionIndex, fetchedOf(one)]))
    },
    async offsets(name, numbers, time) {
      const partitions = numbers.map((partitionIndex) => ({
        partitionIndex,
        currentLeaderEpoch: -1,
        timestamp: BigInt(time),
      }))
      const { topics } = await listOffsetsV7.api.async(connection, -1, readCommitted, [
        { name, partitions },
      ])
      return new Map(topics[0].partitions.map((one) => [one.partitionIndex, Number(one.offset)]))
    },
  }
}

function fetchedOf({
  records = [],
  lastStableOffset,
  abortedTransactions,
}: FetchedPartition): Fetched {
  return {
    records: records.flatMap(recordsOf),
    end: Number(lastStableOffset),
    aborted: abortedTransactions ?? [],
  }
}

function recordsOf({ attributes, records, ...batch }: RecordBatch): FetchedRecord[] {
  return records.map(({ key, value, headers, offsetDelta, timestampDelta }) => ({
    key: key?.toString(),
    value: value?.toString() ?? '',
    headers: Object.fromEntries(headers.map(([name, text]) => [String(name), String(text ?? '')])),
    offset: Number(batch.firstOffset) + offsetDelta,
    timeMs: Number(
      attributes & hasAppendTime ? batch.maxTimestamp : batch.firstTimestamp + timestampDelta,
    ),
    producerId: attributes & isTransactional ? batch.producerId : undefined,
    isControl: (attributes & isControl) !== 0,
  }))
}
