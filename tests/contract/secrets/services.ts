/** The cases of services, and of what they coordinate. */
import { Hono } from 'hono'
import {
  configuration,
  distributedSnapshot,
  leased,
  membership,
  raft,
  stateMachine,
} from '../../../src/api/coordination.ts'
import { traced } from '../../../src/api/hono.ts'
import { Cached, CacheEvict, Guarded, Locked } from '../../../src/api/nestjs.ts'
import { policy, retry } from '../../../src/api/resilience.ts'
import {
  client,
  discovery,
  gateway,
  procedure,
  registration,
  serve,
  service,
  streamOf,
  upstream,
} from '../../../src/api/services.ts'
import { check } from '../harness/checks.ts'
import { pathOf } from '../probes/compute/shared.ts'
import { provider } from '../probes/services/decorators.probe.ts'
import { httpPeer, untilListed } from '../probes/services/peers.ts'
import { data, fail, headers, mismatch, type SecretsCase, schema, secret } from './audit.ts'

const listen = '127.0.0.1:0'
const timeoutMs = 60_000
const post = (body: string) => ({
  method: 'POST',
  headers: { ...headers, 'content-type': 'application/json', cookie: `a=${secret}` },
  body,
})

const bank = service('bank', {
  procedures: {
    pay: procedure({ input: schema, output: schema }),
    crash: procedure(),
    garble: procedure({ output: schema }),
  },
})
const handlers = { pay: () => data, crash: fail, garble: () => mismatch }

/** It has none of the server's schemas. */
const lenientBank = service('bank', {
  procedures: { pay: procedure(), crash: procedure(), garble: procedure() },
})

const calls =
  (options = {}): SecretsCase =>
  async (audit) => {
    serve(audit.node, bank, handlers, options)
    await audit.node.start()
    await untilListed(audit, 'bank')
    const caller = client((await audit.scene.start()).node, lenientBank, { timeoutMs, ...options })
    const strict = client(audit.node, bank, { timeoutMs, ...options })
    await strict.pay(data, { headers })
    await audit.fails(() => caller.pay(mismatch, { headers }))
    await audit.fails(() => caller.crash(data, { headers }))
    await audit.fails(() => strict.garble(data))
  }

/** The service `web`, which drops the connection of a request for `/reset`. */
async function registerWeb({ node, scene }) {
  const address = await httpPeer(scene, (request, response) => {
    if (request.url.startsWith('/reset')) request.socket.destroy()
    else response.writeHead(request.url.startsWith('/ok') ? 200 : 503, headers).end(secret)
  })
  registration(node, 'web', { address, metadata: data })
}

