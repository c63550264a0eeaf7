/** Every registry case on a real Postgres. */

import { conformsLive, postgresClients } from '../../../tests/drivers/live-conformance.ts'
import { networkRegistryCases } from '../../../tests/drivers/registry-on-networks.ts'
import { registryCases } from '../../testing/conformance/registry/registry.conformance.ts'
import { createPostgresConnection } from './client.ts'
import { postgresRegistry } from './registry.ts'
import { registryTables } from './registry-tables.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'the registry in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(registryTables),
    open(client, runtime, namespace) {
      const connection = createPostgresConnection(client, runtime)
      return {
        store: postgresRegistry(connection, { namespace, runtime }),
        close: connection.close,
      }
    },
  },
  [...registryCases, ...networkRegistryCases],
)
