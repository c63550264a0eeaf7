/**
 * The checkers' own scenario: each mutant must be found by random runs, and not only by runs that fail to
 * end in agreement.
 */
import { stdout } from 'node:process'
import { expect, it } from 'vitest'
import { mutants } from '../../../scenarios/raft/protocol/mutants.sim.ts'
import { runRandomly } from '../../../scenarios/raft/protocol/schedule.sim.ts'

const seedsMax = 3_000

for (const { breaks, bug, core, weights, directed } of mutants) {
  if (directed) continue
  it(`${breaks}: found: ${bug}`, () => {
    for (let seed = 1; seed <= seedsMax; seed++) {
      const { broken } = runRandomly({ seed, core, weights })
      if (broken === undefined || broken.startsWith('Liveness')) continue
      stdout.write(`${breaks}, ${bug}: seed ${seed}: ${broken}\n`)
      return
    }
    expect.fail(`not found in ${seedsMax} lives`)
  })
}
