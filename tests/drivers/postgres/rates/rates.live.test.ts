/** Every rate case on a real Postgres. */

import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { postgresRates } from '../../../../src/drivers/postgres/rates/rates.ts'
import { rateStoreCases } from '../../../../src/testing/conformance/rates/rates.conformance.ts'
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'
import { storeScript } from '../store-sql.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'rates in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(storeScript),
    open(client, { timers }, namespace) {
      const connection = createPostgresConnection(client, { timers })
      return { store: postgresRates(connection, { namespace, timers }), close: connection.close }
    },
  },
  rateStoreCases,
)
