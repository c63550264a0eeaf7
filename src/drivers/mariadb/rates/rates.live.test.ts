/** Every rate case on a real MariaDB. */

import { conformsLive, mariadbClients } from '../../../../tests/drivers/live-conformance.ts'
import { rateStoreCases } from '../../../testing/conformance/rates/rates.conformance.ts'
import { mariadbConnection } from '../client.ts'
import { mariadbRates } from './rates.ts'
import { rateTables } from './tables.ts'

conformsLive(
  {
    engine: 'mariadb',
    title: 'rates in MariaDB',
    clients: mariadbClients,
    open(client, { timers }, namespace) {
      const connection = mariadbConnection(client, { timers, tables: rateTables })
      return { store: mariadbRates(connection, { namespace, timers }), close: connection.close }
    },
  },
  rateStoreCases,
)
