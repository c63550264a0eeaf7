/** Every record case on a real Redis. */

import { conformsLive, redisClients } from '../../../tests/drivers/live-conformance.ts'
import { recordStoreCases } from '../../testing/conformance/records/records.conformance.ts'
import { createRedisConnection } from './client.ts'
import { redisRecords } from './records.ts'

conformsLive(
  {
    engine: 'redis',
    title: 'records in Redis',
    clients: redisClients,
    open(client, { timers }, namespace) {
      const connection = createRedisConnection(client, { timers })
      return { store: redisRecords(connection, { namespace, timers }), close: connection.close }
    },
  },
  recordStoreCases,
)
