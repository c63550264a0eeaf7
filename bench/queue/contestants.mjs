/**
 * The contestants of the queue benchmark. Each opens a queue and gives `send(id)`, `sendAll(ids)`, and
 * `consume(handled, { concurrency, isBatch })`, which returns what stops it. `isBatch` allows 1,000 messages in hand.
 */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { DatabaseSync } from 'node:sqlite'
import { setTimeout as passMs } from 'node:timers/promises'
import { holdfast } from 'holdfast'
import { postgres } from 'holdfast/drivers/postgres'
import { redis } from 'holdfast/drivers/redis'
import { sqlite } from 'holdfast/drivers/sqlite'
import { queue } from 'holdfast/messaging'
import { Redis } from 'ioredis'
import pg from 'pg'

const peer = createRequire(new URL('../peers/package.json', import.meta.url))
const body = 'x'.repeat(100)
const inFlightMax = 1_000
let workers = 0

/** Quiet when its server is stopped at the end. */
function poolOf(url) {
  const pool = new pg.Pool({ connectionString: url, max: 30, idleTimeoutMillis: 0 })
  return pool.on('error', () => {}).on('connect', (client) => client.on('error', () => {}))
}

/** A queue of ours syncs what is sent, but not deliveries and acknowledgements. The peers' workers get the same. */
async function withoutSync(url) {
  const unsynced = Object.assign(new URL(url), {
    username: `worker_${++workers}`,
    password: 'worker',
  })
  const client = new pg.Client(url)
  await client.connect()
  await client.query(`CREATE ROLE ${unsynced.username} SUPERUSER LOGIN PASSWORD 'worker'`)
  await client.query(`ALTER ROLE ${unsynced.username} SET synchronous_commit = off`)
  await client.end()
  return unsynced.href
}

/** Gives every drain what autovacuum would reach: no dead rows of earlier rounds, and statistics of the backlog. */
export async function vacuum({ url }) {
  const client = new pg.Client(url)
  await client.connect()
  await client.query('VACUUM ANALYZE').finally(() => client.end())
}

async function ours(driver, prefetch = 0) {
  const node = holdfast({ namespace: 'bench', queues: driver })
  const jobs = queue(node, 'jobs')
  await node.start()
  return {
    send: (id) => jobs.send({ id, body }),
    sendAll: (ids) => jobs.sendAll(ids.map((id) => ({ payload: { id, body } }))),
    consume(handled, { concurrency, isBatch }) {
      if (!isBatch) return jobs.consume(({ id }) => handled(id), { concurrency, prefetch }).stop
      function handleAll(batch) {
        for (const { payload } of batch) handled(payload.id)
      }
      const both = [1, 2].map(() => jobs.consumeAll(handleAll, { batchMax: inFlightMax / 2 }))
      return () => Promise.all(both.map(({ stop }) => stop()))
    },
  }
}

async function bullmq(connection, ofWorkers = connection, backend = undefined) {
  const { Queue, Worker } = peer('bullmq')
  const jobs = new Queue(
    'q',
    { connection, defaultJobOptions: { removeOnComplete: true } },
    backend,
  )
  await jobs.on('error', () => {}).waitUntilReady()
  return {
    send: (id) => jobs.add('job', { id, body }),
    sendAll: (ids) => jobs.addBulk(ids.map((id) => ({ name: 'job', data: { id, body } }))),
    async consume(handled, { concurrency, isBatch }) {
      // It has no batches, so it gets more handlers.
      const options = { connection: ofWorkers, concurrency: isBatch ? 100 : concurrency }
      const worker = new Worker('q', async ({ data }) => handled(data.id), options, backend)
      await worker.waitUntilReady()
      return () => worker.close()
    },
  }
}

/** With the local queue and the batched completion that its documentation recommends for throughput. */
async function graphileWorker({ url }) {
  const { Logger, makeWorkerUtils, run } = peer('graphile-worker')
  const shared = { pgPool: poolOf(url), logger: new Logger(() => () => {}), noHandleSignals: true }
  const utils = await makeWorkerUtils(shared)
  await utils.migrate()
  const pgPool = poolOf(await withoutSync(url))
  return {
    send: (id) => utils.addJob('job', { id, body }),
    sendAll: (ids) =>
      utils.addJobs(ids.map((id) => ({ identifier: 'job', payload: { id, body } }))),
    async consume(handled, { concurrency, isBatch }) {
      const localQueue = { size: isBatch ? inFlightMax : 500 }
      const worker = { concurrentJobs: concurrency, localQueue, completeJobBatchDelay: 0 }
      const taskList = { job: async ({ id }) => handled(id) }
      const runner = await run({ ...shared, pgPool, preset: { worker }, taskList })
      return () => runner.stop()
    },
  }
}

