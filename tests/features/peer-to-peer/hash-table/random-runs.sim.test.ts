import { expect, it } from 'vitest'
import { runKademlia } from '../../../scenarios/hash-table/random-runs.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

/** Writes that met a departure or a join at a rare moment. */
const onceBroken = [727, 1_699, 72_137, 117_004]
const runs = 20 * seedBudget({ short: 10, long: 150 })

it('DH-3, DH-4: the invariants hold over random runs', () => {
  for (const seed of [...onceBroken, ...Array(runs).keys()])
    expect(() => runKademlia(seed), `seed ${seed}`).not.toThrow()
})
