import { describe, expect, it } from 'vitest'
import {
  client,
  leastActive,
  powerOfTwo,
  procedure,
  roundRobin,
  serve,
  service,
} from '../../../../src/api/services.ts'
import type { Runtime } from '../../../../src/core/runtime/runtime.ts'
import { sleep } from '../../../../src/core/runtime/sleep.ts'
import { type Endpoint, endpointAt } from '../../../../src/features/services/endpoint.ts'
import { endpointPool } from '../../../../src/features/services/health/endpoint-pool.ts'
import {
  type HealthyPickerOptions,
  healthyPicker,
} from '../../../../src/features/services/health/healthy-picker.ts'
import { withNode } from '../../../../src/testing/with-node.ts'
import { inVirtualTime } from '../../../../src/testing/world.ts'

function fixture(
  runtime: Runtime,
  ids: string,
  options: Partial<HealthyPickerOptions>,
  balancer = roundRobin(),
) {
  const events: string[] = []
  const observer = { event: (name: string) => void events.push(name) }
  const picker = healthyPicker(balancer.picker(runtime), {
    runtime,
    observer,
    service: 's',
    ...options,
  })
  picker.update([...ids].map(endpointAt))
  /** The calls stay in flight. */
  const picks = (count: number): string =>
    Array.from({ length: count }, () => picker.pick()?.endpoint.id)
      .sort()
      .join('')
  return { picker, events, picks, pass: (ms: number) => sleep(runtime.timers, ms) }
}

