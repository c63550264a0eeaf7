/**
 * One run of one seed: first the workload under faults, then the healing, then progress and the final
 * checks. The first failure ends the run.
 *
 * The platform calls `step` once for each event, and `step` first checks the invariants and advances the phase:
 *
 *   prepare   the scenario function creates its machines and processes
 *   faults    the plan's faults are injected, until `durationMs` is over or all awaited processes have ended
 *   healed    the awaited processes must end, and then the final checks run one by one, all within `livenessMs`
 *   over      the checkers have judged the histories
 */

import { errorText } from '../../core/errors/describe-error.ts'
import { isHoldfastError } from '../../core/errors/errors.ts'
import { checkInvariants, finalCheck } from './check-results.ts'
import { createBitRotInjector } from './faults/bit-rot.ts'
import { createFaultController } from './faults/fault-control.ts'
import type { FaultKind } from './faults/fault-kind.ts'
import { createIncarnation, type Incarnation } from './machines/incarnation.ts'
import { createMachine } from './machines/machine.ts'
import { createProcess, type ProcessEvents } from './machines/process.ts'
import type { SimulatedMachine, SimulatedProcess } from './machines/types.ts'
import { createNetwork } from './network/network.ts'
import { createConditions } from './network/network-conditions.ts'
import { createProgress, type FinishedRun } from './progress.ts'
import type { RunState } from './run-state.ts'
import { RuntimeBypassedError } from './runtime-bypassed-error.ts'
import { createWorld } from './scenario-world.ts'
import { createScheduler } from './scheduler.ts'
import { hashText, mix, seedKey } from './seeded-random.ts'
import type { Platform, SimulationContext } from './simulation-context.ts'
import { createHistories } from './timeline/histories.ts'
import { createRecorder, type Recording } from './timeline/recorder.ts'
import { createTrace } from './timeline/trace.ts'
import type { Fault, SimulationFailure, World } from './world.ts'

export interface RunOptions {
  readonly seed: number
  readonly plan: readonly Fault[]
  readonly rough: boolean
  readonly durationMs: number
  readonly livenessMs: number
  readonly eventsMax: number
  /** Optional processes and clients that never start. */
  readonly absent?: ReadonlySet<string>
  /** Whether to record a timeline. */
  readonly record?: boolean
  /** Polled during the run. Once it returns true, the run is abandoned and its result is invalid. */
  readonly isAbandoned?: () => boolean
}

export interface RunResult {
  readonly failure: SimulationFailure | undefined
  readonly events: number
  readonly virtualMs: number
  readonly traceHash: string
  readonly reached: ReadonlySet<string>
  readonly errors: ReadonlySet<string>
  readonly struck: ReadonlyMap<FaultKind, number>
  /** Why the run proves nothing; `undefined` if it counts. */
  readonly notCounted: string | undefined
  /** Checkers that could not decide, with the reason. */
  readonly undecided: readonly string[]
  /** Processes and clients that the scenario could do without. */
  readonly optional: readonly string[]
  readonly recording: Recording | undefined
}

type Phase = 'prepare' | 'faults' | 'healed' | 'over'

const restartAfterMs = 1_000
/** The steps between two calls of `isAbandoned`, which take a few milliseconds. */
const stepsPerPoll = 1_024

