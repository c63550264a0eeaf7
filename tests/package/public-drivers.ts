/**
 * The table of drivers, for `public-api.ts`.
 */
import * as clusterDriver from '../../src/api/drivers/cluster.ts'
import * as etcdDriver from '../../src/api/drivers/etcd.ts'
import { kafka } from '../../src/api/drivers/kafka.ts'
import { sqliteDatabase } from '../../src/api/drivers/sqlite.ts'
import * as zookeeperDriver from '../../src/api/drivers/zookeeper.ts'
import type { HoldfastNode } from '../../src/core/ports/node.ts'
import {
  absent,
  any,
  clientTls,
  notYet,
  only,
  optional,
  options,
  type Place,
  text,
} from './places.ts'
import { type Made, row } from './public-api.ts'
import { ofMigrations } from './public-migrations.ts'

export function ofDrivers(node: HoldfastNode): Omit<Made, 'harmless'> {
  const { runtime } = node
  const members = only(['127.0.0.1:7000'])
  const secret = optional(only('0123456789abcdef'))
  const times = { callTimeoutMs: optional(only(50)), connectTimeoutMs: optional(only(50)) }
  const { cluster, clusterMember, clusterOperator, clusterStores } = clusterDriver
  const calls = {
    cluster: row(cluster, () => [options({ members, secret, tls: absent, ...times })]),
    clusterStores: row(clusterStores, () => [
      only(runtime),
      options({ members, secret, tls: absent, namespace: text(), ...times }),
    ]),
    clusterOperator: row(clusterOperator, () => [
      only(runtime),
      options({ members, secret, tls: absent }),
    ]),
    backupClusterFolder: row(clusterDriver.backupClusterFolder, () => [
      only(runtime),
      options({ folder: notYet(text('/a')), path: notYet(text('/a.backup')) }),
    ]),
    clusterMember: row(
      async (...values: Parameters<typeof clusterMember>) =>
        (await clusterMember(...values)).close(),
      () => [
        only(runtime),
        options({
          id: notYet(text()),
          listen: only('127.0.0.1:0'),
          folder: notYet(text('/a')),
          secret,
        }),
      ],
    ),
    sqliteDatabase: row(sqliteDatabase, () => [
      only(node),
      options({ path: notYet(text('/b.db')), migrations: { good: [], legal: ['a list'] } }),
    ]),
  }
  return { calls, objects: {} }
}

/** Drivers that open their own connections. A client that gets no wrong argument would open one, so none is left out. */
export function ofServers(node: HoldfastNode): Omit<Made, 'harmless'> {
  const { runtime } = node
  const credentials = { tls: clientTls, user: absent, password: absent }
  const { etcd, etcdClient, fenceCondition, keysBelow } = etcdDriver
  const { zookeeper, zookeeperClient } = zookeeperDriver
  const [urls, hosts] = [only(['http://127.0.0.1:2379']), only(['127.0.0.1:2181'])]
  const orHost = (list: Place): Place => ({ ...list, either: ['"__proto__"'] }) // a host name
  const calls = {
    ...ofMigrations(),
    etcd: row(etcd, () => [orHost(urls), options(credentials)]),
    etcdClient: row(etcdClient, () => [only(runtime), urls, options(credentials)]),
    fenceCondition: row(fenceCondition, () => [
      only(etcdClient(runtime, urls.good as string[])),
      { good: 'shop', legal: [], either: ['"__proto__"'] },
      only(5n),
    ]),
    keysBelow: row(keysBelow, () => [any('a')]),
    kafka: row(kafka, () => [
      orHost(hosts),
      options({ ...credentials, mechanism: optional(only('PLAIN')) }),
    ]),
    zookeeper: row(zookeeper, () => [orHost(hosts), options(credentials)]),
    zookeeperClient: row(zookeeperClient, () => [
      only(runtime),
      hosts,
      options({ sessionMs: only(4_000), orLess: absent, ...credentials }),
    ]),
  }
  return { calls, objects: {} }
}
