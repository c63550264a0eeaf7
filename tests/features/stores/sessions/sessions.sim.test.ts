import { expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'
import { sessionsScenario } from '../../../scenarios/sessions/sessions.sim.ts'

const faults = [
  'kill',
  'pause',
  'machine-crash',
  'partition',
  'stream-break',
  'slow-network',
] as const

it('SS-1, SS-2, SS-3: no change is lost and no session comes back', async () => {
  const seeds = seedBudget({ short: 4, long: 100 })
  const report = await simulate(
    { faults, durationMs: 3_000, livenessMs: 300_000, seeds },
    sessionsScenario(),
  )
  expectClean(report, seeds / 2)
  expect(report.reached['parallel changes met'] ?? 0).toBeGreaterThan(0)
  expect(report.reached['a request came after the logout'] ?? 0).toBeGreaterThan(0)
})
