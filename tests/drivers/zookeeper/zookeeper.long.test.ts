/** Every case of the ports that ZooKeeper serves, on a real one. */

import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import { zookeeperLeases } from '../../../src/drivers/zookeeper/leases.ts'
import { zookeeperRecords } from '../../../src/drivers/zookeeper/records.ts'
import { zookeeperRegistry } from '../../../src/drivers/zookeeper/registry.ts'
import {
  type ZookeeperSessions,
  zookeeperSessions,
} from '../../../src/drivers/zookeeper/sessions.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { recordStoreCases } from '../../../src/testing/conformance/records/records.conformance.ts'
import { registryCases } from '../../../src/testing/conformance/registry/registry.conformance.ts'
import { probeTcp } from '../../../src/testing/engines/tcp-probe.ts'
import { conformsLive, type LiveStores } from '../../../tests/drivers/live-conformance.ts'

const onZookeeper: Pick<LiveStores<never, string>, 'engine' | 'clients'> = {
  engine: 'zookeeper',
  clients: { 'its own protocol': (url) => ({ client: new URL(url).host, end: async () => {} }) },
}

let questions = 0

function opened(server: string, runtime: Runtime, namespace: string): ZookeeperSessions {
  return zookeeperSessions({ runtime, namespace, servers: [server], credentials: {} })
}

conformsLive(
  {
    ...onZookeeper,
    title: 'leases in ZooKeeper',
    open(server, runtime, namespace) {
      const sessions = opened(server, runtime, namespace)
      return { store: zookeeperLeases(sessions, namespace), close: () => void sessions.close() }
    },
    requests({ port }) {
      questions += 1 // the server counts these, too
      return probeTcp({
        port,
        request: 'srvr',
        read(received) {
          const [, count] = /Received: (\d+)\n.*Mode/s.exec(received.toString()) ?? []
          return count === undefined ? undefined : Number(count) - questions
        },
      })
    },
  },
  leaseStoreCases,
)

conformsLive(
  {
    ...onZookeeper,
    title: 'the registry in ZooKeeper',
    open(server, runtime, namespace) {
      const sessions = opened(server, runtime, namespace)
      const store = zookeeperRegistry(sessions, { namespace, runtime })
      return { store, close: () => void sessions.close() }
    },
  },
  registryCases,
)

conformsLive(
  {
    ...onZookeeper,
    title: 'records in ZooKeeper',
    open(server, runtime, namespace) {
      const sessions = opened(server, runtime, namespace)
      const store = zookeeperRecords(sessions, { namespace, runtime })
      return { store, close: () => void sessions.close() }
    },
  },
  recordStoreCases,
)