export const serviceCases: Record<string, SecretsCase> = {
  RPC: calls(),
  interceptors: calls({ interceptors: [(call, next) => next(call)] }),

  async streaming(audit) {
    const echo = procedure({ input: streamOf(), output: streamOf(schema) })
    const lines = service('lines', { procedures: { echo } })
    serve(audit.node, lines, { echo: (items) => items })
    await audit.node.start()
    await untilListed(audit, 'lines')
    const caller = client(audit.node, lines, { timeoutMs })
    async function* items() {
      yield* [data, mismatch]
    }
    await audit.fails(async () => {
      for await (const _ of await caller.echo(items(), { headers })) await audit.look()
    })
    await audit.fails(() => caller.echo(secret))
  },

  async 'protocol endpoints'(audit) {
    serve(audit.node, bank, handlers)
    const routes = [{ service: bank, procedures: Object.keys(handlers), timeoutMs }]
    const front = gateway(audit.node, 'front', { listen, routes })
    await audit.node.start()
    await untilListed(audit, 'bank')
    const send = (name, body) => fetch(`http://${front.address}/bank/v1/${name}`, post(body))
    check((await send('pay', JSON.stringify(data))).ok, 'the call failed')
    const refusal = await send('pay', JSON.stringify(mismatch))
    const text = await refusal.text()
    check(refusal.status === 400 && text.includes('cents: expected number'), `it says ${text}`)
    audit.record(text)
    for (const name of ['crash', 'garble']) audit.record(await (await send(name, '{}')).text())
    audit.record(await (await send('pay', secret)).text())
  },

  async gateway(audit) {
    await registerWeb(audit)
    const front = gateway(audit.node, 'front', { listen, routes: [{ path: '/*', to: 'web' }] })
    await audit.node.start()
    await untilListed(audit, 'web')
    for (const path of ['ok', 'busy', 'reset'])
      await (await fetch(`http://${front.address}/${path}?card=${secret}`, post(secret))).text()
    await audit.until('gatewayUpstreamFailed')
  },

  async 'load balancing'(audit) {
    await registerWeb(audit)
    const web = upstream(audit.node, 'web', { timeoutMs })
    await audit.node.start()
    await untilListed(audit, 'web')
    for (const path of ['ok', 'busy'])
      await (await web.fetch(`/${path}?card=${secret}`, post(secret))).text()
    const [{ reason }] = await Promise.allSettled([
      web.fetch(`/reset?card=${secret}`, post(secret)),
    ])
    audit.record(reason)
  },

  async discovery(audit) {
    await registerWeb(audit)
    discovery(audit.node, 'web')
    await audit.node.start()
    await untilListed(audit, 'web')
  },

  async 'framework adapters'({ node }) {
    const app = new Hono()
      .use(traced(node))
      .onError((_, context) => context.text(secret, 500))
      .post('/ok', (context) => context.json(data))
      .post('/parse', (context) => context.req.json())
    await node.start()
    for (const path of ['ok', 'parse']) await app.request(`/${path}?card=${secret}`, post(secret))
  },

  async 'method decorators'({ node, fails }) {
    const key = ({ id }) => id
    const decorators = [
      Cached('cards', { key, freshMs: 60_000 }),
      Locked('cards', { key }),
      CacheEvict('cards', { key }),
      Guarded('cards', { key, rules: [retry({ attemptsMax: 2, idempotent: true })] }),
    ]
    const cards = provider({ node }, decorators, ({ id }) => (id === 'bad' ? fail() : data))
    await cards.run({ id: 'good', data })
    await fails(() => cards.run({ id: 'bad', data }))
    await fails(() => cards.run({ id: data }))
  },

  async 'resilience policies'({ node, fails }) {
    const prices = policy(node, 'prices', [retry({ attemptsMax: 2, idempotent: true })])
    await node.start()
    await prices.run(() => data)
    await prices.run(() => JSON.parse(secret), { fallback: () => data })
    await fails(() => prices.run(fail))
  },

  async configuration({ node, scene, fails, until }) {
    const flags = configuration(node, 'flags', { schema, initial: data })
    await node.start()
    await flags.update(() => ({ ...data, cents: 1 }))
    await fails(() => flags.update(() => mismatch))
    const other = configuration((await scene.start()).node, 'flags', { initial: data })
    await other.update(() => mismatch)
    await until('configurationUnread')
  },

  async membership({ node, fails }) {
    const group = membership(node, 'workers', { detector: leased({ ttlMs: 60_000 }) })
    await node.start()
    await group.join(data)
    await fails(() => group.join({ card: [secret] }))
  },

  async consensus({ node, scene, fails }) {
    const ledger = stateMachine(node, 'ledger', {
      protocol: raft({ members: ['p0'], folder: pathOf(scene, 'raft'), timeoutMs }),
      initial: data,
      apply: (state, { isBad }) => (isBad ? fail() : state),
    })
    await node.start()
    await ledger.run(data)
    await fails(() => ledger.run({ ...data, isBad: true }))
  },

  async snapshots({ node }) {
    const options = { members: ['p0'], record: () => data, receive() {}, restore() {} }
    const money = distributedSnapshot(node, 'money', options)
    await node.start()
    await money.restore(await money.take({ timeoutMs }))
  },
}
