/** Every record case on a real Postgres. */

import { conformsLive, postgresClients } from '../../../tests/drivers/live-conformance.ts'
import { recordStoreCases } from '../../testing/conformance/records/records.conformance.ts'
import { createPostgresConnection } from './client.ts'
import { recordTables } from './record-tables.ts'
import { postgresRecords } from './records.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'records in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(recordTables),
    open(client, { timers }, namespace) {
      const connection = createPostgresConnection(client, { timers })
      return { store: postgresRecords(connection, { namespace, timers }), close: connection.close }
    },
  },
  recordStoreCases,
)
