/** The system under test: a server, a web process, two workers that are restarted after a crash, and steady traffic. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Cutter, cutter } from '../../src/testing/engines/index.ts'
import { type History, ofType } from './history.ts'
import { type Deployment, deployment, type TestProcess, within } from './processes.ts'
import { cardNumber, type Engine, type Server, startServer } from './servers.ts'
import { type Request, seededRandom, type Workload, workload } from './workload.ts'

/** The lease of jobs and runs. The test assumes that no process is starved for half of it. */
export const ttlMs = 10_000
/** How long the test waits for what must happen. Only a failing run waits that long. */
export const patienceMs = 60_000

/** The most transactions that the web process has open, each on a connection of its own. */
const transactionsMax = 7

/** Slow enough that the runners can catch up while their event loops are busy. */
const schedules = [
  { schedule: 'in-code', everyMs: 4_000, catchesUp: true },
  { schedule: 'every-time', everyMs: 2_000, catchesUp: true, set: 'all' },
  { schedule: 'latest-only', everyMs: 6_000, catchesUp: false, set: 'once' },
]

export interface SystemOptions {
  readonly build: string
  readonly engine: Engine
  readonly seed: number
}

export interface System extends Workload, AsyncDisposable {
  readonly server: Server
  /** Between the workers and the server. */
  readonly network: Cutter
  readonly deployment: Deployment
  readonly history: History
  readonly web: TestProcess
  readonly workers: ReadonlySet<TestProcess>
  startWorker(): Promise<void>
  submit(requests: readonly Request[]): void
  /** Waits until each of the requests has an event of this type. */
  until(type: string, requests: readonly Request[]): Promise<boolean>
  /** Submits work of every kind, and waits until it has ended and the schedules have run. */
  probe(): Promise<void>
  /** Waits until all work so far has ended, and the schedules have caught up. */
  settle(): Promise<boolean>
  /** Ends the traffic, settles, and stops the processes gracefully. */
  finish(): Promise<void>
}

