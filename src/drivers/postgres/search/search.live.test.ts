/** Every search case on a real Postgres. */
import { conformsLive, postgresClients } from '../../../../tests/drivers/live-conformance.ts'
import { silentObserver } from '../../../observability/index.ts'
import { searchStoreCases } from '../../../testing/conformance/search/search.conformance.ts'
import { postgres } from '../driver.ts'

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
