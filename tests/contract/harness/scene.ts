/**
 * The world of one case: a namespace on a real server, processes that each reach it through a proxy, and a record of the
 * callbacks. A process is a node with its own connections.
 */
import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks'
import { type Cutter, cutter } from '../../../src/api/testing/engines.ts'
import { describeEvent, levelOf } from '../../../src/core/observability/event-catalogue.ts'
import type { Backoff } from '../../../src/core/resilience/backoff.ts'
import { type HoldfastOptions, holdfast } from '../../../src/index.ts'
import type { Engine, Probe, Setup } from '../probe.ts'
import { eventually, gate, patienceMs, succeeds, watch, within } from './checks.ts'
import { driversOf } from './servers.ts'

/** The application's context, which holds the id of the current operation. */
export const request = new AsyncLocalStorage<string>()
const outsideRequests = new AsyncResource('contract')

export interface Call {
  readonly id: string
  readonly process: Process
  readonly signal: AbortSignal | undefined
  hasEnded: boolean
}

export interface Process extends Setup {
  readonly link: Cutter
  readonly feature: unknown
  readonly events: {
    name: string
    fields: Record<string, unknown>
    isProblem: boolean
    isRecovery: boolean
  }[]
  /** Begins an operation. */
  run(key: string, id?: string, padding?: string): Promise<unknown>
  /** Does an operation, and waits for its callback. It is a violation if either fails. */
  complete(key: string, id?: string): Promise<void>
}

export interface ProcessOptions {
  readonly version?: 1 | 2
  readonly url?: string
}

let scenes = 0
/** Many starts at once would time out on a busy machine. */
const startLanes: Promise<unknown>[] = [Promise.resolve(), Promise.resolve(), Promise.resolve()]

export class Scene {
  readonly namespace: string
  readonly probe: Probe
  readonly engine: Engine
  /** The server, without a proxy. */
  readonly url: string
  readonly processes: Process[] = []
  readonly calls: Call[] = []
  readonly contexts: { id: string | undefined; seen: string | undefined; isMain: boolean }[] = []
  /** What the user's code does. */
  behave: (call: Call) => unknown = () => {}
  /** Options that a case sets before it defines a process. See `excess` in the probe. */
  tuning: { timeoutMs?: number; retries?: { attemptsMax: number; backoff: Backoff } } = {}
  readonly #shared = new Map<string, unknown>()
  readonly #cleanups: (() => unknown)[] = []
  readonly #ended = gate()

  constructor(
    probe: Probe,
    engine: Engine,
    url: string,
    namespace = `c${process.pid}n${++scenes}`,
  ) {
    this.namespace = namespace
    this.probe = probe
    this.engine = engine
    this.url = url
  }

  /** Creates what all processes share, such as a table or an HTTP server. */
  once<Value>(name: string, create: () => Value): Value {
    if (!this.#shared.has(name)) this.#shared.set(name, outsideRequests.runInAsyncScope(create))
    return this.#shared.get(name) as Value
  }

  /** Runs after the nodes have stopped, last first. */
  defer(cleanup: () => unknown) {
    this.#cleanups.unshift(cleanup)
  }

  callsOf = (id: string) => this.calls.filter((call) => call.id === id)

  /** Blocks the callbacks whose id starts with `prefix`. @returns a function that lets them go on to `then`. */
  block(prefix: string, then: (call: Call) => unknown = () => {}) {
    const { open, opened } = gate()
    this.behave = (call) =>
      call.id.startsWith(prefix) &&
      Promise.race([opened.then(() => then(call)), this.#ended.opened])
    return open
  }

  async entered(id: string): Promise<Call> {
    await eventually(() => this.callsOf(id).length > 0, `the callback of "${id}" did not run`)
    return this.callsOf(id)[0]
  }

  /** The link of a new process to the server, and the options of its node that use it. */
  protected async connect(url: string): Promise<[Cutter, Partial<HoldfastOptions>]> {
    const link = await cutter(url)
    this.defer(link.close)
    return [link, await driversOf(this.engine, link.url)]
  }

  /** A process that has defined the feature, and has not started. */
  async define({ version = 1, url = this.url }: ProcessOptions = {}): Promise<Process> {
    const { probe } = this
    const [link, connected] = await this.connect(url)
    const events: Process['events'] = []
    const event = (name, fields = {}) => {
      const isProblem = ['warn', 'error'].includes(levelOf(name, fields))
      events.push({ name, fields, isProblem, isRecovery: describeEvent(name)?.isRecovery === true })
    }
    const basics = { scene: this, version, url: link.url }
    const node = outsideRequests.runInAsyncScope(() => {
      const options = probe.nodeOptions?.(basics)
      return holdfast({
        namespace: this.namespace,
        process: `p${this.processes.length}`,
        ...connected,
        singleton: false,
        ...options,
        observe: [{ event }, ...(options?.observe ?? [])],
      })
    })
    const own = {
      ...basics,
      node,
      link,
      events,
      feature: undefined,
      observe: (id) => void this.contexts.push({ id, seen: request.getStore(), isMain: false }),
      callback: async (id, signal) => {
        const call = { id, signal, process: own, hasEnded: false }
        this.contexts.push({ id, seen: request.getStore(), isMain: true })
        this.calls.push(call)
        try {
          await this.behave(call)
        } finally {
          call.hasEnded = true
        }
      },
      run: async (key, id = key, padding?) => probe.run(own.feature, { key, id, padding }, own),
      complete: async (key, id = key) => {
        await succeeds(own.run(key, id), `the operation "${id}"`)
        if (probe.callback === undefined) return
        await eventually(
          () => this.callsOf(id).some((call) => call.hasEnded),
          `the callback of "${id}" did not run`,
        )
      },
    }
    this.processes.push(own)
    own.feature = await probe.define(own)
    return own
  }

  start(options?: ProcessOptions): Promise<Process> {
    const started = startLanes.shift().then(async () => {
      const own = await this.define(options)
      await succeeds(own.node.start(), 'node.start()', 3 * patienceMs)
      return own
    })
    startLanes.push(Promise.allSettled([started]))
    return started
  }

  /** A started process that has done the operation `warm`, and so has its connections. */
  async warm(options?: ProcessOptions): Promise<Process> {
    const own = await this.start(options)
    await own.complete('warm')
    return own
  }

  async close() {
    this.behave = () => {}
    this.#ended.open()
    for (const { link } of this.processes) link.heal()
    const stopped = watch(Promise.all(this.processes.map(({ node }) => node.stop({ drainMs: 0 }))))
    await within(patienceMs, () => stopped.isSettled)
    for (const cleanup of this.#cleanups) await cleanup()
  }
}
