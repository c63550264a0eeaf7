/** Whole nodes under every fault; and without the fence. */
import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../src/api/testing.ts'
import { nodeScenario } from '../scenarios/node/node.sim.ts'
import { seedBudget } from '../scenarios/seed-budget.sim.ts'

const options = { faults: 'all', durationMs: 10_000, livenessMs: 120_000 } as const

it('G-14: nodes that come and go keep one number right, and their engines in order', async () => {
  const seeds = seedBudget({ short: 6, long: 80 })
  const report = await simulate({ ...options, seeds }, nodeScenario())
  expectClean(report, seeds / 2)
})

it('G-14: without the fence a paused holder is found', async () => {
  const pauses = { ...options, faults: ['pause'], seeds: 500 } as const
  const report = await simulate(pauses, nodeScenario({ noFence: true }))
  expect(report.failures[0]?.name).toBe('sum')
})
