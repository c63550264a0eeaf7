/**
 * SWIM, phi accrual and gossip in large simulated groups, beside the formulas of their papers. Time is virtual and
 * seeds are fixed, so the figures are the same on every machine.
 *
 *   node bench/gossip/run.mjs [--write]      `--write` adds the costly rows, and redraws docs/images/gossip.svg
 */
import { writeFileSync } from 'node:fs'
import { loadScenario } from '../load-scenario.mjs'
import { chart } from './chart.mjs'

const { swimExperiment, gossipSpread, phiMistakes } = await loadScenario('gossip/experiments')
const writes = process.argv.includes('--write')
const mean = (values) => values.reduce((sum, value) => sum + value) / values.length
const seeds = (length, run) => Array.from({ length }, (_, index) => run(index + 1))
const spread = (values) => `${mean(values).toFixed(1)} (${Math.max(...values).toFixed(1)})`
const row = (...cells) => console.log(`| ${cells.join(' | ')} |`)
function table(...heads) {
  console.log()
  row(...heads)
  row(...heads.map(() => '---'))
}

table(
  'members',
  'conditions',
  'messages',
  'bytes',
  'false suspicions',
  'false deaths',
  'first suspected',
  'known dead to all',
)
const cases = [
  [10, 'no loss', {}],
  [100, 'no loss', {}],
  [1_000, 'no loss', {}],
  [10, '10 % loss', { lossShare: 0.1 }],
  [100, '10 % loss', { lossShare: 0.1 }],
  [1_000, '10 % loss', { lossShare: 0.1 }],
  [1_000, '10 % loss, no TCP probe', { lossShare: 0.1, udpOnly: true }],
  [1_000, '10 members starved', { faulty: 'starved' }],
  [1_000, '10 members deaf', { faulty: 'deaf' }],
]
const detections = (writes ? cases : cases.slice(0, 6)).map(([size, label, conditions]) => {
  const runs = seeds(1_000 / size, (seed) =>
    swimExperiment(size, 30, Math.ceil(size / 50), conditions, seed),
  )
  const all = (name) => runs.flatMap((run) => run[name])
  const total = (name) => Math.round(mean(all(name)) * runs.length)
  const [suspected, removed] = [all('suspected'), all('removed')]
  const load = [mean(all('messages')).toFixed(2), Math.round(mean(all('bytes')))]
  row(
    size,
    label,
    ...load,
    total('falseSuspicions'),
    total('falseDeaths'),
    spread(suspected),
    spread(removed),
  )
  return { label: `${size} members, ${label}`, suspected, removed }
})

table(
  'members',
  'log₂ n + ln n',
  'push, no loss',
  'push',
  'pull',
  'push-pull',
  'bytes',
  'largest message',
)
const convergence = [10, 100, 1_000, ...(writes ? [10_000] : [])].map((size) => {
  const run = (loss, mode) =>
    seeds(Math.min(20, Math.ceil(3_000 / size)), (seed) => gossipSpread(size, loss, mode, seed))
  const rounds = (runs) => mean(runs.map(({ curve }) => curve.length - 1)).toFixed(1)
  const both = run(0.3, 'push-pull')
  row(
    size,
    (Math.log2(size) + Math.log(size)).toFixed(1),
    ...[run(0, 'push'), run(0.3, 'push'), run(0.3, 'pull'), both].map(rounds),
    Math.round(mean(both.map(({ bytes }) => bytes))),
    Math.max(...both.map(({ messageBytesMax }) => messageBytesMax)),
  )
  const length = Math.max(...both.map(({ curve }) => curve.length))
  const points = Array.from({ length }, (_, round) => [
    round,
    mean(both.map(({ curve }) => curve[round] ?? 1)),
  ])
  return { label: `${size} members`, points }
})

table('threshold', 'by the definition', 'measured')
for (const threshold of [1, 2, 3, 4]) {
  row(threshold, 1 / 10 ** threshold, phiMistakes(threshold, 300_000).toPrecision(2))
}

function distribution(title, name) {
  const curves = [0, 1, 2, 5].map((index) => {
    const times = detections[index][name].toSorted((one, other) => one - other)
    const points = times.flatMap((time, rank) =>
      [rank, rank + 1].map((done) => [time, done / times.length]),
    )
    return { label: detections[index].label, points }
  })
  return { title, unit: 'periods since the crash', curves }
}

if (writes) {
  const panels = [
    distribution('SWIM: crashes that one suspects', 'suspected'),
    distribution('SWIM: crashes that all know', 'removed'),
    { title: 'Gossip: members with a change', unit: 'rounds, at 30 % loss', curves: convergence },
  ]
  writeFileSync(new URL('../../docs/images/gossip.svg', import.meta.url), chart(panels))
}
