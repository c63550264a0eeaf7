/** Every registry case on a real Redis. */

import { conformsLive, redisClients } from '../../../tests/drivers/live-conformance.ts'
import { networkRegistryCases } from '../../../tests/drivers/registry-on-networks.ts'
import { registryCases } from '../../testing/conformance/registry/registry.conformance.ts'
import { createRedisConnection } from './client.ts'
import { redisRegistry } from './registry.ts'

conformsLive(
  {
    engine: 'redis',
    title: 'the registry in Redis',
    clients: redisClients,
    open(client, runtime, namespace) {
      const connection = createRedisConnection(client, runtime)
      return { store: redisRegistry(connection, { namespace, runtime }), close: connection.close }
    },
  },
  [...registryCases, ...networkRegistryCases],
)
