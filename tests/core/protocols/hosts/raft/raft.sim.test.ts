import { env } from 'node:process'
import { describe, expect, it } from 'vitest'
import { expectClean, simulate } from '../../../../../src/api/testing.ts'
import { mutants } from '../../../../scenarios/raft/mutants.sim.ts'
import {
  raftMutantFaults,
  raftScenario,
  raftScenarioFaults,
} from '../../../../scenarios/raft/raft.sim.ts'
import { isLongRun } from '../../../../scenarios/seed-budget.sim.ts'

const seeds = Number(env.HOLDFAST_SEEDS ?? (isLongRun ? 40 : 12))
const options = { durationMs: 1_500, livenessMs: 60_000 }

describe('a cluster under faults', () => {
  it(`RF-1 … RF-10: one history for all, over ${seeds} seeds`, async () => {
    const report = await simulate({ ...options, seeds, faults: raftScenarioFaults }, raftScenario())
    expectClean(report, Math.floor(seeds * 0.8))
    for (const label of [
      'three terms had leaders',
      'a snapshot was saved',
      'a snapshot was installed',
      'leadership was handed over',
      'a change: add-learner',
      'a change: promote',
      'a change: remove',
      'a change: replace',
      'a read under the lease',
      'an outcome was unknown',
      'a doubt was cleared',
      'a member stopped because of its disk',
      'a leader with a hung disk was replaced',
    ]) {
      expect(report.reached[label] ?? 0, label).toBeGreaterThan(0)
    }
  })
})

/** Seeds after which a bug that was not found counts as missed; each is found long before. */
const bugSeeds = Number(env.HOLDFAST_BUG_SEEDS ?? 400)

describe('the checkers of the scenario find', () => {
  for (const { name, breaks, bug, faults = raftMutantFaults, lastsMs, firstSeed = 1 } of mutants) {
    it(`G-14, ${breaks}: ${name}`, async () => {
      const longer = lastsMs === undefined ? {} : { durationMs: lastsMs, faultsMax: 60 }
      const report = await simulate(
        { ...options, ...longer, firstSeed: isLongRun ? 1 : firstSeed, seeds: bugSeeds, faults },
        raftScenario({ bug, ...(lastsMs === undefined ? {} : { lastsMs }) }),
      )
      const [failure] = report.failures
      expect(failure, `not found in ${bugSeeds} seeds`).toBeDefined()
      expect(failure?.name).not.toBe('nondeterminism')
    })
  }
})
