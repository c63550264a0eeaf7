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

export function createWorld(stage: RunState, faults: FaultControl): World {
  const { core } = stage
  const views = new Map<string, Machine>()
  const world: World = {
    seed: stage.seed,
    nowMs: () => core.scheduler.nowUs() / 1_000,
    machine(name) {
      let view = views.get(name)
      if (view === undefined) {
        view = machineView(stage, stage.machine(name))
        views.set(name, view)
      }
      return view
    },
    client(name, main, options = {}) {
      if (stage.machines.has(name)) {
        throw new ConfigurationError(
          `client "${name}" has a machine of its own, and that name is taken; use machine.client`,
        )
      }
      const role = { ...clientRole, optional: options.optional ?? false }
      stage.start(stage.machine(name), 'client', role, main)
    },
    history: <Input, Output>(name = mainHistory) =>
      stage.histories.history(name) as unknown as History<Input, Output>,
    check: (checker, options = {}) =>
      stage.histories.check(checker, options.history ?? mainHistory),
    afterHealing(name, verify, options = {}) {
      const machine = options.machine ?? `verify: ${name}`
      stage.verifications.push({ name, machine, verify })
    },
    invariant: (name, holds) => void stage.invariants.push([name, holds]),
    fail: (name, message) => stage.fail(name, String(message ?? 'the scenario called fail()')),
    resolves: (name, type, answer) =>
      void stage.fabric.names.set(`${type} ${name.toLowerCase()}`, answer),
    receives: (address, receiver) => void stage.fabric.receivers.set(address, receiver),
    reached: (label) => void stage.reached.add(label),
    committed: () => core.progress.recordCommit(),
    faults,
  }
  runStates.set(world, stage)
  return world
}

function machineView(stage: RunState, machine: SimulatedMachine): Machine {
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
      return processView(stage, name, stage.start(machine, name, role, main))
    },
    client(name, main, options = {}) {
      requireFree(name)
      const role = { ...clientRole, optional: options.optional ?? false }
      stage.start(machine, name, role, main)
    },
    crash() {
      stage.core.progress.recordFault()
      machine.crash()
    },
    restart: () => machine.restart(),
  }
}

function processView(stage: RunState, name: string, process: SimulatedProcess): Process {
  const recordFault = (): void => stage.core.progress.recordFault()
  return {
    name,
    get alive() {
      return process.alive()
    },
    ready: () => stage.ready(process),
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
