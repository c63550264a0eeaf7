/**
 * The queue benchmark: `queue()` on each engine beside the queue that people use there. Jobs have 100 bytes and handlers
 * do nothing; a figure is the median of alternating rounds, after one that warms up. A whole run draws `chart.svg`.
 *
 *   npm run build && npm ci --prefix bench/peers --ignore-scripts && node bench/queue/run.mjs [--rounds 3] [--only REGEXP]
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { availableParallelism, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { chart } from './chart.mjs'
import { contestantsOn } from './contestants.mjs'
import { drained, latency, median, sentAndHandled, sentInBatches } from './workloads.mjs'

const { rounds, only } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, only: { type: 'string', default: '' } },
}).values
const load = loadavg()[0].toFixed(1)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
const servers = { redis: await redisServer(), postgres: await postgresServer() }
const contestants = contestantsOn(servers, folder)

/** A pair is an engine of ours, its peer, and the ratio that we aim at. */
const measures = [
  {
    title: 'Sent and handled at once, 16 senders',
    run: ([one], isWarmUp) => sentAndHandled(Array(16).fill(one), isWarmUp),
    pairs: [
      ['Redis', 'BullMQ', 5],
      ['Postgres', 'graphile-worker', 8],
      ['SQLite', 'BullMQ', 1],
      ['SQLite', 'a bare table'],
    ],
  },
  {
    title: 'The same, each sender with a connection of its own',
    clients: 16,
    run: sentAndHandled,
    pairs: [['Redis', 'BullMQ', 3]],
  },
  {
    title: 'A full queue drained in batches',
    run: ([one]) => drained(one, { jobs: 20_000, isBatch: true }),
    pairs: [
      ['Redis', 'BullMQ', 4],
      ['Postgres', 'graphile-worker', 1.5],
      ['Postgres', 'pg-boss', 4],
      ['SQLite', 'BullMQ', 3],
    ],
  },
  {
    title: 'A full queue drained by 16 handlers',
    run: ([one]) => drained(one, { jobs: 8_000, isBatch: false }),
    pairs: [
      ['Redis', 'BullMQ', 4],
      ['Postgres', 'graphile-worker'],
    ],
  },
  {
    title: 'The same with a prefetch of 500',
    run: ([one]) => drained(one, { jobs: 20_000, isBatch: false, prefetch: 500 }),
    pairs: [
      ['Redis', 'BullMQ', 4],
      ['Postgres', 'graphile-worker', 1.5],
    ],
  },
  {
    title: 'Sent in batches of 1,000',
    run: ([one]) => sentInBatches(one, 8_000),
    pairs: [['SQLite', 'BullMQ', 3]],
  },
  {
    title: 'Latency at 50 messages a second',
    isTime: true,
    run: ([one]) => latency(one),
    pairs: [
      ['Redis', 'BullMQ', 1],
      ['SQLite', 'a bare table', 0.5],
    ],
  },
]

const opened = Object.fromEntries(Object.keys(contestants).map((name) => [name, []]))

async function rowsOf({ run, clients = 1, isTime }, pairs) {
  const results = Object.fromEntries(
    pairs.flatMap((pair) => pair.slice(0, 2)).map((name) => [name, []]),
  )
  for (let round = 0; round <= Number(rounds); round += 1) {
    for (const [name, all] of Object.entries(results)) {
      while (opened[name].length < clients) opened[name].push(await contestants[name]())
      const result = await run(opened[name], round === 0)
      if (round > 0) all.push(result)
    }
  }
  const shown = (value) => (isTime ? value.toFixed(2) : Math.round(value).toLocaleString('en'))
  return pairs.map(([engine, peer, target]) => {
    const both = (field) =>
      [engine, peer].map((name) => median(results[name].map((one) => one[field])))
    const [ours, theirs] = both('value')
    return {
      label: `on ${engine}, beside ${peer}`,
      ratio: isTime ? theirs / ours : ours / theirs,
      target,
      figures: `${shown(ours)} : ${shown(theirs)} ${isTime ? 'ms' : 'jobs/s'}`,
      cpu: `${both('cpuUs').map(Math.round).join(' : ')} µs of this process a job`,
    }
  })
}

const groups = []
for (const measure of measures) {
  const { title } = measure
  const pairs = measure.pairs.filter((pair) => new RegExp(only).test(`${title} ${pair}`))
  if (pairs.length === 0) continue
  const rows = await rowsOf(measure, pairs)
  groups.push({ title, rows })
  console.log(title)
  for (const { label, ratio, target, figures, cpu } of rows) {
    const verdict =
      target === undefined ? '' : ` (${ratio < target ? 'misses' : 'meets'} ${target}×)`
    console.log(`  ${label}: ${ratio.toFixed(2)}×${verdict}; ${figures}; ${cpu}`)
  }
}
const caption = `node bench/queue/run.mjs; Node ${process.versions.node}, ${availableParallelism()} cores, load ${load} before the run`
console.log(caption)
if (only === '') writeFileSync(new URL('chart.svg', import.meta.url), chart(groups, caption))
await Promise.all(Object.values(servers).map((server) => server.stop()))
rmSync(folder, { recursive: true, force: true })
process.exit()
