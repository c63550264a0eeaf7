/** Every rate case on a real Postgres. */

import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'
import { rateStoreCases } from '../../../testing/conformance/rates/rates.conformance.ts'
import { createPostgresConnection } from '../client.ts'
import { postgresRates } from './rates.ts'
import { rateTables, takeAnyRule } from './tables.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'rates in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(`${rateTables}${takeAnyRule};`),
    open(client, { timers }, namespace) {
      const connection = createPostgresConnection(client, { timers })
      return { store: postgresRates(connection, { namespace, timers }), close: connection.close }
    },
  },
  rateStoreCases,
)
