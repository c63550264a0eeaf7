// What does following a table cost its writers, and how soon after an outside commit do all caches read the new row?
// After an update of a million rows, how long are reads stale, and how often is the source read?
//
//   node bench/table-changes.mjs [postgres] [mysql] [mariadb] [--smoke]
//
// The servers flush each commit to disk. The cache is on Redis, with a near tier in each of two other processes.
// Prints one JSON line per figure.
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { cache, lru, tableChanges } from 'holdfast/data'
import { mysql } from 'holdfast/drivers/mysql'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { mariadbServer, mysqlServer, postgresServer, redisServer } from 'holdfast/testing/engines'
import { createPool } from 'mysql2/promise'
import pg from 'pg'

const durable = {
  'innodb-flush-log-at-trx-commit': '1',
  'innodb-flush-method': 'fsync',
  'sync-binlog': '1',
}
const servers = {
  postgres: () => postgresServer({ settings: { fsync: 'on', synchronous_commit: 'on' } }),
  mysql: () => mysqlServer({ settings: { ...durable, 'innodb-redo-log-capacity': '100M' } }),
  mariadb: () => mariadbServer({ settings: durable }),
}
const args = process.argv.slice(2)
const { rounds, roundMs, samples, bulkRows } = args.includes('--smoke')
  ? { rounds: 1, roundMs: 1_000, samples: 20, bulkRows: 20_000 }
  : { rounds: 5, roundMs: 2_000, samples: 300, bulkRows: 1_000_000 }
const rows = 10_000
/** Of the cache of the bulk update, in each process. */
const [hotKeys, concurrency] = [200, 8]
const percentile = (values, share) =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1]

if (args[0] === 'reader') await serveReads(args[1], args[2])
else if (args[0] === 'bulk-reader') await readHotKeys(args[1], args[2], Number(args[3]))
else {
  const chosen = args.filter((name) => name in servers)
  for (const engine of chosen.length > 0 ? chosen : ['postgres', 'mysql']) await measure(engine)
}

function connect(url) {
  const isPostgres = url.startsWith('postgres')
  const pool = isPostgres
    ? new pg.Pool({ connectionString: url }).on('error', () => {})
    : createPool({ uri: url })
  const run = (text) => pool.query(text).then((result) => (isPostgres ? result.rows : result[0]))
  return { pool, run, driver: (isPostgres ? postgres : mysql)(pool) }
}

/** @param around wraps each read of the source. */
async function startCache(url, cacheUrl, table, around = (read) => read()) {
  const { run, driver } = connect(url)
  const node = holdfast({
    namespace: 'bench',
    cache: redis(cacheUrl),
    otherwise: driver,
    observe: [],
  })
  const prices = cache(node, table, {
    freshMs: 86_400_000,
    near: lru({ entriesMax: 1_000 }),
    concurrency,
    follows: [tableChanges(node, table, { table, key: 'id' })],
    load: (id) =>
      around(async () => (await run(`SELECT cents FROM ${table} WHERE id = ${id}`))[0].cents),
  })
  await node.start()
  process.on('disconnect', () => process.exit())
  return prices
}

/** Reads keys from all over the table in 32 loops. Answers each message with the counts since the one before. */
async function readHotKeys(url, cacheUrl, size) {
  const newCounts = () => ({ reads: 0, failed: 0, loads: 0, loadsAtOnceMax: 0, lastOldAtMs: 0 })
  let [counts, running] = [newCounts(), 0]
  const prices = await startCache(url, cacheUrl, 'bulk', (read) => {
    counts.loads += 1
    counts.loadsAtOnceMax = Math.max(counts.loadsAtOnceMax, ++running)
    return read().finally(() => running--)
  })
  const ids = Array.from({ length: hotKeys }, (_, at) => size - 1 - (at * size) / hotKeys)
  let next = 0
  async function read() {
    for (;;) {
      const startedAtMs = Date.now()
      const cents = await prices.get(ids[next++ % hotKeys]).catch(() => void counts.failed++)
      counts.reads += 1
      if (cents === 0) counts.lastOldAtMs = Math.max(counts.lastOldAtMs, startedAtMs)
      await sleep(10)
    }
  }
  for (const id of ids) await prices.get(id)
  for (let loop = 0; loop < 32; loop += 1) void read()
  process.on('message', () => {
    process.send(counts)
    counts = newCounts()
  })
  process.send('started')
}

/** Answers each message once the cache returns that value for row 0. */
async function serveReads(url, cacheUrl) {
  const prices = await startCache(url, cacheUrl, 'followed')
  await prices.get(0)
  process.on('message', async (cents) => {
    while ((await prices.get(0)) !== cents) await sleep(1)
    process.send('fresh')
  })
  process.send('started')
}

