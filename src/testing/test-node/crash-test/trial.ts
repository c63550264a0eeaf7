/**
 * One run of a crash test's scenario, with at most one restart of its process or one faulty request.
 *
 * A point is a place where the process can fail, such as "before handler X ran". The first trial has no point and only lists
 * them. Each later trial counts the points until it reaches its own, and injects its fault there. After a crash or a deploy, a
 * second process continues on the same store. Then the scenario's `check` decides.
 */
import { errorMessage } from '../../../core/errors/describe-error.ts'
import { DeadlineExceededError, InvalidArgumentError } from '../../../core/errors/errors.ts'
import type { Observer } from '../../../core/observability/observer.ts'
import { nodeScope } from '../scopes.ts'
import { TestMachine } from '../test-machine.ts'
import { type TestProcess, testProcess } from '../test-process.ts'
import type { CrashScenario, TestNodeOptions } from '../types.ts'
import { CallFaults } from './call-faults.ts'
import { type DeterminismGuard, determinismGuard } from './determinism-guard.ts'
import { ParkedWork } from './parked-work.ts'
import { SuspensionWatcher } from './suspension-watcher.ts'
import { WorkLimit } from './work-limit.ts'

/** A scenario of `crashAtEveryStep` has failed. Its `cause` is the error of the check. */
export class CrashTestError extends Error {
  override readonly name = 'CrashTestError'
  /** The value for the option `only`. It is `undefined` if the scenario fails without a crash. */
  readonly point: string | undefined

  constructor(message: string, point: string | undefined, options?: ErrorOptions) {
    super(message, options)
    this.point = point
  }
}

export interface TrialOptions {
  readonly startMs: number
  readonly node: TestNodeOptions
  /** Where the process restarts or a request fails. Without it, the trial only finds the points. */
  readonly point: string | undefined
  /** No other point is tried. */
  readonly isOnly: boolean
}

/** `crash` kills the process, and `deploy` stops it gracefully. */
type Restart = 'crash' | 'deploy'

/** The stage name for failures that belong to no single method of the scenario. */
const wholeScenario = 'the scenario'

