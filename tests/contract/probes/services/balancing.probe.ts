import assert from 'node:assert/strict'
import { z } from 'zod'
import {
  discovery,
  gateway,
  procedure,
  registration,
  roundRobin,
  serve,
  service,
  upstream,
} from '../../../../src/api/services.ts'
import { check, eventually, gate, names, pause, succeeds, watch } from '../../harness/checks.ts'
import { request } from '../../harness/scene.ts'
import { probe, type Setup } from '../../probe.ts'
import { checkFirstHealthCheck, checkSilentPeer, httpPeer, linkTo, untilListed } from './peers.ts'

const timeoutMs = 120_000
const listen = '127.0.0.1:0'

async function registerPeer({ node, scene }: Setup) {
  registration(node, 'web', {
    address: await scene.once('peer', () => httpPeer(scene)),
    ttlMs: 60_000,
  })
}

/** @returns a process whose gateway sends every request to these endpoints. */
async function gatewayTo(scene, addresses: string[], route = {}) {
  for (const address of addresses) {
    const { node } = await scene.define()
    registration(node, 'other', { address, ttlMs: 60_000 })
    await node.start()
  }
  const own = await scene.start()
  await own.feature.reload([
    { path: '/*', to: 'other', balancer: roundRobin(), timeoutMs, ...route },
  ])
  return { ...own, get: (path = '/') => fetch(`http://${own.feature.address}${path}`) }
}

/** Sends a gateway twice as many requests as it takes, for three services that do not respond until `respond`. */
async function fillGateway(scene) {
  const requestsMax = 64
  const { node, events } = await scene.start()
  const answer = gate()
  let arrived = 0
  const address = await httpPeer(scene, async ({ url }, response) => {
    arrived += 1
    if (url.startsWith('/bad')) await answer.opened
    response.end()
  })
  const services = ['good', ...names('bad', 3)]
  for (const name of services) await registration(node, name, { address, ttlMs: 60_000 }).start()
  const routes = services.map((to) => ({ path: `/${to}/*`, to, timeoutMs }))
  const front = gateway(node, 'small', { listen, routes, requestsMax })
  await front.start()
  const get = (path: string) => fetch(`http://${front.address}${path}`)
  await eventually(async () => (await get('/good/')).ok, 'the gateway did not start')
  for (const name of services)
    await eventually(() => discovery(node, name).current().length, `${name} is not listed`)
  arrived = events.length = 0
  const calls = names('call', 2 * requestsMax).map((_, at) => watch(get(`/bad-${at % 3}/`)))
  const refused = () => calls.filter((call) => call.isSettled)
  await eventually(() => arrived + refused().length >= calls.length, 'requests wait in the gateway')
  return { get, events, refused: refused(), respond: answer.open }
}

