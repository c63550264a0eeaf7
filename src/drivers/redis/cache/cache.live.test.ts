/** Every cache case on a real Redis. */
import { conformsLive, redisClients } from '../../../../tests/drivers/live-conformance.ts'
import { cacheStoreCases } from '../../../testing/conformance/cache/cache.conformance.ts'
import { createRedisConnection } from '../client.ts'
import { redisCache } from './cache.ts'

conformsLive(
  {
    engine: 'redis',
    title: 'cache in Redis',
    clients: redisClients,
    open(client, runtime, namespace) {
      const connection = createRedisConnection(client, runtime)
      return { store: redisCache(connection, { namespace, runtime }), close: connection.close }
    },
  },
  cacheStoreCases,
)
