/** Every log case on a real Postgres. */

import { migrate } from '../../../../src/api/migrations.ts'
import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { postgres } from '../../../../src/drivers/postgres/driver.ts'
import { postgresLogs } from '../../../../src/drivers/postgres/logs/logs.ts'
import { logStoreCases } from '../../../../src/testing/conformance/logs/logs.conformance.ts'
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'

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