describe('endpoint health', () => {
  it.each([
    ['says no', async () => false],
    ['throws', () => Promise.reject(new Error('500'))],
    ['hangs', () => new Promise(() => {})],
  ])('HC-1, HC-6: an endpoint whose check %s is out until it passes again', (_, broken) =>
    inVirtualTime(async (_world, runtime) => {
      let sick = 'a'
      const probe = async ({ id }: Endpoint) => (id === sick ? broken() : true)
      const { picker, picks, pass, events } = fixture(runtime, 'abc', {
        checks: { probe, everyMs: 1_000 },
      })
      await pass(5_000)
      expect([picker.stateOf('a'), picks(4)]).toEqual(['unhealthy', 'bbcc'])
      sick = ''
      await pass(5_000)
      expect([picker.stateOf('a'), picks(3)]).toEqual(['healthy', 'abc'])
      expect(events).toEqual(['healthCheckFailed', 'endpointReturned'])
      picker.close()
    }),
  )

  it('HC-1: new endpoints get no calls until they pass a check, and cause no panic', () =>
    inVirtualTime(async (_world, runtime) => {
      let ready = 'a'
      const checks = { probe: async ({ id }: Endpoint) => ready.includes(id), everyMs: 60_000 }
      const { picker, picks, pass, events } = fixture(runtime, 'a', { checks })
      await pass(1)
      picker.update([...'abcde'].map(endpointAt))
      expect([picks(4), picker.stateOf('b')]).toEqual(['aaaa', 'warming'])
      await pass(1_000)
      expect([picks(4), picker.stateOf('b')]).toEqual(['aaaa', 'unhealthy'])
      ready = 'ab'
      await pass(5_000)
      expect(picks(4)).toBe('aabb')
      expect(events).not.toContain('panicBegan')
      picker.update([endpointAt('z')])
      expect(picks(2)).toBe('zz')
      picker.close()
    }))

  it('HC-1: the first list is checked at once, and calls wait for that, but not for a check that hangs', () =>
    inVirtualTime(async (_world, runtime) => {
      const probe = ({ id }: Endpoint) =>
        id === 'd' ? new Promise(() => {}) : sleep(runtime.timers, 50).then(() => id !== 'a')
      const events: string[] = []
      const observer = { event: (name: string) => void events.push(name), count() {} }
      const checks = { probe, everyMs: 60_000 }
      const pool = endpointPool(roundRobin(), {
        runtime,
        observer,
        service: 's',
        checks,
        slowStartMs: 9_000,
      })
      pool.update([...'abcd'].map(endpointAt))
      expect(pool.pick()).toBeUndefined()
      await pool.reading
      expect([1, 2, 3, 4].map(() => pool.pick()?.endpoint.id).sort()).toEqual([...'bbcc'])
      expect([pool.stateOf('b'), events]).toEqual(['healthy', ['healthCheckFailed']])
      pool.close()
    }))

  it('HC-1: an endpoint that registers after all others have left is new too', () =>
    inVirtualTime(async (_world, runtime) => {
      const checks = { probe: async ({ id }: Endpoint) => id !== 'b', everyMs: 60_000 }
      const { picker, picks, pass } = fixture(runtime, 'a', { checks })
      for (const ids of ['', 'b', 'bc']) picker.update([...ids].map(endpointAt))
      await pass(1)
      expect(picks(4)).toBe('cccc')
      picker.close()
    }))

  it('takes a slow endpoint back when the other fails its checks', () =>
    inVirtualTime(async (_world, runtime) => {
      let sick = ''
      const checks = { probe: async ({ id }: Endpoint) => id !== sick, everyMs: 100 }
      const { picker, picks, pass } = fixture(runtime, 'ab', { checks, ejectSlow: true })
      while (picker.stateOf('a') !== 'ejected') {
        const choice = picker.pick()
        await pass(100)
        choice?.finish('succeeded', choice.endpoint.id === 'a' ? 100 : 1)
      }
      sick = 'b'
      await pass(500)
      expect(picks(4)).toBe('aaaa')
      picker.close()
    }))

  it(
    'names the cause of an ejection by sticky calls',
    withNode(async ({ node }) => {
      const { runtime, observer, port } = node
      const pool = endpointPool(roundRobin(), { runtime, observer, port, service: 's' })
      pool.update(['a', 'b'].map(endpointAt))
      for (let call = 0; call < 5; call++)
        pool.pickAgain(endpointAt('a'), undefined)?.finish('failed', 1, true, 'HTTP 500')
      expect(pool.reasonOf('a')).toContain('HTTP 500')
    }),
  )

  it('HC-1: single failures change nothing, pauses differ, and checks end with the listing', () =>
    inVirtualTime(async (_world, runtime) => {
      const times: number[] = []
      const probe = async () => times.push(runtime.clock.monotonicMs()) % 2 === 1
      const { picker, pass, events } = fixture(runtime, 'a', { checks: { probe, everyMs: 1_000 } })
      await pass(30_000)
      const pauses = times.slice(1).map((ms, index) => ms - (times[index] ?? 0))
      expect(Math.max(...pauses) - Math.min(...pauses)).toBeGreaterThan(200)
      picker.update([])
      await pass(30_000)
      expect(times).toHaveLength(pauses.length + 1)
      expect(events).toEqual([])
    }))

  it.each([
    [0.3, 4_000],
    [0, 0],
  ])(
    'HC-4: checks wrongly fail six of eight; with a panic share of %d, %d calls are served',
    (panicShare, expected) =>
      inVirtualTime(async (_world, runtime) => {
        const checks = { probe: async ({ id }: Endpoint) => id > 'f', everyMs: 100 }
        const { picker, picks, pass, events } = fixture(runtime, 'abcdefgh', { checks, panicShare })
        await pass(1_000)
        // A server collapses under more than twice its usual load.
        const loads = (picks(4_000).match(/(.)\1*/g) ?? []).map(({ length }) => length)
        expect(loads.reduce((sum, load) => sum + (load > 1_000 ? 0 : load), 0)).toBe(expected)
        expect(events.includes('panicBegan')).toBe(panicShare > 0)
        picker.close()
      }),
  )

  it.each([roundRobin(), leastActive(), powerOfTwo()])(
    'HC-5: under $balancer an idle newcomer gets a growing share',
    (balancer) =>
      inVirtualTime(async (_world, runtime) => {
        const { picker, picks, pass } = fixture(
          runtime,
          'abcdefghi',
          { slowStartMs: 10_000 },
          balancer,
        )
        picks(90)
        picker.update([...'abcdefghiz'].map(endpointAt))
        const share = () => (picks(1_000).split('z').length - 1) / 1_000
        expect(share()).toBeCloseTo(0.1 / 9.1, 2)
        await pass(5_000)
        expect(share()).toBeCloseTo(0.5 / 9.5, 2)
        await pass(5_000)
        expect(share()).toBeGreaterThanOrEqual(0.1)
      }),
  )

  it(
    'HC-1: a client checks by a procedure, and no call meets the sick process',
    withNode(async ({ node, another }) => {
      const stock = service('stock', {
        procedures: { name: procedure<void, string>(), ready: procedure<void, boolean>() },
      })
      const servers = ['well', 'sick'].map((name) => {
        const server = another({
          runtime: { ...node.runtime, identity: { ...node.runtime.identity, process: name } },
        })
        serve(server, stock, { name: () => name, ready: () => name === 'well' })
        return server
      })
      for (const server of servers) await server.start()
      const health = { procedure: 'ready', everyMs: 100 }
      const calls = client(node, stock, { timeoutMs: 1_000, balancer: roundRobin(), health })
      expect([await calls.name(), await calls.name()]).toEqual(['well', 'well'])
      expect(() =>
        client(node, stock, { timeoutMs: 1, health: { ...health, procedure: 'redy' } }),
      ).toThrow(/"redy"; expected "name" or "ready"/)
      for (const server of servers) await server.stop()
    }),
  )
})