export const probes = [
  probe({
    name: 'load balancing',
    covers: ['upstream'],
    engines: ['postgres'],
    callback: 'caller',
    hasBackgroundWork: true,
    async define(setup) {
      await registerPeer(setup)
      const prefer = (_, { key }) => void setup.observe(key)
      return upstream(setup.node, 'web', { timeoutMs, attemptsMax: 1 + setup.version, prefer })
    },
    async run(web, { id }, setup) {
      await untilListed(setup, 'web')
      await web.run(({ signal }) => setup.callback(id, signal), { key: id })
    },
    waits: {
      'run: signal': (web, _, limit) => web.run(() => {}, limit),
      'run: timeoutMs': (web, _, limit) => web.run(() => {}, limit),
      // As the global `fetch`, it throws the signal's own reason if nothing was sent.
      'fetch: signal': (web, _, limit) =>
        web
          .fetch('/', limit)
          .catch((error) => error === limit.signal.reason || Promise.reject(error)),
      'fetch: timeoutMs': (web, _, limit) => web.fetch('/', limit),
    },
    cases: {
      async 'context/upload'(scene) {
        const { node } = await scene.start()
        const address = await httpPeer(scene, (received, response) => received.pipe(response))
        const web = upstream(node, 'other', { endpoints: [address], timeoutMs })
        async function* body(id) {
          for (const _ of names('chunk', 3))
            yield Buffer.from((request.getStore() ?? id).padEnd(100_000))
        }
        for (const id of names('upload', 4)) {
          const response = await request.run(id, () =>
            web.fetch('/', { method: 'POST', body: body(id), duplex: 'half' }),
          )
          const seen = (await response.text()).trim().split(/ +/)
          check(
            seen.every((one) => one === id),
            `the body of ${id} was read in ${seen}`,
          )
        }
      },
      async 'context/retry'(scene) {
        const { node, observe } = await scene.start()
        const prefer = (_, { path }) => void observe(path)
        const endpoints = await Promise.all(
          [1, 2].map(() => httpPeer(scene, (_, response) => response.writeHead(503).end())),
        )
        const web = upstream(node, 'other', { endpoints, prefer, timeoutMs })
        for (const path of names('/call', 4))
          await request.run(path, async () => (await web.fetch(path)).text())
        const foreign = scene.contexts.find(({ id, seen = id }) => seen !== id)
        check(!foreign, `prefer saw another context: ${JSON.stringify(foreign)}`)
      },
      async 'deadlines/silent peer'(scene) {
        const link = await linkTo(scene, await httpPeer(scene))
        const web = upstream((await scene.start()).node, 'other', {
          endpoints: [link.address],
          timeoutMs,
        })
        await checkSilentPeer(link, (limit) => web.fetch('/', limit))
      },
      async 'isolation/dead peer'(scene) {
        const address = await httpPeer(scene)
        const dead = await linkTo(scene, address)
        dead.cut()
        const web = upstream((await scene.start()).node, 'other', {
          endpoints: [dead.address, address],
          timeoutMs,
        })
        await succeeds(
          Promise.all(names('/call', 12).map((path) => web.fetch(path))),
          'a call beside a dead peer',
        )
      },
      'visibility/first health check': (scene) =>
        checkFirstHealthCheck(scene, async (endpoints, health) => {
          const web = upstream((await scene.start()).node, 'other', {
            endpoints,
            health,
            balancer: roundRobin(),
          })
          return () => web.fetch('/')
        }),
    },
  }),
  probe({
    name: 'gateway',
    covers: ['gateway'],
    engines: ['redis'],
    hasBackgroundWork: true,
    async define(setup) {
      await registerPeer(setup)
      const routes = ['/*', '/images/*']
        .slice(0, setup.version)
        .map((path) => ({ path, to: 'web', timeoutMs }))
      return gateway(setup.node, 'front', { listen, routes })
    },
    async run({ address }, { id }, setup) {
      await untilListed(setup, 'web')
      assert.equal(await (await send(`http://${address}/${id}`)).text(), `/${id}`)
    },
    cases: {
      async 'context/prefer'(scene) {
        const seen = []
        function prefer(_, { path }) {
          seen.push(request.getStore() === path ? undefined : request.getStore())
          request.enterWith(path)
        }
        const { get } = await request.run('the first request', async () =>
          gatewayTo(scene, [await httpPeer(scene)], { prefer }),
        )
        for (const path of names('/call', 6)) await (await get(path)).text()
        check(seen.length >= 6 && !seen.some(Boolean), `prefer saw the contexts ${seen}`)
      },
      async 'shutdown/proxied request'(scene) {
        let respond: (() => void) | undefined
        const slow = await httpPeer(scene, (_, response) => {
          respond = () => response.end()
        })
        const { get, node } = await gatewayTo(scene, [slow])
        const call = watch(get())
        await eventually(() => respond, 'the request did not arrive')
        const stop = watch(node.stop({ drainMs: timeoutMs }))
        await pause(800)
        check(!stop.isSettled, 'stop() did not wait for a request')
        respond()
        await eventually(
          () => stop.isSettled && call.value?.ok,
          'the request or the stop did not end well',
        )
      },
      async 'deadlines/silent peer'(scene) {
        const { get } = await gatewayTo(scene, [await httpPeer(scene, () => {})], {
          timeoutMs: 200,
        })
        const { status } = await succeeds(get(), 'a request to a silent peer', 1_400)
        check(status >= 502, `the status was ${status}`)
      },
      async 'isolation/dead peer'(scene) {
        const address = await httpPeer(scene)
        const dead = await linkTo(scene, address)
        dead.cut()
        const { get } = await gatewayTo(scene, [dead.address, address])
        for (const path of names('/call', 6))
          check((await get(path)).ok, 'a request failed beside a dead peer')
      },
      async 'isolation/three silent services'(scene) {
        const { get } = await fillGateway(scene)
        const { status } = await succeeds(get('/good/'), 'a request to a healthy service')
        check(status === 200, `a healthy service beside three silent ones got ${status}`)
      },
      async 'overload/requests'(scene) {
        const { get, refused, events, respond } = await fillGateway(scene)
        const warnings = events.filter((event) => event.isProblem).length
        check(refused.length > 0 && refused.every(({ value }) => value?.status === 503), 'no 503')
        check(warnings > 0 && warnings <= 20, `${refused.length} refusals, ${warnings} warnings`)
        respond()
        await eventually(async () => (await get('/bad-0/')).ok, 'the service did not return')
      },
      'visibility/first health check': (scene) =>
        checkFirstHealthCheck(
          scene,
          async (addresses, health) => (await gatewayTo(scene, addresses, { health })).get,
        ),
    },
  }),
  probe({
    name: 'protocol endpoints',
    covers: ['gateway'],
    engines: ['redis'],
    callback: 'worker',
    define({ node, version, callback }) {
      const stock = service('stock', {
        procedures: {
          reserve: procedure({ input: z.object({ id: z.string() }) }),
          count: procedure(),
        },
      })
      serve(
        node,
        stock,
        { reserve: ({ id }, { signal }) => callback(id, signal), count() {} },
        { ttlMs: 60_000 },
      )
      const procedures = ['reserve', 'count'].slice(0, version)
      return gateway(node, 'front', { listen, routes: [{ service: stock, procedures, timeoutMs }] })
    },
    async run({ address }, { id }, setup) {
      await untilListed(setup, 'stock')
      await send(`http://${address}/stock/v1/reserve`, {
        method: 'POST',
        headers: { 'content-type': 'application/json' },
        body: JSON.stringify({ id }),
      })
    },
  }),
]

/** Throws with the outcome that a client of the gateway can tell. */
async function send(url: string, init?: RequestInit) {
  const response = await fetch(url, init).catch((error) => {
    throw Object.assign(error, {
      outcome: error.cause?.syscall === 'connect' ? 'not-applied' : 'unknown',
    })
  })
  if (response.ok) return response
  throw Object.assign(new Error(`the status was ${response.status}`), await response.json())
}
