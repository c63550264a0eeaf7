/**
 * memcached as a driver for `holdfast()`: `leases: memcached('cache-1:11211')`.
 */

import { InvalidArgumentError } from '../../core/errors/errors.ts'
import type { Driver } from '../../core/ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { parseServers } from '../shared/connection/servers.ts'
import { noClientError } from '../shared/connection/url.ts'
import {
  type Credentials,
  checkCredentialNames,
  formatServer,
  requireCredentials,
  requireServers,
} from '../shared/credentials.ts'
import { memcachedCache } from './cache.ts'
import { memcachedLeases } from './leases.ts'
import { memcachedServers } from './servers.ts'

/**
 * Creates a driver for caches and best-effort locks on memcached 1.6.13 or newer. Locks have no fencing tokens and can be
 * evicted, so they need `fence: false`.
 * @param address One or more servers, as `host:port`, a list, or a URL: `memcached://user:password@cache-1:11211,cache-2:11211`.
 * `memcacheds:` uses TLS. Keys are spread over the servers, so every process must name the same ones.
 * @example
 * const shop = holdfast({ namespace: 'shop', cache: memcached('localhost:11211'), otherwise: postgres(pool) })
 */
export function memcached(
  address: string | readonly string[],
  credentials: Credentials = {},
): Driver<'leases' | 'cache'> {
  const target = parseTarget(address, credentials)
  return {
    name: 'memcached',
    offers: { leases: true, cache: true },
    async open(context) {
      checkCredentialNames(context, 'memcached()', credentials)
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const connection = memcachedServers(target.addresses, runtime, target.credentials)
      return {
        leases: memcachedLeases(connection, { namespace, runtime }),
        cache: memcachedCache(connection, { namespace, runtime, outages }),
        async close() {
          endReports()
          connection.close()
        },
      }
    },
  }
}

interface MemcachedTarget {
  /** `host:port` */
  readonly addresses: readonly string[]
  readonly credentials: Credentials
}

const example = 'host:port, such as "cache-1:11211", or memcached://cache-1:11211,cache-2:11211'

/**
 * The arguments of `memcached()`: servers as a list or a URL, and credentials.
 * @throws {InvalidArgumentError}
 */
function parseTarget(input: string | readonly string[], credentials: Credentials): MemcachedTarget {
  const target = isUrl(input)
    ? fromUrl(input, credentials)
    : { addresses: parseList(input), credentials }
  requireCredentials('memcached', target.credentials)
  if (/\s/.test(target.credentials.user ?? '')) {
    throw new InvalidArgumentError('user of memcached() has white space; expected none')
  }
  return target
}

const isUrl = (input: unknown): input is string =>
  typeof input === 'string' && input.includes('://')

function fromUrl(input: string, extra: Credentials): MemcachedTarget {
  const schemes = ['memcached', 'memcache', 'memcacheds']
  const rules = { driver: 'memcached()', schemes, example, portDefault: 11211 }
  const { url, addresses, credentials } = parseServers(input, extra, rules)
  if (url.scheme !== 'memcacheds') return { addresses, credentials }
  return { addresses, credentials: { ...credentials, tls: credentials.tls ?? true } }
}

function parseList(input: string | readonly string[]): readonly string[] {
  if (typeof input !== 'string' && !Array.isArray(input)) {
    throw noClientError('address of memcached()', input, example)
  }
  const list = typeof input === 'string' ? input.split(',') : input
  if (typeof input !== 'string' || list.length > 100) requireServers('memcached', list)
  const addresses = list.map((address) => address.trim())
  const wrong = addresses.find((address) => !/^[^\s/@,]{1,255}:\d{1,5}$/.test(address))
  if (wrong === undefined) return addresses
  const shown = formatServer(typeof input === 'string' ? input : wrong)
  throw new InvalidArgumentError(`address of memcached() is ${shown}; expected ${example}`)
}
