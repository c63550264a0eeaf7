/** Every log case on a real Postgres. */

import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'
import { migrate } from '../../../migrations/index.ts'
import { logStoreCases } from '../../../testing/conformance/logs/logs.conformance.ts'
import { createPostgresConnection } from '../client.ts'
import { postgres } from '../driver.ts'
import { postgresLogs } from './logs.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'logs in Postgres',
    clients: postgresClients,
    prepare: (client) => migrate(postgres(client), { tables: [] }),
    open(client, runtime, namespace) {
      const connection = createPostgresConnection(client, runtime)
      const store = postgresLogs(connection, { namespace, runtime })
      return { store, close: () => void store.close().finally(connection.close) }
    },
  },
  logStoreCases,
)
