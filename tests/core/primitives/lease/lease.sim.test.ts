import { describe, expect, it } from 'vitest'
import type { Runtime } from '../../../../src/api/runtime.ts'
import { simulate } from '../../../../src/api/testing/simulator/node.ts'
import {
  type Lease,
  type LeaseStore,
  leaseDriftMargin,
} from '../../../../src/core/ports/lease-store.ts'
import type { HeldLease } from '../../../../src/core/primitives/lease/lease-holder.ts'
import { expectClean } from '../../../../src/testing/simulator/expect-clean.ts'
import type { FaultKind } from '../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulationReport } from '../../../../src/testing/simulator/world.ts'
import { type LeasePlant, leaseScenario } from '../../../scenarios/lease/lease.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 60, long: 300 })
const faults: readonly FaultKind[] = ['kill', 'pause', 'machine-crash', 'hint-loss', 'slow-disk']
const options = { faults, durationMs: 8_000, livenessMs: 120_000 }

describe('the lease kernel under faults', () => {
  it('LK-1, LK-3, LK-4, LK-6, LK-8: no old token is accepted, no update lost, work goes on', async () => {
    const report = await simulate({ ...options, seeds }, leaseScenario())
    expectClean(report)
    expect(report.seedsThatCount).toBeGreaterThan(seeds * 0.8)
    // The scenario went where it hurts, in a good part of its worlds.
    expect(report.reached['a lease was lost at work'] ?? 0).toBeGreaterThan(seeds / 20)
    expect(report.reached['an old token was refused at writing'] ?? 0).toBeGreaterThan(0)
  })
})

it('LK-10: an evicted holder is told within one TTL, and nothing else changes', async () => {
  const report = await simulate(
    { ...options, seeds: Math.ceil(seeds / 3) },
    leaseScenario({ evictions: true }),
  )
  expectClean(report)
})

describe('mutants are found', () => {
  const found = async (plant: LeasePlant, evictions = false): Promise<SimulationReport> =>
    simulate({ ...options, seeds: 200, failuresMax: 1 }, leaseScenario({ plant, evictions }))

  it('validity counted from the response', async () => {
    const late = (runtime: Runtime, lease: Lease, ttlMs: number): Lease => ({
      ...lease,
      validUntilMs: runtime.clock.monotonicMs() + ttlMs * (1 - leaseDriftMargin),
    })
    const store = (store: LeaseStore, runtime: Runtime): LeaseStore => ({
      ...store,
      async acquire(request) {
        const result = await store.acquire(request)
        if (!result.lease) return result
        return { lease: late(runtime, result.lease, request.ttlMs) }
      },
      renew: async (lease, ttlMs) => late(runtime, await store.renew(lease, ttlMs), ttlMs),
    })
    expect((await found({ store })).failures[0]?.name).toBe('two-holders')
  })

  it('release without looking at the owner', async () => {
    const store = (store: LeaseStore): LeaseStore => ({
      ...store,
      release: async ({ name }) => ({ held: (await store.inspection?.evict(name)) === true }),
    })
    expect((await found({ store })).failures[0]?.name).toBe('two-holders')
  })

  it('renewal that ignores a refusal', async () => {
    const store = (store: LeaseStore, runtime: Runtime): LeaseStore => ({
      ...store,
      renew: (lease, ttlMs) =>
        store
          .renew(lease, ttlMs)
          .catch(() => ({ ...lease, validUntilMs: runtime.clock.monotonicMs() + ttlMs })),
    })
    expect((await found({ store }, true)).failures[0]?.name).toBe('two-holders')
  })

  it('a token that never changes', async () => {
    const lease = (lease: HeldLease): HeldLease => changed(lease, { token: 1n })
    expect((await found({ lease })).failures[0]?.name).toBe('old-token')
  })

  it('a resource without a fence', async () => {
    const report = await found({ noFence: true })
    expect(['lost-update', 'old-token']).toContain(report.failures[0]?.name)
  })

  it('a signal that does not abort at the deadline', async () => {
    const { signal } = new AbortController()
    const lease = (lease: HeldLease): HeldLease => changed(lease, { signal })
    expect((await found({ lease })).failures[0]?.name).toBe('silent-loss')
  })
})

/** The same lease, with something else about it. */
function changed(lease: HeldLease, properties: Partial<HeldLease>): HeldLease {
  return new Proxy(lease, {
    get(target, name) {
      if (Object.hasOwn(properties, name)) return Reflect.get(properties, name)
      const value: unknown = Reflect.get(target, name, target)
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
}
