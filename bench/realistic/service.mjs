/** One sending or working process. It runs the commands that `deployment.mjs` sends. */
import process from 'node:process'
import { setTimeout as sleep } from 'node:timers/promises'
import { contestants } from './contestants.mjs'
import { callersPerSender, nextJob, nowMs, seededRandom } from './workload.mjs'

const [engine, name, url, seed] = process.argv.slice(2)
const contestant = await contestants[engine][name](url)
const random = seededRandom(Number(seed))
const counts = { sent: 0, completed: 0 }
let latenciesMs = []
let sentMax = 0
let stopConsuming

async function handler({ begunAtMs, delayMs, waitMs, failsOnce }, attempt) {
  if (attempt === 1 && delayMs === 0 && begunAtMs > 0) latenciesMs.push(nowMs() - begunAtMs)
  await sleep(waitMs)
  if (failsOnce && attempt === 1) throw new Error('the first attempt fails')
  counts.completed += 1
  return { waitMs }
}

function send(begunAtMs) {
  counts.sent += 1
  return contestant.send(nextJob(random, begunAtMs))
}

const commands = {
  async startConsuming() {
    stopConsuming = await contestant.consume(handler)
  },
  stopConsuming: () => stopConsuming().then(() => {}),
  /** Closed loop: as fast as the store accepts jobs, and as `allow` permits. */
  async saturate({ untilMs }) {
    async function caller() {
      while (nowMs() < untilMs) await (counts.sent < sentMax ? send(0) : sleep(10))
    }
    await Promise.all(Array.from({ length: callersPerSender }, caller))
  },
  allow({ more }) {
    sentMax = counts.sent + more
  },
  /** Open loop, with Poisson arrivals. Latency counts from the planned time, so a stalled sender hides nothing. */
  async sendAtRate({ perSecond, fromMs, untilMs }) {
    const sending = []
    const gapMs = () => (-1_000 * Math.log(random())) / perSecond
    for (let atMs = nowMs(); atMs < untilMs; atMs += gapMs()) {
      while (nowMs() < atMs) await sleep(Math.max(1, Math.ceil(atMs - nowMs())))
      sending.push(send(atMs < fromMs ? 0 : atMs))
    }
    await Promise.all(sending)
  },
  takeLatencies() {
    const taken = latenciesMs
    latenciesMs = []
    return taken
  },
  usage() {
    const { user, system } = process.cpuUsage()
    return { ...counts, cpuUs: user + system, rssBytes: process.memoryUsage.rss() }
  },
}

process.on('message', async ({ id, command, options }) => {
  process.send({ id, result: await commands[command](options) })
})
process.on('disconnect', () => process.exit())
process.send({})
