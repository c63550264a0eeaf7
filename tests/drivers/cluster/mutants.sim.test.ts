import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../src/api/testing.ts'
import { clusterMutantFaults, clusterScenario } from '../../scenarios/cluster/cluster.sim.ts'
import { mutants } from '../../scenarios/cluster/mutants.sim.ts'

const options = { durationMs: 10_000, livenessMs: 300_000 } as const

describe('the checkers find that', () => {
  for (const {
    name,
    verdicts,
    setup,
    seeds,
    firstSeed = 1,
    faults = clusterMutantFaults,
  } of mutants) {
    it(`G-14: ${name}`, async () => {
      const report = await simulate(
        { ...options, faults, seeds, firstSeed },
        clusterScenario(setup),
      )
      const [failure] = report.failures
      expect(verdicts, `${failure?.seed}: ${failure?.message}`).toContain(failure?.name)
    })
  }

  it('G-14: nothing is wrong where nothing was planted', async () => {
    const [alone] = mutants
    const { setup: _, ...workload } = alone?.setup ?? {}
    const faults = alone?.faults ?? []
    expectClean(await simulate({ ...options, faults, seeds: 10 }, clusterScenario(workload)), 3)
  })
})
