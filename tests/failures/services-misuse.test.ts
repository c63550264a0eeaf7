/**
 * Unknown options, values that a format damages, and readers that mutate what they get.
 */
import zlib from 'node:zlib'
import * as msgpackr from 'msgpackr'
import { describe, expect, it } from 'vitest'
import { lossless } from '../../src/api/codecs.ts'
import * as coordination from '../../src/api/coordination.ts'
import * as resilience from '../../src/api/resilience.ts'
import * as services from '../../src/api/services.ts'
import { withNode } from '../../src/testing/with-node.ts'

const { client, procedure, serve, service } = services
const odd = { odd: 1 }
const ttl = { ttlMs: 5_000 }
const rate = { count: 1, everyMs: 1_000 }
const echo = service('echo', { procedures: { echo: procedure() } })
const calling = { timeoutMs: 1_000 }
const listen = '127.0.0.1:0'
const ruled = (rule) => (node) => resilience.policy(node, 'own', [rule])
const limited = (node, options = {}) =>
  resilience.limiter(node, 'own', {
    rate: resilience.tokenBucket(rate),
    outage: 'allow',
    ...options,
  })
const protocolOf = (node, more = {}) =>
  coordination.raft({ members: [node.runtime.identity.process], folder: '/data', ...more })
const machine = (node, options = {}) =>
  coordination.stateMachine(node, 'own', {
    protocol: protocolOf(node),
    initial: { list: [2, 1] },
    apply: (state) => state.list,
    ...options,
  })

const uses = {
  lock: (node) => coordination.lock(node, 'own', { ...ttl, ...odd }),
  'lock.run': (node) => coordination.lock(node, 'own', ttl).run('1', () => {}, odd),
  'lock.acquire': (node) => coordination.lock(node, 'own', ttl).acquire('1', odd),
  'lock.tryAcquire': (node) => coordination.lock(node, 'own', ttl).tryAcquire('1', odd),
  'lock.acquireAll': (node) => coordination.lock(node, 'own', ttl).acquireAll(['1'], odd),
  semaphore: (node) => coordination.semaphore(node, 'own', { ...ttl, permits: 1, ...odd }),
  readWriteLock: (node) => coordination.readWriteLock(node, 'own', { ...ttl, ...odd }),
  httpFence: (node) => coordination.httpFence(node, 'own', { ...ttl, ...odd }),
  election: (node) => coordination.election(node, 'own', { ...ttl, ...odd }),
  'election.watch': (node) => coordination.election(node, 'own', ttl).watch(odd).next(),
  barrier: (node) => coordination.barrier(node, 'own', { ...ttl, parties: 1 }).enter('1', odd),
  latch: (node) =>
    coordination.latch(node, 'own', { parties: 1 }).countDown('1', { id: '1', ...odd }),
  counter: (node) => coordination.counter(node, 'own').add('1', 1, odd),
  sequence: (node) => coordination.sequence(node, 'own', odd),
  hybridClock: (node) => coordination.hybridClock(node, 'own', odd),
  configuration: (node) => coordination.configuration(node, 'own', { initial: 1, ...odd }),
  leased: (node) =>
    coordination.membership(node, 'own', { detector: coordination.leased({ ...ttl, ...odd }) }),
  swim: (node) => coordination.membership(node, 'own', { detector: coordination.swim(odd) }),
  raft: (node) => coordination.consensus(node, 'own', { protocol: protocolOf(node, odd) }),
  stateMachine: (node) => machine(node).run(1, odd),
  timeout: () => resilience.timeout({ timeoutMs: 1, ...odd }),
  retry: () => resilience.retry({ attemptsMax: 1, ...odd }),
  hedge: () => resilience.hedge({ delayMs: 1, ...odd }),
  circuitBreaker: () => resilience.circuitBreaker({ failureShareMax: 1, openMs: 1, ...odd }),
  bulkhead: () => resilience.bulkhead({ concurrency: 1, ...odd }),
  adaptiveLimit: () => resilience.adaptiveLimit(odd),
  loadShedding: () => resilience.loadShedding({ delayMsMax: 1, ...odd }),
  'policy.run': (node) => ruled(resilience.adaptiveLimit())(node).run(async () => 1, odd),
  hashRing: () => services.hashRing({ nodes: ['a'], ...odd }),
  maglev: () => services.maglev({ nodes: ['a'], ...odd }),
  lamportClock: () => coordination.lamportClock(odd),
  rate: (node) => limited(node, { rate: resilience.fixedWindow({ ...rate, ...odd }) }),
  'limiter.take': (node) => limited(node).take('1', odd),
  takeAll: (node) => resilience.takeAll([[limited(node), '1']], odd),
  procedure: (node) =>
    client(node, service('own', { procedures: { one: procedure(odd) } }), calling),
  gzip: (node) =>
    client(
      node,
      service('own', { procedures: {}, compression: services.gzip(zlib, odd) }),
      calling,
    ),
  serve: (node) => serve(node, echo, { echo() {} }, odd),
  client: (node) => client(node, echo, { ...calling, ...odd }),
  balancer: (node) => client(node, echo, { ...calling, balancer: services.consistentHash(odd) }),
  call: (node) => client(node, echo, calling).echo(1, odd),
  discovery: (node) => services.discovery(node, 'own', odd),
  registration: (node) => services.registration(node, 'own', { address: 'host:1', ...odd }),
  dnsServer: (node) => services.dnsServer(node, 'shop.internal', { listen, ...odd }),
  route: (node) =>
    services.gateway(node, 'own', { listen, routes: [{ path: '/', to: 'own', ...odd }] }),
  rollout: (node) =>
    services.rollout(node, 'own', {
      service: echo,
      percents: [100],
      everyMs: 100,
      healthy: () => true,
      ...odd,
    }),
}

