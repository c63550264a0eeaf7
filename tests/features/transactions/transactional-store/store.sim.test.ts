import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import {
  mvcc,
  optimistic,
  timestampOrdering,
  twoPhaseLocking,
} from '../../../../src/api/transactions.ts'
import { storeFaultsMs, storeScenario } from '../../../scenarios/isolation/store.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 4, long: 25 })
const options = { faults: 'all', durationMs: storeFaultsMs, livenessMs: 300_000, seeds } as const
const snapshots = mvcc({ isolation: 'snapshot' })

describe('the transactional store under faults', () => {
  for (const control of [twoPhaseLocking(), timestampOrdering(), optimistic(), mvcc()]) {
    it(`IS-5: strictly serializable with ${control.control}`, async () => {
      const report = await simulate(options, storeScenario(control))
      expectClean(report)
      expect(report.reached['a conflict']).toBeGreaterThan(seeds / 2)
    })
  }

  it('IS-5, CC-4: snapshots are whole, and the first committer wins', async () => {
    expectClean(await simulate(options, storeScenario(snapshots, 'strong-snapshot-isolation')))
  })

  it('IS-5: the checker finds the write skew of snapshot isolation', async () => {
    const report = await simulate(
      { ...options, faults: [], seeds: 50 },
      storeScenario(snapshots, 'serializable'),
    )
    expect(report.failures[0]?.message).toContain('G2-item')
  })
})
