/**
 * The processor time of client and server for one operation on MySQL, beside plain SQL, Postgres or another build. The contestants take
 * turns, so a busy machine changes the ratios little. It also counts InnoDB's deadlocks.
 *
 *   node bench/mysql/run.mjs [--only workflow,lock] [--callers 1,32] [--bytes 100] [--engine mysql|mariadb]
 *     [--postgres] [--beside BUILD] [--backlog 100000] [--round-ms 150] [--rounds 5]
 *
 * `--backlog` first stores that many jobs and messages under other names, without refreshing the statistics of the tables.
 */
import process from 'node:process'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { createPool } from 'mysql2/promise'
import pg from 'pg'
import { importEntry } from '../../tests/golden/entry-point.mjs'
import { childrenOf, measure } from './meter.mjs'
import { plainTables, workloads } from './workloads.mjs'

const text = (value) => ({ type: 'string', default: value })
const { values: flags } = parseArgs({
  options: {
    only: text(Object.keys(workloads).join()),
    callers: text('1,32'),
    bytes: text('100'),
    engine: text('mysql'),
    backlog: text('0'),
    'round-ms': text('200'),
    rounds: text('5'),
    beside: { type: 'string' },
    postgres: { type: 'boolean' },
  },
})
const project = fileURLToPath(new URL('../..', import.meta.url))
const body = 'x'.repeat(Number(flags.bytes))
const median = (values) => values.toSorted((one, other) => one - other)[values.length >> 1]
const stops = []
let lastId = 0
const nextId = () => ++lastId

async function startServer(engine) {
  const server = await (await importEntry(project, 'testing/engines'))[`${engine}Server`]()
  stops.push(server.stop)
  return { url: server.url, pid: childrenOf(process.pid).at(-1) }
}

const mysql = await startServer(flags.engine)
const postgres = flags.postgres && (await startServer('postgres'))
const admin = createPool(mysql.url)

async function newPool(database) {
  await admin.query(`CREATE DATABASE ${database}`)
  return createPool(new URL(`/${database}`, mysql.url).href)
}

async function openNode({ build, engine, pool }) {
  const load = (path) => importEntry(build, path)
  const driver = (await load(`drivers/${engine}`))[engine](pool)
  const node = (await load('')).holdfast({ namespace: 'bench', otherwise: driver, observe: [] })
  return { node, load, pool, body }
}

async function storeBacklog(side) {
  const { node, load } = await openNode(side)
  const jobs = (await load('jobs')).job(node, 'backlog')
  const queue = (await load('messaging')).queue(node, 'backlog')
  const page = Array.from({ length: 1_000 }, (_, id) => ({ input: { id } }))
  await node.start()
  for (let stored = 0; stored < Number(flags.backlog); stored += page.length)
    await Promise.all([jobs.beginAll(page), queue.sendAll(page.map((one) => ({ body: one })))])
  await node.stop()
}

async function countDeadlocks() {
  const [[row]] = await admin.query(
    "SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_deadlocks'",
  )
  return Number(row.count)
}

const onMysql = async (name, build) => {
  return { name, build, engine: flags.engine, pid: mysql.pid, pool: await newPool(`bench_${name}`) }
}
const sides = [await onMysql('ours', project)]
if (flags.beside) sides.push(await onMysql('beside', flags.beside))
if (postgres) {
  const pool = new pg.Pool({ connectionString: postgres.url, idleTimeoutMillis: 0 })
  sides.push({ name: 'postgres', build: project, engine: 'postgres', pid: postgres.pid, pool })
}
if (Number(flags.backlog) > 0) for (const side of sides) await storeBacklog(side)
const plainPool = await newPool('bench_plain')
for (const table of plainTables) await plainPool.query(table)

async function openContestants({ ours, plain }) {
  const contestants = []
  for (const side of sides) {
    const context = await openNode(side)
    const call = await ours(context)
    await context.node.start()
    contestants.push({ ...side, call, node: context.node })
  }
  if (plain)
    contestants.push({ name: 'plain', pid: mysql.pid, call: plain({ pool: plainPool, body }) })
  return contestants
}

/** Lets the client and each of its connections compile their code. @returns the number of calls in a round. */
async function warmUp(contestant, callers) {
  const endMs = performance.now() + 6 * Number(flags['round-ms'])
  let cost
  do cost = await measure(contestant, 4 * callers, callers, nextId)
  while (performance.now() < endMs)
  return Math.max(4 * callers, Math.round((Number(flags['round-ms']) * 1_000) / cost.total))
}

async function compare(name, callers) {
  const { size = 1 } = workloads[name]
  const contestants = await openContestants(workloads[name])
  for (const one of contestants) {
    one.count = await warmUp(one, callers)
    Object.assign(one, { costs: [], deadlocks: 0 })
  }
  for (let round = 0; round < Number(flags.rounds); round += 1) {
    for (const one of contestants) {
      const deadlocksBefore = await countDeadlocks()
      one.costs.push(await measure(one, one.count, callers, nextId))
      one.deadlocks += (await countDeadlocks()) - deadlocksBefore
    }
  }
  const figure = ({ costs }, part) => median(costs.map((cost) => cost[part])) / size
  console.log(`${name}, ${callers} at once`)
  for (const one of contestants) {
    const us = (part) => figure(one, part).toFixed(0).padStart(6)
    const ratio = (figure(contestants[0], 'total') / figure(one, 'total')).toFixed(2)
    console.log(
      `  ${one.name.padEnd(8)} ${us('total')} µs = client ${us('client')} + server ${us('server')};`,
      `${figure(one, 'trips').toFixed(2)} round trips, ${one.deadlocks} deadlocks; ours costs ${ratio} times this`,
    )
    await one.node?.stop()
  }
}

for (const name of flags.only.split(','))
  for (const callers of workloads[name].size ? [1] : flags.callers.split(',').map(Number))
    await compare(name, callers)
for (const pool of [admin, plainPool, ...sides.map((side) => side.pool)]) await pool.end()
for (const stop of stops) await stop()
