/**
 * memcached as a driver for `holdfast()`: `leases: memcached('cache-1:11211')`.
 */

import type { Driver } from '../../ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { memcachedCache } from './cache.ts'
import { addressOf, memcachedConnection } from './client.ts'
import { memcachedLeases } from './leases.ts'

/**
 * Caches, and locks for `fence: false` that save work and protect nothing.
 * @param address of one server, 1.6 or later, as `host:port` or `memcached://host:port`. With
 * more than one, a name could be on two of them.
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