async function updatesPerSecond(run, table, writers) {
  const startMs = performance.now()
  let count = 0
  async function write() {
    while (performance.now() - startMs < roundMs)
      await run(`UPDATE ${table} SET cents = cents + 1 WHERE id = ${1 + (count++ % (rows - 1))}`)
  }
  await Promise.all(Array.from({ length: writers }, write))
  return Math.round((1_000 * count) / (performance.now() - startMs))
}

async function createTable(run, table, size) {
  await run(`CREATE TABLE ${table} (id BIGINT PRIMARY KEY, cents INT)`)
  for (let first = 0; first < size; first += rows) {
    const values = Array.from({ length: rows }, (_, at) => `(${first + at}, 0)`)
    await run(`INSERT INTO ${table} VALUES ${values}`)
  }
}

async function measureBulkUpdate(engine, run, url, cacheUrl) {
  await createTable(run, 'bulk', bulkRows)
  const readers = [1, 2].map(() =>
    fork(new URL(import.meta.url), ['bulk-reader', url, cacheUrl, bulkRows]),
  )
  const answers = () =>
    Promise.all(readers.map(async (reader) => (await once(reader, 'message'))[0]))
  function takeCounts() {
    for (const reader of readers) reader.send('counts')
    return answers()
  }
  await answers()
  // The reset with which a new cache starts must be over.
  await sleep(2_000)
  await run('UPDATE bulk SET cents = 1')
  const committedAtMs = Date.now()
  const early = await takeCounts()
  // The rows of the last batch stay until the next one.
  const waiting = 'SELECT seq FROM holdfast_change LIMIT 1 OFFSET 2000'
  while ((await run(waiting)).length > 0) await sleep(250)
  const backlogMs = Date.now() - committedAtMs
  // A stale entry would show only now, when the cache serves its entries again.
  await sleep(3_000)
  const counts = await takeCounts()
  for (const reader of readers) reader.disconnect()
  const sum = (field) => counts.reduce((total, one) => total + one[field], 0)
  const max = (field) => Math.max(...[...early, ...counts].map((one) => one[field]))
  console.log(
    JSON.stringify({
      engine,
      figure: 'reads after a bulk update',
      rows: bulkRows,
      staleMs: Math.max(0, max('lastOldAtMs') - committedAtMs),
      backlogMs,
      reads: sum('reads'),
      failedReads: sum('failed'),
      sourceReads: sum('loads'),
      sourceReadsAtOnceMax: max('loadsAtOnceMax'),
      concurrency,
    }),
  )
}

async function measure(engine) {
  const [server, cacheServer] = await Promise.all([servers[engine](), redisServer()])
  const { pool, run } = connect(server.url)
  for (const table of ['plain', 'followed']) await createTable(run, table, rows)
  const readers = [1, 2].map(() =>
    fork(new URL(import.meta.url), ['reader', server.url, cacheServer.url]),
  )
  const answers = () => Promise.all(readers.map((reader) => once(reader, 'message')))
  await answers()
  let cents = 0
  async function untilFreshMs() {
    await run(`UPDATE followed SET cents = ${++cents} WHERE id = 0`)
    const committedMs = performance.now()
    for (const reader of readers) reader.send(cents)
    await answers()
    return Math.round(performance.now() - committedMs)
  }

  const delays = []
  while (delays.length < samples) {
    // A commit must not keep step with the polls.
    await sleep(Math.random() * 200)
    delays.push(await untilFreshMs())
  }
  const [p50Ms, p99Ms] = [percentile(delays, 0.5), percentile(delays, 0.99)]
  console.log(JSON.stringify({ engine, figure: 'commit to fresh reads', samples, p50Ms, p99Ms }))

  for (const writers of [1, 8]) {
    const rates = { plain: [], followed: [] }
    let catchUpMs = 0
    for (let round = 0; round < rounds; round += 1) {
      for (const table of ['plain', 'followed'])
        rates[table].push(await updatesPerSecond(run, table, writers))
      catchUpMs = Math.max(catchUpMs, await untilFreshMs())
    }
    const [plain, followed] = [percentile(rates.plain, 0.5), percentile(rates.followed, 0.5)]
    const ratio = Number((followed / plain).toFixed(2))
    console.log(
      JSON.stringify({
        engine,
        figure: 'updates per second',
        writers,
        plain,
        followed,
        ratio,
        catchUpMs,
      }),
    )
  }
  for (const reader of readers) reader.disconnect()
  await measureBulkUpdate(engine, run, server.url, cacheServer.url)
  await pool.end()
  await Promise.all([server.stop(), cacheServer.stop()])
}
