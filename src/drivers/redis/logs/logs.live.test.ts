/** Every log case on a real Redis. */

import { conformsLive, redisClients } from '../../../../tests/drivers/live-conformance.ts'
import { logStoreCases } from '../../../testing/conformance/logs/logs.conformance.ts'
import { createRedisConnection } from '../client.ts'
import { redisLogs } from './logs.ts'

conformsLive(
  {
    engine: 'redis',
    title: 'logs in Redis',
    clients: redisClients,
    open(client, runtime, namespace) {
      const connection = createRedisConnection(client, runtime)
      const store = redisLogs(connection, { namespace, runtime })
      return { store, close: () => void store.close().finally(connection.close) }
    },
  },
  logStoreCases,
)
