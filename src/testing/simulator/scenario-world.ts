/**
 * Implements the `World` interface that a scenario receives, on top of the state of a run.
 */
import { ConfigurationError } from '../../core/errors/errors.ts'
import type { SimulatedMachine, SimulatedProcess } from './machines/types.ts'
import type { RunState } from './run-state.ts'
import type { History } from './timeline/history.ts'
import type { FaultControl, Machine, Process, ProcessOptions, World } from './world.ts'

const mainHistory = 'history'
const clientRole = { protected: true, mayThrow: false, awaited: true } as const

const runStates = new WeakMap<World, RunState>()

/** Gives the test utilities access to the state behind a `World`. */
export const getRunState = (world: World): RunState => runStates.get(world) as RunState

export function createWorld(runState: RunState, faults: FaultControl): World {
  const { core } = runState
  const views = new Map<string, Machine>()
  const world: World = {
    seed: runState.seed,
    nowMs: () => core.scheduler.nowUs() / 1_000,
    machine(name) {
      let view = views.get(name)
      if (view === undefined) {
        view = machineView(runState, runState.machine(name))
        views.set(name, view)
      }
      return view
    },
    client(name, main, options = {}) {
      if (runState.machines.has(name)) {
        throw new ConfigurationError(
          `client "${name}" has a machine of its own, and that name is taken; use machine.client`,
        )
      }
      const role = { ...clientRole, optional: options.optional ?? false }
      runState.start(runState.machine(name), 'client', role, main)
    },
    history: <Input, Output>(name = mainHistory) =>
      runState.histories.history(name) as unknown as History<Input, Output>,
    check: (checker, options = {}) =>
      runState.histories.check(checker, options.history ?? mainHistory),
    afterHealing(name, verify, options = {}) {
      const machine = options.machine ?? `verify: ${name}`
      runState.verifications.push({ name, machine, verify })
    },
    invariant: (name, holds) => void runState.invariants.push([name, holds]),
    fail: (name, message) => runState.fail(name, String(message ?? 'the scenario called fail()')),
    resolves: (name, type, answer) =>
      void runState.network.names.set(`${type} ${name.toLowerCase()}`, answer),
    receives: (address, receiver) => void runState.network.receivers.set(address, receiver),
    reached: (label) => void runState.reached.add(label),
    committed: () => core.progress.recordCommit(),
    faults,
  }
  runStates.set(world, runState)
  return world
}

function machineView(runState: RunState, machine: SimulatedMachine): Machine {
  function requireFree(name: string): void {
    if (!machine.processes.has(name)) return
    throw new ConfigurationError(`process "${name}" exists on machine "${machine.name}"`)
  }
  return {
    name: machine.name,
    process(name, main, options: ProcessOptions = {}) {
      requireFree(name)
      const role = {
        protected: options.protected ?? false,
        mayThrow: options.mayThrow ?? false,
        awaited: options.awaited ?? false,
        optional: options.optional ?? false,
      }
      return processView(runState, name, runState.start(machine, name, role, main))
    },
    client(name, main, options = {}) {
      requireFree(name)
      const role = { ...clientRole, optional: options.optional ?? false }
      runState.start(machine, name, role, main)
    },
    crash() {
      runState.core.progress.recordFault()
      machine.crash()
    },
    restart: () => machine.restart(),
  }
}

function processView(runState: RunState, name: string, process: SimulatedProcess): Process {
  const recordFault = (): void => runState.core.progress.recordFault()
  return {
    name,
    get alive() {
      return process.alive()
    },
    ready: () => runState.ready(process),
    kill() {
      recordFault()
      process.end('kill')
    },
    restart: () => process.start(),
    pause(durationMs) {
      recordFault()
      process.pause(durationMs)
    },
  }
}
