/**
 * The client behind `opensearch(url)`.
 */
import { missingPackageError, unwrapExports } from '../shared/connection/client-package.ts'
import { parseConnectionUrl } from '../shared/connection/url.ts'
import type { OpensearchClient } from './client.ts'

export type OpenClient = () => Promise<{
  readonly client: OpensearchClient
  close(): Promise<void>
}>

interface Opensearch {
  readonly Client: new (options: object) => OpensearchClient & { close(): Promise<void> }
}

/** Checks the URL at once. @throws {InvalidArgumentError} */
export function urlClient(url: string): OpenClient {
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
