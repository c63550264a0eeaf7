/**
 * Reads the settings of a user's Sentinel client, and makes clients of single servers with them.
 */
import { missingPackageError, unwrapExports } from '../../shared/connection/client-package.ts'
import type {
  IoredisClient,
  NodeRedisClient,
  NodeRedisSentinel,
  RedisClient,
  ServerClient,
} from '../server/client-types.ts'

export interface Address {
  readonly host: string
  readonly port: number
}

export interface SentinelSettings {
  /** The master name. */
  readonly name: string
  readonly seeds: readonly Address[]
  /** Whether to use the other Sentinels that the seeds name. */
  readonly discovers: boolean
  /** Translates an address that a Sentinel announces, by the user's `natMap` or `nodeAddressMap`. */
  translate(announced: Address): Address
  /** The clients are templates for links, and never connect themselves. */
  sentinelClient(address: Address): ServerClient
  serverClient(address: Address): ServerClient
}

type AddressMap =
  Readonly<Record<string, Address | undefined>> | ((address: string) => Address | null | undefined)

interface IoredisOptions {
  readonly name: string
  readonly sentinels?: readonly (Partial<Address> & { readonly family?: number })[] | null
  readonly sentinelUsername?: string
  readonly sentinelPassword?: string
  readonly sentinelTLS?: object
  readonly enableTLSForSentinelMode?: boolean
  readonly updateSentinels?: boolean
  readonly natMap?: AddressMap
  readonly Connector?: unknown
}

interface NodeRedisOptions {
  readonly name: string
  readonly sentinelRootNodes: readonly Address[]
  readonly sentinelClientOptions?: { readonly socket?: object }
  readonly nodeClientOptions?: { readonly socket?: object }
  readonly nodeAddressMap?: AddressMap
}

interface NodeRedis {
  createClient(options: object): NodeRedisClient
}

export const formatAddress = ({ host, port }: Address): string => `${host}:${port}`

const ioredisOptions = (client: IoredisClient): IoredisOptions => Reflect.get(client, 'options')

export function isSentinelClient(client: RedisClient): boolean {
  if (!('call' in client)) return 'getSentinelNode' in client
  const options: Partial<IoredisOptions> = Object(ioredisOptions(client))
  return Boolean(options.sentinels) && !options.Connector
}

export async function readSettings(client: RedisClient): Promise<SentinelSettings> {
  if ('call' in client) return ioredisSettings(client)
  return nodeRedisSettings(nodeRedisOptions(client as NodeRedisSentinel), await loadNodeRedis())
}

function translator(map: AddressMap | undefined): SentinelSettings['translate'] {
  return (announced) => {
    const name = formatAddress(announced)
    return (typeof map === 'function' ? map(name) : map?.[name]) ?? announced
  }
}

function ioredisSettings(client: IoredisClient): SentinelSettings {
  const options = ioredisOptions(client)
  const single = { sentinels: null, path: undefined, lazyConnect: true }
  return {
    name: options.name,
    seeds: (options.sentinels ?? []).map((seed) => ({
      ...seed,
      host: seed.host ?? 'localhost',
      port: seed.port ?? 26_379,
    })),
    discovers: options.updateSentinels !== false,
    translate: translator(options.natMap),
    sentinelClient: (address) =>
      client.duplicate({
        ...single,
        ...address,
        username: options.sentinelUsername ?? null,
        password: options.sentinelPassword ?? null,
        tls: options.sentinelTLS,
        db: 0,
        readOnly: false,
      }),
    serverClient: (address) =>
      client.duplicate({
        ...single,
        ...address,
        ...(!options.enableTLSForSentinelMode && { tls: undefined }),
      }),
  }
}

/** The client keeps its options private. `duplicate` passes them to the constructor of the object that it is called on. */
function nodeRedisOptions(client: NodeRedisSentinel): NodeRedisOptions {
  class Reader {
    readonly options: NodeRedisOptions
    constructor(options: NodeRedisOptions) {
      this.options = options
    }
  }
  const prototype: object = Object.create(client, { constructor: { value: Reader } })
  const reader: Reader = Object.create(prototype).duplicate()
  return reader.options
}

function nodeRedisSettings(options: NodeRedisOptions, library: NodeRedis): SentinelSettings {
  const clientWith = (base: NodeRedisOptions['nodeClientOptions']) => (address: Address) =>
    library.createClient({
      ...base,
      clientSideCache: undefined,
      socket: { ...base?.socket, ...address },
    })
  const translate = translator(options.nodeAddressMap)
  return {
    name: options.name,
    seeds: options.sentinelRootNodes.map(translate),
    discovers: true,
    translate,
    sentinelClient: clientWith(options.sentinelClientOptions),
    serverClient: clientWith(options.nodeClientOptions),
  }
}

async function loadNodeRedis(): Promise<NodeRedis> {
  try {
    return unwrapExports<NodeRedis>(await import('redis' as string), 'createClient')
  } catch (cause) {
    throw missingPackageError('redis()', 'redis', cause)
  }
}
