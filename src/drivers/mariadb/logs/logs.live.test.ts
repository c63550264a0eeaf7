/** Every log case on a real MariaDB. */

import { conformsLive, mariadbClients } from '../../../../tests/drivers/live-conformance.ts'
import { logStoreCases } from '../../../testing/conformance/logs/logs.conformance.ts'
import { mariadbConnection } from '../client.ts'
import { logTables, mariadbLogs } from './logs.ts'

conformsLive(
  {
    engine: 'mariadb',
    title: 'logs in MariaDB',
    clients: mariadbClients,
    open(client, runtime, namespace) {
      const connection = mariadbConnection(client, { timers: runtime.timers, tables: logTables })
      const store = mariadbLogs(connection, { namespace, runtime })
      return { store, close: () => void store.close().finally(connection.close) }
    },
  },
  logStoreCases,
)
