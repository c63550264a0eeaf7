/** The system under test: a server, a web process, two workers that are restarted after a crash, and steady traffic. */
import { setTimeout as sleep } from 'node:timers/promises'
import { type Cutter, cutter } from '../../../../src/api/testing/engines.ts'
import { type History, ofType, type Recorded } from './history.ts'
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
  /** The system stops it. The default is a new single server. */
  readonly server?: Server
  readonly retainMs?: number
  /** As in `ProcessSettings`, for each process. */
  readonly hasOwnSession?: boolean
  /** The first revision of the workflows that deploys change. Without it, they are not defined. */
  readonly revision?: number
}

export interface System extends Workload, AsyncDisposable {
  readonly server: Server
  /** Between the workers and the server. */
  readonly network: Cutter
  readonly deployment: Deployment
  readonly history: History
  readonly web: TestProcess
  readonly workers: ReadonlySet<TestProcess>
  /** What the next process that starts will run. */
  readonly code: { build: string; revision: number }
  /** Includes the resident worker. */
  allWorkers(): TestProcess[]
  startWorker(): Promise<void>
  /** Starts a worker that is never replaced. It runs neither the poison job nor the workflows that deploys change. */
  startResident(): Promise<void>
  /** Sends all further work to a new web process. The caller stops the previous one. */
  startWeb(name: string): Promise<void>
  submit(requests: readonly Request[]): void
  /** Waits until each of the requests has an event of this type. */
  until(type: string, requests: readonly Request[]): Promise<boolean>
  /** Submits work of every kind, and waits until it has ended and the schedules have run. */
  probe(): Promise<void>
  /** Waits until all work so far has ended, and the schedules have caught up. */
  settle(): Promise<boolean>
  /** The history from a position on. It expects only the work and due times that `settle` has waited for. */
  settledHistory(from: number): Recorded[]
  /** Ends the traffic, settles, and stops the processes gracefully. */
  finish(): Promise<void>
}

function have(history: History, type: string, requests: readonly Request[]): boolean {
  history.read()
  return requests.every(({ id }) => history.has(type, id))
}

/** The due times after `fromMs`, up to `toMs`. */
function dueTimes(everyMs: number, fromMs: number, toMs: number): number[] {
  const first = Math.floor(fromMs / everyMs) + 1
  return Array.from(
    { length: Math.floor(toMs / everyMs) - first + 1 },
    (_, at) => (first + at) * everyMs,
  )
}

/** Whether the schedules that catch up have run every time after `sinceMs`, up to the first after `timeMs`. */
const haveCaughtUp = (history: History, timeMs: number, sinceMs = timeMs): boolean =>
  schedules.every(
    ({ schedule, everyMs, catchesUp }) =>
      !catchesUp ||
      dueTimes(everyMs, sinceMs, timeMs + everyMs).every((dueMs) =>
        history.has('due', `${schedule}@${dueMs}`),
      ),
  )

const haveRunAfter = (history: History, timeMs: number): boolean =>
  schedules.every(({ schedule, everyMs }) =>
    dueTimes(everyMs, timeMs, Date.now()).some((dueMs) =>
      history.has('due', `${schedule}@${dueMs}`),
    ),
  )

async function startSchedules(web: TestProcess, history: History): Promise<void> {
  for (const { schedule, everyMs, set } of schedules) {
    if (set) await web.call('setSchedule', set, schedule, `*/${everyMs / 1_000} * * * * *`)
  }
  // Its gaps are not checked. It keeps the runners of both workers competing for the set.
  await web.call('setSchedule', 'once', 'frequent', '* * * * * *')
  const isTicking = () =>
    ofType(history.read(), 'due').some(({ schedule }) => schedule === 'in-code')
  if (!(await within(patienceMs, isTicking))) throw new Error('the schedule in code does not run')
}

export async function startSystem(options: SystemOptions): Promise<System> {
  const { build, engine, seed, retainMs, revision = 0, hasOwnSession = false } = options
  const server = options.server ?? (await startServer[engine]())
  const network = await cutter(server.url)
  const deployed = deployment(new URL('service.live-child.mjs', import.meta.url))
  const { history } = deployed
  const random = seededRandom(seed, 'traffic')
  const { request, mix } = workload(seededRandom(seed, 'requests'), server.lockJobs !== undefined)
  const settings = {
    build,
    revision,
    retainMs,
    hasOwnSession,
    engine,
    ttlMs,
    transactionsMax,
    refused: cardNumber.text,
    poisonAttemptsMax: 2 + (seed % 3),
  }
  const workers = new Set<TestProcess>()
  const residents: TestProcess[] = []
  const allWorkers = () => [...workers, ...residents]
  const loops: Promise<void>[] = []
  let [isRunning, workersStarted, settledMs] = [true, 0, 0]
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
      // The poison job can kill a worker before it has reported its start. A failed start stays in the history.
      .catch((error) =>
        /exited \(killed\)|UnavailableError/.test(error.message)
          ? restart()
          : Promise.reject(error),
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

  async function startWeb(name: string): Promise<void> {
    web = await deployed.start({ ...settings, name, url: server.url, isWorker: false })
  }

  function settle(): Promise<boolean> {
    const [requests, nowMs] = [unsettled, Date.now()]
    unsettled = []
    settledMs = nowMs
    return within(
      patienceMs,
      () =>
        have(history, 'ended', requests) &&
        haveRunAfter(history, nowMs) &&
        haveCaughtUp(history, nowMs, fromMs),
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
    await startWeb('web')
    await Promise.all([startWorker(), startWorker()])
    await startSchedules(web, history)
    await server.startRefusing?.()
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
    get web() {
      return web
    },
    workers,
    code: settings,
    allWorkers,
    startWeb,
    async startResident() {
      const resident = { name: 'resident', isWorker: true, isResident: true, revision: 0 }
      residents.push(await deployed.start({ ...settings, ...resident, url: network.url }))
    },
    settledHistory(from) {
      const events = history.read().slice(from)
      const sinceMs = Math.max(fromMs, (events[0]?.atMs ?? 0) + 1)
      const ids = new Set(unsettled.map(({ id }) => id))
      const period = {
        type: 'schedule',
        fromMs: sinceMs,
        toMs: settledMs,
        atMs: Date.now(),
      } as const
      return events
        .filter((event) => !(event.type === 'submitted' && ids.has(event.id)))
        .concat(schedules.map((one) => ({ ...one, ...period })))
    },
    request,
    mix,
    startWorker,
    submit,
    settle,
    until: (type, requests) => within(patienceMs, () => have(history, type, requests)),
    async probe() {
      const probes = mix().map((one) => ({ ...one, role: 'probe' as const }))
      submit(probes)
      const nowMs = Date.now()
      await within(patienceMs, () => have(history, 'ended', probes) && haveCaughtUp(history, nowMs))
    },
    async finish() {
      isRunning = false
      await Promise.all(loops)
      const toMs = Date.now()
      await settle()
      for (const one of schedules) history.record({ type: 'schedule', ...one, fromMs, toMs })
      await Promise.all(allWorkers().map(stop))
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
