/**
 * Random runs of the snapshot machine, by the million. A finding ends the run, and names its seed.
 *
 *   node bench/snapshot-runs.mjs [1000000]
 */
import { loadScenario } from './load-scenario.mjs'

const { runSnapshots } = await loadScenario('snapshot/random-runs')
const runs = Number(process.argv[2] ?? 1_000_000)
const tally = { cuts: 0, inFlight: 0 }
const before = process.cpuUsage()
for (let seed = 1; seed <= runs; seed++) {
  runSnapshots(seed, tally)
  if (seed % 100_000 > 0 && seed < runs) continue
  const seconds = (process.cpuUsage(before).user / 1e6).toFixed(1)
  console.log(
    `${seed} runs hold, with ${tally.cuts} cuts and ${tally.inFlight} messages in flight, ${seconds} s of CPU`,
  )
}
