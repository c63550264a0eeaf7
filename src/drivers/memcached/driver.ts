/**
 * memcached as a driver for `holdfast()`: `leases: memcached('cache-1:11211')`.
 */

import type { Driver } from '../../ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { memcachedCache } from './cache.ts'
import { addressOf, memcachedConnection } from './client.ts'
import { memcachedLeases } from './leases.ts'

/**
 * Creates a driver for caches and best-effort locks on memcached 1.6 or newer. Locks have no fencing tokens and can be
 * evicted, so they need `fence: false`.
 * @param address One server, as `host:port` or `memcached://host:port`.
 * @example
 * const shop = holdfast({ namespace: 'shop', cache: memcached('localhost:11211'), otherwise: postgres(pool) })
 */
export function memcached(address: string): Driver<'leases' | 'cache'> {
  const server = addressOf(address)
  return {
    name: 'memcached',
    offers: { leases: true, cache: true },
    async open(context) {
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const connection = memcachedConnection(server, runtime)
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
