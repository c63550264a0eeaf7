/** Outbox and inbox under every fault. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { outboxScenario } from '../../../scenarios/outbox/outbox.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

const options = { faults: 'all', durationMs: 5_000, livenessMs: 300_000 } as const

it('OB-1, OB-4, IB-1: each committed message takes effect once, in order by key', async () => {
  const seeds = seedBudget({ short: 6, long: 50 })
  const report = await simulate({ ...options, seeds }, outboxScenario())
  expectClean(report, seeds / 2)
  expect(report.reached['a rollback'] ?? 0).toBeGreaterThan(seeds / 2)
})

it('SC-5: a key rotation in the wrong order loses no message and keeps their order', async () => {
  const seeds = seedBudget({ short: 2, long: 10 })
  expectClean(await simulate({ ...options, seeds }, outboxScenario({ rotating: true })), seeds / 2)
})

it('IB-1: without the inbox a repeat is found', async () => {
  const report = await simulate({ ...options, seeds: 100 }, outboxScenario({ careless: true }))
  expect(report.failures[0]?.name).toBe('twice')
})
