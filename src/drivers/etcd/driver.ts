/**
 * etcd as a driver for `holdfast()`: `leases: etcd(['https://etcd-1:2379', …])`.
 */
import type { Driver } from '../../ports/driver.ts'
import { withCleanup } from '../shared/agreement/lease-cleanup.ts'
import { type Credentials, requireCredentials, requireServers } from '../shared/credentials.ts'
import { etcdClient, requireUrls } from './client.ts'
import { etcdLeases } from './leases.ts'
import { etcdRecords } from './records.ts'
import { etcdRegistry } from './registry.ts'

/**
 * Leases, registry and records in etcd. Records have no due times: what needs them refuses it by name, at start.
 * @param servers URLs of its servers; with `https:` connections use TLS. A few are enough.
 */
export function etcd(
  servers: readonly string[],
  credentials: Credentials = {},
): Driver<'leases' | 'registry' | 'records'> {
  requireServers('etcd', servers)
  requireCredentials('etcd', credentials)
  requireUrls(servers, credentials)
  return {
    name: 'etcd',
    offers: { leases: true, registry: true, records: true },
    async open({ runtime, namespace }) {
      const client = etcdClient(runtime, servers, credentials)
      const leases = etcdLeases(client, { runtime, namespace })
      return {
        leases: withCleanup(runtime, leases),
        registry: etcdRegistry(client, { runtime, namespace }),
        records: etcdRecords(client, { runtime, namespace }),
        async close() {
          await leases.close()
          client.close()
        },
      }
    },
  }
}
