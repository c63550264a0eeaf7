import { describe, expect, it } from 'vitest'
import {
  client,
  consistentHash,
  procedure,
  roundRobin,
  serve,
  service,
  smoothWeighted,
  streamOf,
} from '../../../../src/api/services.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { recordedEvents } from '../../../scenarios/recorded-events.sim.ts'

const stock = service('stock', { procedures: { who: procedure() } })
const events = recordedEvents()

const withHosts = (body) =>
  withNode(
    async ({ node, another }) => {
      const hosts = []
      const named = (process) => {
        hosts.push(
          another({
            runtime: { ...node.runtime, identity: { ...node.runtime.identity, process } },
          }),
        )
        return hosts.at(-1)
      }
      async function host(process, definition, handlers, options) {
        const own = named(process)
        serve(own, definition, handlers, options)
        await own.start()
        return own
      }
      await body({ node, named, host }).finally(() => Promise.all(hosts.map((one) => one.stop())))
    },
    { observe: events.observe },
  )

async function respondWith(count, call) {
  const all = []
  while (all.length < count) all.push(await call(all.length))
  return all
}

describe('calls during a deploy', () => {
  it(
    'find the one process that has a new procedure, and fail if none has',
    withHosts(async ({ node, host }) => {
      const newer = service('stock', { procedures: { who: procedure(), reserve: procedure() } })
      for (const name of ['a', 'b', 'c', 'd']) await host(name, stock, { who: () => name })
      const calls = client(node, newer, { timeoutMs: 1_000, attemptsMax: 1 })
      await expect(calls.reserve()).rejects.toMatchObject({ code: 'capability-missing' })
      await host('e', newer, { who: () => 'e', reserve: () => true })
      await sleep(node.runtime.timers, 1_000)
      expect(new Set(await respondWith(20, () => calls.reserve()))).toEqual(new Set([true]))
    }),
  )

  it(
    'never repeat a call in or after a process whose handler is not yet idempotent',
    withHosts(async ({ node, host }) => {
      const newer = service('stock', { procedures: { who: procedure({ idempotent: true }) } })
      const runs = []
      const failing = (name) => ({
        who(call) {
          runs[call] = [...(runs[call] ?? []), name]
          throw new Error('after the effect')
        },
      })
      await host('old', stock, failing('old'))
      await host('new-1', newer, failing('new'))
      await host('new-2', newer, failing('new'))
      const calls = client(node, newer, { timeoutMs: 5_000, balancer: roundRobin() })
      const outcomes = await respondWith(6, (call) =>
        calls.who(call).catch(({ outcome }) => outcome),
      )
      expect(new Set(outcomes)).toEqual(new Set(['unknown']))
      expect(new Set(runs.map(String))).toEqual(new Set(['old', 'new,new']))
    }),
  )

  it(
    'reach both of two replicas with one name, also after one has left',
    withHosts(async ({ node, host }) => {
      await host('replica', stock, { who: () => 1 })
      const second = await host('replica', stock, { who: () => 2 })
      await sleep(node.runtime.timers, 2_000)
      const calls = client(node, stock, { timeoutMs: 1_000, balancer: roundRobin() })
      expect((await respondWith(2, () => calls.who())).sort()).toEqual([1, 2])
      expect(events.of('processNameShared')).toMatchObject([{ name: 'replica' }])
      await second.stop()
      expect(await respondWith(2, () => calls.who())).toEqual([1, 1])
    }),
  )

  it(
    'read a stream to its end while the caller drains',
    withHosts(async ({ node, named, host }) => {
      const reports = service('reports', {
        procedures: { rows: procedure({ output: streamOf() }) },
      })
      await host('server', reports, {
        async *rows() {
          for (let row = 0; row < 5; row++)
            yield await sleep(node.runtime.timers, 100).then(() => row)
        },
      })
      const caller = named('caller')
      const stream = await client(caller, reports, { timeoutMs: 1_000 }).rows()
      const stopped = caller.stop({ drainMs: 5_000 })
      const rows = []
      for await (const row of stream) rows.push(row)
      await stopped
      expect(rows).toEqual([0, 1, 2, 3, 4])
    }),
  )

  it(
    'follow the weights of serve',
    withHosts(async ({ node, host }) => {
      for (const weight of [1, 3])
        await host(`weight-${weight}`, stock, { who: () => weight }, { weight })
      const calls = client(node, stock, { timeoutMs: 1_000, balancer: smoothWeighted() })
      expect((await respondWith(4, () => calls.who())).sort()).toEqual([1, 3, 3, 3])
    }),
  )

  it(
    'refuse endpointsMax, with which callers would send one key to different processes',
    withHosts(async ({ named }) => {
      const options = { timeoutMs: 1_000, balancer: consistentHash(), endpointsMax: 1 }
      expect(() => client(named('x'), stock, options)).toThrow('remove endpointsMax')
    }),
  )
})
