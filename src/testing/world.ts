/**
 * The public `World`, which extends the simulator's with a shared store and processes that have a node.
 */

import type { HoldfastNode, Part } from '../core/ports/node.ts'
import type { Runtime } from '../core/runtime/runtime.ts'
import { holdfast } from '../node/holdfast.ts'
import type { HoldfastOptions } from '../node/index.ts'
import {
  type EmbeddedEngine,
  type EmbeddedEngineOptions,
  embeddedEngine,
} from './engine-models/embedded-engine.ts'
import { createGuards, type ProgramGuards } from './program-guards.ts'
import { inVirtualTimeOn } from './simulator/in-virtual-time.ts'
import { simulate as simulateWorld } from './simulator/node/simulate.ts'
import type {
  Process,
  World as SimulatedWorld,
  SimulateOptions,
  SimulationReport,
} from './simulator/world.ts'

export interface World extends SimulatedWorld {
  /**
   * Runs a program with a node on its own machine. It is subject to faults, and restarts with a new node after a crash or
   * after throwing an error whose outcome is `not-applied` or `unknown`. Any other error fails the run.
   *
   * The run waits until `main` returns. The node then stops and the process ends, unless the node has background work (a
   * consumer, a service or a saga), which continues under faults until the run ends.
   */
  process(
    name: string,
    main: (node: HoldfastNode) => Promise<void>,
    options?: WorldProcessOptions,
  ): Process
  /** A node for a client or a final check: `world.afterHealing(name, (runtime) => check(world.node(runtime)))`. */
  node(runtime: Runtime, options?: WorldNodeOptions): HoldfastNode
  /**
   * The embedded store on a machine of its own, behind the network. All nodes share it unless they name other
   * drivers. The same machine gives the same store.
   */
  embedded(options?: EmbeddedEngineOptions): EmbeddedEngine
}

/** As for `holdfast()`. Defaults: the namespace `world`, and `world.embedded()` for each port that is not named. */
export interface WorldNodeOptions extends Partial<Omit<HoldfastOptions, 'runtime'>> {
  /** Queues, consumer groups, jobs, workflows and schedules whose handlers are meant to fail every time. Otherwise that fails the run. */
  readonly mayFail?: readonly string[]
}

export interface WorldProcessOptions extends WorldNodeOptions {
  /** The scenario makes sense without it: shrinking tries to leave it out. Default `false`. */
  readonly optional?: boolean
}

export type Scenario = (world: World) => void | Promise<void>

/**
 * Runs the scenario once per seed, each time in a new simulation. Failures are returned in the report, not thrown.
 * @throws {InvalidArgumentError} an option is out of range.
 * @throws {ConfigurationError} the scenario uses SQL, and no SQLite library is available.
 */
export function simulate(options: SimulateOptions, scenario: Scenario): Promise<SimulationReport> {
  return simulateWorld(options, (world) => scenario(extendWorld(world, createGuards(world))))
}

/**
 * A unit test in virtual time: one machine, one process, no faults. Returns what `body` returns.
 * @throws whatever `body` throws.
 */
export function inVirtualTime<Value>(
  body: (world: World, runtime: Runtime) => Promise<Value>,
  options: SimulateOptions = {},
): Promise<Value> {
  return inVirtualTimeOn(
    simulateWorld,
    (world, runtime) => body(extendWorld(world), runtime),
    options,
  )
}

function extendWorld(simulated: SimulatedWorld, guards?: ProgramGuards): World {
  const stores = new Map<string, EmbeddedEngine>()
  const world: World = {
    ...simulated,
    client: (name, main, options) => simulated.client(name, guards?.client(main) ?? main, options),
    embedded(options = {}) {
      const { machine = 'store' } = options
      const store = stores.get(machine) ?? embeddedEngine(simulated, options)
      stores.set(machine, store)
      return store
    },
    node: (runtime, { mayFail = [], ...options } = {}) =>
      holdfast({
        namespace: 'world',
        otherwise: options.otherwise ?? world.embedded(),
        ...options,
        ...(guards && { observe: [...(options.observe ?? []), guards.observer(mayFail)] }),
        runtime: withProcessName(runtime, options.process),
      }),
    process(name, main, { optional = false, ...options } = {}) {
      // Creates the store before the first process that uses it.
      const settings = {
        process: name,
        ...options,
        otherwise: options.otherwise ?? world.embedded(),
      }
      const program = async (runtime: Runtime): Promise<void> => {
        const { node, running, isStarted } = watchNode(world.node(runtime, settings))
        await main(node)
        if (running().length === 0) await guards?.returned(runtime)
        const parts = running()
        if (parts.some(({ role }) => role === 'source'))
          await guards?.started(name, runtime, isStarted)
        if (parts.length > 0) process.ready()
        await Promise.all(parts.map(({ signal }) => waitForAbort(signal)))
        await node.stop()
      }
      const role = { awaited: true, mayThrow: 'misfortune', optional } as const
      const process = simulated.machine(name).process('node', program, role)
      return process
    },
  }
  return world
}

const withProcessName = (runtime: Runtime, process?: string): Runtime =>
  process === undefined ? runtime : { ...runtime, identity: { ...runtime.identity, process } }

/** Wraps a node to track whether it has started and which of its background parts are running. */
function watchNode(node: HoldfastNode): {
  node: HoldfastNode
  running(): readonly Part[]
  isStarted(): boolean
} {
  const parts = new Set<Part>()
  let isStarted = false
  return {
    node: {
      ...node,
      start() {
        isStarted = true
        return node.start()
      },
      part(kind, name, options, make) {
        const part = node.part(kind, name, options, make)
        if (part.role !== undefined && part.role !== 'tool') parts.add(part)
        return part
      },
    },
    isStarted: () => isStarted,
    running: () => [...parts].filter(({ signal }) => !signal.aborted),
  }
}

function waitForAbort(signal: AbortSignal): Promise<void> {
  return new Promise((resolve) => {
    if (signal.aborted) resolve()
    else signal.addEventListener('abort', () => resolve(), { once: true })
  })
}
