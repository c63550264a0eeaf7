// The avalanche scenario in real time, over TCP in one process: with policies, and without as the negative control.
//
//   node bench/avalanche/run.mjs      55 s; prints one JSON line for each, and draws chart.svg
//
// The bound is the shop's `concurrency`: without a bulkhead, calls that wait for payment take its places.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { holdfast } from 'holdfast'
import { sqlite } from 'holdfast/drivers/sqlite'
import { chart } from './chart.mjs'
import { mean, runScenario } from './scenario.mjs'

const plan = { size: 4, stormFrom: 2, stormTo: 9, seconds: 17 }
const folder = mkdtempSync(join(tmpdir(), 'avalanche-'))
const runs = []
const names = {
  policies: 'breaker, bulkhead and timeout',
  deadline: 'only the deadline is passed on',
  none: 'neither',
}
for (const [protection, name] of Object.entries(names)) {
  const otherwise = sqlite(join(folder, `${protection}.db`))
  const node = holdfast({ namespace: 'drill', otherwise, observe: [] })
  const before = process.cpuUsage()
  const { browse, checkout, browseMs } = await runScenario(node, { ...plan, protection })
  const { user, system } = process.cpuUsage(before)
  await node.stop()
  const browseMeanMs = Math.round(mean(browseMs))
  runs.push({ name, browse, checkout, browseMeanMs })
  const lastBad = checkout.findLastIndex((share, second) => Math.min(share, browse[second]) < 0.9)
  const figures = {
    browseServedInStorm: +mean(browse.slice(plan.stormFrom, plan.stormTo)).toFixed(3),
    browseMeanMs,
    recoverySeconds: Math.max(0, lastBad + 1 - plan.stormTo),
    shareOfOneCore: +((user + system) / plan.seconds / 1e6).toFixed(2),
  }
  console.log(JSON.stringify({ name, ...figures }))
}
rmSync(folder, { recursive: true })
writeFileSync(new URL('chart.svg', import.meta.url), chart(runs, plan))
