/**
 * Each contestant gives `send({ name, input, delayMs })`, and `consume(handler)`, which returns what stops it. A handler gets the
 * input and the number of the attempt. A process loads only its own contestant, so that memory compares.
 */
import { createRequire } from 'node:module'
import { names, processes, retainedMax, retryDelayMs } from './workload.mjs'

const peer = createRequire(new URL('../peers/package.json', import.meta.url))
const byName = (make) => Object.fromEntries(names.map(({ name }) => [name, make(name)]))
const connectionsMax = 10

function poolOf(connectionString) {
  const { Pool } = peer('pg')
  return new Pool({ connectionString, max: connectionsMax, idleTimeoutMillis: 0 })
    .on('error', console.error)
    .on('connect', (client) => client.on('error', console.error))
}

async function ours(url) {
  const isRedis = url.startsWith('redis')
  const { holdfast } = await import('holdfast')
  const { job } = await import('holdfast/jobs')
  const driver = isRedis
    ? (await import('holdfast/drivers/redis')).redis(new (peer('ioredis'))(url))
    : (await import('holdfast/drivers/postgres')).postgres(poolOf(url))
  const node = holdfast({ namespace: 'bench', otherwise: driver, observe: [] })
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
async function bullmq(url) {
  const { Queue, Worker } = peer('bullmq')
  const connection = new (peer('ioredis'))(url, { maxRetriesPerRequest: null }).setMaxListeners(0)
  const defaultJobOptions = {
    attempts: 10,
    backoff: { type: 'fixed', delay: retryDelayMs },
    removeOnComplete: retainedMax,
  }
  const queues = byName((name) => new Queue(name, { connection, defaultJobOptions }))
  await Promise.all(Object.values(queues).map((queue) => queue.waitUntilReady()))
  return {
    send: ({ name, input, delayMs }) => queues[name].add(name, input, { delay: delayMs }),
    async consume(handler) {
      const work = ({ data, attemptsMade }) => handler(data, attemptsMade + 1)
      const workers = names.map(
        ({ name, concurrency }) => new Worker(name, work, { connection, concurrency }),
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
  Redis: { Holdfast: ours, BullMQ: bullmq, 'our format alone': formatAlone },
  Postgres: {
    Holdfast: ours,
    'pg-boss': pgBoss,
    'graphile-worker': graphileWorker,
  },
}