export async function startSystem({ build, engine, seed }: SystemOptions): Promise<System> {
  const server = await startServer[engine]()
  const network = await cutter(server.url)
  const deployed = deployment(new URL('service.live-child.mjs', import.meta.url))
  const { history } = deployed
  const random = seededRandom(seed, 'traffic')
  const { request, mix } = workload(seededRandom(seed, 'requests'), server.lockJobs !== undefined)
  const settings = {
    build,
    engine,
    ttlMs,
    transactionsMax,
    refused: cardNumber.text,
    poisonAttemptsMax: 2 + (seed % 3),
  }
  const workers = new Set<TestProcess>()
  const loops: Promise<void>[] = []
  let [isRunning, workersStarted] = [true, 0]
  let unsettled: Request[] = []

  async function dispose(): Promise<void> {
    isRunning = false
    await deployed[Symbol.asyncDispose]()
    await network.close()
    await server[Symbol.asyncDispose]()
    await Promise.allSettled(loops)
  }

  async function startWorker(): Promise<void> {
    const name = `worker-${++workersStarted}`
    const restart = () => (isRunning ? startWorker() : undefined)
    const worker = await deployed
      .start({ ...settings, name, url: network.url, isWorker: true })
      // The poison job can kill a worker before it has reported its start.
      .catch((error) =>
        /exited \(killed\)/.test(error.message) ? restart() : Promise.reject(error),
      )
    if (worker === undefined) return
    workers.add(worker)
    void worker.exited
      .then((how) => {
        workers.delete(worker)
        return how === 'stopped' ? undefined : restart()
      })
      .catch(inHistory)
  }

  function submit(requests: readonly Request[]): void {
    for (const one of requests) history.record({ type: 'submitted', ...one })
    unsettled.push(
      ...requests.filter(({ role }) => role !== 'rolled-back' && role !== 'refused-input'),
    )
    web.call('submit', requests).catch(inHistory)
  }

  function have(type: string, requests: readonly Request[]): boolean {
    const ids = new Set(
      history.read().map((event) => event.type === type && 'id' in event && event.id),
    )
    return requests.every(({ id }) => ids.has(id))
  }

  /** Whether the schedules that catch up have run every time after `sinceMs`, up to the first after `timeMs`. */
  function haveCaughtUp(timeMs: number, sinceMs = timeMs): boolean {
    const due = ofType(history.read(), 'due')
    return schedules.every(({ schedule, everyMs, catchesUp }) => {
      const ran = new Set(due.map((event) => event.schedule === schedule && event.dueMs))
      for (
        let dueMs = Math.floor(sinceMs / everyMs + 1) * everyMs;
        catchesUp && dueMs <= timeMs + everyMs;
        dueMs += everyMs
      ) {
        if (!ran.has(dueMs)) return false
      }
      return true
    })
  }

  function haveRunAfter(timeMs: number): boolean {
    const due = ofType(history.read(), 'due').filter(({ dueMs }) => dueMs > timeMs)
    return schedules.every(({ schedule }) => due.some((event) => event.schedule === schedule))
  }

  function settle(): Promise<boolean> {
    const [requests, nowMs] = [unsettled, Date.now()]
    unsettled = []
    return within(
      patienceMs,
      () => have('ended', requests) && haveCaughtUp(nowMs, fromMs) && haveRunAfter(nowMs),
    )
  }

  function repeat(everyMs: number, action: () => unknown): void {
    const loop = (async () => {
      for (; isRunning; await sleep(everyMs)) await action()
    })()
    loop.catch(() => {}) // `finish` throws it
    loops.push(loop)
  }

  async function sampleConnections(): Promise<void> {
    const processes = deployed.processes.size
    const count = await server.countConnections()
    const ofNodes = Math.max(processes, deployed.processes.size) * server.connectionsPerNode
    const transactions = server.lockJobs === undefined ? 0 : transactionsMax
    history.record({ type: 'connections', count, max: ofNodes + transactions })
  }

  let web: TestProcess
  let fromMs: number
  try {
    web = await deployed.start({ ...settings, name: 'web', url: server.url, isWorker: false })
    await Promise.all([startWorker(), startWorker()])
    for (const { schedule, everyMs, set } of schedules) {
      if (set) await web.call('setSchedule', set, schedule, `*/${everyMs / 1_000} * * * * *`)
    }
    // It is not checked. It keeps the runners of both workers competing for the set.
    await web.call('setSchedule', 'once', 'frequent', '* * * * * *')
    await server.startRefusing?.()
    const isTicking = () =>
      ofType(history.read(), 'due').some(({ schedule }) => schedule === 'in-code')
    if (!(await within(patienceMs, isTicking))) throw new Error('the schedule in code does not run')
    fromMs = Date.now()
  } catch (error) {
    await dispose()
    throw error
  }
  repeat(300, () => submit([random.pick(mix())]))
  repeat(500, sampleConnections)

  return {
    server,
    network,
    deployment: deployed,
    history,
    web,
    workers,
    request,
    mix,
    startWorker,
    submit,
    settle,
    until: (type, requests) => within(patienceMs, () => have(type, requests)),
    async probe() {
      const probes = mix().map((one) => ({ ...one, role: 'probe' as const }))
      submit(probes)
      const nowMs = Date.now()
      await within(patienceMs, () => have('ended', probes) && haveCaughtUp(nowMs))
    },
    async finish() {
      isRunning = false
      await Promise.all(loops)
      const toMs = Date.now()
      await settle()
      for (const one of schedules) history.record({ type: 'schedule', ...one, fromMs, toMs })
      await Promise.all([...workers].map(stop))
    },
    [Symbol.asyncDispose]: dispose,
  }
}

/** For a rejection whose cause, a failed call or process, is in the history already. */
export function inHistory(): void {}

export async function stop(worker: TestProcess): Promise<void> {
  const hasStopped = await Promise.race([
    worker.signal('SIGTERM'),
    sleep(patienceMs, false, { ref: false }),
  ])
  if (!hasStopped) throw new Error(`${worker.name} does not stop`)
}
