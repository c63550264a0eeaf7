/** Every search case on a real OpenSearch. */
import { Client } from '@opensearch-project/opensearch'
import { vi } from 'vitest'
import { silentObserver } from '../../../src/api/observability.ts'
import { opensearch } from '../../../src/drivers/opensearch/driver.ts'
import { searchStoreCases } from '../../../src/testing/conformance/search/search.conformance.ts'
import { conformsLive } from '../../../tests/drivers/live-conformance.ts'

vi.setConfig({ hookTimeout: 300_000, testTimeout: 300_000 })

function official(node: string) {
  const client = new Client({ node })
  return { client, end: () => client.close() }
}

conformsLive(
  {
    engine: 'opensearch',
    title: 'search in OpenSearch',
    clients: { 'its own client': official },
    async open(client, runtime, namespace) {
      const { search, close } = await opensearch(client).open({
        runtime,
        namespace,
        observer: silentObserver,
      })
      return { store: search, close }
    },
  },
  searchStoreCases,
)
