/**
 * Runs in Vitest's worker. It logs which test is running, and kills a test that spins, or that waits for longer than its area
 * allows. It repeats each test with the `HOLDFAST_MUTANT_CANDIDATES` that the test reaches, which costs far less
 * than a process for each mutant.
 */
import { appendFileSync } from 'node:fs'
import { cpuUsage, env } from 'node:process'
import { Worker } from 'node:worker_threads'
import { TestRunner } from 'vitest'

const watchdog = new Worker(
  `const cpuMs = () => process.cpuUsage().user / 1000
  let deadlineMs = Infinity
  let startMs = performance.now()
  require('node:worker_threads').parentPort.on('message', (limitMs) => {
    deadlineMs = cpuMs() + limitMs
    startMs = performance.now()
  })
  setInterval(() => {
    if (cpuMs() < deadlineMs && performance.now() - startMs < ${env.HOLDFAST_MUTANT_WAIT_MS}) return
    require('node:fs').appendFileSync(process.env.HOLDFAST_MUTANT_LOG, 'hang\\n')
    process.kill(process.pid, 'SIGKILL')
  }, 250)`,
  { eval: true, execArgv: [] },
)
watchdog.unref()

const log = (line) => appendFileSync(env.HOLDFAST_MUTANT_LOG, `${line}\n`)
const candidates = new Set(env.HOLDFAST_MUTANT_CANDIDATES.split(','))

/** The simulator calls this for each event, so that a test that polls forever ends without the loss of its worker. */
const events = { count: 0, max: Infinity }
globalThis.isOverEventLimit = () => ++events.count > events.max

async function screen(body) {
  const before = cpuUsage()
  events.count = 0
  await body()
  const usual = { events: events.count, cpuMs: cpuUsage(before).user / 1_000 }
  let isRepeatable = true

  async function failureWith(ids) {
    log(`active ${ids.join(',')}`)
    watchdog.postMessage(5_000 + 20 * usual.cpuMs)
    // The lower limit only decides whether to split a group.
    events.max =
      events.count + (ids.length > 1 ? 2 * usual.events + 200 : 20 * usual.events + 10_000)
    globalThis.activeMutants = new Set(ids)
    try {
      await body()
    } catch (error) {
      return events.count > events.max
        ? 'event limit'
        : `${error?.message}`.replace(/\s+/g, ' ').slice(0, 200)
    } finally {
      globalThis.activeMutants = new Set()
      events.max = Infinity
    }
  }

  async function bisect(ids) {
    const failure = isRepeatable && ids.length > 0 ? await failureWith(ids) : undefined
    if (failure === undefined) return
    if (ids.length > 1) {
      await bisect(ids.slice(0, ids.length >> 1))
      return bisect(ids.slice(ids.length >> 1))
    }
    // A test that cannot be repeated, or that met a real timeout, is left to a process of its own.
    isRepeatable = !/^Test timed out/.test(failure) && (await failureWith([])) === undefined
    if (!isRepeatable) return
    candidates.delete(ids[0])
    log(`caught ${ids[0]} ${failure}`)
  }

  const reached = [...(globalThis.reachedMutants ?? [])].filter((id) => candidates.has(id))
  for (const ids of env.HOLDFAST_MUTANT_SINGLY ? reached.map((id) => [id]) : [reached])
    await bisect(ids)
}

// biome-ignore lint/style/noDefaultExport: Vitest loads a runner by its default export
export default class MutantRunner extends TestRunner {
  onBeforeTryTask(task, options) {
    watchdog.postMessage(40_000)
    globalThis.reachedMutants?.clear()
    log(`test ${task.id}`)
    return super.onBeforeTryTask(task, options)
  }

  runTask(task) {
    const body = TestRunner.getTestFn(task)
    return env.HOLDFAST_MUTANT_CANDIDATES === '' ? body() : screen(body)
  }
}
