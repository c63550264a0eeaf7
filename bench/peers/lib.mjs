// The bench harness. A subject is { contestants, measures }; every sample of every measure visits
// the contestants in turn (A B C, A B C, …) so that a noisy minute hurts all of them alike, and the
// median round is reported. To add a contestant, append one object to the subject's list:
//
//   { name: 'holdfast', version: version('holdfast'), open: async (env) => instance }
//
// `instance` has the methods the subject's header comment names, and `close()`. `floor: true` marks
// the physical floor: the least work that could do the job, with no library in between. A contestant
// may set `skip: ['measure']`, and `group` to be compared with the floors of that group only.
// Latencies (p50, p99) are milliseconds.
import { execFileSync, spawn } from 'node:child_process'
import fs from 'node:fs'
import net from 'node:net'
import os from 'node:os'
import path from 'node:path'
import { parseArgs } from 'node:util'
import { record } from '../headline/results.mjs'

const { values: args } = parseArgs({
  options: {
    seconds: { type: 'string' }, // length of one sample
    rounds: { type: 'string' },
    only: { type: 'string' }, // contestants, comma separated
    measure: { type: 'string' }, // measures, comma separated
  },
  allowPositionals: true,
  strict: false,
})

export const now = () => performance.now()
export const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms))
export const median = (xs) => xs.toSorted((a, b) => a - b)[xs.length >> 1]
export const check = (ok, message) => {
  if (!ok) throw new Error(`CHECK FAILED: ${message}`)
}
const pick = (list, wanted) =>
  list === undefined ? wanted : wanted.filter((w) => list.split(',').includes(w.name ?? w.metric))

export function version(name) {
  const file = path.join(import.meta.dirname, 'node_modules', name, 'package.json')
  return JSON.parse(fs.readFileSync(file, 'utf8')).version
}

/** Runs `fn` in `width` parallel chains for `ms`, and reports calls per second and latency. */
export async function load(ms, width, fn) {
  const latencies = []
  const start = now()
  const end = start + ms
  const chain = async (lane) => {
    for (let i = 0, t = now(); t < end; i++) {
      await fn(lane, i)
      const done = now()
      latencies.push(done - t)
      t = done
    }
  }
  await Promise.all(Array.from({ length: width }, (_, lane) => chain(lane)))
  return { value: (latencies.length / (now() - start)) * 1000, ...quantiles(latencies) }
}

export function quantiles(xs) {
  const sorted = Float64Array.from(xs).sort()
  const at = (q) => sorted[Math.min(sorted.length - 1, Math.floor(q * sorted.length))]
  return { p50: at(0.5), p99: at(0.99) }
}

const short = (x) => (typeof x === 'number' ? +x.toPrecision(4) : x)

/**
 * measures: [{ metric, unit, better: 'higher' | 'lower', run: async (instance, ms) => sample }]
 * where a sample is { value, p50?, p99?, ...more numbers }. `seconds` and `rounds` are defaults.
 */
export async function bench({ subject, contestants, measures, env, seconds = 1, rounds = 3 }) {
  const ms = 1000 * Number(args.seconds ?? seconds)
  const total = Number(args.rounds ?? rounds)
  const field = []
  for (const c of pick(args.only, contestants)) field.push({ ...c, instance: await c.open(env) })
  const table = []
  for (const m of pick(args.measure, measures)) {
    const runners = field.filter((c) => !c.skip?.includes(m.metric))
    const samples = new Map(runners.map((c) => [c, []]))
    const warm = m.warmMs ?? Math.min(300, ms)
    if (warm) for (const c of runners) await m.run(c.instance, warm, c)
    for (let round = 0; round < (m.rounds ?? total); round++)
      for (const c of runners) samples.get(c).push(await m.run(c.instance, ms, c))
    const rows = runners.map((c) => {
      const of = samples.get(c)
      const mid = (key) => short(median(of.map((s) => s[key]).filter((x) => x !== undefined)))
      const values = of.map((s) => s.value)
      const row = { subject, contestant: c.name, version: c.version, metric: m.metric }
      const spread = short((Math.max(...values) - Math.min(...values)) / median(values))
      for (const key of Object.keys(of[0])) row[key] = mid(key)
      Object.assign(row, { unit: m.unit, spread })
      console.log(JSON.stringify(row))
      record(row)
      return { ...row, floor: c.floor, group: c.group, better: m.better }
    })
    table.push(...rows)
  }
  for (const c of field) await c.instance.close?.()
  report(subject, table)
  return table
}