it.each(Object.entries(uses))('an unknown option of %s is refused', (_, use) =>
  withNode(async ({ node }) => {
    await expect((async () => use(node))()).rejects.toThrow('has no option "odd"')
  })(),
)

function heard(name: string) {
  const events: object[] = []
  return {
    events,
    observe: [{ event: (eventName, fields) => eventName === name && events.push(fields) }],
  }
}

it('with strict: false an unknown option warns once, with the nearest name', async () => {
  const { events, observe } = heard('optionUnknown')
  await withNode(
    async ({ node }) => {
      const invoices = coordination.lock(node, 'invoice', ttl)
      for (const key of ['1', '2']) await invoices.run(key, () => {}, { timeoutMs: 100 })
    },
    { observe, strict: false },
  )()
  expect(events).toMatchObject([{ option: 'timeoutMs', suggestion: 'waitMs' }])
})

it(
  "a handler's context may be passed as the options of a call",
  withNode(async ({ node }) => {
    const work = (context) => coordination.lock(node, 'own', ttl).run('1', () => 7, context)
    serve(node, echo, { echo: (_, call) => work(call) })
    await node.start()
    const timed = resilience.policy(node, 'own', [resilience.timeout(calling)])
    expect(await timed.run((attempt) => client(node, echo, calling).echo(1, attempt))).toBe(7)
  }),
)

describe('values of a call', () => {
  it.each([
    ['JSON', {}, new WeakMap()],
    ['MessagePack', { codec: services.msgpack(msgpackr) }, { by: [new Map([['a', 1]])] }],
  ])(
    'that %s would damage are invalid before the handler, and unknown after it',
    (_, format, value) =>
      withNode(async ({ node }) => {
        const own = service('own', { procedures: echo.procedures, ...format })
        serve(node, own, { echo: () => value })
        await node.start()
        const calls = client(node, own, calling)
        await expect(calls.echo(value)).rejects.toMatchObject({ outcome: 'invalid' })
        await expect(calls.echo(1)).rejects.toMatchObject({ outcome: 'unknown' })
      })(),
  )

  it(
    'come back as they were, also compressed',
    withNode(async ({ node }) => {
      const own = service('own', { procedures: echo.procedures, compression: services.gzip(zlib) })
      serve(node, own, { echo: (given) => given })
      await node.start()
      const value = { by: new Map([[1, 1n]]), id: 2n, at: new Date(0), text: 'x'.repeat(9_000) }
      expect(await client(node, own, calling).echo(value)).toEqual(value)
    }),
  )
})

it(
  'no reader of a configuration changes what another sees',
  withNode(async ({ node }) => {
    const initial = { tiers: [1], by: new Map([['a', [1]]]) }
    const prices = coordination.configuration(node, 'prices', { initial, codec: lossless })
    const spoil = (value) => [value.tiers.push(9), value.by.get('a').push(9)]
    spoil(initial)
    await prices.ready()
    spoil(prices.current())
    spoil(await prices.update((present) => ({ ...present, tiers: [...present.tiers, 2] })))
    spoil(prices.current())
    spoil((await prices.watch().next()).value)
    expect(prices.current()).toEqual({ tiers: [1, 2], by: new Map([['a', [1]]]) })
  }),
)

it(
  'a read cannot change the state of a state machine',
  withNode(async ({ node }) => {
    const own = machine(node)
    expect(await own.read(({ list }) => list.sort())).toEqual([1, 2])
    expect(await own.read((state) => structuredClone(state))).toEqual({ list: [2, 1] })
    let kept: number[] = []
    await own.read(({ list }) => {
      kept = list
    })
    expect(() => kept.push(3)).toThrow(TypeError)
    expect(await own.run(1)).toEqual([2, 1])
  }),
)
