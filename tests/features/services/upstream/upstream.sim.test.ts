import { describe, expect, it } from 'vitest'
import {
  bulkhead,
  circuitBreaker,
  hedge,
  policy,
  retry,
  timeout,
} from '../../../../src/api/resilience.ts'
import * as services from '../../../../src/api/services.ts'
import { UnavailableError } from '../../../../src/core/errors/errors.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { endpointAt } from '../../../../src/features/services/endpoint.ts'
import { stickyPool } from '../../../../src/features/services/gateway/sticky-pool.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const { client, procedure, registration, rollout, roundRobin, serve, service, upstream } = services
const status = (code: number) =>
  Promise.reject(Object.assign(new Error(`HTTP ${code}`), { response: { status: code } }))
const refused = (port = 80) =>
  Promise.reject(Object.assign(new Error('refused'), { syscall: 'connect', port }))
const frozen = () => new Promise(() => {})

function abortedSoon(node, reason?: unknown) {
  const controller = new AbortController()
  node.runtime.timers.schedule(30, () => controller.abort(reason))
  return { signal: controller.signal }
}

/** Each letter is an endpoint, which answers in 5 ms unless it has a fault. */
function fleet(node, letters: string, options = {}) {
  const users = upstream(node, 'users', {
    endpoints: [...letters].map((letter) => `${letter}:80`),
    timeoutMs: 900,
    balancer: roundRobin(),
    ...options,
  })
  const pass = (ms: number) => sleep(node.runtime.timers, ms)
  const faults: Record<string, (() => unknown) | undefined> = {}
  const seen: string[] = []
  const ejected: string[] = []
  const event = (name, fields) => name.endsWith('Ejected') && ejected.push(fields.instance)
  node.publications.listen({ event, count() {}, measure() {} })
  const call = (more = {}) =>
    users.run(
      async ({ address: [letter] }) => {
        seen.push(letter)
        await ((faults[letter] ?? faults.all)?.() ?? pass(5))
        return letter
      },
      { idempotent: true, ...more },
    )
  async function answers(count: number, more = {}): Promise<string> {
    const all = new Set()
    for (let index = 0; index < count; index++) all.add(await call(more).catch(() => '!'))
    return [...all].sort().join('')
  }
  return { users, pass, faults, seen, ejected, call, answers }
}

