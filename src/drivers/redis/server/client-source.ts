/**
 * Provides the client that the driver duplicates for its connections. It is the user's client, or one created from a URL,
 * which never connects itself. A URL uses ioredis if it is installed, and node-redis otherwise.
 */

import { guardClient, type ReportErrors } from '../../shared/connection/client-errors.ts'
import { missingPackageError, unwrapExports } from '../../shared/connection/client-package.ts'
import { parseConnectionUrl } from '../../shared/connection/url.ts'
import type { IoredisClient, NodeRedisClient, RedisClient } from '../client.ts'
import { requireRecentLibrary } from './client-versions.ts'

interface Ioredis {
  readonly Redis: new (url: string, options: object) => IoredisClient
}
interface NodeRedis {
  createClient(options: object): NodeRedisClient
}

export interface ClientSource<Client = RedisClient> {
  load(): Promise<Client | RedisClient>
  /** The client's key prefix, or the URL parameter `keyPrefix`. */
  readonly keyPrefix: string
  readonly reportErrors: ReportErrors
}

/**
 * Validates a URL immediately.
 * @throws {InvalidArgumentError}
 */
export function createClientSource<Client extends object>(
  driver: string,
  clientOrUrl: string | Client,
): ClientSource<Client> {
  if (typeof clientOrUrl !== 'string') {
    const reportErrors = guardClient(clientOrUrl, 'ready')
    return { load: async () => clientOrUrl, keyPrefix: keyPrefixOf(clientOrUrl), reportErrors }
  }
  const { href, query } = parseConnectionUrl(clientOrUrl, {
    driver,
    schemes: ['redis', 'rediss'],
    example: 'redis://host:6379/0, or rediss:// for TLS',
    path: /^(\/\d{0,5})?$/,
  })
  return {
    async load() {
      const library = await loadLibrary(driver)
      if ('Redis' in library) return new library.Redis(href, { lazyConnect: true })
      requireRecentLibrary(library)
      return library.createClient({ url: href })
    },
    keyPrefix: query.get('keyPrefix') ?? '',
    reportErrors: () => () => {},
  }
}

/** The cluster and Sentinel clients of node-redis do not expose their options. A prefix may be a `Buffer`. */
function keyPrefixOf(client: { options?: { keyPrefix?: unknown }; _keyPrefix?: unknown }): string {
  return String(client.options?.keyPrefix ?? client._keyPrefix ?? '')
}

async function loadLibrary(driver: string): Promise<Ioredis | NodeRedis> {
  try {
    const loaded = unwrapExports<Ioredis>(await import('ioredis' as string), 'Redis')
    // Older versions export only the class.
    return typeof loaded === 'function' ? { Redis: loaded } : loaded
  } catch (cause) {
    try {
      return unwrapExports<NodeRedis>(await import('redis' as string), 'createClient')
    } catch {
      throw missingPackageError(driver, 'ioredis', cause)
    }
  }
}
