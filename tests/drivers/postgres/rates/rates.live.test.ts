/** Every rate case on a real Postgres. */

import { createPostgresConnection } from '../../../../src/drivers/postgres/client.ts'
import { script as rateTables } from '../../../../src/drivers/postgres/migrations/001-baseline-rates.sql'
import { script as takeAnyRule } from '../../../../src/drivers/postgres/migrations/011-saved-rates.sql'
import { statements as steps } from '../../../../src/drivers/postgres/migrations/013-rate-steps.sql'
import { postgresRates } from '../../../../src/drivers/postgres/rates/rates.ts'
import { rateStoreCases } from '../../../../src/testing/conformance/rates/rates.conformance.ts'
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'rates in Postgres',
    clients: postgresClients,
    prepare: (client, { timers }) =>
      createPostgresConnection(client, { timers }).migrate(
        `${rateTables}${takeAnyRule};${steps.join(';')};`,
      ),
    open(client, { timers }, namespace) {
      const connection = createPostgresConnection(client, { timers })
      return { store: postgresRates(connection, { namespace, timers }), close: connection.close }
    },
  },
  rateStoreCases,
)
