/**
 * ZooKeeper as a driver for `holdfast()`: `leases: zookeeper(['zk-1:2181', 'zk-2:2181', 'zk-3:2181'])`.
 */

import { unescape as unescaped } from 'node:querystring'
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
import { curatorFormat, curatorLayout } from './curator.ts'
import { zookeeperLeases } from './leases.ts'
import { requireEnsemble } from './protocol/addresses.ts'
import { zookeeperRecords } from './records.ts'
import { zookeeperRegistry } from './registry.ts'
import { zookeeperSessions } from './sessions.ts'

export interface ZookeeperDriverOptions extends Credentials {
  /**
   * Maps the name in `lock(node, name)` to a lock that other programs take with Curator's `InterProcessMutex`.
   * Its path is relative to the chroot.
   * @defaultValue no lock is shared
   */
  readonly existing?: Readonly<Record<string, ExistingLock<'curator'>>>
}

const knownOptions = optionNames<ZookeeperDriverOptions>(
  { tls: true, user: true, password: true, existing: true },
  credentialAliases,
)

/**
 * Creates a driver for leases, registry and records in ZooKeeper. It needs no client package. Features that need
 * records with due times, such as sagas, refuse it at the start.
 * @param servers A list of `host:port`, or a URL: `zookeeper://user:password@zk-1:2181,zk-2:2181`. A chroot such as
 * `/apps/shop` may follow the last server. With a user, only that user can access the znodes of the namespace.
 * @example
 * const shop = holdfast({ namespace: 'shop', leases: zookeeper('zk://localhost:2181'), otherwise: postgres(pool) })
 */
export function zookeeper(
  servers: string | readonly string[],
  credentials: ZookeeperDriverOptions = {},
): Driver<'leases' | 'registry' | 'records'> {
  if (typeof servers === 'string') {
    const parsed = parseServers(withScheme(servers), credentials, {
      driver: 'zookeeper()',
      schemes: ['zookeeper', 'zk'],
      example: 'zookeeper://host-1:2181,host-2:2181, optionally with a chroot such as /apps/shop',
      path: /^[^@]*$/,
      portDefault: 2181,
    })
    const chroot = unescaped(parsed.url.path)
    return zookeeper(
      parsed.addresses.map((address) => address + chroot),
      parsed.credentials,
    )
  }
  requireServers('zookeeper', servers)
  requireEnsemble(servers)
  requireCredentials('zookeeper', credentials)
  const existing = parseExistingLocks(curatorFormat, credentials.existing)
  return {
    name: 'zookeeper',
    offers: { leases: true, registry: true, records: true },
    async open(context) {
      checkCredentialNames(context, 'zookeeper()', credentials, knownOptions)
      checkExistingNames(context, curatorFormat, credentials.existing)
      const { runtime, namespace } = context
      const { outages, close: endReports } = driverOutages(context)
      const sessions = zookeeperSessions({ runtime, namespace, servers, credentials, outages })
      const leases = withExistingLocks(zookeeperLeases(sessions, namespace), existing, () =>
        zookeeperLeases(sessions, namespace, curatorLayout),
      )
      return {
        leases: withCleanup(runtime, leases),
        registry: zookeeperRegistry(sessions, { runtime, namespace }),
        records: zookeeperRecords(sessions, { runtime, namespace }),
        close() {
          endReports()
          return sessions.close()
        },
      }
    },
  }
}

/** For ZooKeeper's own connection string with a chroot: `zk-1:2181,zk-2:2181/apps/shop`. */
function withScheme(servers: string): string {
  if (!/^[^/@"']+\/(?!\/)[^@]*$/.test(servers)) return servers
  return `zookeeper://${servers.trim().replaceAll(/\s*,\s*/g, ',')}`
}