/** By `fetch` and `complete`, which is faster than its polling `work`. It only drains. */
async function pgBoss({ url }) {
  const boss = new (peer('pg-boss').PgBoss)({
    connectionString: await withoutSync(url),
    max: 20,
  }).on('error', () => {})
  await boss.start()
  await boss.createQueue('q')
  return {
    sendAll: (ids) =>
      boss.insert(
        'q',
        ids.map((id) => ({ data: { id, body } })),
      ),
    consume(handled) {
      let isOver = false
      const loops = [1, 2].map(async () => {
        while (!isOver) {
          const jobs = await boss.fetch('q', { batchSize: inFlightMax / 2 })
          for (const { data } of jobs) handled(data.id)
          const ids = jobs.map(({ id }) => id)
          await (ids.length === 0 ? passMs(10) : boss.complete('q', ids))
        }
      })
      return async () => {
        isOver = true
        await Promise.all(loops)
        await boss.deleteAllJobs('q') // the others delete what is done
      }
    },
  }
}

/** The floor: a bare table in the caller's own thread; one synced commit a turn stores, deletes and claims. */
function bareTable(path) {
  const db = new DatabaseSync(path)
  db.exec('pragma journal_mode = wal; pragma synchronous = full')
  db.exec('create table q (id integer primary key, taken int not null default 0, body)')
  const insert = db.prepare('insert into q (id, body) values (?, ?)')
  const remove = db.prepare('delete from q where taken = 1')
  const claim = db.prepare('update q set taken = 1 returning id, body')
  const waiting = []
  let handle
  function turn() {
    const sent = waiting.splice(0)
    db.exec('begin immediate')
    remove.run()
    for (const { id } of sent) insert.run(id, body)
    const claimed = claim.all()
    db.exec('commit')
    for (const { id } of claimed) handle(id)
    for (const { resolve } of sent) resolve()
  }
  return {
    send: (id) =>
      new Promise((resolve) => waiting.push({ id, resolve }) === 1 && setImmediate(turn)),
    consume(handled) {
      handle = handled
      return () => {}
    },
  }
}

/** The least that a drain can cost: one statement deletes the last batch and claims the next. It has no leases, retries or keys. */
async function barePostgres({ url }) {
  const pool = poolOf(await withoutSync(url))
  await pool.query(`create table bare (id bigserial primary key, is_taken boolean not null default false, body text);
    create index on bare (id) where not is_taken`)
  const exchange = `with done as (delete from bare where id = any($1))
    update bare set is_taken = true where ctid = any(array(
      select ctid from bare where not is_taken order by id limit 500 for update skip locked)) returning id, body`
  return {
    sendAll: (ids) =>
      pool.query('insert into bare (body) select unnest($1::text[])', [
        ids.map((id) => JSON.stringify({ id, body })),
      ]),
    consume(handled) {
      async function drain(done) {
        const { rows } = await pool.query(exchange, [done])
        for (const row of rows) handled(JSON.parse(row.body).id)
        if (rows.length > 0) await drain(rows.map(({ id }) => id))
      }
      const drained = drain([])
      return () => drained
    },
  }
}

export const contestantsOn = (servers, folder) => ({
  Redis: () => ours(redis(new Redis(servers.redis.url, { lazyConnect: true }))),
  Postgres: () => ours(postgres(poolOf(servers.postgres.url))),
  'Redis with prefetch': () => ours(redis(servers.redis.url), 500),
  'Postgres with prefetch': () => ours(postgres(poolOf(servers.postgres.url)), 500),
  SQLite: () => ours(sqlite(join(folder, 'queue.db'))),
  BullMQ: () =>
    bullmq({ host: servers.redis.host, port: servers.redis.port, maxRetriesPerRequest: null }),
  async 'BullMQ on Postgres'() {
    const { url } = servers.postgres
    const at = (connectionString) => ({ connectionString, max: 20, migrate: true })
    return bullmq(at(url), at(await withoutSync(url)), peer('bullmq').createPostgresBackend)
  },
  'graphile-worker': () => graphileWorker(servers.postgres),
  'bare Postgres with prefetch': () => barePostgres(servers.postgres),
  'pg-boss': () => pgBoss(servers.postgres),
  'a bare table': () => bareTable(join(folder, 'floor.db')),
})