describe('upstream', () => {
  it.each([
    ['frozen', /no response within/],
    ['slow', /slow: 2\d\d ms/],
    ['failing', /HTTP 500/],
    ['down', /refused/],
  ])('ejects a %s endpoint, says why, and takes it back', (mode, reason) =>
    withNode(async ({ node }) => {
      const { pass, faults, ejected, answers } = fleet(node, 'abc')
      faults.a = { frozen, slow: () => pass(200), failing: () => status(500), down: refused }[mode]
      expect(await answers(30)).not.toContain('!')
      expect(ejected).toEqual(['a:80'])
      expect((await node.publications.read())['upstreams/users'].endpoints[0]).toMatchObject({
        state: 'ejected',
        reason: expect.stringMatching(reason),
      })
      faults.a = undefined
      await pass(3_000)
      expect(await answers(6)).toBe('abc')
    })(),
  )

  it(
    'risks one call on an endpoint that returns',
    withNode(async ({ node }) => {
      const { pass, faults, answers, call } = fleet(node, 'abc')
      faults.a = frozen
      await answers(30)
      await pass(3_000)
      const ends = await Promise.allSettled(
        Array.from({ length: 30 }, () => call({ idempotent: false })),
      )
      expect(ends.flatMap((end) => end.reason ?? [])).toMatchObject([
        { code: 'deadline-exceeded', outcome: 'unknown' },
      ])
    }),
  )

  it(
    'ejects nobody for a mix of cheap and costly calls, and waits for a slow answer',
    withNode(async ({ node }) => {
      const { pass, faults, answers, ejected } = fleet(node, 'abc')
      faults.all = () => pass(node.runtime.random.fraction('test') < 0.2 ? 250 : 1)
      await Promise.all(Array.from({ length: 8 }, () => answers(100)))
      faults.all = () => pass(800)
      expect([await answers(30), ejected]).toEqual([expect.not.stringContaining('!'), []])
    }),
  )

  it(
    'says not-applied only if no attempt can have had an effect',
    withNode(async ({ node }) => {
      const { faults, seen, call } = fleet(node, 'ab')
      faults.all = refused
      await expect(call({ idempotent: false })).rejects.toMatchObject({ outcome: 'not-applied' })
      for (const inner of [
        () => refused(5432),
        () => Promise.reject(new UnavailableError('an inner call')),
      ]) {
        seen.length = 0
        faults.all = inner
        const { outcome = 'unknown' } = await call({ idempotent: false }).catch((error) => error)
        expect([outcome, seen.length]).toEqual(['unknown', 1])
      }
      Object.assign(faults, { a: frozen, b: refused })
      await expect(call()).rejects.toMatchObject({ outcome: 'unknown' })
    }),
  )

  it.each([1, 20])('soon stops hedging if all calls are slow, with %i at a time', (callers) =>
    withNode(async ({ node }) => {
      const { pass, faults, seen, answers } = fleet(node, 'abc')
      faults.all = () => pass(700)
      await Promise.all(Array.from({ length: callers }, () => answers(20 / callers)))
      expect(seen.length).toBeLessThan(25)
      faults.all = undefined
      await answers(3)
      faults.a = frozen
      expect(await answers(6)).toBe('bc')
    })(),
  )

  it.each([
    ['-1', 1],
    ['soon', 1],
    ['500', 2],
    ['1', 3],
  ])('obeys the gRPC pushback %s', (pushback, attempts) =>
    withNode(async ({ node }) => {
      const { faults, seen, call } = fleet(node, 'abc')
      const metadata = new Headers({ 'grpc-retry-pushback-ms': pushback })
      faults.all = () => Promise.reject(Object.assign(new Error('busy'), { code: 14, metadata }))
      await expect(call()).rejects.toThrow('busy')
      expect(seen).toHaveLength(attempts)
    })(),
  )

  it(
    'keeps retries within the budget',
    withNode(async ({ node }) => {
      const { faults, seen, answers } = fleet(node, 'abc')
      faults.all = () => status(503)
      await answers(1_000)
      expect(seen.length).toBeGreaterThan(1_100)
      expect(seen.length).toBeLessThanOrEqual(1_310)
    }),
  )

  it.each([
    ['1 CANCELLED: Call cancelled', 'b'],
    ['1 CANCELLED: CANCELLED', 'b'],
    ['[canceled] http/2 stream closed with error code CANCEL (0x8)', 'b'],
    ['1 CANCELLED: Cancelled on client', '!b'],
  ])('tells a dead server from a cancellation: %s', (message, expected) =>
    withNode(async ({ node }) => {
      const { faults, answers } = fleet(node, 'ab')
      faults.a = () => Promise.reject(Object.assign(new Error(message), { code: 1, metadata: {} }))
      expect(await answers(4)).toBe(expected)
    })(),
  )

  it.each([frozen, () => status(500)])('falls back on an ejected endpoint (%#)', (fault) =>
    withNode(async ({ node }) => {
      const { faults, answers } = fleet(node, 'ab')
      faults.a = refused
      await answers(12)
      Object.assign(faults, { a: undefined, b: fault })
      await Promise.all([1, 2, 3, 4].map(() => answers(1)))
      expect(await answers(1)).toBe('a')
    })(),
  )

  it(
    'does not take a server for slow because another refuses quickly',
    withNode(async ({ node }) => {
      const { pass, faults, answers, ejected } = fleet(node, 'ab')
      Object.assign(faults, { a: () => status(429), b: () => pass(200) })
      await answers(30)
      expect(ejected).toEqual([])
    }),
  )

  it.each([{ name: 'TimeoutError' }, { code: 'ETIMEDOUT' }, { code: 4 }])(
    'ejects a frozen endpoint whose callers abort with %o',
    (reason) =>
      withNode(async ({ node }) => {
        const { faults, answers, ejected } = fleet(node, 'ab', { ejectSlow: false })
        faults.a = frozen
        for (let index = 0; index < 12; index++) await answers(1, abortedSoon(node, reason))
        expect(ejected).toEqual(['a:80'])
      })(),
  )

  it(
    'repeats a refused HTTP/2 stream, but no request that was redirected',
    withNode(async ({ node }) => {
      const { faults, answers, ejected } = fleet(node, 'ab')
      const cause = { code: 'ERR_HTTP2_STREAM_ERROR', message: 'code NGHTTP2_REFUSED_STREAM' }
      faults.a = () => Promise.reject(new Error('internal', { cause }))
      expect([await answers(20, { idempotent: false }), ejected]).toEqual(['b', []])
      faults.a = () =>
        Promise.reject({ syscall: 'connect', port: 80, request: { _redirectCount: 1 } })
      expect(await answers(4, { idempotent: false })).toBe('!b')
    }),
  )

  it.each([() => status(500), frozen])(
    'rolls back a release that fails or hangs, but not for calls cancelled on both (%#)',
    (fault) =>
      withNode(async ({ node, another }) => {
        const hosts = ['a', 'b'].map((release) =>
          another({
            release,
            runtime: { ...node.runtime, identity: { ...node.runtime.identity, process: release } },
          }),
        )
        for (const host of hosts) registration(host, 'users', { address: `${host.release}:80` })
        const canary = rollout(node, 'users', {
          service: 'users',
          percents: [50, 100],
          everyMs: 2_000,
          callsMin: 20,
          healthy: (next) => next.errorShare < 0.1,
        })
        const { faults, answers, pass } = fleet(node, '', { endpoints: undefined })
        for (const one of [...hosts, node]) await one.start()
        await canary.begin({ release: 'b' }, { id: 'b' })
        await pass(1_000)
        faults.all = frozen
        for (let index = 0; index < 200; index++) await answers(1, abortedSoon(node))
        expect((await canary.find('b'))?.end).toBeUndefined()
        Object.assign(faults, { a: () => pass(50), b: fault })
        if (fault === frozen) {
          faults.a = () => pass(20)
          for (let index = 0; index < 300; index++) await answers(1, abortedSoon(node))
        } else expect(await answers(100)).toBe('a')
        expect((await canary.find('b'))?.end?.status).toBe('rolled-back')
        const reports = upstream(node, 'reports', {
          endpoints: services.discovery(node, 'users'),
          timeoutMs: 900,
        })
        for (let index = 0; index < 20; index++)
          expect(await reports.run(({ address }) => address)).toBe('a:80')
        for (const host of hosts) await host.stop()
      })(),
  )
})

