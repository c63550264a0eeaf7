/** Half messages under every fault. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { transactionalMessageScenario } from '../../../scenarios/transactional-message/transactional-message.sim.ts'

const options = { faults: 'all', durationMs: 10_000, livenessMs: 300_000 } as const

it('HM-2, HM-3: a message is seen if and only if its transaction has committed', async () => {
  const seeds = seedBudget({ short: 6, long: 200 })
  const report = await simulate({ ...options, seeds }, transactionalMessageScenario())
  expectClean(report, seeds / 2)
  expect(report.reached['a late commit'] ?? 0).toBeGreaterThan(seeds / 3)
})

it('HM-3: who commits although he was refused loses the message', async () => {
  const report = await simulate(
    { ...options, seeds: 20 },
    transactionalMessageScenario({ stubborn: true }),
  )
  expect(report.failures[0]?.name).toBe('lost')
})
