import { stdout } from 'node:process'
import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../../src/api/testing.ts'
import type { FaultKind } from '../../../../../src/testing/simulator/faults/fault-kind.ts'
import type { SimulateOptions } from '../../../../../src/testing/simulator/world.ts'
import { mutantScenarios } from '../../../../scenarios/paxos/mutants.sim.ts'
import {
  paxosMutantFaults,
  paxosScenario,
  paxosScenarioFaults,
} from '../../../../scenarios/paxos/paxos.sim.ts'
import { seedBudget } from '../../../../scenarios/seed-budget.sim.ts'

const seeds = seedBudget({ short: 30, long: 60 })
const options: SimulateOptions = {
  faults: paxosScenarioFaults,
  durationMs: 6_000,
  faultsMax: 24,
  livenessMs: 60_000,
}

describe('Paxos under faults', () => {
  it('PX-1, PX-3, PX-5: one copy, one row, each command once, and it goes on', async () => {
    const report = await simulate({ ...options, seeds }, paxosScenario())
    expectClean(report, seeds * 0.75)
    for (const label of [
      'a hole was filled',
      'a snapshot was installed',
      'a ballot was outbid',
      'a leader was cut off',
      'the leader changed',
      'members were changed',
      'stopped: disk',
      'stopped: removed',
      'unknown',
      'killed soon after an answer',
      'a leader with a hung disk was replaced',
    ]) {
      expect(report.reached[label], label).toBeGreaterThan(0)
    }
  })

  it('PX-4: the same with five members, and a small quorum for commands', async () => {
    const members = ['a', 'b', 'c', 'd', 'e']
    const scenario = paxosScenario({ members, quorums: { prepare: 4, accept: 2 }, changes: 0 })
    expectClean(await simulate({ ...options, seeds: Math.ceil(seeds / 6) }, scenario))
  })
})

/**
 * Where to begin, a little before the first seed that finds it, counted from 1, so that nobody has to wait.
 * What takes more than 300 seeds is found by searching all orders instead: `multi-paxos.test.ts`.
 */
const firstSeeds: Readonly<Record<string, number>> = {
  'PX-1: an acceptance is not persisted': 70,
  'PX-2: own value, though one was accepted': 1,
  'PX-2: acceptances of other ballots count': 1,
  'PX-3: a leader reads without asking whether it still leads': 70,
  'PX-4: quorums that miss each other': 1,
  'PX-4: a member that lost its disk takes part': 180,
  'PX-5: what was done is not in the snapshot': 10,
}

describe('negative controls: each bug is found', () => {
  it.each(Object.entries(firstSeeds))('%s', async (name, firstSeed) => {
    const scenario = mutantScenarios[name]
    if (scenario === undefined) throw new Error('there is no such bug')
    const faults: readonly FaultKind[] = name.includes('lost its disk')
      ? [...paxosMutantFaults, 'machine-loss']
      : paxosMutantFaults
    const report = await simulate(
      { ...options, faults, firstSeed, seeds: 120 },
      paxosScenario(scenario),
    )
    const [failure] = report.failures
    stdout.write(`${name}: seed ${failure?.seed}, ${failure?.name}\n`)
    expect(['agreement', 'not linearizable']).toContain(failure?.name)
  })
})
