/** Every record case on a real Postgres. */

import { createPostgresConnection } from '../../../src/drivers/postgres/client.ts'
import { postgresRecords } from '../../../src/drivers/postgres/records.ts'
import { recordStoreCases } from '../../../src/testing/conformance/records/records.conformance.ts'
import { conformsLive, postgresClients } from '../../../tests/drivers/live-conformance.ts'
import { storeScript } from './store-sql.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'records in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(storeScript),
    open(client, { timers }, namespace) {
      const connection = createPostgresConnection(client, { timers })
      return { store: postgresRecords(connection, { namespace, timers }), close: connection.close }
    },
  },
  recordStoreCases,
)
