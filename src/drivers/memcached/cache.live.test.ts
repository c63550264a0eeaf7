/** Every cache case on a real memcached. */
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'
import { cacheStoreCases } from '../../testing/conformance/cache/cache.conformance.ts'
import { memcachedCache } from './cache.ts'
import { memcachedConnection } from './client.ts'

conformsLive(
  {
    engine: 'memcached',
    title: 'cache in memcached',
    clients: { 'meta commands': (url) => ({ client: new URL(url).host, end: async () => {} }) },
    open(address, runtime, namespace) {
      const connection = memcachedConnection(address, runtime)
      return { store: memcachedCache(connection, { namespace, runtime }), close: connection.close }
    },
  },
  cacheStoreCases,
)
