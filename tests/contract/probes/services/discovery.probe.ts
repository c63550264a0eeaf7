import { equal } from 'node:assert/strict'
import { Resolver } from 'node:dns/promises'
import { discovery, dnsServer, registration, upstream } from '../../../../src/api/services.ts'
import { check, eventually, succeeds } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe, type Setup } from '../../probe.ts'

/** Nothing connects to this address. */
const register = ({ node, version }: Setup) =>
  registration(node, 'web', { address: '127.0.0.1:9', ttlMs: 60_000, weight: version })

const listed = '127.0.0.1:9'
const addressOf = (web, limit?) => web.run(({ address }) => address, limit)

/** A started process with a second upstream, whose function does what the case sets. */
async function listing(scene) {
  const own = await scene.start()
  const registry = { list: (_) => [listed] }
  const from = (options) => registry.list(options)
  const other = upstream(own.node, 'other', { from, timeoutMs: 120_000 })
  await succeeds(addressOf(other), 'a first call')
  const reports = (name) => own.events.filter((event) => event.name === name)
  return { own, registry, other, reports }
}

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
    variant: 'from a function',
    covers: ['discovery', 'upstream'],
    engines: ['redis'],
    isSimulated: true,
    define: ({ node, version }) =>
      upstream(node, 'web', {
        from: () => [{ address: listed, weight: version }],
        timeoutMs: 120_000,
      }),
    run: async (web) => equal(await addressOf(web), listed),
    cases: {
      async 'context/listing'(scene) {
        const { node } = await scene.start()
        const seen = []
        function from() {
          seen.push(request.getStore())
          return [listed]
        }
        await request.run('a request', () => addressOf(upstream(node, 'other', { from })))
        check(
          seen.every((id) => id === undefined),
          'the function saw the context of a request',
        )
      },
    },
    simulatedCases: {
      async 'shutdown/silent registry'(scene) {
        const { own, registry } = await listing(scene)
        const signals = []
        registry.list = ({ signal }) => new Promise(() => signals.push(signal))
        await eventually(() => signals.length > 0, 'the function was not called again')
        await succeeds(own.node.stop({ drainMs: 120_000 }), 'stop() during a listing', 1_000)
        check(signals[0].aborted, 'the listing was not aborted')
      },
      async 'deadlines/silent registry'(scene) {
        const { node } = await scene.start()
        const other = upstream(node, 'other', { from: () => new Promise(() => {}) })
        const outcome = addressOf(other, { timeoutMs: 200 }).catch((error) => error.outcome)
        equal(await succeeds(outcome, 'a call without a list', 400), 'not-applied')
      },
      async 'isolation/invalid endpoint'(scene) {
        const { registry, other, reports } = await listing(scene)
        registry.list = () => ['no-port', '127.0.0.1:7']
        await eventually(
          async () => (await addressOf(other)) === '127.0.0.1:7',
          'an invalid entry froze the list',
        )
        check(
          JSON.stringify(reports('endpointInvalid')).includes('no-port'),
          'no warning names the entry',
        )
      },
      async 'visibility/failed listing'(scene) {
        const { own, registry, other, reports } = await listing(scene)
        registry.list = () => Promise.reject(new Error('the registry is down'))
        const names = () => JSON.stringify(reports('endpointListingFailed')).includes('is down')
        await eventually(names, 'no warning names the cause', 60_000)
        equal(await addressOf(other), listed)
        registry.list = () => [listed]
        await eventually(
          () => own.events.some((event) => event.isRecovery),
          'no recovery was reported',
          60_000,
        )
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
