/**
 * Random runs of the pure keyspace machine, by the million. A finding ends the run, and names its seed. A run has 8 calls
 * or faults, and every 200th has 150, as have all in the tests that find the bugs of `tests/mutants/keyspaces.mjs`.
 *
 *   node bench/keyspace-runs.mjs [RUNS] [STEPS]
 */
import { loadScenario } from './load-scenario.mjs'

const [runs = 1_000_000, steps] = process.argv.slice(2).map(Number)
const { runRandomly } = await loadScenario('keyspace/random-runs')
const counts = {}
for (let seed = 1; seed <= runs; seed++) {
  const { broken, reached } = runRandomly(seed, steps)
  if (broken !== undefined) throw new Error(`seed ${seed}: ${broken}`)
  for (const label of reached) counts[label] = (counts[label] ?? 0) + 1
  if (seed % 10_000 > 0 && seed < runs) continue
  console.log(`${seed} runs hold, ${(process.cpuUsage().user / 1e6).toFixed(1)} s of CPU`)
}
console.log(JSON.stringify(counts))
