/**
 * The part of `@platformatic/kafka` that is used.
 */

import { ConfigurationError } from '../../core/errors/errors.ts'
import { tooOldError } from '../shared/connection/versions.ts'

export interface Address {
  readonly host: string
  readonly port: number
}

export interface PlatformaticConnection {
  readonly socket?: { destroy(): unknown }
  close(): Promise<void>
  on(event: 'error' | 'close' | 'connect', listener: () => void): unknown
}

/** Takes the fields of the request in the protocol's order. */
export interface Api<Reply> {
  async(connection: PlatformaticConnection, ...fields: unknown[]): Promise<Reply>
}

interface Request<Reply> {
  readonly api: Api<Reply>
}

export interface ProduceResponse {
  responses: { partitionResponses: { index: number; baseOffset: bigint }[] }[]
}

export interface MetadataResponse {
  brokers: (Address & { nodeId: number })[]
  topics: {
    errorCode: number
    topicId: string
    partitions: { partitionIndex: number; leaderId: number }[]
  }[]
}

export interface Metadata {
  brokers: Map<number, Address>
  topics: Map<string, { id: string; partitions: { leader: number }[] }>
}

export interface PlatformaticClient {
  readonly currentMetadata: Metadata | undefined
  readonly connections: {
    get(broker: Address): Promise<PlatformaticConnection>
    on(
      event: 'connecting',
      listener: (made: { broker: Address; connection: PlatformaticConnection }) => void,
    ): unknown
  }
  clearMetadata(): void
  listApis(): Promise<{ name: string; minVersion: number; maxVersion: number }[]>
  metadata(options: { topics: string[]; forceUpdate: boolean }): Promise<Metadata>
  close(): Promise<void>
}

interface Admin extends PlatformaticClient {
  createTopics(options: object): Promise<unknown>
  describeConfigs(options: object): Promise<[{ configs: { name: string; value: string }[] }]>
  incrementalAlterConfigs(options: object): Promise<unknown>
}

export interface RecordBatch {
  attributes: number
  firstOffset: bigint
  lastOffsetDelta: number
  firstTimestamp: bigint
  maxTimestamp: bigint
  producerId: bigint
  records: {
    offsetDelta: number
    timestampDelta: bigint
    key: Buffer | null
    value: Buffer | null
    headers: [Buffer, Buffer | null][]
  }[]
}

export interface FetchedPartition {
  partitionIndex: number
  lastStableOffset: bigint
  abortedTransactions: { producerId: bigint; firstOffset: bigint }[] | null
  records?: RecordBatch[]
}

export interface Platformatic {
  Admin: new (options: object) => Admin
  compressionsAlgorithms: { snappy: { decompressSync(data: Buffer): Buffer } }
  /** The method of a client that picks the version of a request. */
  kGetApi: symbol
  fetchV12: Request<{ responses: { partitions: FetchedPartition[] }[] }>
  listOffsetsV5: Request<{ topics: [{ partitions: { partitionIndex: number; offset: bigint }[] }] }>
}

const name = '@platformatic/kafka' // in a variable: it has WebAssembly and native files, so bundlers must leave it external
const requestsName = `${name}/apis`

export async function loadPlatformatic(): Promise<Platformatic> {
  const library = await importLibrary()
  requireUsableLibrary(library)
  // The main entry point of 2.20 warns if a request is taken from it. Version 1.35 has no other.
  const requests = await import(/* webpackIgnore: true */ requestsName).catch(() => ({}))
  return { ...library, ...requests }
}

/** The package does not export its version, so this goes by what it has. @throws {ConfigurationError} */
export function requireUsableLibrary(library: Platformatic): void {
  const subject = `the package "${name}"`
  if (!('connections' in Object(library.Admin?.prototype))) {
    throw tooOldError({ subject, found: 'does not expose its connections', versionMin: '1.35' })
  }
}

async function importLibrary(): Promise<Platformatic> {
  try {
    return (await import(/* webpackIgnore: true */ name)) as Platformatic
  } catch (cause) {
    throw new ConfigurationError(
      `${name} cannot be loaded: run "npm install ${name}", or give kafka() your client of KafkaJS`,
      { cause },
    )
  }
}
