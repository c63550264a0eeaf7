/** Every queue case on a real MariaDB. */

import { conformsLive, mariadbClients } from '../../../tests/drivers/live-conformance.ts'
import { queueStoreCases } from '../../testing/conformance/queues/queue-store.conformance.ts'
import { mariadbConnection } from './client.ts'
import { cancelProcedure } from './queue/cancel.ts'
import { queueTables } from './queue/procedures.ts'
import { mariadbQueues } from './queues.ts'

conformsLive(
  {
    engine: 'mariadb',
    title: 'queues in MariaDB',
    clients: mariadbClients,
    open(pool, runtime, namespace) {
      const connection = mariadbConnection(pool, {
        timers: runtime.timers,
        tables: [...queueTables, cancelProcedure],
      })
      const store = mariadbQueues(connection, { runtime, namespace })
      return {
        store,
        async close() {
          await store.close()
          connection.close()
        },
      }
    },
  },
  queueStoreCases,
)