describe('the policy of an upstream', () => {
  it(
    'counts failures of the service, and not its answers',
    withNode(async ({ node }) => {
      const breaker = circuitBreaker({ failureShareMax: 0.5, openMs: 60_000, count: 4 })
      const { faults, answers, call } = fleet(node, 'ab', {
        policy: policy(node, 'users', [breaker]),
      })
      faults.all = () => status(404)
      await answers(10)
      await expect(call()).rejects.toThrow('HTTP 404')
      faults.all = () => status(500)
      await answers(3)
      await expect(call()).rejects.toMatchObject({ code: 'circuit-open', outcome: 'not-applied' })
    }),
  )

  it.each([
    [retry({ attemptsMax: 3, idempotent: true }), timeout({ timeoutMs: 50 })],
    [hedge({ delayMs: 10 })],
    [
      { execute: (work, signal) => work({ signal }).catch(() => work({ signal })) },
      timeout({ timeoutMs: 50 }),
    ],
  ])('repeats no call that is not idempotent (%#)', (...rules) =>
    withNode(async ({ node }) => {
      const { faults, seen, call } = fleet(node, 'ab', { policy: policy(node, 'users', rules) })
      faults.all = frozen
      await expect(call({ idempotent: false })).rejects.toMatchObject({ outcome: 'unknown' })
      expect(seen).toHaveLength(1)
    })(),
  )

  it(
    'waits for a slot only until the deadline of the call',
    withNode(async ({ node }) => {
      const rules = [bulkhead({ concurrency: 1, waitMs: 60_000 })]
      const { faults, call } = fleet(node, 'a', { policy: policy(node, 'users', rules) })
      faults.all = frozen
      const first = call().catch(() => 'ended')
      const second = call({ timeoutMs: 100 }).catch((error) => error)
      expect(await Promise.race([first, second])).toMatchObject({
        code: 'deadline-exceeded',
        outcome: 'not-applied',
      })
      await first
    }),
  )
})

