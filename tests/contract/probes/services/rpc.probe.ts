import assert from 'node:assert/strict'
import {
  client,
  discovery,
  procedure,
  serve,
  service,
  streamOf,
} from '../../../../src/api/services.ts'
import { holdfast } from '../../../../src/index.ts'
import { names, succeeds } from '../../harness/checks.ts'
import { drivers } from '../../harness/servers.ts'
import { probe, type Setup } from '../../probe.ts'
import { tenantOf, tenants } from '../jobs/shared.ts'
import { checkSilentPeer, linkTo, untilListed } from './peers.ts'

const timeoutMs = 120_000
const shared = { covers: ['serve', 'client'], engines: ['redis'], callback: 'worker' } as const

/** Version 2 adds a procedure. */
const stockOf = (version, options = {}) =>
  service('stock', {
    procedures: { reserve: procedure(options), ...(version === 2 && { count: procedure() }) },
  })

function connect(
  { node, scene, version }: Setup,
  reserve,
  { options = {}, serving = {}, calling = {} } = {},
) {
  const stock = stockOf(version, options)
  serve(
    node,
    stock,
    { reserve, ...(version === 2 && { count: () => 0 }) },
    { ttlMs: 60_000, ...serving },
  )
  return client(node, stock, { timeoutMs, ...scene.tuning, ...calling })
}

const echo =
  ({ callback }: Setup) =>
  (id, { signal }) =>
    callback(id, signal).then(() => id)

async function reserve(stock, { key, id }, setup: Setup) {
  await untilListed(setup, 'stock')
  assert.equal(await stock.reserve(id, { key }), id)
}

const procedureOf = (key: string) => tenantOf(key).replace('-', '')

/** A client that reaches one server through each of several links. */
async function throughLinks(scene, count: number) {
  const [{ address }] = discovery((await scene.warm()).node, 'stock').current()
  const links = await Promise.all(names('link', count).map(() => linkTo(scene, address)))
  const node = holdfast({
    namespace: scene.namespace,
    singleton: false,
    observe: [],
    otherwise: drivers[scene.engine](scene.url),
  })
  scene.defer(() => node.stop({ drainMs: 0 }))
  return {
    links,
    stock: client(node, stockOf(1), { timeoutMs, endpoints: links.map((link) => link.address) }),
  }
}

export const probes = [
  probe({
    ...shared,
    name: 'RPC',
    engines: ['postgres', 'redis'],
    callers: 300,
    isSimulated: true,
    excess: 'refused',
    hasBackgroundWork: true,
    define: (setup) => connect(setup, echo(setup), { serving: { reportLoad: true } }),
    run: reserve,
    waits: {
      'a call: signal': (stock, key, limit) => stock.reserve(key, limit),
      'a call: timeoutMs': (stock, key, limit) => stock.reserve(key, limit),
    },
    cases: {
      async 'deadlines/silent peer'(scene) {
        const { links, stock } = await throughLinks(scene, 1)
        await checkSilentPeer(links[0], (limit) => stock.reserve('id', limit))
      },
      async 'isolation/dead peers'(scene) {
        const { links, stock } = await throughLinks(scene, 3)
        links[0].cut()
        links[1].hold()
        await succeeds(
          Promise.all(names('call', 12).map((id) => stock.reserve(id))),
          'a call beside dead peers',
        )
      },
    },
  }),
  probe({
    ...shared,
    name: 'RPC',
    variant: 'ordered',
    isSimulated: true,
    excess: 'refused',
    engines: ['redis'],
    keys: 'exclusive',
    define: (setup) => connect(setup, echo(setup), { options: { ordered: true } }),
    run: reserve,
    waits: {
      'a call: signal': (stock, key, limit) => stock.reserve(key, { key, ...limit }),
      'a call: timeoutMs': (stock, key, limit) => stock.reserve(key, { key: 'other', ...limit }),
    },
  }),
  probe({
    ...shared,
    name: 'streaming',
    define: (setup) =>
      connect(
        setup,
        async function* (ids, call) {
          for await (const id of ids) yield await echo(setup)(id, call)
        },
        { options: { input: streamOf(), output: streamOf() }, serving: { concurrency: 8 } },
      ),
    async run(stock, { id }, setup) {
      const { observe } = setup
      await untilListed(setup, 'stock')
      async function* input() {
        observe(id)
        yield id
        observe(id)
      }
      const output = []
      for await (const item of await stock.reserve(input())) output.push(item)
      assert.deepEqual(output, [id])
    },
  }),
  probe({
    ...shared,
    name: 'interceptors',
    callback: 'caller',
    define(setup) {
      const onClient = async (call, next) => {
        const output = await next(call)
        await setup.callback(call.input)
        return output
      }
      const onServer = (call, next) => {
        setup.observe(call.input)
        return next(call)
      }
      return connect(setup, (id) => id, {
        serving: { interceptors: [onServer] },
        calling: { interceptors: [onClient] },
      })
    },
    run: reserve,
  }),
  probe({
    ...shared,
    name: 'RPC',
    variant: 'procedures',
    engines: [],
    isSimulated: true,
    excess: 'refused',
    hasTenants: true,
    define(setup) {
      const each = (member) =>
        Object.fromEntries(tenants.map((name) => [procedureOf(name), member]))
      const stock = service('stock', { procedures: each(procedure()) })
      serve(setup.node, stock, each(echo(setup)), { ttlMs: 60_000 })
      return client(setup.node, stock, { timeoutMs, ...setup.scene.tuning })
    },
    async run(stock, { key, id }, setup) {
      await untilListed(setup, 'stock')
      await stock[procedureOf(key)](id)
    },
  }),
]
