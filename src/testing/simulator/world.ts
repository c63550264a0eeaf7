/**
 * A world is one deterministic simulation: machines with disks and clocks, a network, processes and faults. Time is virtual,
 * so it passes as fast as its events can run, and the seed decides everything that is random.
 *
 * These are the types that a scenario uses. `simulate` creates the world and runs it.
 */

import type { NameAnswer, RecordsByType } from '../../core/runtime/network.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import type { FaultKind } from './faults/fault-kind.ts'
import type { HttpReceiver } from './http/http-client.ts'
import type { HistoryJudge } from './timeline/histories.ts'
import type { History } from './timeline/history.ts'

export interface World {
  readonly seed: number
  /** Virtual milliseconds since the world began. */
  nowMs(): number
  /** Returns the machine with this name, and creates it on first use. */
  machine(name: string): Machine
  /**
   * A client that never crashes or pauses, on a machine of its own, for the workload and the history.
   * The run lasts until all clients have ended (or `durationMs` is over).
   */
  client(name: string, main: (runtime: Runtime) => Promise<void>, options?: ClientOptions): void
  /** Returns the history with this name, which records calls and their results. */
  history<Input = unknown, Output = unknown>(name?: string): History<Input, Output>
  /**
   * Runs a checker on a history (`world.history()`, or the named one) at the end of the run. A violation fails the run under
   * the checker's name. A seed that the checker cannot decide does not count, and is reported as `undecided`.
   */
  check(checker: HistoryJudge, options?: { readonly history?: string }): void
  /**
   * Adds a final check, which runs after all faults have healed and all clients have ended. It may be async. It runs as a
   * separate process; set `machine` to give it access to that machine's files. It fails the run by throwing, or by returning
   * `false` or a message.
   */
  afterHealing(
    name: string,
    verify: (runtime: Runtime) => unknown,
    options?: { readonly machine?: string },
  ): void
  /** Checked after every event: throw, or return `false` or a message, to fail the run. Keep it cheap and synchronous. */
  invariant(name: string, holds: () => boolean | string | undefined): void
  /** Fails the run at once. `name` classifies the failure, and `message` explains it. */
  fail(name: string, message: string): void
  /** Sets the DNS response for a name on all machines. `undefined` makes lookups time out. An unregistered name has no records. */
  resolves<Type extends keyof RecordsByType>(
    name: string,
    type: Type,
    answer: NameAnswer<RecordsByType[Type]> | undefined,
  ): void
  /**
   * Registers a receiver for HTTP requests from any machine to an address such as `93.184.215.14:443`. An unregistered address
   * refuses connections.
   */
  receives(address: string, receiver: HttpReceiver): void
  /** Marks a coverage point. The report says how many seeds reached each label. */
  reached(label: string): void
  /**
   * Reports a durable write, so that `seedsThatCount` sees progress after a fault. SQL commits and disk syncs are counted
   * automatically; call this if the scenario keeps its state elsewhere.
   */
  committed(): void
  readonly faults: FaultControl
}

export interface Machine {
  readonly name: string
  /**
   * Starts a process now, and again after each restart: `main` is its program. Returning ends it
   * gracefully; throwing is a crash that is reported as a failure of the run unless `mayThrow`.
   */
  process(
    name: string,
    main: (runtime: Runtime) => Promise<void>,
    options?: ProcessOptions,
  ): Process
  /**
   * Like `World.client`, but on this machine and with access to its files. Random faults never crash a machine that has a
   * client. After a manual crash, the client restarts with the machine.
   */
  client(name: string, main: (runtime: Runtime) => Promise<void>, options?: ClientOptions): void
  /** Power cut: all processes die, unsynced writes may be lost or torn, the boot id changes at restart. */
  crash(): void
  /** Restores power, and restarts every process that was running. */
  restart(): void
}

export interface ProcessOptions {
  /** Exempts the process from random faults. Default `false`. */
  readonly protected?: boolean
  /**
   * Restarts the process when it throws, instead of failing the run. With `'misfortune'`, this applies only to Holdfast errors
   * whose outcome is `not-applied` or `unknown`. Default `false`.
   */
  readonly mayThrow?: boolean | 'misfortune'
  /** Makes the run wait for the process to end, as it does for a client. Default `false`. */
  readonly awaited?: boolean
  /** The scenario makes sense without it: shrinking tries to leave it out. Default `false`. */
  readonly optional?: boolean
}

export interface ClientOptions {
  /** The scenario makes sense without it: shrinking tries to leave it out. Default `false`. */
  readonly optional?: boolean
}

export interface Process {
  readonly name: string
  readonly alive: boolean
  /** Marks the process as ready, so that the run stops waiting for it. Call it again after a restart. */
  ready(): void
  /** SIGKILL: timers, sockets and pending calls freeze for ever; the machine's page cache survives. */
  kill(): void
  /** Starts a new incarnation of the program. Does nothing while the process is alive. */
  restart(): void
  /** SIGSTOP for that long: the process does nothing while its clocks run on. */
  pause(durationMs: number): void
}

