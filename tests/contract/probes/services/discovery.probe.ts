import { Resolver } from 'node:dns/promises'
import { discovery, dnsServer, registration } from '../../../../src/api/services.ts'
import { eventually } from '../../harness/checks.ts'
import { probe, type Setup } from '../../probe.ts'

/** Nothing connects to this address. */
const register = ({ node, version }: Setup) =>
  registration(node, 'web', { address: '127.0.0.1:9', ttlMs: 60_000, weight: version })

export const probes = [
  probe({
    name: 'discovery',
    covers: ['discovery', 'registration'],
    engines: ['postgres', 'redis', 'mysql'],
    hasBackgroundWork: true,
    define(setup) {
      register(setup)
      return discovery(setup.node, 'web')
    },
    async run(web, _, { node }) {
      for await (const endpoints of web.watch())
        if (endpoints.some(({ instance }) => instance === node.runtime.identity.process)) return
    },
    waits: {
      async 'watch: signal'(web, _, limit) {
        for await (const _ of web.watch(limit));
      },
    },
    cases: {
      async 'shutdown/deregistration'(scene) {
        const [leaving, { feature }] = [await scene.warm(), await scene.warm()]
        await eventually(() => feature.current().length === 2, 'a process is not listed')
        await leaving.node.stop()
        await eventually(() => feature.current().length === 1, 'a stopped process stays listed')
      },
    },
  }),
  probe({
    name: 'discovery',
    variant: 'DNS server',
    covers: ['dnsServer'],
    engines: ['redis'],
    hasBackgroundWork: true,
    define(setup) {
      register(setup)
      return dnsServer(setup.node, 'shop.internal', {
        listen: '127.0.0.1:0',
        ttlMs: 1_000 * setup.version,
      })
    },
    async run(server) {
      const resolver = new Resolver()
      resolver.setServers([server.address])
      const resolves = () =>
        resolver.resolve4('web.shop.internal').then(
          ([host]) => host === '127.0.0.1',
          () => false,
        )
      await eventually(() => server.signal.aborted || resolves(), 'the name does not resolve')
    },
  }),
]