describe('a service in another namespace', () => {
  it(
    'is found by a discovery with that namespace, and the error says where it was looked for',
    withNode(async ({ node, another }) => {
      const stock = service('stock', { procedures: { where: procedure() } })
      const hosts = ['east', 'west'].map((namespace) => another({ namespace }))
      for (const host of hosts) {
        registration(host, 'users', { address: `${host.namespace}:80` })
        serve(host, stock, { where: () => host.namespace })
        await host.start()
      }
      const at = (name: string, namespace: string) => services.discovery(node, name, { namespace })
      const addressOf = (name: string, options = {}) =>
        upstream(node, name, options).run(({ address }) => address)
      at('users', 'east')
      expect(await addressOf('users')).toBe('east:80')
      expect(await addressOf('west', { endpoints: at('users', 'west') })).toBe('west:80')
      expect(await client(node, stock, { endpoints: at('stock', 'west') }).where()).toBe('west')
      await expect(addressOf('stock-here')).rejects.toThrow(
        `in the namespace "${node.namespace}" of the registry`,
      )
      const lost = client(node, service('lost', { procedures: { where: procedure() } }), {
        endpoints: at('lost', 'east'),
      })
      await expect(lost.where()).rejects.toThrow('in the namespace "east" of the registry')
      for (const host of hosts) await host.stop()
    }),
  )
})

describe('prefer', () => {
  const balancers = { ...services }
  const prefer = ({ address }, { key }) => key.includes(address[0])

  it.each(['roundRobin', 'powerOfTwo', 'weightedRandom', 'smoothWeighted', 'leastActive'])(
    '%s spreads calls within each small zone',
    (name) =>
      withNode(async ({ node }) => {
        const { call, seen } = fleet(node, 'abcdefghijklmnopqrstuvwxyz', {
          prefer,
          balancer: balancers[name](),
        })
        for (let index = 0; index < 600; index++) await call({ key: index % 2 ? 'ab' : 'mn' })
        expect(new Set(seen).size).toBe(4)
        for (const letter of 'abmn')
          expect(seen.filter((one) => one === letter).length).toBeGreaterThan(110)
      })(),
  )

  it(
    'leaves a zone that is down, and returns to it',
    withNode(async ({ node }) => {
      const { answers, faults, pass } = fleet(node, 'abc', { prefer })
      Object.assign(faults, { a: refused, b: refused })
      expect(await answers(20, { key: 'ab', idempotent: false })).toBe('c')
      Object.assign(faults, { a: undefined, b: undefined })
      await pass(3_000)
      expect(await answers(20, { key: 'ab' })).toBe('ab')
    }),
  )

  it(
    'narrows the calls of a client',
    withNode(async ({ node, another }) => {
      const stock = service('stock', { procedures: { where: procedure() } })
      const hosts = ['a', 'b'].map((zone) => {
        const host = another({
          runtime: { ...node.runtime, identity: { ...node.runtime.identity, process: zone } },
        })
        serve(host, stock, { where: () => zone }, { metadata: { zone }, reportLoad: true })
        return host
      })
      for (const host of hosts) await host.start()
      const { where } = client(node, stock, {
        timeoutMs: 5_000,
        prefer: ({ metadata }, call) => metadata.zone === call.header('zone'),
      })
      for (const zone of 'aaabbbab')
        expect(await where(undefined, { headers: { zone } })).toBe(zone)
      await hosts[0].stop()
      expect(await where(undefined, { headers: { zone: 'a' } })).toBe('b')
      await hosts[1].stop()
    }),
  )
})

