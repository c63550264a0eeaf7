/**
 * Random runs of the pure machines, by the million. A finding ends the run, and names its seed.
 *
 *   node bench/gossip/random-runs.mjs [--only swim,phi,gossip] [--runs 1000000] [--skip 0]
 */
import { parseArgs } from 'node:util'
import { loadScenario } from '../load-scenario.mjs'

const { values } = parseArgs({
  options: {
    only: { type: 'string', default: 'swim,phi,gossip' },
    skip: { type: 'string', default: '0' },
    runs: { type: 'string', default: '1000000' },
  },
})
const { runDetector } = await loadScenario('gossip/detector-runs')
const { runGossip } = await loadScenario('gossip/gossip-runs')
const machines = {
  swim: [(seed) => runDetector('swim', seed), 'a suspicion'],
  phi: [(seed) => runDetector('phi', seed), 'a suspicion'],
  gossip: [runGossip, 'concurrent writes to a key'],
}
const runs = Number(values.runs)
for (const name of values.only.split(',')) {
  const [run, event] = machines[name]
  const before = process.cpuUsage()
  for (let seed = 1, eventful = 0; seed <= runs; seed++) {
    if (run(Number(values.skip) + seed)) eventful += 1
    if (seed % 100_000 > 0 && seed < runs) continue
    const seconds = (process.cpuUsage(before).user / 1e6).toFixed(1)
    console.log(`${name}: ${seed} runs hold, ${eventful} with ${event}, ${seconds} s of CPU`)
  }
}
