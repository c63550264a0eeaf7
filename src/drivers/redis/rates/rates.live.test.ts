/** Every rate case on a real Redis. */

import { conformsLive, redisClients } from '../../../../tests/drivers/live-conformance.ts'
import { rateStoreCases } from '../../../testing/conformance/rates/rates.conformance.ts'
import { createRedisConnection } from '../client.ts'
import { redisRates } from './rates.ts'

conformsLive(
  {
    engine: 'redis',
    title: 'rates in Redis',
    clients: redisClients,
    open(client, { timers }, namespace) {
      const connection = createRedisConnection(client, { timers })
      return { store: redisRates(connection, { namespace, timers }), close: connection.close }
    },
  },
  rateStoreCases,
)
