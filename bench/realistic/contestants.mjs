/**
 * Each contestant gives `send({ name, input, delayMs })`, and `consume(handler)`, which returns what stops it. A handler gets the
 * input and the number of the attempt. A process loads only its own contestant, so that memory compares.
 */
import { createRequire } from 'node:module'
import { names, processes, retainedMax, retryDelayMs } from './workload.mjs'

const peer = createRequire(new URL('../peers/package.json', import.meta.url))
const byName = (make) => Object.fromEntries(names.map(({ name }) => [name, make(name)]))
const connectionsMax = 10

function poolOf(connectionString, max = connectionsMax) {
  const { Pool } = peer('pg')
  return new Pool({ connectionString, max, idleTimeoutMillis: 0 })
    .on('error', console.error)
    .on('connect', (client) => client.on('error', console.error))
}

const drivers = {
  redis: async (url) => (await import('holdfast/drivers/redis')).redis(new (peer('ioredis'))(url)),
  postgres: async (url) => (await import('holdfast/drivers/postgres')).postgres(poolOf(url)),
  async mysql(uri) {
    const pool = peer('mysql2/promise').createPool({ uri, connectionLimit: connectionsMax })
    return (await import('holdfast/drivers/mysql')).mysql(pool)
  },
}

async function ours(url) {
  const [engine] = /^(redis|postgres|mysql)/.exec(url)
  const isRedis = engine === 'redis'
  const { holdfast } = await import('holdfast')
  const { job } = await import('holdfast/jobs')
  const node = holdfast({ namespace: 'bench', otherwise: await drivers[engine](url), observe: [] })
  const jobs = byName((name) => job(node, name, isRedis ? { retainedMax } : {}))
  await node.start()
  return {
    send: ({ name, input, delayMs }) => jobs[name].begin(input, { delayMs }),
    consume(handler) {
      const work = (input, { attempt }) => handler(input, attempt)
      const workers = names.map(({ name, concurrency }) =>
        jobs[name].consume(work, { concurrency, backoff: () => retryDelayMs }),
      )
      return () => Promise.all(workers.map((worker) => worker.stop()))
    },
  }
}

/** All queues of a process share a connection, and completed jobs are removed by count. */
function bullmqOnRedis(url) {
  const connection = new (peer('ioredis'))(url, { maxRetriesPerRequest: null }).setMaxListeners(0)
  return bullmq({ connection, removeOnComplete: retainedMax })
}

/** The queues of a process share a pool, and its workers another, from which each takes a connection to listen on. */
async function bullmqOnPostgres(url) {
  const { createPostgresBackend, Queue, setDefaultBackendFactory } = peer('bullmq')
  setDefaultBackendFactory(createPostgresBackend)
  const migrating = new Queue('migrating', { connection: { connectionString: url, migrate: true } })
  await migrating.waitUntilReady()
  await migrating.close()
  const inSchema = `${url}?options=${encodeURIComponent('-c search_path=bullmq')}`
  const connection = poolOf(inSchema).setMaxListeners(0)
  const ofWorkers = poolOf(inSchema, connectionsMax + names.length).setMaxListeners(0)
  return bullmq({ connection, ofWorkers })
}

async function bullmq({ connection, ofWorkers = connection, removeOnComplete }) {
  const { Queue, Worker } = peer('bullmq')
  const defaultJobOptions = {
    attempts: 10,
    backoff: { type: 'fixed', delay: retryDelayMs },
    removeOnComplete,
  }
  const queues = byName((name) => new Queue(name, { connection, defaultJobOptions }))
  await Promise.all(Object.values(queues).map((queue) => queue.waitUntilReady()))
  return {
    send: ({ name, input, delayMs }) => queues[name].add(name, input, { delay: delayMs }),
    async consume(handler) {
      const work = ({ data, attemptsMade }) => handler(data, attemptsMade + 1)
      const workers = names.map(
        ({ name, concurrency }) => new Worker(name, work, { connection: ofWorkers, concurrency }),
      )
      await Promise.all(workers.map((worker) => worker.waitUntilReady()))
      return () => Promise.all(workers.map((worker) => worker.close()))
    },
  }
}

