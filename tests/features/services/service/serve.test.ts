import { describe, expect, it } from 'vitest'
import { z } from 'zod'
import { sqlite } from '../../../../src/api/drivers/sqlite.ts'
import { consistentHash, leastActive, leastLoad, roundRobin } from '../../../../src/api/services.ts'
import { InvalidArgumentError, refuse } from '../../../../src/core/errors/errors.ts'
import type { Fields, Observer, SpanOptions } from '../../../../src/core/observability/observer.ts'
import type { Registry } from '../../../../src/core/ports/registry.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { discovery } from '../../../../src/features/services/discovery/discovery.ts'
import { registration } from '../../../../src/features/services/discovery/registration.ts'
import { procedure, service } from '../../../../src/features/services/rpc/service.ts'
import { client } from '../../../../src/features/services/service/client.ts'
import { type Call, serve } from '../../../../src/features/services/service/serve.ts'
import { withNode } from '../../../../src/testing/with-node.ts'

const greeter = service('greeter', {
  procedures: {
    greet: procedure({ input: z.string(), output: z.string(), idempotent: true }),
    ping: procedure(),
  },
})
const timeoutMs = 2_000

describe('serve and client', () => {
  it(
    'a call finds the service, whoever starts first',
    withNode(async ({ node, another }) => {
      const caller = another()
      const waiting = client(caller, greeter, { timeoutMs }).greet('early')
      serve(node, greeter, { greet: (name) => `hello ${name}`, ping: () => {} })
      await node.start()
      expect(await waiting).toBe('hello early')
      expect(await client(caller, greeter, { timeoutMs }).ping()).toBeUndefined()
      await caller.stop()
    }),
  )

  it(
    'a service that is made after the start is served at once',
    withNode(async ({ node }) => {
      await node.start()
      serve(node, greeter, { greet: (name) => name, ping: () => {} })
      expect(await client(node, greeter, { timeoutMs }).greet('late')).toBe('late')
    }),
  )

  it(
    'RP-6: a refusal is thrown at the caller, and nobody tries it again',
    withNode(async ({ node }) => {
      let runs = 0
      const greet = (name: string) => {
        runs += 1
        return refuse(`${name} is not welcome`, { name })
      }
      serve(node, greeter, { greet, ping: () => {} })
      await node.start()
      await expect(client(node, greeter, { timeoutMs }).greet('Ada')).rejects.toMatchObject({
        code: 'refused',
        outcome: 'not-applied',
        message: 'Ada is not welcome',
        details: { name: 'Ada' },
      })
      expect(runs).toBe(1)
    }),
  )

  it(
    'the id is the same for every attempt; each failure is told by name',
    withNode(async ({ another }) => {
      const failures: Fields[] = []
      const event = (name: string, fields: Fields = {}): void => {
        if (name === 'callFailed') failures.push(fields)
      }
      const node = another({ observe: [{ event }] })
      const calls: Call[] = []
      const greet = (name: string, call: Call): string => {
        calls.push(call)
        if (calls.length < 3) throw new RangeError('not yet')
        return name
      }
      serve(node, greeter, { greet, ping: () => {} })
      await node.start()
      const greeted = client(node, greeter, { timeoutMs }).greet('Ada', { id: 'order-7' })
      expect(await greeted).toBe('Ada')
      expect(calls.map(({ id }) => id)).toEqual(['order-7', 'order-7', 'order-7'])
      const named = { service: 'greeter', procedure: 'greet', id: 'order-7' }
      expect(failures).toMatchObject([
        { ...named, attempt: 1, error: 'RangeError: not yet' },
        { ...named, attempt: 2 },
      ])
      await node.stop()
    }),
  )

  it(
    'RP-7: the span of the handler follows that of the caller',
    withNode(async ({ another }) => {
      const spans: (SpanOptions & { readonly name: string })[] = []
      const span: Observer['span'] = (name, options, work) => {
        spans.push({ name, ...options })
        return work({ traceparent: `00-trace-${spans.length}`, set() {} })
      }
      const node = another({ observe: [{ span }] })
      serve(node, greeter, { greet: (name) => name, ping: () => {} })
      await node.start()
      await client(node, greeter, { timeoutMs }).greet('Ada', { id: 'a' })
      const attributes = { 'rpc.method': 'greeter/greet', 'holdfast.call.id': 'a' }
      expect(spans).toMatchObject([
        { name: 'greeter/greet', kind: 'client', attributes },
        { name: 'greeter/greet', kind: 'server', attributes, parent: '00-trace-1' },
      ])
      await node.stop()
    }),
  )

  it(
    'RP-5: a node that stops leaves the registry first, and finishes what it has',
    withNode(async ({ node, another }) => {
      const hosts = ['one', 'two'].map((process) => {
        const identity = { ...node.runtime.identity, process }
        return another({ runtime: { ...node.runtime, identity } })
      })
      for (const host of hosts) {
        const { timers } = host.runtime
        const greet = async (name: string, { signal }: Call): Promise<string> => {
          await sleep(timers, 300, { signal })
          return name
        }
        serve(host, greeter, { greet, ping: () => {} })
        await host.start()
      }
      const greeters = client(node, greeter, { timeoutMs, attemptsMax: 1, balancer: roundRobin() })
      const results: Promise<string>[] = []
      let stopped: Promise<void> | undefined
      for (let n = 0; n < 100; n++) {
        if (n === 30) stopped = hosts[0]?.stop()
        results.push(greeters.greet(`${n}`))
        await sleep(node.runtime.timers, 20)
      }
      expect(await Promise.all(results)).toHaveLength(100)
      await stopped
      const listed = discovery(node, 'greeter').current()
      expect(listed.map(({ instance }) => instance)).toEqual(['two'])
      await hosts[1]?.stop()
    }),
  )

  it(
    'RP-5: a registry that does not answer holds up neither the calls in flight nor the end',
    withNode(async ({ node, another }) => {
      const store = sqlite('/test.db')
      const silent: typeof store = {
        ...store,
        async open(context) {
          const stores = await store.open(context)
          const never = (): Promise<never> => new Promise(() => {})
          const openSession: Registry['openSession'] = async (options) => {
            const session = await stores.registry.openSession(options)
            const { id, incarnation, lost } = session
            let registered = 0
            const register: typeof session.register = (key, value) =>
              registered++ === 0 ? session.register(key, value) : never()
            return { id, incarnation, lost, register, deregister: never, close: never }
          }
          return { ...stores, registry: { ...stores.registry, openSession } }
        },
      }
      const host = another({ otherwise: silent })
      const { clock, timers } = host.runtime
      const greet = async (name: string): Promise<string> => {
        await sleep(timers, 500)
        return name
      }
      serve(host, greeter, { greet, ping: () => {} })
      await host.start()
      const pending = client(node, greeter, { timeoutMs: 5_000 }).greet('Ada')
      await sleep(timers, 50)
      const startMs = clock.monotonicMs()
      await host.stop({ drainMs: 2_000 })
      expect(clock.monotonicMs() - startMs).toBeLessThan(3_500)
      expect(await pending).toBe('Ada')
    }),
  )

  it(
    'versions are served and found apart, on one node and one port',
    withNode(async ({ node }) => {
      const newer = service('greeter', {
        version: 2,
        procedures: { greet: procedure<string, string>() },
      })
      serve(node, greeter, { greet: () => 'one', ping: () => {} })
      const second = serve(node, newer, { greet: () => 'two' })
      await node.start()
      expect(await client(node, greeter, { timeoutMs }).greet('')).toBe('one')
      expect(await client(node, newer, { timeoutMs }).greet('')).toBe('two')
      await second.stop()
      expect(await client(node, greeter, { timeoutMs }).greet('')).toBe('one')
      const gone = client(node, newer, { timeoutMs }).greet('')
      await expect(gone).rejects.toMatchObject({ code: 'unavailable' })
    }),
  )

  it(
    'where everybody listens nobody can be called, so the address must be named',
    withNode(async ({ node, another }) => {
      const handlers = { greet: (name: string) => name, ping: () => {} }
      for (const listen of ['0.0.0.0:7000', '[::]:7000', ':7000']) {
        const vague = another({ listen })
        expect(() => serve(vague, greeter, handlers)).toThrow("advertise: '10.0.0.5:7000'")
        await vague.stop()
      }
      const host = another({ listen: '0.0.0.0:0', advertise: 'machine' })
      serve(host, greeter, handlers)
      await host.start()
      expect(await client(node, greeter, { timeoutMs }).greet('Ada')).toBe('Ada')
      const [endpoint] = discovery(node, 'greeter').current()
      expect(endpoint?.address).toMatch(/^machine:[1-9]\d*$/)
      await host.stop()
    }),
  )

  it(
    'a client can be given addresses, and then needs no registry',
    withNode(async ({ another }) => {
      const host = another({ listen: 'machine:7000' })
      serve(host, greeter, { greet: (name) => name, ping: () => {} })
      await host.start()
      const never = { name: 'none', offers: {}, open: () => Promise.reject(new Error('opened')) }
      const caller = another({ otherwise: never })
      const endpoints = ['machine:7001', 'machine:7000']
      expect(await client(caller, greeter, { timeoutMs, endpoints }).greet('Ada')).toBe('Ada')
      for (const wrong of [[], ['machine'], ['0.0.0.0:80'], [7], [null]]) {
        const options = { timeoutMs, endpoints: wrong as string[] }
        expect(() => client(caller, greeter, options)).toThrow('endpoints of the client')
      }
      await Promise.all([caller.stop(), host.stop()])
    }),
  )

  it(
    'LC-1: servers tell how busy they are, and clients that balance by load keep away',
    withNode(async ({ node, another }) => {
      const { timers } = node.runtime
      const results: Record<string, number> = {}
      const hosts = ['one', 'two'].map((process) => {
        const identity = { ...node.runtime.identity, process }
        const host = another({ runtime: { ...node.runtime, identity } })
        const greet = async (name: string): Promise<string> => {
          results[process] = (results[process] ?? 0) + 1
          if (name === 'long') await sleep(timers, 20_000)
          return name
        }
        serve(host, greeter, { greet, ping: () => {} }, { concurrency: 4, reportLoad: true })
        return host
      })
      await Promise.all(hosts.map((host) => host.start()))
      await node.start()
      const listed = discovery(node, 'greeter')
      await sleep(timers, 3_000)
      const addressOfOne =
        listed.current().find(({ instance }) => instance === 'one')?.address ?? ''
      const busy = client(another(), greeter, { timeoutMs: 30_000, endpoints: [addressOfOne] })
      const long = [1, 2, 3].map(() => busy.greet('long'))
      await sleep(timers, 5_000)
      const loads = listed.current().map(({ instance, metadata }) => [instance, metadata.load])
      expect(Object.fromEntries(loads)).toEqual({ one: '0.8', two: '0.0' })
      const greeters = client(node, greeter, { timeoutMs, balancer: leastLoad() })
      for (let call = 0; call < 20; call++) await greeters.greet('Ada')
      expect(results).toEqual({ one: 3, two: 20 })
      await Promise.all(long)
      await Promise.all(hosts.map((host) => host.stop()))
    }),
  )

  it(
    'HC-2: a process that fails every call gets few of them',
    withNode(async ({ another }) => {
      const events: string[] = []
      const event = (name: string, fields: Fields = {}): void => {
        if (name === 'endpointEjected') events.push(String(fields.instance))
      }
      const node = another({ observe: [{ event }] })
      const hosts = ['broken', 'two', 'three', 'four'].map((process) => {
        const identity = { ...node.runtime.identity, process }
        const host = another({ runtime: { ...node.runtime, identity } })
        const greet = (): string => {
          if (process === 'broken') throw new RangeError(process)
          return process
        }
        serve(host, greeter, { greet, ping: () => {} })
        return host
      })
      await Promise.all(hosts.map((host) => host.start()))
      const options = { timeoutMs, attemptsMax: 1, balancer: roundRobin() }
      const greeters = client(node, greeter, options)
      let failures = 0
      for (let call = 0; call < 400; call++) {
        await greeters.greet('').catch(() => {
          failures += 1
        })
        await sleep(node.runtime.timers, 10)
      }
      expect(failures).toBeLessThanOrEqual(7)
      expect(new Set(events)).toEqual(new Set(['broken']))
      await Promise.all([node, ...hosts].map((one) => one.stop()))
    }),
  )

  it(
    'DS-1: each client talks to some processes, and all processes are talked to',
    withNode(async ({ node, another }) => {
      const hosts = Array.from({ length: 6 }, (_, index) => {
        const identity = { ...node.runtime.identity, process: `host-${index}` }
        const host = another({ runtime: { ...node.runtime, identity } })
        serve(host, greeter, { greet: () => `host-${index}`, ping: () => {} })
        return host
      })
      await Promise.all(hosts.map((host) => host.start()))
      const all = new Set<string>()
      for (let number = 0; number < 24; number++) {
        const identity = { ...node.runtime.identity, process: `caller-${number}` }
        const caller = another({ runtime: { ...node.runtime, identity } })
        const options = { timeoutMs, endpointsMax: 2, balancer: roundRobin() }
        const greeters = client(caller, greeter, options)
        const own = new Set<string>()
        for (let call = 0; call < 4; call++) own.add(await greeters.greet(''))
        expect(own.size).toBe(2)
        for (const host of own) all.add(host)
        await caller.stop()
      }
      expect(all.size).toBe(6)
      await Promise.all(hosts.map((host) => host.stop()))
    }),
  )

  it(
    'CH-2: calls with one key go to one process',
    withNode(async ({ node, another }) => {
      const hosts = ['one', 'two', 'three'].map((process) => {
        const identity = { ...node.runtime.identity, process }
        const host = another({ runtime: { ...node.runtime, identity } })
        serve(host, greeter, { greet: () => process, ping: () => {} })
        return host
      })
      await Promise.all(hosts.map((host) => host.start()))
      const greeters = client(node, greeter, { timeoutMs, balancer: consistentHash() })
      await greeters.ping()
      const places = new Map<string, Set<string>>()
      for (let call = 0; call < 60; call++) {
        const key = `user-${call % 12}`
        const place = await greeters.greet('', { key })
        places.set(key, (places.get(key) ?? new Set()).add(place))
      }
      expect([...places.values()].every(({ size }) => size === 1)).toBe(true)
      expect(new Set([...places.values()].flatMap((seen) => [...seen])).size).toBe(3)
      await Promise.all(hosts.map((host) => host.stop()))
    }),
  )

  it(
    'wrong arguments say what was expected',
    withNode(async ({ node }) => {
      const handlers = { greet: (name: string) => name, ping: () => {} }
      const wrong = [null, undefined, '', 7, Number.NaN, -1, 1e300, 'x'.repeat(1e7), '\ud800', {}]
      for (const value of wrong as never[]) {
        expect(() => serve(node, value, handlers as never)).toThrow(InvalidArgumentError)
        expect(() => serve(node, greeter, value)).toThrow(InvalidArgumentError)
        expect(() => client(node, value, { timeoutMs })).toThrow(InvalidArgumentError)
        // The options of a client have defaults.
        if (value !== undefined && value !== wrong.at(-1))
          expect(() => client(node, greeter, value)).toThrow(InvalidArgumentError)
        expect(() => registration(node, 'web', value)).toThrow(InvalidArgumentError)
        expect(() => service('a', value)).toThrow(InvalidArgumentError)
        if (typeof value === 'object') continue
        expect(() => service(value, { procedures: {} })).toThrow(InvalidArgumentError)
        if (value === undefined || value === 7) continue
        expect(() => serve(node, greeter, handlers, { concurrency: value })).toThrow('concurrency')
        expect(() => serve(node, greeter, handlers, { ttlMs: value })).toThrow('ttlMs')
        const balancer = { timeoutMs, balancer: value }
        expect(() => client(node, greeter, balancer)).toThrow('expected powerOfTwo()')
      }
      const first = client(node, greeter, { timeoutMs, balancer: leastActive() })
      expect(client(node, greeter, { timeoutMs, balancer: leastActive() })).toBe(first)
    }),
  )
})
