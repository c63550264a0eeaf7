// What does following a table cost its writers, and how soon after an outside commit do all caches read the new row?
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
const { rounds, roundMs, samples } = args.includes('--smoke')
  ? { rounds: 1, roundMs: 1_000, samples: 20 }
  : { rounds: 5, roundMs: 2_000, samples: 300 }
const rows = 10_000
const percentile = (values, share) =>
  values.toSorted((a, b) => a - b)[Math.ceil(share * values.length) - 1]

if (args[0] === 'reader') await serveReads(args[1], args[2])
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

/** Answers each message once the cache returns that value for row 0. */
async function serveReads(url, cacheUrl) {
  const { run, driver } = connect(url)
  const node = holdfast({
    namespace: 'bench',
    cache: redis(cacheUrl),
    otherwise: driver,
    observe: [],
  })
  const prices = cache(node, 'prices', {
    freshMs: 86_400_000,
    near: lru({ entriesMax: 1_000 }),
    follows: [tableChanges(node, 'followed', { table: 'followed', key: 'id' })],
    load: async (id) => (await run(`SELECT cents FROM followed WHERE id = ${id}`))[0].cents,
  })
  await node.start()
  await prices.get(0)
  process.on('disconnect', () => process.exit())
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

async function measure(engine) {
  const [server, cacheServer] = await Promise.all([servers[engine](), redisServer()])
  const { pool, run } = connect(server.url)
  for (const table of ['plain', 'followed']) {
    await run(`CREATE TABLE ${table} (id BIGINT PRIMARY KEY, cents INT)`)
    await run(
      `INSERT INTO ${table} VALUES ${Array.from({ length: rows }, (_, id) => `(${id}, 0)`)}`,
    )
  }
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
  await pool.end()
  await Promise.all([server.stop(), cacheServer.stop()])
}
