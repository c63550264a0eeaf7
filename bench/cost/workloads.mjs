/**
 * The workloads of `run.mjs`. Each runs in waves: `callers` operations begin together, and the next wave waits until they have ended. The size
 * of a batch therefore does not depend on the speed of the machine. `open` gets a node and the loader of its build, and returns the operation.
 */
import { once } from 'node:events'
import { createServer } from 'node:http'
import { setImmediate as nextTurn } from 'node:timers/promises'
import { names, nextJob, retainedMax, seededRandom } from '../realistic/workload.mjs'

const body = 'x'.repeat(100)

/** An operation that ends when a handler has called `handled` with its id. */
export function untilHandled(send) {
  const waiting = new Map()
  return {
    handled(id) {
      waiting.get(id)()
      waiting.delete(id)
      return { id }
    },
    call: (id) => Promise.all([new Promise((resolve) => waiting.set(id, resolve)), send(id)]),
  }
}

const grouped = (id) => ({ group: `tenant-${id % 100}` })
const tagged = (id) => ({ tags: { order: `${id}`, kind: 'mail' } })

const jobsOf = (count, optionsOf, definition) => async (node, load) => {
  const { job } = await load('jobs')
  const jobs = Array.from({ length: count }, (_, index) => job(node, `job-${index}`, definition))
  const { call, handled } = untilHandled((id) =>
    jobs[id % count].begin({ id, body }, optionsOf?.(id)),
  )
  for (const one of jobs) one.consume(({ id }) => handled(id), { concurrency: 16 })
  return call
}

/** The names, inputs and retention of the realistic load. Handlers wait for one turn of the event loop, and none fails. */
async function realisticJobs(node, load) {
  const { job } = await load('jobs')
  const jobs = new Map(names.map(({ name }) => [name, job(node, name, { retainedMax })]))
  const random = seededRandom(1)
  const { call, handled } = untilHandled((id) => {
    const { name, input } = nextJob(random, id)
    return jobs.get(name).begin(input)
  })
  for (const { name, concurrency } of names)
    jobs.get(name).consume(({ begunAtMs }) => nextTurn(begunAtMs).then(handled), { concurrency })
  return call
}

async function workflows(node, load) {
  const { run } = (await load('jobs')).workflow(node, 'transfer', {}, async (input, flow) => {
    for (const step of 'abcde') await flow.step(step, () => input.body.length)
  })
  return () => run({ body })
}

async function messages(node, load) {
  const queue = (await load('messaging')).queue(node, 'messages')
  const { call, handled } = untilHandled((id) => queue.send({ id, body }))
  queue.consume(({ id }) => void handled(id), { concurrency: 16 })
  return call
}

async function lockCycles(node, load) {
  const locks = (await load('coordination')).lock(node, 'locks', { ttlMs: 10_000 })
  return async (id) => (await locks.acquire(`key-${id % 4_096}`)).release()
}

async function sagas(node, load) {
  const transfer = (await load('transactions'))
    .saga(node, 'transfer', { version: 1 })
    .step('debit', { run() {}, compensate() {} })
    .step('credit', { run() {}, pivot: true })
  return (id) => transfer.run(body, { id: `transfer-${id}` })
}

/** Client and server are one process. */
async function rpcCalls(node, load) {
  const { client, procedure, serve, service } = await load('services')
  const echo = service('echo', { procedures: { echo: procedure() } })
  serve(node, echo, { echo: (message) => message })
  const echoes = client(node, echo, { timeoutMs: 60_000 })
  return (id) => echoes.echo({ id, body })
}

/** The server is in the same process. */
async function upstreamCalls(node, load) {
  const server = createServer((_, response) => response.end(body)).listen(0, '127.0.0.1')
  await once(server, 'listening')
  const endpoints = [`127.0.0.1:${server.address().port}`]
  const { fetch } = (await load('services')).upstream(node, 'stock', {
    endpoints,
    timeoutMs: 60_000,
  })
  return async () => (await fetch('/stock')).text()
}

/** `waves` make one slice, of about 20 ms. */
// biome-ignore format: one workload on each line
export const workloads = {
  'jobs, Redis': { callers: 16, waves: 12, open: jobsOf(1) },
  'jobs of 50 names, Redis': { callers: 32, waves: 4, open: jobsOf(50) },
  'realistic jobs, Redis': { callers: 64, waves: 2, open: realisticJobs },
  'jobs, one at a time, Redis': { callers: 1, waves: 40, open: jobsOf(1) },
  'jobs with tags, Redis': { callers: 16, waves: 8, open: jobsOf(1, tagged) },
  'jobs in groups, Redis': { callers: 32, waves: 4, open: jobsOf(1, grouped) },
  'jobs in limited groups, Redis': { callers: 32, waves: 3, open: jobsOf(1, grouped, { groups: { permits: 2 } }) },
  'workflows, one at a time, Redis': { callers: 1, waves: 8, open: workflows },
  'workflows, 64 at once, Redis': { callers: 64, waves: 1, open: workflows },
  'jobs, Postgres': { callers: 16, waves: 6, open: jobsOf(1) },
  'realistic jobs, Postgres': { callers: 64, waves: 1, open: realisticJobs },
  'workflows, one at a time, Postgres': { callers: 1, waves: 5, open: workflows },
  'workflows, 64 at once, Postgres': { callers: 64, waves: 1, open: workflows },
  'messages, Redis': { callers: 16, waves: 24, open: messages },
  'messages, Postgres': { callers: 16, waves: 8, open: messages },
  'lock cycles, one at a time, Redis': { callers: 1, waves: 120, open: lockCycles },
  'lock cycles, 64 at once, Redis': { callers: 64, waves: 10, open: lockCycles },
  'sagas, Postgres': { callers: 64, waves: 1, open: sagas },
  'RPC calls, Redis': { callers: 64, waves: 10, open: rpcCalls },
  'upstream calls, Redis': { callers: 64, waves: 1, open: upstreamCalls },
}
