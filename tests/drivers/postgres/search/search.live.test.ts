/** Every search case on a real Postgres. */

import { silentObserver } from '../../../../src/api/observability.ts'
import { postgres } from '../../../../src/drivers/postgres/driver.ts'
import { searchStoreCases } from '../../../../src/testing/conformance/search/search.conformance.ts'
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'

conformsLive(
  {
    engine: 'postgres',
    title: 'search in Postgres',
    clients: postgresClients,
    async open(client, runtime, namespace) {
      const context = { runtime, namespace, observer: silentObserver, ports: ['search'] as const }
      const { search, close } = await postgres(client).open(context)
      return { store: search, close }
    },
  },
  searchStoreCases,
)
