/**
 * OpenSearch as a driver for `holdfast()`: `search: opensearch(client)`.
 */
import { InvalidArgumentError } from '../../errors.ts'
import { shownValue } from '../../ports/arguments.ts'
import type { Driver } from '../../ports/driver.ts'
import { type OpensearchClient, opensearchRequests } from './client.ts'
import { opensearchStore } from './search.ts'

/**
 * Search on your OpenSearch cluster, which keeps the shards and their copies itself.
 * @param client of `@opensearch-project/opensearch`. Its `requestTimeout` bounds a write. It stays open when the node stops.
 * @experimental
 */
export function opensearch(client: OpensearchClient): Driver<'search'> {
  if (typeof client?.transport?.request !== 'function') {
    throw new InvalidArgumentError(
      `client of opensearch() is ${shownValue(client)}; expected a Client of @opensearch-project/opensearch`,
    )
  }
  return {
    name: 'opensearch',
    offers: { search: true },
    open: async (context) => ({
      search: opensearchStore(opensearchRequests(client), context),
      async close() {},
    }),
  }
}
