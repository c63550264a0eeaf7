/**
 * memcached as a driver for `holdfast()`: `leases: memcached('cache-1:11211')`.
 */

import type { Driver } from '../../ports/driver.ts'
import { memcachedCache } from './cache.ts'
import { memcachedConnection, requireAddress } from './client.ts'
import { memcachedLeases } from './leases.ts'

/**
 * Caches, and locks for `fence: false` that save work and protect nothing.
 * @param address of one server, 1.6 or later, as `host:port`. With more than one, a name could be on two of them.
 */
export function memcached(address: string): Driver<'leases' | 'cache'> {
  requireAddress(address)
  return {
    name: 'memcached',
    offers: { leases: true, cache: true },
    async open({ runtime, namespace }) {
      const connection = memcachedConnection(address, runtime)
      return {
        leases: memcachedLeases(connection, { namespace, runtime }),
        cache: memcachedCache(connection, { namespace, runtime }),
        close: async () => connection.close(),
      }
    },
  }
}
