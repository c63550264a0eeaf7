/**
 * A scene in virtual time, for cases that need rates, long waits or many callers. Its processes share a SQLite file, which
 * they reach with the latency of a server.
 */
import { sqlite } from '../../../src/api/drivers/sqlite.ts'
import { inVirtualTime, type World } from '../../../src/api/testing.ts'
import { OutcomeUnknownError } from '../../../src/core/errors/errors.ts'
import type { HttpRequest } from '../../../src/core/runtime/network.ts'
import type { Runtime } from '../../../src/core/runtime/runtime.ts'
import type { SqlFile, SqlValue } from '../../../src/core/runtime/sql.ts'
import type { Probe } from '../probe.ts'
import { gate, patienceMs, succeeds, time } from './checks.ts'
import { type Process, type ProcessOptions, Scene } from './scene.ts'

const sleepOn = (runtime: Runtime) => (ms: number) =>
  new Promise<void>((resolve) => runtime.timers.schedule(ms, resolve))

const bytesOf = (values: readonly SqlValue[]): number =>
  values.reduce((sum: number, value) => sum + (Object(value).length ?? 8), 0)

/** What the cases in virtual time need of a proxy. */
class Link {
  readonly url = ''
  oneWayMs = 1
  #requests = 0
  #silence: { readonly afterRequests: number; readonly forMs: number } | undefined

  delay(oneWayMs: number) {
    this.oneWayMs = oneWayMs
  }

  /** Lets this many requests pass, and then holds the connection for a while. */
  holdAfter(afterRequests: number, forMs: number) {
    this.#silence = { afterRequests, forMs }
  }

  /** How long the next request travels. */
  nextDelayMs(): number {
    const isHeld = this.#requests++ === this.#silence?.afterRequests
    return isHeld ? this.#silence.forMs : this.oneWayMs
  }
}

export class SimulatedScene extends Scene {
  roundTrips = 0
  /** Of the values in requests and responses. */
  bytes = 0
  /** Stands for every receiver of HTTP requests. It responds with 200 when this resolves, and with 500 when it rejects. */
  receive: (request: HttpRequest) => Promise<unknown> = async () => {}
  readonly #world: World

  constructor(probe: Probe, world: World) {
    // A fixed namespace keeps the run the same, whichever cases came before.
    super(probe, 'sqlite', '', 'contract')
    this.#world = world
  }

  nowMs = () => this.#world.nowMs()

  override async start(options?: ProcessOptions): Promise<Process> {
    const own = await this.define(options)
    await succeeds(own.node.start(), 'node.start()', 3 * patienceMs)
    return own
  }

  protected override async connect() {
    const runtime = await new Promise<Runtime>((resolve) => {
      this.#world.machine('machine').process(`p${this.processes.length}`, (started) => {
        resolve(started)
        return gate().opened
      })
    })
    const link = new Link()
    const open = async (options) => this.#behind(link, await runtime.sql.open(options))
    const request = (sent) => this.#request(sent)
    return [
      link,
      {
        runtime: { ...runtime, sql: { open }, network: { ...runtime.network, request } },
        otherwise: sqlite('/contract.db'),
      },
    ]
  }

  #behind(link: Link, file: SqlFile): SqlFile {
    let sent: Promise<unknown> = Promise.resolve()
    let answered: Promise<unknown> = Promise.resolve()
    return {
      ...file,
      run: async (batch) => {
        this.roundTrips += 1
        // Timers that are due at the same time fire in any order, and a connection keeps its own.
        sent = Promise.all([sent, time.sleep(link.nextDelayMs())]).then(() => {})
        const running = sent.then(() => file.run(batch))
        const delayed = running.finally(() => time.sleep(link.oneWayMs))
        answered = Promise.allSettled([answered, delayed]).then(() => {})
        await answered
        const outcome = await running
        for (const { parameters = [] } of batch.statements) this.bytes += bytesOf(parameters)
        for (const { rows } of outcome.results)
          for (const row of rows) this.bytes += bytesOf(Object.values(row))
        return outcome
      },
    }
  }

  #request(request: HttpRequest) {
    return new Promise((resolve, reject) => {
      const giveUp = () => reject(new OutcomeUnknownError(`no answer from ${request.address}`))
      void time.sleep(request.timeoutMs).then(giveUp)
      request.signal?.addEventListener('abort', giveUp, { once: true })
      const respond = (status) => () => resolve({ status, headers: {} })
      this.receive(request).then(respond(200), respond(500))
    })
  }
}

/** The processes end with the simulation, so nothing is stopped. */
export async function inSimulatedScene(probe: Probe, run: (scene: Scene) => Promise<void>) {
  const realSleep = time.sleep
  // The simulator would repeat a run that throws.
  const [ending] = await inVirtualTime(
    (world, runtime) => {
      time.sleep = sleepOn(runtime)
      return Promise.allSettled([run(new SimulatedScene(probe, world))])
    },
    { eventsMax: 20_000_000 },
  ).finally(() => {
    time.sleep = realSleep
  })
  if (ending.status === 'rejected') throw ending.reason
}
