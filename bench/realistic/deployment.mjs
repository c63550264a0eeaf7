/** One contestant's server and processes, and the two kinds of round that they run. */
import { fork } from 'node:child_process'
import { once } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import { servers } from './servers.mjs'
import { nowMs, processes } from './workload.mjs'

/** Senders wait while so many jobs are unfinished, so the rate is one that the workers sustain. */
const unfinishedMax = 5_000
/** Not measured: the time until delayed jobs and retries are part of the load. */
const rampMs = 1_500

async function startService(args) {
  const child = fork(new URL('service.mjs', import.meta.url), args)
  const pending = new Map()
  let lastId = 0
  child.on('exit', (code) => {
    if (code !== 0) throw new Error(`a process of ${args[1]} has failed`)
  })
  await once(child, 'message')
  child.on('message', ({ id, result }) => pending.get(id)(result))
  return {
    call: (command, options) =>
      new Promise((resolve) => {
        pending.set(++lastId, resolve)
        child.send({ id: lastId, command, options })
      }),
    stop: () => Promise.all([once(child, 'exit'), child.disconnect()]),
  }
}

const callAll = (services, ...args) => Promise.all(services.map(({ call }) => call(...args)))

export async function deploy(engine, name) {
  const server = await servers[engine]()
  const start = (seed) => startService([engine, name, server.url, String(seed)])
  const others = Array.from(
    { length: processes.senders + processes.workers - 1 },
    (_, at) => at + 1,
  )
  // The first creates the tables.
  const all = [await start(0), ...(await Promise.all(others.map(start)))]
  const [senders, workers] = [all.slice(0, processes.senders), all.slice(processes.senders)]

  async function usage() {
    const each = await callAll(all, 'usage')
    const sum = (key) => [key, each.reduce((total, one) => total + one[key], 0)]
    return Object.fromEntries(Object.keys(each[0]).map(sum))
  }

  async function sampleAt(atMs) {
    await sleep(atMs - nowMs())
    const [clients, serverUs] = await Promise.all([usage(), server.cpuUs()])
    return { ...clients, serverUs, atMs: nowMs() }
  }

  async function allCompleted() {
    for (const endMs = nowMs() + 60_000; ; await sleep(100)) {
      const { sent, completed } = await usage()
      if (sent === completed) return
      if (nowMs() > endMs) throw new Error(`${name} has completed ${completed} of ${sent} jobs`)
    }
  }

  async function round(seconds, send) {
    await callAll(workers, 'startConsuming')
    const fromMs = nowMs() + rampMs
    const untilMs = fromMs + 1_000 * seconds
    const [first, last] = await Promise.all([
      sampleAt(fromMs),
      sampleAt(untilMs),
      send({ fromMs, untilMs }),
    ])
    await allCompleted()
    await callAll(workers, 'stopConsuming')
    const growth = (key) => last[key] - first[key]
    const jobs = growth('completed')
    return {
      perSecond: (1_000 * jobs) / growth('atMs'),
      clientUs: growth('cpuUs') / jobs,
      serverUs: growth('serverUs') / jobs,
      clientMb: last.rssBytes / 1e6,
      serverMb: (await server.memoryBytes()) / 1e6,
    }
  }

  async function limitBacklog({ untilMs }) {
    for (; nowMs() < untilMs; await sleep(100)) {
      const { sent, completed } = await usage()
      await callAll(senders, 'allow', { more: (unfinishedMax - sent + completed) / senders.length })
    }
  }

  return {
    name,
    saturate: (seconds) =>
      round(seconds, (span) =>
        Promise.all([callAll(senders, 'saturate', span), limitBacklog(span)]),
      ),
    async runAtRate(seconds, total) {
      const perSecond = total / senders.length
      const result = await round(seconds, (span) =>
        callAll(senders, 'sendAtRate', { ...span, perSecond }),
      )
      const sorted = (await callAll(workers, 'takeLatencies')).flat().sort((a, b) => a - b)
      const percentile = (share) => sorted[Math.floor(share * sorted.length)]
      return { ...result, p50Ms: percentile(0.5), p99Ms: percentile(0.99) }
    },
    async stop() {
      await Promise.all(all.map(({ stop }) => stop()))
      await server.stop()
    },
  }
}
