import { describe, expect, it } from 'vitest'
import { inVirtualTime } from '../../../src/api/testing.ts'
import { OutcomeUnknownError, UnavailableError } from '../../../src/core/errors/errors.ts'
import { sleep } from '../../../src/core/runtime/sleep.ts'
import { embeddedEngine } from '../../../src/testing/engine-models/embedded-engine.ts'
import { conforms } from '../../scenarios/conforms.sim.ts'

describe('embedded behind a network', () => {
  conforms(embeddedEngine, 'leases')
  conforms(embeddedEngine, 'records')
  conforms(embeddedEngine, 'registry')
  conforms(embeddedEngine, 'queues')
  conforms(embeddedEngine, 'logs')
  conforms(embeddedEngine, 'cache')
  conforms(embeddedEngine, 'rates')
})

describe('a store whose machine loses power', () => {
  const request = { name: 'n', ttlMs: 10_000, attemptId: 'a' } as const

  it('LK-2, LK-3: keeps its leases, since their holders are elsewhere, and its tokens', () =>
    inVirtualTime(async (world, runtime) => {
      const { leases, registry } = embeddedEngine(world).connect(runtime)
      await sleep(runtime.timers, 100)
      const { lease } = await leases.acquire(request)
      const session = await registry.openSession({ ttlMs: 10_000, owner: 'o' })
      await session.register('key', 'there')
      await sleep(runtime.timers, 3_000)
      world.machine('store').crash()
      world.faults.stepWallClock('store', -3_600_000)
      await sleep(runtime.timers, 1_000)
      world.machine('store').restart()
      await sleep(runtime.timers, 1_000)
      const other = { ...request, attemptId: 'b' }
      expect((await leases.acquire(other)).lease).toBeUndefined()
      expect(lease && (await leases.renew(lease, 1_000)).token).toBe(lease?.token)
      expect(await registry.list('')).toMatchObject([{ value: 'there' }])
      await sleep(runtime.timers, 12_000)
      const next = await leases.acquire(other)
      expect(next.lease?.token).toBeGreaterThan(lease?.token ?? 0n)
    }))

  it('takes the last answers back if it is relaxed', () =>
    inVirtualTime(async (world, runtime) => {
      const { records } = embeddedEngine(world, { durability: 'relaxed' }).connect(runtime)
      await sleep(runtime.timers, 100)
      const sums: (bigint | undefined)[] = []
      for (let count = 0; count < 20; count += 1) sums.push(await records.add('s', 'n', { by: 1 }))
      world.machine('store').crash()
      world.machine('store').restart()
      await sleep(runtime.timers, 3_000)
      expect(sums.at(-1)).toBe(20n)
      await records.get('s', 'n').catch(() => {}) // hears that its connection is gone
      expect(await records.add('s', 'n', { by: 0 })).toBeLessThan(20n)
    }))
})

describe('the outcome of a failure on the way', () => {
  const put = { space: 's', key: 'k', value: '1', expected: 'absent' } as const

  it('G-1: a dead server is not-applied; a server that dies at work is unknown', () =>
    inVirtualTime(async (world, runtime) => {
      const served = embeddedEngine(world)
      await sleep(runtime.timers, 100)
      const { records } = served.connect(runtime)
      await records.get('s', 'k')
      const dying = records.put(put)
      served.process.kill()
      await expect(dying).rejects.toThrow(OutcomeUnknownError)
      await expect(records.put(put)).rejects.toThrow(UnavailableError)
      served.process.restart()
      await sleep(runtime.timers, 100)
      expect((await records.get('s', 'k'))?.value ?? '1').toBe('1')
    }))

  it('G-1: behind a partition no connection is not-applied, a lost answer is unknown', () =>
    inVirtualTime(async (world, runtime) => {
      const served = embeddedEngine(world)
      await sleep(runtime.timers, 100)
      const { records } = served.connect(runtime)
      await records.get('s', 'k')
      world.faults.partition('store', 'machine', { oneWay: true })
      await expect(records.put(put)).rejects.toThrow(OutcomeUnknownError)
      await expect(records.put(put)).rejects.toThrow(UnavailableError)
      world.faults.heal()
      await sleep(runtime.timers, 2_000)
      expect((await records.get('s', 'k'))?.value, 'it had happened').toBe('1')
    }))
})
