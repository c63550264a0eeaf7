/**
 * etcd as a driver for `holdfast()`: `leases: etcd(['https://etcd-1:2379', …])`.
 */

import { optionNames } from '../../core/options/option-names.ts'
import type { Driver } from '../../core/ports/driver.ts'
import { driverOutages } from '../shared/connection/outages.ts'
import { parseServers } from '../shared/connection/servers.ts'
import { withExistingLocks } from '../shared/coordination/existing-locks.ts'
import {
  checkExistingNames,
  type ExistingLock,
  parseExistingLocks,
} from '../shared/coordination/existing-options.ts'
import { withCleanup } from '../shared/coordination/lease-cleanup.ts'
import {
  type Credentials,
  checkCredentialNames,
  credentialAliases,
  requireCredentials,
  requireServers,
} from '../shared/credentials.ts'
import { createReportingClient, requireUrls } from './client.ts'
import { etcdFormat, mutexLayout } from './lease-layouts.ts'
import { etcdLeases } from './leases.ts'
import { etcdRecords } from './records.ts'
import { etcdRegistry } from './registry.ts'

export interface EtcdDriverOptions extends Credentials {
  /**
   * Maps the name in `lock(node, name)` to a lock that other programs take with `concurrency.Mutex` or `etcdctl lock`.
   * @defaultValue no lock is shared
   */
  readonly existing?: Readonly<Record<string, ExistingLock<'etcd'>>>
}

const knownOptions = optionNames<EtcdDriverOptions>(
  { tls: true, user: true, password: true, existing: true },
  credentialAliases,
)

/**
 * Creates a driver for leases, registry and records in etcd. It needs no client package. Features that need records
 * with due times, such as sagas, refuse it at the start.
 * @param servers URLs of some of the servers; `https:` uses TLS. One string may name several, and a login:
 * `https://user:password@etcd-1:2379,etcd-2:2379`.
 * @example
 * const shop = holdfast({ namespace: 'shop', leases: etcd('http://localhost:2379'), otherwise: postgres(pool) })
 */
export function etcd(
  servers: string | readonly string[],
  credentials: EtcdDriverOptions = {},
): Driver<'leases' | 'registry' | 'records'> {
  if (typeof servers === 'string') {
    const parsed = parseServers(servers, credentials, {
      driver: 'etcd()',
      schemes: ['http', 'https'],
      example: 'https://host-1:2379,host-2:2379',
      portDefault: 2379,
    })
    return etcd(
      parsed.addresses.map((address) => `${parsed.url.scheme}://${address}`),
      parsed.credentials,
    )
  }
  requireServers('etcd', servers)
  requireCredentials('etcd', credentials)
  requireUrls(servers, credentials)
  const existing = parseExistingLocks(etcdFormat, credentials.existing)
  return {
    name: 'etcd',
    offers: { leases: true, registry: true, records: true },
    async open(context) {
      checkCredentialNames(context, 'etcd()', credentials, knownOptions)
      checkExistingNames(context, etcdFormat, credentials.existing)
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const client = createReportingClient(runtime, servers, credentials, outages)
      const leases = etcdLeases(client, { runtime, namespace })
      const mutexes = etcdLeases(client, { runtime, namespace }, mutexLayout)
      return {
        leases: withCleanup(
          runtime,
          withExistingLocks(leases, existing, () => mutexes),
        ),
        registry: etcdRegistry(client, { runtime, namespace }),
        records: etcdRecords(client, { runtime, namespace }),
        async close() {
          endReports()
          await Promise.all([leases.close(), mutexes.close()])
          client.close()
        },
      }
    },
  }
}
