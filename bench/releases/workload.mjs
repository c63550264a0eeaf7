/**
 * `node workload.mjs BUILD NAME URL` prints the rate of one workload, with the Holdfast in the folder BUILD.
 * Jobs and workflows need release 0.3; the others use only the API of 0.2.
 */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { join } from 'node:path'
import process from 'node:process'
import { setTimeout as passMs } from 'node:timers/promises'
import { pathToFileURL } from 'node:url'
import { Redis } from 'ioredis'
import pg from 'pg'

const [build, name, url, namespace = `bench-${process.pid}`] = process.argv.slice(2)
const load = (path) => import(pathToFileURL(join(build, 'dist', path, 'index.js')).href)
const { holdfast } = await load('')
const driver = url.startsWith('redis')
  ? (await load('drivers/redis')).redis(new Redis(url))
  : (await load('drivers/postgres')).postgres(new pg.Pool({ connectionString: url }))
const node = holdfast({ namespace, otherwise: driver, observe: [] })
const body = 'x'.repeat(100)

async function echoService() {
  const services = await load('services')
  return {
    ...services,
    echo: services.service('echo', { procedures: { echo: services.procedure() } }),
  }
}

/** Each gives the number of `callers`, their `call(id)`, and perhaps a test that all work has ended. */
const workloads = {
  async queue() {
    const messages = (await load('messaging')).queue(node, 'messages')
    let handled = 0
    function handle() {
      handled += 1
    }
    messages.consume(handle, { concurrency: 16 })
    const call = (id) => messages.send({ id, body })
    return { callers: 16, call, hasEnded: (sent) => handled >= sent }
  },
  async job() {
    const jobs = (await load('jobs')).job(node, 'jobs')
    let handled = 0
    jobs.consume(({ id }) => ({ id, handled: ++handled }), { concurrency: 16 })
    const call = (id) => jobs.begin({ id, body })
    return { callers: 16, call, hasEnded: (sent) => handled >= sent }
  },
  async workflow() {
    const { run } = (await load('jobs')).workflow(node, 'transfer', {}, async (input, flow) => {
      for (const step of 'abcde') await flow.step(step, () => input.body.length)
    })
    return { callers: 64, call: () => run({ body }) }
  },
  async lock() {
    const locks = (await load('coordination')).lock(node, 'locks', { ttlMs: 10_000 })
    return { callers: 64, call: async (id) => (await locks.acquire(`key-${id % 4_096}`)).release() }
  },
  async saga() {
    const transfer = (await load('transactions'))
      .saga(node, 'transfer', { version: 1 })
      .step('debit', { run() {}, compensate() {} })
      .step('credit', { run() {}, pivot: true })
    return { callers: 64, call: (id) => transfer.run(body, { id: `transfer-${id}` }) }
  },
  async rpc() {
    const server = fork(process.argv[1], [build, 'server', url, namespace])
    server.on('exit', () => process.exit(1))
    await once(server, 'message')
    const { client, echo } = await echoService()
    const echoes = client(node, echo, { timeoutMs: 5_000 })
    return { callers: 64, call: (id) => echoes.echo({ id, body }) }
  },
}

async function serveEchoes() {
  const { serve, echo } = await echoService()
  serve(node, echo, { echo: (message) => message })
  await node.start()
  process.on('disconnect', () => process.exit()).send('started')
}

async function measure() {
  const { callers, call, hasEnded = () => true } = await workloads[name]()
  await node.start()
  let calls = 0
  async function rateOver(durationMs) {
    const [before, startedMs] = [calls, performance.now()]
    async function callOn() {
      while (performance.now() < startedMs + durationMs) await call(calls++)
    }
    await Promise.all(Array.from({ length: callers }, callOn))
    while (!hasEnded(calls)) await passMs(1)
    return ((calls - before) * 1_000) / (performance.now() - startedMs)
  }
  await rateOver(2_000) // warms up
  process.stdout.write(`${await rateOver(2_000)}\n`, () => process.exit())
}

await (name === 'server' ? serveEchoes() : measure())