/** 1.00 is as good as the best floor of that measure (no floor: as the best), 0.50 half as good. */
function report(subject, table) {
  for (const metric of new Set(table.map((r) => r.metric))) {
    const rows = table.filter((r) => r.metric === metric)
    const goodness = (r) => (r.better === 'lower' ? 1 / r.value : r.value)
    const floorOf = (group) => {
      const peers = rows.filter((r) => r.group === group)
      const floors = peers.filter((r) => r.floor)
      return Math.max(...(floors.length ? floors : peers).map(goodness))
    }
    const ratios = Object.fromEntries(
      rows.map((r) => [r.contestant, short(goodness(r) / floorOf(r.group))]),
    )
    console.log(
      JSON.stringify({
        subject,
        metric,
        [rows.some((r) => r.floor) ? 'ratioToFloor' : 'ratioToBest']: ratios,
      }),
    )
  }
}

// ---- engines: each a child process on a loopback port of its own, in a directory of its own

export const root = fs.mkdtempSync(path.join(os.tmpdir(), 'bench-'))
fs.chmodSync(root, 0o755)
const children = new Set()
process.on('exit', () => {
  for (const child of children) child.kill('SIGKILL')
  fs.rmSync(root, { recursive: true, force: true })
})
for (const signal of ['SIGINT', 'SIGTERM']) process.on(signal, () => process.exit(1))
process.on('unhandledRejection', (e) => {
  console.error(e)
  process.exit(1)
})

export const freePort = () =>
  new Promise((resolve) => {
    const port = 20000 + Math.floor(Math.random() * 12000)
    const server = net.createServer()
    server.once('error', () => resolve(freePort()))
    server.listen(port, '127.0.0.1', () => server.close(() => resolve(port)))
  })

export async function start(command, argv, port, options = {}) {
  const log = fs.openSync(path.join(root, `${path.basename(command) + port}.log`), 'a')
  const child = spawn(command, argv.map(String), {
    stdio: ['ignore', log, log, ...(options.ipc ? ['ipc'] : [])],
    cwd: root,
    ...options,
  })
  children.add(child)
  child.once('exit', () => children.delete(child))
  await until(() => {
    if (child.exitCode !== null)
      throw new Error(`${command} exited ${child.exitCode}, log in ${root}`)
    return reachable(port)
  })
  return { port, child, stop: () => stop(child) }
}

const stop = (child) =>
  new Promise((resolve) => {
    child.once('exit', resolve)
    child.kill('SIGTERM')
  })

export async function until(probe, timeoutMs = 60_000) {
  for (const end = now() + timeoutMs; now() < end; await sleep(20)) if (await probe()) return
  throw new Error(`not ready in time: ${probe}`)
}

const reachable = (port) =>
  new Promise((resolve) => {
    const socket = net.connect(port, '127.0.0.1')
    socket.once('connect', () => (socket.destroy(), resolve(true)))
    socket.once('error', () => resolve(false))
  })

/** `durable` is the setting that BullMQ's guide asks for: append-only file, fsync each second. */
export async function redisServer({ durable = false } = {}) {
  const port = await freePort()
  const dir = fs.mkdtempSync(path.join(root, 'redis-'))
  const aof = durable ? ['--appendonly', 'yes', '--appendfsync', 'everysec'] : []
  const argv = ['--port', port, '--bind', '127.0.0.1', '--dir', dir, '--save', '', ...aof]
  return start('redis-server', [...argv, '--maxmemory-policy', 'noeviction'], port)
}

/** Postgres as Debian ships it (fsync and synchronous_commit on), with 256 MB of shared buffers. */
export async function postgresServer() {
  const bin = '/usr/lib/postgresql/15/bin/'
  const port = await freePort()
  const dir = fs.mkdtempSync(path.join(root, 'pg-'))
  const [uid, gid] = ['-u', '-g'].map(
    (f) => +execFileSync('id', [f, 'postgres'], { encoding: 'utf8' }),
  )
  fs.chownSync(dir, uid, gid)
  const user = { uid, gid, cwd: dir, env: { PATH: process.env.PATH, LANG: 'C.UTF-8' } }
  execFileSync(
    `${bin}initdb`,
    ['-D', dir, '-U', 'postgres', '-A', 'trust', '-E', 'UTF8', '--locale=C'],
    user,
  )
  const settings = [
    'listen_addresses=127.0.0.1',
    'unix_socket_directories=',
    'shared_buffers=256MB',
    'max_connections=100',
  ]
  const server = await start(
    `${bin}postgres`,
    ['-D', dir, '-p', port, ...settings.flatMap((s) => ['-c', s])],
    port,
    user,
  )
  await sleep(500)
  return { ...server, url: `postgres://postgres@127.0.0.1:${port}/postgres` }
}
