// One large tenant moves to another database on Postgres while it is written 100 times a second. The baseline is
// `pg_dump` to a file and then `psql`, of the same tables, without writers. The mover has a process of its own, whose peak memory is reported.
// A second part counts the round trips and the rows read during the write pause, for a small and a large tenant.
// It starts a Postgres of its own, and needs pg_dump and psql.
//
//   node bench/resharding.mjs [--rows 1000000] [--pause-rows 10000,200000] [--rate 100] [--owner]
//
// With --owner the mover is the owner of the tables instead of a superuser, so foreign keys stay enforced.
import { exec, fork } from 'node:child_process'
import { once } from 'node:events'
import { rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { parseArgs, promisify } from 'node:util'
import { holdfast } from 'holdfast'
import { byHash, shards } from 'holdfast/data'
import { postgres } from 'holdfast/drivers/postgres'
import pg from 'pg'

const { values: args } = parseArgs({
  options: {
    rows: { type: 'string', default: '1000000' },
    'pause-rows': { type: 'string', default: '10000,200000' },
    rate: { type: 'string', default: '100' },
    owner: { type: 'boolean', default: false },
    mover: { type: 'string' },
  },
})

const schema = `CREATE TABLE tenants (tenant_id int PRIMARY KEY);
  CREATE TABLE events (tenant_id int REFERENCES tenants, id bigint, cents int NOT NULL, at timestamptz NOT NULL, note text,
    PRIMARY KEY (tenant_id, id))`
const fill = (rows) => `INSERT INTO tenants VALUES (1);
  INSERT INTO events SELECT 1, n, n % 1000, now() - n * interval '1 s', md5(n::text) FROM generate_series(1, ${rows}) n; ANALYZE`

function openShop(urls, names, moverDatabases) {
  const node = holdfast({
    namespace: 'bench',
    records: postgres(urls.records),
    observe: [],
    singleton: false,
  })
  const shop = shards(node, 'shop', {
    databases: Object.fromEntries(names.map((name) => [name, postgres(urls[name])])),
    ...(moverDatabases && { moverDatabases }),
    placement: byHash({ buckets: 1 }),
    tables: { tenants: 'tenant_id', events: 'tenant_id' },
  })
  return { node, shop }
}

async function ask(url, text) {
  const client = new pg.Client(url)
  await client.connect()
  return (await client.query(text).finally(() => client.end())).rows
}

let runs = 0

async function createDatabases(server, rows) {
  const urls = {}
  runs += 1
  for (const name of ['records', 'a', 'b', 'restored']) {
    await ask(server.url, `CREATE DATABASE ${name}_${runs} OWNER app`)
    const url = Object.assign(new URL(server.url), { pathname: `${name}_${runs}` })
    urls[name] = Object.assign(url, args.owner && { username: 'app' }).href
  }
  await ask(urls.a, `${schema}; ${fill(rows)}`)
  await ask(urls.a, 'VACUUM')
  await ask(urls.b, schema)
  const { node } = openShop(urls, ['a'])
  await node.start()
  await node.stop()
  return urls
}

async function runMover(urls) {
  const { node, shop } = openShop(urls, ['a', 'b'])
  await node.start()
  const startMs = performance.now()
  const { status, reason } = await shop.resharding.run({ databases: ['b'] }, { id: 'move' })
  const seconds = (performance.now() - startMs) / 1_000
  const [{ attempts }] = (await shop.resharding.find('move')).steps
  await node.stop()
  const peakMb = Math.round(process.resourceUsage().maxRSS / 1_024)
  process.send({ status, reason, seconds, attempts, peakMb }, () => process.disconnect())
}

/** Updates a random row or inserts one, at a fixed rate whatever the earlier writes do. */
async function writeUntil(isOver, pool, rows) {
  const pending = []
  let longestMs = 0
  const startMs = performance.now()
  while (!isOver()) {
    const [count, sinceMs] = [pending.length, performance.now()]
    const text =
      count % 2 === 0
        ? `UPDATE events SET note = 'written' WHERE tenant_id = 1 AND id = ${1 + Math.floor(Math.random() * rows)}`
        : `INSERT INTO events VALUES (1, ${rows + count}, 0, now(), NULL)`
    pending.push(
      pool.query(text).then(() => {
        longestMs = Math.max(longestMs, performance.now() - sinceMs)
      }),
    )
    await sleep(
      Math.max(0, startMs + (1_000 * pending.length) / Number(args.rate) - performance.now()),
    )
  }
  await Promise.all(pending)
  return { writes: pending.length, longestMs }
}

async function measureRate(server, rows) {
  const urls = await createDatabases(server, rows)
  const dump = join(tmpdir(), `holdfast-bench-${process.pid}.sql`)
  const startMs = performance.now()
  // The guard's functions are not dumped with the tables, so their triggers fail to restore, which psql skips.
  await promisify(exec)(
    `pg_dump -t tenants -t events -f '${dump}' '${urls.a}' && psql -q -f '${dump}' '${urls.restored}'`,
  )
  const dumpSeconds = (performance.now() - startMs) / 1_000
  rmSync(dump)
  const count = async (url) => Number((await ask(url, 'SELECT count(*) FROM events'))[0].count)
  if ((await count(urls.restored)) !== rows) throw new Error('the restore has lost rows')

  const { node, shop } = openShop(urls, ['a', 'b'])
  const pool = shop.pool()
  await pool.query('SELECT 1 FROM tenants WHERE tenant_id = 1')
  const mover = fork(fileURLToPath(import.meta.url), ['--mover', JSON.stringify(urls)])
  const result = once(mover, 'message')
  const { writes, longestMs } = await writeUntil(() => !mover.connected, pool, rows)
  await node.stop()
  if (mover.exitCode) throw new Error('the mover has failed')
  const [{ status, reason, seconds, attempts, peakMb }] = await result
  if (status !== 'committed') throw new Error(`${status}: ${reason}`)
  if ((await count(urls.b)) !== rows + (writes >> 1)) throw new Error('the move has lost rows')
  console.log(
    JSON.stringify({
      rows,
      moveSeconds: Number(seconds.toFixed(1)),
      dumpSeconds: Number(dumpSeconds.toFixed(1)),
      ratio: Number((dumpSeconds / seconds).toFixed(2)),
      peakMb,
      attempts,
      writes,
      longestWriteMs: Math.round(longestMs),
    }),
  )
}

/** One row is written just before the pause. The pause lasts from the mover's lock on the bucket until the target owns it. */
async function measurePause(server, rows) {
  const urls = await createDatabases(server, rows)
  const pause = { roundTrips: 0, rowsRead: 0 }
  let isPaused = false
  const readSoFar = `SELECT coalesce(sum(seq_tup_read + coalesce(idx_tup_fetch, 0)), 0) AS count
    FROM pg_stat_xact_user_tables WHERE relname = 'events'`

  function counted(url) {
    const database = postgres(url)
    async function session() {
      const opened = await database.session()
      const rowsRead = async () => Number((await opened.tx.query(readSoFar)).rows[0].count)
      let before = 0
      async function query(text, values) {
        const states =
          /pg_advisory_xact_lock\(/.test(text) && !isPaused
            ? await ask(urls.a, 'SELECT state FROM holdfast_shard_bucket')
            : []
        if (states[0]?.state === 'leaving') {
          await shop
            .shard(1)
            .transaction((tx) =>
              tx.query("UPDATE events SET note = 'written' WHERE tenant_id = 1 AND id = 5000"),
            )
          isPaused = true
        }
        if (text.includes("SET state = 'owned'")) isPaused = false
        if (isPaused) pause.roundTrips += 1
        if (isPaused && text === 'COMMIT') pause.rowsRead += (await rowsRead()) - before
        const result = await opened.tx.query(text, values)
        // The statistics of earlier transactions may not have been flushed yet.
        if (text.startsWith('BEGIN')) before = await rowsRead()
        return result
      }
      return { ...opened, tx: { query } }
    }
    return { ...database, session }
  }

  const { node, shop } = openShop(urls, ['a', 'b'], { a: counted(urls.a), b: counted(urls.b) })
  await node.start()
  const { status, reason } = await shop.resharding.run({ databases: ['b'], pauseMaxMs: 10_000 })
  await node.stop()
  if (status !== 'committed') throw new Error(`${status}: ${reason}`)
  console.log(JSON.stringify({ rows, pause }))
}

if (args.mover) await runMover(JSON.parse(args.mover))
else {
  const { postgresServer } = await import('holdfast/testing/engines')
  const server = await postgresServer()
  try {
    await ask(server.url, 'CREATE ROLE app LOGIN')
    await measureRate(server, Number(args.rows))
    for (const rows of args['pause-rows'].split(',').filter(Boolean))
      await measurePause(server, Number(rows))
  } finally {
    await server.stop()
  }
}
