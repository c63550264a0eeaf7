/**
 * OpenSearch as a driver for `holdfast()`: `search: opensearch('https://localhost:9200')`.
 */

import type { Driver } from '../../core/ports/driver.ts'
import { missingPackageError, unwrapExports } from '../shared/connection/client-package.ts'
import { noClientError, parseConnectionUrl } from '../shared/connection/url.ts'
import { type OpensearchClient, opensearchRequests } from './client.ts'
import { opensearchStore } from './search.ts'

/**
 * Creates a driver for search indexes on OpenSearch, which manages shards and replicas itself.
 * @param server An `https://` or `http://` URL, which needs the package `@opensearch-project/opensearch`. Or your
 * client, which stays open when the node stops. Twice its `requestTimeout` is the deadline of a call.
 * @example
 * const shop = holdfast({ namespace: 'shop', search: opensearch('https://localhost:9200'), otherwise: postgres(pool) })
 */
export function opensearch(server: string | OpensearchClient): Driver<'search'> {
  const openClient = typeof server === 'string' ? urlClient(server) : borrowClient(server)
  return {
    name: 'opensearch',
    offers: { search: true },
    async open(context) {
      const { client, close } = await openClient()
      return {
        search: opensearchStore(opensearchRequests(client, context.runtime.timers), context),
        close,
      }
    },
  }
}

function borrowClient(client: OpensearchClient): OpenClient {
  if (typeof client?.transport?.request === 'function') {
    return async () => ({ client, close: async () => {} })
  }
  throw noClientError(
    'client of opensearch()',
    client,
    'a Client of @opensearch-project/opensearch, or an https:// URL',
  )
}

type OpenClient = () => Promise<{
  readonly client: OpensearchClient
  close(): Promise<void>
}>

interface Opensearch {
  readonly Client: new (options: object) => OpensearchClient & { close(): Promise<void> }
}

/**
 * The client behind `opensearch(url)`.
 * Checks the URL at once. @throws {InvalidArgumentError}
 */
function urlClient(url: string): OpenClient {
  const { scheme, user, password, hosts, path } = parseConnectionUrl(url, {
    driver: 'opensearch()',
    schemes: ['https', 'http'],
    example: 'https://host:9200',
    hostsMax: 100,
    parameters: [],
  })
  const nodes = hosts.map(({ host, port }) => `${scheme}://${host}${port ? `:${port}` : ''}${path}`)
  return async () => {
    const { Client } = await loadOpensearch()
    const client = new Client({
      nodes,
      ...(user && { auth: { username: user, password: password ?? '' } }),
    })
    return { client, close: () => client.close() }
  }
}

async function loadOpensearch(): Promise<Opensearch> {
  try {
    return unwrapExports<Opensearch>(
      await import('@opensearch-project/opensearch' as string),
      'Client',
    )
  } catch (cause) {
    throw missingPackageError('opensearch()', '@opensearch-project/opensearch', cause)
  }
}