/** Batches with a result for each job, continuous fetching under a backlog, and the shortest polling interval. `NOTIFY` would lower its latency, but also its rate. */
async function pgBoss(connectionString) {
  const { PgBoss } = peer('pg-boss')
  const boss = new PgBoss({ connectionString, max: connectionsMax })
  await boss.on('error', console.error).start()
  for (const { name } of names)
    await boss.createQueue(name, { retryLimit: 9, retryDelay: retryDelayMs / 1_000 })
  return {
    send: ({ name, input, delayMs }) =>
      boss.send(name, input, delayMs > 0 ? { startAfter: delayMs / 1_000 } : {}),
    async consume(handler) {
      const work = ({ id, data, retryCount }) =>
        handler(data, retryCount + 1).then(
          (output) => ({ id, status: 'completed', output }),
          (output) => ({ id, status: 'failed', output }),
        )
      const options = {
        includeMetadata: true,
        perJobResults: true,
        burstWhenBatchFull: true,
        pollingIntervalSeconds: 0.5,
      }
      for (const { name, concurrency: batchSize } of names)
        await boss.work(name, { ...options, batchSize }, (jobs) => Promise.all(jobs.map(work)))
      return () => Promise.all(names.map(({ name }) => boss.offWork(name)))
    },
  }
}

/** With its local queue and batched completions. It stores no results, and its first retry comes after 2.7 s. */
async function graphileWorker(url) {
  const { Logger, makeWorkerUtils, run } = peer('graphile-worker')
  const shared = { pgPool: poolOf(url), logger: new Logger(() => () => {}), noHandleSignals: true }
  const utils = await makeWorkerUtils(shared)
  await utils.migrate()
  const concurrentJobs = names.reduce((sum, { concurrency }) => sum + concurrency, 0)
  const worker = {
    concurrentJobs,
    localQueue: { size: concurrentJobs + 1 },
    completeJobBatchDelay: 50,
    failJobBatchDelay: 50,
    pollInterval: 500,
  }
  return {
    send: ({ name, input, delayMs }) =>
      utils.addJob(name, input, delayMs > 0 ? { runAt: new Date(Date.now() + delayMs) } : {}),
    async consume(handler) {
      const work = async (input, { job }) => void (await handler(input, job.attempts))
      const runner = await run({ ...shared, preset: { worker }, taskList: byName(() => work) })
      return () => runner.stop()
    },
  }
}

/** In its fastest mode: handlers run in the process itself, not in a child and its threads. */
async function sidequest(url) {
  const { BenchJob, importSidequest } = await import('./sidequest-job.mjs')
  const { Engine } = await importSidequest('engine')
  const engine = new Engine()
  const config = {
    backend: {
      driver: '@sidequest/mysql-backend',
      config: { connection: url, pool: { min: 0, max: connectionsMax } },
    },
    queues: names.map(({ name, concurrency }) => ({ name, concurrency })),
    maxConcurrentJobs: names.reduce((sum, { concurrency }) => sum + concurrency, 0),
    jobDefaults: { maxAttempts: 10, backoffStrategy: 'fixed', retryDelay: retryDelayMs },
    jobPollingInterval: 10,
    fork: false,
    runner: 'inline',
    gracefulShutdown: false,
    logger: { level: 'silent' },
  }
  await engine.configure(config)
  // Workers that start together would race to create a queue.
  const backend = engine.getBackend()
  for (const queue of config.queues) {
    if (!(await backend.getQueue(queue.name))) await backend.createNewQueue(queue)
  }
  return {
    send: ({ name, input, delayMs }) =>
      engine
        .build(BenchJob)
        .queue(name)
        .availableAt(new Date(Date.now() + delayMs))
        .enqueue(input),
    async consume(handler) {
      BenchJob.handler = handler
      await engine.start(config)
      return () => engine.close()
    },
  }
}

async function formatAlone(url) {
  const { bareFormat } = await import('../jobs/bare-format.mjs')
  const bare = bareFormat(url, retainedMax / processes.workers)
  const later = (delayMs, ...job) => void setTimeout(bare.send, delayMs, ...job)
  return {
    send: ({ name, input, delayMs }) =>
      delayMs > 0 ? later(delayMs, name, [name, input, 1]) : bare.send(name, [name, input, 1]),
    consume: (handler) =>
      bare.consume(names, ([name, input, attempt]) =>
        handler(input, attempt).catch(() => later(retryDelayMs, name, [name, input, attempt + 1])),
      ),
  }
}

export const contestants = {
  Redis: { Holdfast: ours, BullMQ: bullmqOnRedis, 'our format alone': formatAlone },
  Postgres: {
    Holdfast: ours,
    'pg-boss': pgBoss,
    'graphile-worker': graphileWorker,
    BullMQ: bullmqOnPostgres,
  },
  MySQL: { Holdfast: ours, Sidequest: sidequest },
}
