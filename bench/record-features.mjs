/**
 * The features on the port `records`, through their public calls, beside the plain commands that do their job with fewer guarantees.
 * It prints the processor time of client and server for one operation, in µs, so a busy machine changes little. Needs Linux.
 *
 *   node bench/record-features.mjs [--engines mysql,postgres] [--only REGEXP] [--callers 1,32] [--bytes 100,60000] [--ms 2000]
 *
 * Sessions and the input of a TCC have at most 65,536 characters. `--build FOLDER` measures another built checkout.
 */
import { mkdtempSync, readdirSync, readFileSync, rmSync } from 'node:fs'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import process from 'node:process'
import { pathToFileURL } from 'node:url'
import { parseArgs } from 'node:util'

const defaults = {
  engines: 'sqlite,redis,postgres,mysql',
  only: '',
  callers: '1,32',
  bytes: '100,60000',
  ms: '2000',
  build: '.',
}
const { values: flags } = parseArgs({
  options: Object.fromEntries(
    Object.entries(defaults).map(([name, value]) => [name, { type: 'string', default: value }]),
  ),
})
const numbers = (list) => list.split(',').map(Number)
const inBuild = createRequire(resolve(flags.build, 'package.json'))
const load = (path) => import(pathToFileURL(inBuild.resolve(`holdfast${path}`)))
const engines = await import('holdfast/testing/engines')
const { holdfast } = await load('')
const { counter } = await load('/coordination')
const { sessions, store } = await load('/data')
const { idempotency, saga, tcc } = await load('/transactions')

function readProc(path) {
  try {
    return readFileSync(`/proc/${path}`, 'utf8')
  } catch {
    return '' // the thread has ended
  }
}
function threadsOf(pid) {
  try {
    return readdirSync(`/proc/${pid}/task`)
  } catch {
    return [] // the process has ended
  }
}
const childrenOf = (pid) =>
  threadsOf(pid).flatMap((id) => readProc(`${pid}/task/${id}/children`).match(/\d+/g) ?? [])
const sum = (all) => all.reduce((total, one) => total + one, 0)
const ownUs = (pid) =>
  sum(threadsOf(pid).map((id) => Number(readProc(`${pid}/task/${id}/schedstat`).split(' ')[0]))) /
  1_000
const serverUs = (pid) => sum(childrenOf(pid).map((child) => ownUs(child) + serverUs(child)))

/** Each gives `read`, `write` and `increment` of one key. */
const plainClients = {
  async redis(url) {
    const client = new (await import('ioredis')).Redis(url).on('error', () => {})
    return {
      read: (key) => client.get(key),
      write: (key, text) => client.set(key, text),
      increment: (key) => client.incr(`n${key}`),
    }
  },
  async postgres(connectionString) {
    const pool = new (await import('pg')).default.Pool({ connectionString }).on('error', () => {})
    await pool.query('create table plain (id text primary key, body text, total bigint)')
    const prepared =
      (name, text) =>
      (...values) =>
        pool.query({ name, text, values })
    const upsert = 'on conflict (id) do update set'
    const read = prepared('read', 'select body from plain where id = $1')
    return {
      read: async (key) => (await read(key)).rows[0].body,
      write: prepared('write', `insert into plain values ($1, $2, 0) ${upsert} body = $2`),
      increment: prepared(
        'increment',
        `insert into plain values ($1, '', 1) ${upsert} total = plain.total + 1 returning total`,
      ),
    }
  },
  async mysql(url) {
    const pool = (await import('mysql2/promise')).createPool(url)
    await pool.query(
      'create table plain (id varchar(200) primary key, body longtext, total bigint)',
    )
    const prepared =
      (text) =>
      (...values) =>
        pool.execute(text, values)
    const upsert = 'on duplicate key update'
    const read = prepared('select body from plain where id = ?')
    return {
      read: async (key) => (await read(key))[0][0].body,
      write: prepared(`insert into plain values (?, ?, 0) ${upsert} body = values(body)`),
      increment: prepared(
        `insert into plain values (?, '', 1) ${upsert} total = last_insert_id(total + 1)`,
      ),
    }
  },
  async sqlite(path) {
    const database = new (await import('node:sqlite')).DatabaseSync(`${path}.plain`)
    database.exec(`pragma journal_mode = wal; pragma synchronous = full;
      create table plain (id text primary key, body text, total integer)`)
    const upsert = 'on conflict (id) do update set'
    const read = database.prepare('select body from plain where id = ?')
    const write = database.prepare(
      `insert into plain values (?, ?, 0) ${upsert} body = excluded.body`,
    )
    const increment = database.prepare(
      `insert into plain values (?, '', 1) ${upsert} total = total + 1 returning total`,
    )
    return {
      read: async (key) => read.get(key).body,
      write: async (key, text) => write.run(key, text),
      increment: async (key) => increment.get(key),
    }
  },
}
plainClients.mariadb = plainClients.mysql

let serial = 0
const nextId = () => `id-${serial++}`
const nothing = () => {}

/** A value of about `bytes` bytes of JSON. */
const orderOf = (bytes) => ({
  lines: Array.from({ length: Math.ceil(bytes / 100) }, (_, at) => ({
    sku: `sku-${at}`,
    price: { cents: 100 + at, currency: 'EUR' },
    note: 'n'.repeat(32),
  })),
})

