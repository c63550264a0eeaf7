/** Every case of the ports that etcd serves, on each version, through the JSON gateway and through gRPC. */

import { etcdServer } from '../../../src/api/testing/engines.ts'
import { etcdClient } from '../../../src/drivers/etcd/client.ts'
import { etcdLeases } from '../../../src/drivers/etcd/leases.ts'
import { etcdRecords } from '../../../src/drivers/etcd/records.ts'
import { etcdRegistry } from '../../../src/drivers/etcd/registry.ts'
import { leaseStoreCases } from '../../../src/testing/conformance/leases/leases.conformance.ts'
import { recordStoreCases } from '../../../src/testing/conformance/records/records.conformance.ts'
import { registryCases } from '../../../src/testing/conformance/registry/registry.conformance.ts'
import { conformsLive, type LiveStores } from '../../../tests/drivers/live-conformance.ts'

const direct = (url: string) => ({ client: url, end: async () => {} })
const settings = { 'enable-grpc-gateway': 'false' }

for (const engine of ['etcd', 'etcd3.6'] as const) {
  const version = engine === 'etcd' ? 'of the system' : '3.6'
  conforms(version, { engine, clients: { 'its JSON gateway': direct } })
  conforms(version, {
    engine,
    clients: { gRPC: direct },
    start: () => etcdServer({ engine, settings }),
  })
}

function conforms(
  version: string,
  onEtcd: Pick<LiveStores<never, string>, 'engine' | 'clients' | 'start'>,
): void {
  conformsLive(
    {
      ...onEtcd,
      title: `leases in etcd ${version}`,
      open(url, runtime, namespace) {
        const client = etcdClient(runtime, [url])
        const store = etcdLeases(client, { namespace, runtime })
        return { store, close: () => void store.close().finally(client.close) }
      },
      async requests({ url }) {
        const metrics = await (await fetch(`${url}/metrics`)).text()
        // Without the liveness probe, which a client sends every 2.5 s however many of its callers wait.
        const calls = metrics.matchAll(
          /^grpc_server_started_total\{(?!grpc_method="Status").*\} (\S+)$/gm,
        )
        return [...calls].reduce((sum, [, count]) => sum + Number(count), 0)
      },
    },
    leaseStoreCases,
  )

  conformsLive(
    {
      ...onEtcd,
      title: `the registry in etcd ${version}`,
      open(url, runtime, namespace) {
        const client = etcdClient(runtime, [url])
        return { store: etcdRegistry(client, { namespace, runtime }), close: client.close }
      },
    },
    registryCases,
  )

  conformsLive(
    {
      ...onEtcd,
      title: `records in etcd ${version}`,
      open(url, runtime, namespace) {
        const client = etcdClient(runtime, [url])
        return { store: etcdRecords(client, { namespace, runtime }), close: client.close }
      },
    },
    recordStoreCases,
  )
}