export async function runOnce(
  platform: Platform,
  options: RunOptions,
  scenario: (world: World) => void | Promise<void>,
): Promise<RunResult> {
  const core = createContext(platform, options, (owner, error) => onUncaught(owner, error))
  const { scheduler, environment, trace, progress, recorder } = core
  const bitRot = createBitRotInjector()
  const machines = new Map<string, SimulatedMachine>()
  const owners = new Map<Incarnation, SimulatedProcess>()
  const net = createNetwork(core, (host) => machines.get(host)?.isUp() === true)
  let failure: SimulationFailure | undefined
  let phase = 'prepare' as Phase
  /** The processes that the run waits for, and those of them that have not finished. */
  const awaited = new Set<SimulatedProcess>()
  const pending = new Set<SimulatedProcess>()
  const optional: string[] = []
  /** Node reports a rejection only after the tick, by which time the program may have returned. */
  const exited = new WeakMap<Incarnation, SimulatedProcess>()

  const runState: RunState = {
    seed: options.seed,
    core,
    network: net,
    machines,
    owners,
    ...emptyFindings(() => failure !== undefined),
    histories: createHistories(core),
    get healed() {
      return phase === 'healed'
    },
    machine(name) {
      let machine = machines.get(name)
      if (machine === undefined) {
        machine = createMachine(core, net, name)
        machines.set(name, machine)
      }
      return machine
    },
    start(machine, name, role, main) {
      const process = createProcess(core, machine, name, role, main, processEvents, owners)
      if (role.optional === true) optional.push(process.name)
      if (options.absent?.has(process.name) === true) {
        process.leaveOut()
        return process
      }
      machine.processes.set(name, process)
      process.start()
      return process
    },
    ready(process) {
      if (awaited.delete(process)) pending.delete(process)
    },
    fail,
    rot: (draws) => bitRot.rot([...machines.values()], draws),
  }
  const faults = createFaultController(runState)

  function fail(name: string, message: string, error?: unknown, kind = errorKind(error)): void {
    if (failure !== undefined) return
    const lane = phase === 'over' ? undefined : scheduler.current()?.name
    recorder?.mark('violation', lane, `${name}: ${message.split('\n', 1)[0]}`)
    failure = {
      seed: options.seed,
      name,
      message,
      ...(kind === undefined ? {} : { kind }),
      ...(error === undefined ? {} : { error }),
      faults: options.plan,
      trace: [],
      atMs: scheduler.nowUs() / 1_000,
    }
  }

  const processEvents: ProcessEvents = {
    started(process) {
      if (!process.role.awaited) return
      awaited.add(process)
      pending.add(process)
    },
    ended(process, owner) {
      exited.set(owner, process)
      if (pending.delete(process)) progress.recordEnd()
    },
    threw(process, what, error) {
      if (error instanceof RuntimeBypassedError)
        return fail('nondeterminism', errorText(error), error)
      if (!isTolerated(process.role.mayThrow, error)) return fail(what, errorText(error), error)
      process.end('kill')
      scheduler.after(environment, restartAfterMs * 1_000, 'restart', () => process.start())
    },
  }

  /** An error that a callback threw, or a rejection nobody caught, while `owner`'s event ran. */
  function onUncaught(owner: Incarnation | undefined, error: unknown): void {
    const process = owner === undefined ? undefined : (owners.get(owner) ?? exited.get(owner))
    if (process === undefined) {
      // Errors from a killed incarnation are ignored, because a real process could not throw them.
      if (owner === undefined || owner === environment) fail('scenario', errorText(error), error)
      return
    }
    processEvents.threw(process, `uncaught error of ${process.name}`, error)
  }

  function prepare(): void {
    scheduler.after(environment, 0, 'begin', () => {
      Promise.resolve()
        .then(() => scenario(createWorld(runState, faults.byHand)))
        .then(
          () => {
            phase = 'faults'
            for (const fault of options.plan) faults.plan(fault)
            scheduler.after(environment, options.durationMs * 1_000, 'duration over', heal)
          },
          (error: unknown) => fail('scenario', errorText(error), error),
        )
    })
  }

  function heal(): void {
    if (phase !== 'faults') return
    phase = 'healed'
    faults.healAll()
    trace.note(scheduler.nowUs(), 'world', 'healed', '')
    recorder?.mark('healed', undefined, 'all faults are healed')
    scheduler.after(environment, options.livenessMs * 1_000, 'liveness over', () =>
      noProgress('in time'),
    )
  }

  function noProgress(how: string): void {
    if (phase === 'prepare') {
      fail('scenario', 'the scenario waits for something outside the world, for ever')
      return
    }
    const waiting = [...pending].map((process) => process.name).join(', ')
    fail('no-progress', `after healing, these did not end ${how}: ${waiting}`)
  }

  /** Starts the next final check. Called once all clients have ended. */
  function verifyNext(): void {
    const verification = runState.verifications.shift() ?? runState.lastChecks.shift()
    if (verification === undefined) {
      phase = 'over'
      runState.histories.runCheckers((name, message, kind) => fail(name, message, undefined, kind))
      return
    }
    const machine = runState.machine(verification.machine)
    const role = { protected: true, mayThrow: false, awaited: true, title: verification.name }
    runState.start(machine, verification.name, role, finalCheck(runState, verification))
  }

  function advancePhase(): void {
    checkInvariants(runState)
    if (phase === 'faults' && awaited.size > 0 && pending.size === 0) heal()
    if (phase === 'healed' && pending.size === 0) verifyNext()
    if (scheduler.eventCount() > options.eventsMax) {
      fail('no-progress', `more than ${options.eventsMax} events: the run does not end`)
    }
  }

  let steps = 0
  function step(): boolean {
    advancePhase()
    steps += 1
    if (steps % stepsPerPoll === 0 && options.isAbandoned?.()) return false
    if (failure !== undefined || phase === 'over') return false
    if (scheduler.runNext()) return true
    noProgress('and nothing is left to happen')
    return false
  }

  prepare()
  await platform.drive(
    step,
    (error) => onUncaught(scheduler.current(), error),
    () => scheduler.current()?.runtime,
  )
  for (const machine of machines.values()) machine.close()
  const finished = phase === 'over'
  const finish = { finished, events: scheduler.eventCount(), faultsWanted: options.plan.length > 0 }
  return {
    failure: failure === undefined ? undefined : { ...failure, trace: trace.lines() },
    events: scheduler.eventCount(),
    virtualMs: scheduler.nowUs() / 1_000,
    traceHash: trace.hash(),
    reached: runState.reached,
    errors: runState.errors,
    struck: progress.strikes,
    optional,
    undecided: runState.histories.undecided(),
    recording: recorder?.recording(),
    notCounted: reasonNotToCount(runState, finish),
  }
}

function emptyFindings(hasFailed: () => boolean) {
  const checks = { invariants: [], verifications: [], lastChecks: [], doubts: [] }
  return { ...checks, hasFailed, errors: new Set<string>(), reached: new Set<string>() }
}

function reasonNotToCount(
  { histories, core, doubts }: RunState,
  run: FinishedRun,
): string | undefined {
  return (
    histories.reasonNotToCount() ??
    core.progress.reasonNotToCount(run) ??
    doubts.map((check) => check()).find(Boolean)
  )
}

function createContext(
  platform: Platform,
  { seed, rough, record }: RunOptions,
  onUncaught: (owner: Incarnation, error: unknown) => void,
): SimulationContext {
  const key = seedKey(seed)
  const trace = createTrace()
  const scheduler = createScheduler(trace, onUncaught)
  return {
    key,
    scheduler,
    environment: createIncarnation('world', mix(key, hashText('nature'))),
    trace,
    conditions: createConditions(rough),
    progress: createProgress(),
    platform,
    recorder: record === true ? createRecorder(() => scheduler.nowUs()) : undefined,
  }
}

function isTolerated(mayThrow: boolean | 'misfortune', error: unknown): boolean {
  if (mayThrow !== 'misfortune') return mayThrow
  return isHoldfastError(error) && error.outcome !== 'invalid'
}

function errorKind(error: unknown): string | undefined {
  if (!(error instanceof Error)) return undefined
  return isHoldfastError(error) ? error.code : error.name
}
