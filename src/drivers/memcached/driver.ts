/**
 * memcached as a driver for `holdfast()`: `leases: memcached('cache-1:11211')`.
 */

import type { Driver } from '../../core/ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { type Credentials, checkCredentialNames } from '../shared/credentials.ts'
import { parseTarget } from './address.ts'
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