export class Trial<App, Result> {
  readonly #scenario: CrashScenario<App, Result>
  readonly #options: TrialOptions
  readonly #machine: TestMachine
  readonly #points: string[] = []
  readonly #counts = new Map<string, number>()
  readonly #parked = new ParkedWork()
  readonly #calls = new CallFaults((name) => {
    this.#limit.countPoint(name)
    if (!this.#isCounting || this.#recordPoint(name) !== this.#options.point) return false
    this.#isCounting = false
    this.#hasCallFault = true
    return true
  })
  #hasCallFault = false
  readonly #limit: WorkLimit
  /** Once `run` has ended, nothing can define a missing version any more. */
  readonly #versionObserver: Partial<Observer> = {
    event: (name) => {
      if (name === 'workflowVersionMissing' && this.#stage === wholeScenario)
        this.#abort(
          new Error('a run cannot go on; keep each version defined until its runs have ended'),
        )
    },
  }
  /** Rejects if the trial must end at once, whatever it is waiting for. */
  readonly #aborted: Promise<never>
  #reject: (error: Error) => void = () => {}
  #abortReason: Error | undefined
  #process: TestProcess | undefined
  /** How the first process has ended, once it has reached the point. */
  #restart: Restart | undefined
  /** Set once the scenario's `run` has returned. Otherwise the second process calls it again, as a client would retry. */
  #runResult: { readonly result: Result } | undefined
  /** The method of the scenario that is running, for the message of a failure. */
  #stage = ''
  /** True until the fault is injected, or the first process has ended. */
  #isCounting = true

  constructor(scenario: CrashScenario<App, Result>, options: TrialOptions) {
    this.#scenario = scenario
    this.#options = options
    this.#machine = new TestMachine(options.startMs)
    this.#aborted = new Promise((_, reject) => {
      this.#reject = reject
    })
    this.#aborted.catch(() => {}) // each stage awaits it
    this.#limit = new WorkLimit(options.isOnly, (error) => this.#abort(error))
    this.#machine.store.onRequest = () => this.#limit.countRequest(this.#machine.timeline.nowMs)
  }

  /** @returns the points that were reached. */
  async run(): Promise<readonly string[]> {
    const guard = determinismGuard(this.#machine.scopes, (error) => this.#abort(error))
    const start = (): Promise<{ readonly app: App } | undefined> =>
      this.#unlessAborted(this.#runProcess(guard))
    try {
      const first = await start().catch((error: unknown) => this.#fail(error))
      this.#isCounting = false
      if (first !== undefined && !this.#hasCallFault) this.#requireReached()
      try {
        if (first === undefined) await this.#unlessAborted(this.#endFirstProcess())
        const { app } = first ?? ((await start()) as { readonly app: App })
        await this.#check(app)
      } catch (error) {
        await this.#fail(error)
      }
      return this.#points
    } finally {
      this.#process?.crash()
      guard.close()
      this.#machine.close()
    }
  }

  #abort(error: Error): void {
    this.#isCounting = false
    this.#abortReason ??= error
    this.#reject(error)
  }

  #unlessAborted<Value>(work: Value | PromiseLike<Value>): Promise<Value> {
    return Promise.race([this.#aborted, work])
  }

  /** Runs one process until all work has ended. @returns `undefined` if it has reached the point of the restart. */
  #runProcess(guard: DeterminismGuard): Promise<{ readonly app: App } | undefined> {
    const isRestarted = this.#restart !== undefined
    const { node: options, point } = this.#options
    return new Promise((resolve, reject) => {
      const onPoint = (name: string, restart: Restart): void => {
        this.#limit.countPoint(name)
        if (!this.#isCounting || this.#recordPoint(name) !== point) return
        this.#isCounting = false
        this.#restart = restart
        if (restart === 'crash') process.crash()
        else process.disconnect()
        resolve(undefined)
      }
      const suspensions =
        this.#scenario.redefine === undefined || isRestarted
          ? undefined
          : new SuspensionWatcher(this.#machine, {
              find: async (name, id) =>
                this.#isCounting ? process.workflows.get(name)?.find(id) : undefined,
              onSuspended: (name) => onPoint(name, 'deploy'),
              onError: (error) => this.#isCounting && reject(error),
            })
      const process = testProcess(this.#machine, {
        ...options,
        observe: [...(options.observe ?? []), this.#parked.observer, this.#versionObserver],
        seed: isRestarted ? 2 : 1,
        reached: (name) => onPoint(name, 'crash'),
        aroundCall: (call, send) => this.#calls.around(call, send),
        wrapRuntime: guard.wrap,
        ...(suspensions && { aroundRun: (run, work) => suspensions.aroundRun(run, work) }),
      })
      guard.exempt(process.node.observer)
      this.#process = process
      this.#work(process, isRestarted).then(resolve, reject)
    })
  }

  async #work(
    { node, isConnected }: TestProcess,
    isRestarted: boolean,
  ): Promise<{ readonly app: App } | undefined> {
    const scenario = this.#scenario
    const define = isRestarted && scenario.redefine !== undefined ? 'redefine' : 'define'
    this.#stage = define
    const app = (await scenario[define]?.(node)) as App
    if (!isRestarted) await node.start()
    if (!isConnected()) return undefined
    this.#stage = isRestarted ? 'run, which was called again after the restart,' : 'run'
    const running = (async (): Promise<void> => {
      if (this.#runResult !== undefined) return
      const result = await scenario.run(app, node)
      if (isConnected()) this.#runResult = { result }
    })()
    running.catch(() => {}) // it is awaited below
    if (isRestarted) {
      // The repeated request comes before the workers, so that its signal finds the workflow unfinished.
      await node.advance(0)
      await node.start()
    }
    await node.until(running)
    if (!isConnected()) return undefined
    this.#stage = wholeScenario
    for (;;) {
      if (!(await this.#machine.pacer.finish())) this.#limit.abort('work was still due')
      const late = this.#calls.deliverLate()
      if (late === undefined) break
      await node.until(late)
    }
    const [parked] = await this.#findParked()
    if (parked !== undefined) throw new Error(parked)
    return { app }
  }

  async #endFirstProcess(): Promise<void> {
    this.#stage = 'stop'
    if (this.#restart === 'deploy') await this.#process?.shutDown()
    await this.#machine.clearAfterCrash()
  }

  async #check(app: App): Promise<void> {
    this.#stage = 'check'
    const result = this.#runResult?.result as Result
    const verdict = await this.#unlessAborted(this.#scenario.check(app, result))
    const verdicts: readonly unknown[] = Array.isArray(verdict) ? verdict : [verdict]
    for (const value of await this.#unlessAborted(Promise.all(verdicts))) {
      if (value === false) throw new Error('it returned false')
      if (value instanceof Error) throw value
    }
    this.#stage = 'stop'
    await this.#unlessAborted(this.#process?.node.stop())
  }

  async #findParked(): Promise<readonly string[]> {
    const process = this.#process
    if (process === undefined || !process.isRunning()) return []
    return this.#machine.scopes.run(nodeScope, () => this.#parked.describe(process))
  }

  #recordPoint(name: string): string {
    const count = (this.#counts.get(name) ?? 0) + 1
    this.#counts.set(name, count)
    const point = count === 1 ? name : `${name} (#${count})`
    this.#points.push(point)
    return point
  }

  #requireReached(): void {
    const { point } = this.#options
    if (this.#points.length === 0) {
      const message = `the scenario ran no handler or step, so there was nothing to crash. Does define() add a consumer, and does run() begin work?`
      throw new CrashTestError([message, ...this.#nodeErrors()].join('\n'), undefined)
    }
    if (point === undefined) return
    throw new InvalidArgumentError(
      `the crash point "${point}" was not reached. Every run must take the same steps, so create all state inside the scenario function. This run had:\n- ${this.#points.join('\n- ')}`,
    )
  }

  #nodeErrors(): readonly string[] {
    return (this.#process?.errors ?? []).map((error) => `The node reported ${error}`)
  }

  #describePoint(): string {
    const { point } = this.#options
    if (this.#hasCallFault) return String(point)
    if (this.#restart === undefined) return 'without any crash'
    if (this.#restart === 'deploy') return `after a graceful deploy ${point}`
    const restarted = this.#scenario.redefine === undefined ? '' : ', and restarted with redefine'
    return `when the process crashed ${point}${restarted}`
  }

  async #fail(cause: unknown): Promise<never> {
    this.#isCounting = false
    const stage = cause === this.#abortReason && cause !== undefined ? wholeScenario : this.#stage
    const message = errorMessage(cause)
    // A parked run is the likely reason for a wait that does not end. A failed lookup must not hide `cause`.
    const parked = await this.#findParked().catch(() => [])
    const isStuck = cause instanceof DeadlineExceededError
    const [first, ...others] = new Set(isStuck ? [...parked, message] : [message, ...parked])
    const lines = [
      `${stage} failed ${this.#describePoint()}: ${first}`,
      ...others,
      ...this.#nodeErrors(),
    ]
    const point =
      this.#restart === undefined && !this.#hasCallFault ? undefined : this.#options.point
    if (point !== undefined)
      lines.push(
        `To replay only this point: crashAtEveryStep(scenario, { only: ${JSON.stringify(point)} })`,
      )
    throw new CrashTestError(lines.join('\n'), point, { cause })
  }
}
