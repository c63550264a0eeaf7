/**
 * The part of `@platformatic/kafka` that is used: connections and single requests, in versions that Kafka has since 3.1.
 */
import { ConfigurationError } from '../../errors.ts'

export interface PlatformaticConnection {
  readonly status: string
  readonly socket?: { destroy(): unknown }
  connect(host: string, port: number): Promise<void>
  on(event: 'error', listener: () => void): unknown
  close(): Promise<void>
}

/** Takes the fields of the request in the protocol's order. */
interface Request<Answer> {
  readonly api: { async(connection: PlatformaticConnection, ...fields: unknown[]): Promise<Answer> }
}

export interface MetadataAnswer {
  brokers: { nodeId: number; host: string; port: number }[]
  topics: [
    {
      errorCode: number
      topicId: string
      partitions: { partitionIndex: number; leaderId: number }[]
    },
  ]
}

/** Bytes, which give their text as UTF-8. */
type Text = { toString(): string } | null

export interface RecordBatch {
  attributes: number
  firstOffset: bigint
  firstTimestamp: bigint
  maxTimestamp: bigint
  producerId: bigint
  records: {
    offsetDelta: number
    timestampDelta: bigint
    key: Text
    value: Text
    headers: [Text, Text][]
  }[]
}

export interface FetchedPartition {
  partitionIndex: number
  lastStableOffset: bigint
  abortedTransactions: { producerId: bigint; firstOffset: bigint }[] | null
  records?: RecordBatch[]
}

export interface Platformatic {
  Connection: new (clientId: string, options: object) => PlatformaticConnection
  metadataV12: Request<MetadataAnswer>
  createTopicsV7: Request<unknown>
  describeConfigsV4: Request<{ results: [{ configs: { name: string; value: string }[] }] }>
  incrementalAlterConfigsV1: Request<unknown>
  produceV9: Request<{
    responses: [{ partitionResponses: { index: number; baseOffset: bigint }[] }]
  }>
  fetchV12: Request<{ responses: { partitions: FetchedPartition[] }[] }>
  listOffsetsV7: Request<{ topics: [{ partitions: { partitionIndex: number; offset: bigint }[] }] }>
}

export async function loadPlatformatic(): Promise<Platformatic> {
  const name = '@platformatic/kafka' // in a variable: it has WebAssembly and native files, so bundlers must leave it external
  try {
    return (await import(/* webpackIgnore: true */ name)) as Platformatic
  } catch (cause) {
    throw new ConfigurationError(
      `${name} cannot be loaded: run "npm install ${name}", or give kafka() your client of KafkaJS`,
      { cause },
    )
  }
}
