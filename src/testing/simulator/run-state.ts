/**
 * The state of one run, shared by the scenario and the fault injectors.
 */

import type { Runtime } from '../../core/runtime/runtime.ts'
import type { Incarnation } from './machines/incarnation.ts'
import type { SimulatedMachine, SimulatedProcess } from './machines/types.ts'
import type { SimulatedNetwork } from './network/network.ts'
import type { Draws } from './seeded-random.ts'
import type { SimulationContext } from './simulation-context.ts'
import type { Histories } from './timeline/histories.ts'

export interface RunState {
  readonly seed: number
  readonly core: SimulationContext
  readonly network: SimulatedNetwork
  readonly machines: Map<string, SimulatedMachine>
  readonly owners: Map<Incarnation, SimulatedProcess>
  readonly invariants: (readonly [name: string, holds: () => unknown])[]
  readonly verifications: FinalCheck[]
  /** Built-in final checks, which run after the scenario's. */
  readonly lastChecks: FinalCheck[]
  /** Errors that nodes caught, for the report. */
  readonly errors: Set<string>
  /** Called at the end of the run. Each may return a reason why the run does not count. */
  readonly doubts: (() => string | undefined)[]
  readonly histories: Histories
  readonly reached: Set<string>
  readonly healed: boolean
  hasFailed(): boolean
  machine(name: string): SimulatedMachine
  /** Adds a process and starts it. */
  start(
    machine: SimulatedMachine,
    name: string,
    role: SimulatedProcess['role'],
    main: (runtime: Runtime) => Promise<void>,
  ): SimulatedProcess
  /** Stops the run from waiting for the current incarnation of this process. */
  ready(process: SimulatedProcess): void
  fail(name: string, message: string, error?: unknown, kind?: string): void
  /** Flips a synced bit that a majority of replicas can still repair, and returns its location. */
  rot(draws: Draws): string | undefined
}

export interface FinalCheck {
  readonly name: string
  readonly machine: string
  readonly verify: (runtime: Runtime) => unknown
}
