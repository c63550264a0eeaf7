/** Arrivals that do not wait for replies, above the capacity of a service and then below it. */
import { describe, expect, it } from 'vitest'
import { client, procedure, serve, service, streamOf } from '../../../../src/api/services.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { count, overload, workerPool } from '../open-load.ts'

const timeoutMs = 1_000
const shop = service('shop', { procedures: { work: procedure() } })

const withServers = (body) =>
  withNode(async ({ node, another }) => {
    const nodes = []
    const events = []
    function named(process) {
      const identity = { ...node.runtime.identity, process }
      const own = another({ runtime: { ...node.runtime, identity } })
      own.publications.listen({ event: (name) => events.push(name), count() {}, measure() {} })
      nodes.push(own)
      return own
    }
    async function host(definition, handlers, options = {}) {
      const own = named(`server-${nodes.length}`)
      serve(own, definition, handlers, options)
      await own.start()
    }
    const caller = (definition, options = {}) =>
      client(named(`caller-${nodes.length}`), definition, { timeoutMs, ...options })
    const { runtime } = node
    const wait = (ms, signal?) => sleep(runtime.timers, ms, { signal })
    try {
      await body({ runtime, host, caller, wait, events })
    } finally {
      await Promise.all(nodes.map((one) => one.stop()))
    }
  })

describe.each([2, 10])('RP-9: at %i times its capacity', (times) => {
  it(
    'a service does useful work in its slots, and says that it is overloaded',
    withServers(async ({ runtime, host, caller, wait, events }) => {
      await host(shop, { work: () => wait(250) }, { concurrency: 10 })
      expect(await overload(runtime, 40, times, caller(shop).work)).toBeGreaterThan(0.9)
      expect(events.filter((name) => name === 'overloadStarted')).toHaveLength(1)
    }),
  )

  it(
    'so does one whose handlers wait for a smaller pool',
    withServers(async ({ runtime, host, caller }) => {
      await host(shop, { work: workerPool(runtime, 4, 80) })
      expect(await overload(runtime, 50, times, caller(shop).work)).toBeGreaterThan(0.9)
    }),
  )

  it(
    'also if its callers leave long before their deadlines, as those of a gateway do',
    withServers(async ({ runtime, host, caller }) => {
      await host(shop, { work: workerPool(runtime, 4, 40) }, { concurrency: 200 })
      const { work } = caller(shop, { timeoutMs: 30_000 })
      function call() {
        const controller = new AbortController()
        runtime.timers.schedule(timeoutMs, () => controller.abort())
        return work(undefined, { signal: controller.signal })
      }
      expect(await overload(runtime, 100, times, call)).toBeGreaterThan(0.9)
    }),
  )

  it(
    'no server is ejected for shedding',
    withServers(async ({ runtime, host, caller, wait, events }) => {
      for (const _ of 'abcd') await host(shop, { work: () => wait(200) }, { concurrency: 3 })
      expect(await overload(runtime, 60, times, caller(shop).work)).toBeGreaterThan(0.9)
      expect(events).not.toContain('endpointEjected')
    }),
  )

  it.each([1, 30])('an ordered key of %i clients does useful work, in order', (clients) =>
    withServers(async ({ runtime, host, caller, wait }) => {
      const ledger = service('ledger', { procedures: { add: procedure({ ordered: true }) } })
      const last = new Map()
      let disorders = 0
      function add(number) {
        if (last.get(number % clients) > number) disorders += 1
        last.set(number % clients, number)
        return wait(200)
      }
      await host(ledger, { add })
      const callers = Array.from({ length: clients }, () => caller(ledger))
      let made = 0
      const call = () => callers[++made % clients].add(made, { key: 'hot' })
      expect(await overload(runtime, 5, times, call)).toBeGreaterThan(0.85)
      expect(disorders).toBe(0)
    })(),
  )
})

it(
  'RP-9: a procedure is answered beside three that hang',
  withServers(async ({ host, caller, wait, events }) => {
    const procedures = { a: procedure(), b: procedure(), c: procedure(), price: procedure() }
    const mixed = service('mixed', { procedures })
    const hang = () => wait(20_000)
    await host(mixed, { a: hang, b: hang, c: hang, price: () => 995 })
    const calls = caller(mixed)
    for (const name of 'abc')
      await Promise.allSettled(Array.from({ length: 300 }, () => calls[name]()))
    expect(await Promise.all(Array.from({ length: 100 }, () => calls.price()))).toHaveLength(100)
    expect(events).toContain('overloadStarted')
  }),
)

it(
  'RP-9: the inputs that wait are bounded in bytes',
  withServers(async ({ host, caller, wait }) => {
    await host(shop, { work: (input) => wait(input ? 1 : 20_000) }, { concurrency: 1 })
    const { work } = caller(shop, { timeoutMs: 60_000, attemptsMax: 1 })
    const ends = [work()]
    for (let index = 0; index < 20; index++) {
      await wait(500)
      ends.push(work('x'.repeat(4_000_000)).catch(({ code }) => code))
    }
    expect(await count(ends, 'limit-exceeded')).toBe(4)
  }),
)

it(
  'RP-9: the length of one-way handlers and of streams refuses no call that can start in time',
  withServers(async ({ host, caller, wait }) => {
    const procedures = {
      tell: procedure({ oneWay: true }),
      watch: procedure({ output: streamOf() }),
    }
    const long = service('long', { procedures })
    async function* watch() {
      await wait(3_000)
      yield 1
    }
    await host(long, { tell: () => wait(1_500), watch }, { concurrency: 8 })
    const calls = caller(long, { attemptsMax: 1 })
    const burst = (call) => Promise.all(Array.from({ length: 8 }, call))
    await burst(() => calls.tell())
    for (const _ of 'ab') {
      await wait(1_000)
      await burst(() => calls.tell())
    }
    await wait(1_000)
    for (const _ of 'ab') {
      await burst(async () => {
        for await (const item of await calls.watch()) expect(item).toBe(1)
      })
    }
  }),
)
