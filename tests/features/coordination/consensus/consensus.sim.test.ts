import { expect, it } from 'vitest'
import { paxos, raft } from '../../../../src/api/coordination.ts'
import { expectClean, simulate } from '../../../../src/api/testing.ts'
import { consensusOptions, consensusScenario } from '../../../scenarios/consensus/consensus.sim.ts'
import { seedBudget } from '../../../scenarios/seed-budget.sim.ts'

it.each([
  ['raft', raft],
  ['paxos', paxos],
])(
  'RF-5, RF-6, RF-9, PX-4, PX-5: a group that changes is linearizable by %s',
  async (_, protocol) => {
    const seeds = seedBudget({ short: 1, long: 4 })
    const report = await simulate({ ...consensusOptions, seeds }, consensusScenario(protocol))
    expectClean(report, seeds / 2)
    expect(Object.keys(report.reached)).toEqual(
      expect.arrayContaining(['repeated', 'another value won', 'progress']),
    )
  },
)