/** Each gives our call and the plain one. A call gets the number of its caller, or 0 on a hot key. */
function workloadsOf(node, plain, value, bytes, engine) {
  const writePlain = (key) => plain.write(`${key}`, JSON.stringify(value))
  const readPlain = async (key) => JSON.parse(await plain.read(`${key}`))
  const changePlain = async (key) => plain.write(`${key}`, JSON.stringify(await readPlain(key)))
  async function logPlain(steps) {
    const id = nextId()
    await writePlain(id)
    for (let step = 0; step < steps; step += 1) await plain.increment(id)
  }
  const charges = idempotency(node, `charge-${bytes}`, { ttlMs: 30_000 })
  const stock = counter(node, 'stock')
  const entries = store(node, `entries-${bytes}`, { ttlMs: 600_000 })
  const logins = sessions(node, `logins-${bytes}`, { idleMs: 600_000 })
  const order = saga(node, `order-${bytes}`, { version: 1, concurrency: 64 })
  for (const step of 'abc') order.step(step, { run: nothing, compensate: nothing })
  // TCC refuses an engine that can forget.
  const booking =
    engine !== 'redis' && tcc(node, `booking-${bytes}`, { version: 1, concurrency: 64 })
  for (const step of booking ? 'ab' : '')
    booking.step(step, { try: nothing, confirm: nothing, cancel: nothing })
  const charge = (id) => charges.run(id, value, async () => ({ receipt: 7 }))
  const ids = []

  return {
    idempotency: { ours: () => charge(nextId()), plain: () => logPlain(1) },
    replay: { keyed: true, ours: (key) => charge(`r${key}`), plain: readPlain },
    counter: {
      keyed: true,
      isSmall: true,
      ours: (key) => stock.add(`${key}`, 1),
      plain: (key) => plain.increment(`c${key}`),
    },
    'counter with an id': {
      keyed: true,
      isSmall: true,
      ours: (key) => stock.add(`${key}`, 1, { id: nextId() }),
      plain: (key) => plain.increment(`c${key}`),
    },
    saga: { ours: () => order.run(value, { id: nextId() }), plain: () => logPlain(3) },
    ...(booking && {
      tcc: { ours: () => booking.run(value, { id: nextId() }), plain: () => logPlain(2) },
    }),
    'session get': {
      keyed: true,
      prepare: async (key) => (ids[key] = (await logins.create(value)).id),
      ours: (key) => logins.get(ids[key]),
      plain: readPlain,
    },
    'session update': {
      keyed: true,
      prepare: async (key) => (ids[key] = (await logins.create(value)).id),
      ours: (key) => logins.update(ids[key], (data) => ({ ...data, at: serial++ })),
      plain: changePlain,
    },
    'store get': {
      keyed: true,
      prepare: (key) => entries.set(`${key}`, value),
      ours: (key) => entries.get(`${key}`),
      plain: readPlain,
    },
    'store set': { keyed: true, ours: (key) => entries.set(`${key}`, value), plain: writePlain },
    'store update': {
      keyed: true,
      prepare: (key) => entries.set(`${key}`, value),
      ours: (key) => entries.update(`${key}`, (data) => ({ ...data, at: serial++ })),
      plain: changePlain,
    },
  }
}

const slices = 8

/** The first slices pay for compilation, and one in which a process of the server ends looks too cheap. */
async function typicalCost(call, keys) {
  const all = []
  for (let slice = 0; slice < slices; slice += 1) all.push(await measure(call, keys))
  return all.sort((one, other) => one.total - other.total)[2]
}

async function measure(call, keys) {
  const endMs = performance.now() + flags.ms / slices
  let count = 0
  async function work(key) {
    do {
      await call(key)
      count += 1
    } while (performance.now() < endMs)
  }
  const serverBefore = serverUs(process.pid)
  const clientBefore = process.cpuUsage()
  await Promise.all(keys.map(work))
  const { user, system } = process.cpuUsage(clientBefore)
  const client = (user + system) / count
  return { client, total: client + (serverUs(process.pid) - serverBefore) / count }
}

async function compare(title, workload, plain, keys, value) {
  for (const key of new Set(keys)) {
    await workload.prepare?.(key)
    await plain.write(`${key}`, JSON.stringify(value))
  }
  const ours = await typicalCost(workload.ours, keys)
  const floor = await typicalCost(workload.plain, keys)
  const figures = [ours.total, ours.client, floor.total].map((us) => us.toFixed(0).padStart(7))
  console.log(title.padEnd(56), ...figures, (ours.total / floor.total).toFixed(2).padStart(7))
}

function sqliteFile() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-bench-'))
  return { url: join(folder, 'bench.db'), stop: () => rmSync(folder, { recursive: true }) }
}

console.log(''.padEnd(56), '   ours  client   plain   ratio')
for (const engine of flags.engines.split(',')) {
  const server = engine === 'sqlite' ? sqliteFile() : await engines[`${engine}Server`]()
  const driver = (await load(`/drivers/${engine}`))[engine](server.url)
  const plain = await plainClients[engine](server.url)
  for (const bytes of numbers(flags.bytes)) {
    const node = holdfast({ namespace: 'bench', otherwise: driver, observe: [] })
    const value = orderOf(bytes)
    const workloads = workloadsOf(node, plain, value, bytes, engine)
    await node.start()
    for (const [name, workload] of Object.entries(workloads)) {
      if (!new RegExp(flags.only).test(name) || (workload.isSmall && bytes > 100)) continue
      for (const callers of numbers(flags.callers)) {
        const title = `${engine}, ${name}, ${bytes} B, ${callers}`
        const keys = Array.from({ length: callers }, (_, caller) => caller)
        await compare(title, workload, plain, keys, value).catch((error) =>
          console.log(title.padEnd(56), error.message),
        )
        if (!workload.keyed || callers === 1) continue
        await compare(`${title} on one key`, workload, plain, keys.fill(0), value).catch((error) =>
          console.log(title.padEnd(56), error.message),
        )
      }
    }
    await node.stop()
  }
  await server.stop()
}
process.exit()