describe('endpointsMax', () => {
  it.each([refused, frozen])('an upstream leaves a dead subset, and returns to it (%#)', (fault) =>
    withNode(async ({ node }) => {
      const { answers, faults, pass } = fleet(node, 'abcdefgh', { endpointsMax: 2 })
      const members = await answers(10)
      const alive = [...'abcdefgh'].filter((letter) => !members.includes(letter)).slice(0, 2)
      faults.all = fault
      for (const letter of alive) faults[letter] = () => pass(5)
      await answers(80)
      expect(await answers(10)).toBe(alive.join(''))
      faults.all = undefined
      await pass(80_000)
      await answers(10)
      expect(await answers(10)).toBe(members)
    })(),
  )

  it(
    'a client leaves a subset that hangs',
    withNode(async ({ node, another }) => {
      const stock = service('stock', { procedures: { where: procedure() } })
      let hanging: unknown
      const hosts = ['a', 'b', 'c'].map((process) => {
        const host = another({
          runtime: { ...node.runtime, identity: { ...node.runtime.identity, process } },
        })
        serve(host, stock, {
          where: () => (process === hanging ? sleep(node.runtime.timers, 900) : process),
        })
        return host
      })
      for (const host of hosts) await host.start()
      const { where } = client(node, stock, {
        timeoutMs: 500,
        endpointsMax: 1,
        balancer: roundRobin(),
      })
      hanging = await where()
      for (let index = 0; index < 10; index++) await where().catch(() => {})
      expect(await where()).not.toBe(hanging)
      for (const host of hosts) await host.stop()
    }),
  )
})

describe('a stale list from DNS', () => {
  it.each(['upstream', 'client'])('%s does not wait for the TTL of an empty answer', (kind) =>
    withNode(async ({ node, another }) => {
      let records: string[] = []
      const network = {
        ...node.runtime.network,
        resolve: async () => ({ records, ttlMs: 3_600_000 }),
      }
      const caller = another({ runtime: { ...node.runtime, network } })
      const endpoints = services.discovery(caller, 'users', { from: services.dns('users.test:80') })
      const users = service('users', { procedures: { call: procedure() } })
      const { call } =
        kind === 'client'
          ? client(caller, users, { endpoints, timeoutMs: 900 })
          : fleet(caller, '', { endpoints })
      await expect(call()).rejects.toMatchObject({ outcome: 'not-applied' })
      records = ['127.0.0.1']
      await sleep(node.runtime.timers, 2_000)
      expect(endpoints.current()).toHaveLength(1)
      await caller.stop()
    })(),
  )

  it(
    'the pool of a gateway asks again when it is empty or a request fails over',
    withNode(async ({ node: { runtime, observer, port } }) => {
      let rechecks = 0
      const pool = stickyPool(
        roundRobin(),
        { runtime, observer, port, service: 'web' },
        () => rechecks++,
      )
      pool.pick()
      pool.update([endpointAt('a:80')])
      pool.pick(new Set([pool.pick().endpoint.id]))
      expect(rechecks).toBe(2)
    }),
  )
})
