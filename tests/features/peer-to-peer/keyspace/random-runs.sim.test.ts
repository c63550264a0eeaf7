import { expect, it } from 'vitest'
import { runRandomly } from '../../../scenarios/keyspace/random-runs.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it('VC-2, VC-3, VC-6: each consistency holds in random runs, copies converge and tombstones go', () => {
  const reached = new Set<string>()
  for (let seed = seedBudget({ short: 14, long: 105 }); seed > 0; seed -= 1) {
    const result = runRandomly(seed, 150)
    expect(result.broken, `seed ${seed}`).toBeUndefined()
    for (const label of result.reached) reached.add(label)
  }
  for (const label of ['wipe', 'crash', 'split', 'ok', 'conflict', 'unavailable', 'unknown'])
    expect(reached).toContain(label)
})