/** Injects faults manually, for scenarios that need one at an exact moment. */
export interface FaultControl {
  /** Cuts traffic between two machines, one-way if asked, until healed. */
  partition(source: string, target: string, options?: { readonly oneWay?: boolean }): void
  /** Ends the faults that were injected here. */
  heal(): void
  /** Sets the share of datagrams and change notifications that are lost, from 0 to 1. */
  loss(share: number): void
  /**
   * Keeps the file operations and commits of a machine from finishing, until healed.
   * @returns A function that ends this fault alone.
   */
  hangDisk(machine: string): () => void
  /** Moves a machine's wall clock. */
  stepWallClock(machine: string, byMs: number): void
}

/** A planned fault. It is plain data, so that it can be shrunk, saved and displayed. */
export interface Fault {
  readonly id: string
  readonly kind: FaultKind
  /** The virtual time at which it is injected. */
  readonly atMs: number
  readonly durationMs: number
  /** The machines or processes that it affects, resolved when it is injected. */
  readonly target: string
  readonly amount?: number
}

export interface SimulateOptions {
  /** Seeds `firstSeed … firstSeed + seeds - 1`. Default 1 seed. */
  readonly seeds?: number
  /** The seed of the first run. Default 1. */
  readonly firstSeed?: number
  /** `none` for plain tests in virtual time. Default `none`. */
  readonly faults?: 'all' | 'none' | readonly FaultKind[]
  /** How long faults are injected before all of them heal. Default 60_000 virtual ms. */
  readonly durationMs?: number
  /** Faults per run, at most. Default 20. */
  readonly faultsMax?: number
  /** A run fails if it has not ended this long after healing. Default 600_000. */
  readonly livenessMs?: number
  /** Runs every failing seed, and one in `twiceEvery` passing ones, twice. Default 50. */
  readonly twiceEvery?: number
  /** Stop after this many failing seeds. Default 1. */
  readonly failuresMax?: number
  /**
   * Looks for the fewest and shortest faults, and the fewest optional processes, with which the first
   * failing seed still fails: for at most `shrinkMs` or 2,000 runs.
   */
  readonly shrink?: boolean
  /** Real time for shrinking. With `Infinity` the result does not depend on the machine's speed. Default 10_000. */
  readonly shrinkMs?: number
  /** A run fails as endless after this many events. Default 20_000_000. */
  readonly eventsMax?: number
  /** An existing folder in which the timeline of each failing seed is written, as `SEED.html`. */
  readonly timelineFolder?: string
  /** Replays these faults instead of generating a plan. A fixture also overrides the seed and the durations. */
  readonly plan?: readonly Fault[] | Fixture
}

export interface SimulationReport {
  readonly seeds: number
  /**
   * The number of seeds that tested something. A seed counts if its liveness phase finished, and all clients and final checks
   * ended (without any, it needs 10,000 events). With faults, three must also have hit a target, and a commit must have
   * followed the first. In a run without commits, a client or check that ends after a fault takes the commit's place.
   */
  readonly seedsThatCount: number
  /** Why the other seeds do not count, and how many for each reason. */
  readonly notCounted: Readonly<Record<string, number>>
  /** Checkers that could not decide, and for how many seeds. Such a seed does not count. */
  readonly undecided: Readonly<Record<string, number>>
  readonly events: number
  readonly virtualMs: number
  readonly failures: readonly SimulationFailure[]
  /** How many seeds reached each label. */
  readonly reached: Readonly<Record<string, number>>
  /** Errors of handlers and other callbacks that a node caught, and in how many seeds. */
  readonly errors?: Readonly<Record<string, number>>
  /** How often each kind of fault was injected. */
  readonly struck: Readonly<Partial<Record<FaultKind, number>>>
  /** Hash over all traces: equal on every machine for the same code and options. */
  readonly traceHash: string
}

/** A failing run as data: it survives changes of the code better than a seed does. */
export interface Fixture {
  readonly format: 1
  readonly seed: number
  readonly durationMs: number
  readonly livenessMs: number
  /** Whether minor irregularities such as late timers were enabled, as they are with random faults. */
  readonly rough: boolean
  readonly faults: readonly Fault[]
  /** Optional processes that were left out. */
  readonly absent: readonly string[]
}

/** A space-time diagram of a run. */
export interface Timeline {
  /** The last `lines` events (default 40), with one column per process. */
  text(lines?: number): string
  /** A self-contained, zoomable HTML page that shows processes, messages and faults. */
  html(): string
}

export interface SimulationFailure {
  readonly seed: number
  /** The invariant, checker or client that failed; `nondeterminism` if two runs of the seed differ. */
  readonly name: string
  /** The code or name of an error, or the kind of violation that a checker reported. */
  readonly kind?: string
  readonly message: string
  readonly error?: unknown
  readonly faults: readonly Fault[]
  /** The fewest faults found that still fail, with `shrink`. */
  readonly shrunkFaults?: readonly Fault[]
  /** Reproduces the failure, shrunk if `shrink` was set. Save it as JSON and pass it as `plan`. */
  readonly fixture?: Fixture
  /** Replays the fixture and returns its timeline. */
  readonly timeline?: () => Promise<Timeline>
  /** The path of the timeline, if `timelineFolder` was set. */
  readonly timelineFile?: string
  /** The last lines of the trace. */
  readonly trace: readonly string[]
  readonly atMs: number
}
