// The autoscaler under a daily curve, a spike and a stuck metric, in virtual time: the figures are the same on every machine.
// Beside it runs the proportional rule of Kubernetes on the same age. The floor is the copies that the arrivals need.
//
//   node bench/autoscaler/run.mjs      prints one JSON line for each run, and draws chart.svg
//
// The wait in a spike is bound by the start of copies: their number at most doubles until the new ones are ready.
import { writeFileSync } from 'node:fs'
import { chart } from './chart.mjs'
import { curves, runScenario } from './scenario.mjs'

const rows = []
for (const rule of ['queueLoad', 'proportional']) {
  const row = []
  for (const curve of Object.keys(curves)) {
    const run = await runScenario(curve, { rule, seconds: curve === 'a day' ? 86_400 : 1_800 })
    console.log(JSON.stringify({ curve, rule, ...run.figures }))
    row.push({ ...run, title: `${rule}: ${curve}` })
  }
  rows.push(row)
}
writeFileSync(new URL('chart.svg', import.meta.url), chart(rows))
