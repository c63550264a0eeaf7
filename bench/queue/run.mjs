/**
 * The queue benchmark: `queue()` on each engine beside the queue that people use there. Jobs have 100 bytes and handlers
 * do nothing; a figure is the median of alternating rounds, after one that warms up.
 *
 *   npm run build && npm ci --prefix bench/peers --ignore-scripts && node bench/queue/run.mjs [--rounds 3] [--only REGEXP]
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { availableParallelism, loadavg, tmpdir } from 'node:os'
import { join } from 'node:path'
import process from 'node:process'
import { parseArgs } from 'node:util'
import { postgresServer, redisServer } from 'holdfast/testing/engines'
import { record } from '../headline/results.mjs'
import { contestantsOn, vacuum } from './contestants.mjs'
import { drained, latency, median, sentAndHandled } from './workloads.mjs'

const { rounds, only } = parseArgs({
  options: { rounds: { type: 'string', default: '3' }, only: { type: 'string', default: '' } },
}).values
const load = loadavg()[0].toFixed(1)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
const servers = {
  redis: await redisServer(),
  postgres: await postgresServer({ settings: { max_connections: '200' } }),
}
const contestants = contestantsOn(servers, folder)
const afterFill = () => vacuum(servers.postgres)

/** A pair is an engine of ours and its peer. */
const measures = [
  {
    title: 'Sent and handled at once, 16 senders',
    run: ([one], isWarmUp) => sentAndHandled(Array(16).fill(one), isWarmUp),
    pairs: [
      ['Redis', 'BullMQ'],
      ['Postgres', 'graphile-worker'],
      ['Postgres', 'BullMQ on Postgres'],
      ['SQLite', 'a bare table'],
    ],
  },
  {
    title: 'The same, each sender with a connection of its own',
    clients: 16,
    run: sentAndHandled,
    pairs: [['Redis', 'BullMQ']],
  },
  {
    title: 'A full queue drained in batches',
    run: ([one]) => drained(one, { jobs: 20_000, isBatch: true, afterFill }),
    pairs: [
      ['Redis', 'BullMQ'],
      ['Postgres', 'graphile-worker'],
      ['Postgres', 'pg-boss'],
    ],
  },
  {
    title: 'A full queue drained by 16 handlers',
    run: ([one]) => drained(one, { jobs: 15_000, isBatch: false, afterFill }),
    pairs: [
      ['Redis', 'BullMQ'],
      ['Redis with prefetch', 'BullMQ'],
      ['Postgres', 'graphile-worker'],
      ['Postgres with prefetch', 'graphile-worker'],
      ['bare Postgres with prefetch', 'graphile-worker'],
    ],
  },
  {
    title: 'Latency at 50 messages a second',
    isTime: true,
    run: ([one]) => latency(one),
    pairs: [
      ['Redis', 'BullMQ'],
      ['SQLite', 'a bare table'],
    ],
  },
]

const opened = Object.fromEntries(Object.keys(contestants).map((name) => [name, []]))

async function rowsOf({ title, run, clients = 1, isTime }, pairs) {
  const results = Object.fromEntries(pairs.flat().map((name) => [name, []]))
  for (let round = 0; round <= Number(rounds); round += 1) {
    for (const [name, all] of Object.entries(results)) {
      while (opened[name].length < clients) opened[name].push(await contestants[name]())
      const result = await run(opened[name], round === 0)
      if (round > 0) all.push(result)
    }
  }
  for (const [contestant, all] of Object.entries(results)) {
    const value = median(all.map((one) => one.value))
    record({ metric: title, contestant, value, unit: isTime ? 'ms' : 'jobs/s' })
  }
  const shown = (value) => (isTime ? value.toFixed(2) : Math.round(value).toLocaleString('en'))
  return pairs.map(([engine, peer]) => {
    const both = (field) =>
      [engine, peer].map((name) => median(results[name].map((one) => one[field])))
    const [ours, theirs] = both('value')
    return {
      label: `on ${engine}, beside ${peer}`,
      ratio: isTime ? theirs / ours : ours / theirs,
      figures: `${shown(ours)} : ${shown(theirs)} ${isTime ? 'ms' : 'jobs/s'}`,
      cpu: `${both('cpuUs').map(Math.round).join(' : ')} µs of this process a job`,
    }
  })
}

for (const measure of measures) {
  const { title } = measure
  const pairs = measure.pairs.filter((pair) => new RegExp(only).test(`${title} ${pair}`))
  if (pairs.length === 0) continue
  const rows = await rowsOf(measure, pairs)
  console.log(title)
  for (const { label, ratio, figures, cpu } of rows) {
    console.log(`  ${label}: ${ratio.toFixed(2)}×; ${figures}; ${cpu}`)
  }
}
const caption = `node bench/queue/run.mjs; Node ${process.versions.node}, ${availableParallelism()} cores, load ${load} before the run`
console.log(caption)
await Promise.all(Object.values(servers).map((server) => server.stop()))
rmSync(folder, { recursive: true, force: true })
process.exit()
