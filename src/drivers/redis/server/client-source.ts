/**
 * The client from which the driver makes its connections: the user's, or one for a URL, which itself never connects. A URL
 * uses ioredis if it is installed, and node-redis otherwise.
 */
import { guardClient, type ReportErrors } from '../../shared/connection/client-errors.ts'
import { exportsOf, missingPackage } from '../../shared/connection/client-package.ts'
import { connectionUrl } from '../../shared/connection/url.ts'
import type { IoredisClient, NodeRedisClient, RedisClient } from '../client.ts'

interface Ioredis {
  readonly Redis: new (url: string, options: object) => IoredisClient
}
interface NodeRedis {
  createClient(options: object): NodeRedisClient
}

export interface ClientSource {
  load(): Promise<RedisClient>
  readonly reportErrors: ReportErrors
}

/** Checks a URL at once. @throws {InvalidArgumentError} */
export function clientSource(driver: string, given: string | RedisClient): ClientSource {
  if (typeof given === 'string')
    return { load: urlClient(driver, given), reportErrors: () => () => {} }
  return { load: async () => given, reportErrors: guardClient(given, 'ready') }
}

function urlClient(driver: string, url: string): () => Promise<RedisClient> {
  const { href } = connectionUrl(url, {
    driver,
    schemes: ['redis', 'rediss'],
    example: 'redis://host:6379/0, or rediss:// for TLS',
    path: /^(\/\d{0,5})?$/,
  })
  return async () => {
    const library = await loadLibrary(driver)
    return 'Redis' in library
      ? new library.Redis(href, { lazyConnect: true })
      : library.createClient({ url: href })
  }
}

async function loadLibrary(driver: string): Promise<Ioredis | NodeRedis> {
  try {
    return exportsOf<Ioredis>(await import('ioredis' as string), 'Redis')
  } catch (cause) {
    try {
      return exportsOf<NodeRedis>(await import('redis' as string), 'createClient')
    } catch {
      throw missingPackage(driver, 'ioredis', cause)
    }
  }
}
