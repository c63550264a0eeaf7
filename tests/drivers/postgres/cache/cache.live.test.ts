/** Every cache case on a real Postgres. */

import { silentObserver } from '../../../../src/api/observability.ts'
import { postgres } from '../../../../src/drivers/postgres/driver.ts'
import { cacheStoreCases } from '../../../../src/testing/conformance/cache/cache.conformance.ts'
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'the cache in Postgres',
    clients: { pg: postgresClients.pg },
    async open(client, runtime, namespace) {
      const context = { runtime, namespace, observer: silentObserver, ports: ['cache'] as const }
      const { cache, close } = await postgres(client).open(context)
      return { store: cache, close }
    },
  },
  cacheStoreCases,
)
